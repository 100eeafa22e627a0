//! Parses the annotation that requests one manual rotation of the `leaf` or the `ca`.
//!
//! A token makes the request idempotent. It is stored in the same write as the resulting
//! certificate, so a crash cannot cause a second rotation.
//!
//! Must not know: where annotations are stored.

use super::rotation::Request;
use crate::quantity::duration_ms;

const TOKEN_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    pub request: Request,
    pub token: String,
    /// How long each phase of a CA rotation waits for clients to load the new certificates, in
    /// seconds. `None` selects the default.
    pub grace_s: Option<i64>,
}

impl Asked {
    /// Parses `leaf|ca,token=<any>[,grace=<duration>]`.
    pub fn parse(text: &str) -> Result<Asked, String> {
        let wrong = || {
            format!("`{text}` is ignored; use leaf,token=<any> or ca,token=<any>[,grace=<time>]")
        };
        let mut parts = text.split(',');
        let request = match parts.next() {
            Some("leaf") => Request::Leaf,
            Some("ca") => Request::Authority,
            _ => return Err(wrong()),
        };
        let mut token = None;
        let mut grace_s = None;
        for part in parts {
            match part.split_once('=') {
                Some(("token", text)) if !text.is_empty() && text.len() <= TOKEN_BYTES_MAX => {
                    token = Some(text.to_owned());
                }
                Some(("grace", text)) => {
                    grace_s = Some(duration_ms(text).ok_or_else(wrong)? / 1000)
                }
                _ => return Err(wrong()),
            }
        }
        let token = token.ok_or_else(wrong)?;
        Ok(Asked {
            request,
            token,
            grace_s,
        })
    }

    /// Returns the request, unless it has already been executed. The token of an executed request
    /// is stored with the leaf or the CA that it produced.
    pub fn pending(
        &self,
        leaf_token: Option<&str>,
        authority_token: Option<&str>,
    ) -> Option<Request> {
        let done = match self.request {
            Request::Leaf => leaf_token,
            Request::Authority => authority_token,
        };
        (done != Some(self.token.as_str())).then_some(self.request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_request_is_identified_by_its_token() {
        let asked = Asked::parse("ca,token=2026-11,grace=10m").unwrap();
        assert_eq!(
            (asked.request, asked.grace_s),
            (Request::Authority, Some(600))
        );
        assert_eq!(
            asked.pending(Some("2026-11"), None),
            Some(Request::Authority)
        );
        assert_eq!(asked.pending(None, Some("2026-11")), None);
        let leaf = Asked::parse("leaf,token=a").unwrap();
        assert_eq!(leaf.pending(Some("a"), None), None);
        assert_eq!(leaf.pending(Some("b"), Some("a")), Some(Request::Leaf));
    }

    #[test]
    fn malformed_rotation_request_is_refused() {
        for text in [
            "",
            "ca",
            "ca,token=",
            "peer,token=a",
            "ca,token=a,grace=x",
            "ca,token=a,b",
        ] {
            let why = Asked::parse(text).unwrap_err();
            assert!(why.contains("leaf,token=<any>"), "{text}: {why}");
        }
    }
}
