//! Parses and validates the addresses in `--endpoints`. This module opens no connections.

use quorate_api::host::is_host;
use std::fmt;

/// No cluster has this many members. A longer list is a mistake, most often a pasted file.
const ENDPOINTS_MAX: usize = 64;

/// A non-empty list of member endpoints, in the order given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints(Vec<Endpoint>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// `host:port`, with an IPv6 host in brackets, or `unix://PATH`.
    authority: String,
    /// Whether the scheme is `https`. It is `None` without a scheme, and the TLS options then
    /// decide.
    secure: Option<bool>,
}

impl Endpoints {
    /// Reads a comma-separated list of `host:port`, `http://host:port` or `https://host:port`.
    pub fn parse(list: &str) -> Result<Endpoints, String> {
        let parsed = list
            .split(',')
            .map(str::trim)
            .map(Endpoint::parse)
            .collect::<Result<Vec<_>, _>>()?;
        if parsed.len() > ENDPOINTS_MAX {
            return Err(format!(
                "{} endpoints exceed the limit of {ENDPOINTS_MAX}; use one per member",
                parsed.len()
            ));
        }
        Ok(Endpoints(parsed))
    }

    pub fn as_slice(&self) -> &[Endpoint] {
        &self.0
    }

    /// Returns the list in the format of `--endpoints`.
    pub fn urls(&self) -> String {
        Vec::from_iter(self.0.iter().map(Endpoint::url)).join(",")
    }

    /// Returns the endpoints sorted and deduplicated, or `None` if there are none.
    pub fn from_endpoints(mut endpoints: Vec<Endpoint>) -> Option<Endpoints> {
        endpoints.sort();
        endpoints.dedup();
        (!endpoints.is_empty()).then_some(Endpoints(endpoints))
    }
}

impl fmt::Display for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self
            .0
            .iter()
            .map(|endpoint| endpoint.authority.as_str())
            .collect();
        f.write_str(&names.join(", "))
    }
}

impl Endpoint {
    /// Returns the address for the client library, with the scheme if one was given.
    pub fn url(&self) -> String {
        match self.secure {
            None => self.authority.clone(),
            Some(false) => format!("http://{}", self.authority),
            Some(true) => format!("https://{}", self.authority),
        }
    }

    /// Reads `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`.
    pub fn parse(text: &str) -> Result<Endpoint, String> {
        if text.is_empty() {
            return Err("an endpoint is empty; use host:port, such as localhost:2379".to_owned());
        }
        let (secure, rest) = match text.split_once("://") {
            None => (None, text),
            Some(("http", rest)) => (Some(false), rest),
            Some(("https", rest)) => (Some(true), rest),
            Some(("unix", path)) if !path.is_empty() => {
                let (authority, secure) = (text.to_owned(), None);
                return Ok(Endpoint { authority, secure });
            }
            Some((scheme, _)) => {
                return Err(format!(
                    "endpoint {text:?}: unknown scheme {scheme:?}; use http:// or https://"
                ));
            }
        };
        if rest.contains('@') {
            return Err(
                "an endpoint cannot contain a user name or password; use --user".to_owned(),
            );
        }
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let Some((host, port)) = rest.rsplit_once(':') else {
            return Err(format!("endpoint {text:?} has no port; use {rest}:2379"));
        };
        if !host.starts_with('[') && host.contains(':') {
            return Err(format!(
                "endpoint {text:?}: write an IPv6 address in brackets, such as [::1]:2379"
            ));
        }
        if !is_host(host) {
            return Err(format!(
                "endpoint {text:?} has no valid host; use host:port"
            ));
        }
        match port.parse::<u16>() {
            Ok(port) if port > 0 => Ok(Endpoint {
                authority: format!("{host}:{port}"),
                secure,
            }),
            _ => Err(format!(
                "endpoint {text:?}: {port:?} is not a valid port; use a number from 1 to 65535"
            )),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(list: &str) -> String {
        match Endpoints::parse(list) {
            Ok(endpoints) => endpoints.to_string(),
            Err(why) => format!("refused: {why}"),
        }
    }

    #[test]
    fn hosts_urls_and_ipv6_addresses_are_accepted() {
        assert_eq!(
            parsed("localhost:2379, http://10.0.0.1:1/,[::1]:80,https://b:2"),
            "localhost:2379, 10.0.0.1:1, [::1]:80, b:2"
        );
        let urls = ["a:1", "http://a:1", "https://a:1"];
        assert_eq!(urls.map(|url| Endpoint::parse(url).unwrap().url()), urls);
    }

    #[test]
    fn a_wrong_endpoint_is_refused_with_a_remedy() {
        for wrong in [
            "",
            "a:1,",
            "localhost",
            "localhost:",
            "a:0",
            "a:65536",
            "::1:2379",
            "[x]:1",
            "ftp://a:1",
        ] {
            let text = parsed(wrong);
            assert!(text.starts_with("refused: "), "{wrong:?} gave {text}");
            assert!(
                text.contains("write") || text.contains("use"),
                "no remedy in {text}"
            );
        }
    }

    #[test]
    fn a_list_of_members_is_sorted_and_has_no_repetitions() {
        let one = Endpoint::parse("b:1").unwrap();
        let two = Endpoint::parse("a:1").unwrap();
        let list = Endpoints::from_endpoints(vec![one.clone(), two, one]).unwrap();
        assert_eq!(list.to_string(), "a:1, b:1");
        assert_eq!(Endpoints::from_endpoints(vec![]), None);
    }
}
