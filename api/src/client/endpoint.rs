//! Parses the address of a member.

use crate::host::is_host;
use http::Uri;
use std::fmt;

/// The address of a member: a host and a port, or a Unix socket. It is displayed as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// A name, an IP address (IPv6 in brackets), or the entire `unix://PATH`.
    host: String,
    /// `None` for a Unix socket.
    port: Option<u16>,
    /// Whether the scheme is `https`, or `None` if it is neither `http` nor `https`.
    secure: Option<bool>,
}

impl Endpoint {
    /// Reads `host:port`, `http://host:port`, `https://host:port` or `unix://PATH`.
    ///
    /// ```
    /// let endpoint = quorate_api::client::Endpoint::parse("https://[::1]:2379/")?;
    /// assert_eq!((endpoint.host(), endpoint.port()), ("::1", Some(2379)));
    /// assert_eq!(endpoint.url(), "https://[::1]:2379");
    /// # Ok::<(), String>(())
    /// ```
    ///
    /// # Errors
    /// The message states the cause and the remedy. It does not quote `text`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (endpoint, uri) = Self::parse_url(text)?;
        let end = uri.as_ref().and_then(Uri::authority);
        let end = end.map_or(text, |authority| authority.as_str());
        let is_plain = |rest: &str| ["", "http://", "https://"].contains(&rest);
        match text.strip_suffix('/').unwrap_or(text).strip_suffix(end) {
            _ if uri.is_none() => Ok(endpoint),
            _ if end.contains('@') => Err("it has a user name; use only host:port".to_owned()),
            Some(scheme) if is_plain(scheme) => Ok(endpoint),
            _ => Err("it has a path or an uppercase scheme; use host:port".to_owned()),
        }
    }

    /// Like [`Self::parse`], but ignores a path. Also returns the URI, except for a Unix socket.
    pub(crate) fn parse_url(text: &str) -> Result<(Self, Option<Uri>), String> {
        const FORMS: &str = "use host:port, http://host:port or https://host:port";
        if text
            .strip_prefix("unix://")
            .is_some_and(|path| !path.is_empty())
        {
            let host = text.to_owned();
            let port = None;
            let secure = None;
            return Ok((Self { host, port, secure }, None));
        }
        let uri = text.strip_suffix('/').unwrap_or(text).parse::<Uri>().ok();
        let Some(uri) = uri.filter(|uri| uri.host().is_some_and(is_host)) else {
            return Err(format!(
                "it has no valid host; {FORMS}, and write an IPv6 address in brackets"
            ));
        };
        let secure = match uri.scheme_str() {
            None => None,
            Some(scheme @ ("http" | "https")) => Some(scheme == "https"),
            Some(scheme) => return Err(format!("the scheme {scheme:?} is unknown; {FORMS}")),
        };
        let host = uri.host().unwrap_or_default().to_owned();
        let port = uri.port_u16();
        if port.is_none() {
            return Err(format!(
                "it has no valid port; use host:port, such as {host}:2379"
            ));
        }
        Ok((Self { host, port, secure }, Some(uri)))
    }

    /// Returns the name or the IP address, without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the port, or `None` for a Unix socket.
    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// Returns whether the scheme is `https`, or `None` if it is neither `http` nor `https`.
    pub fn is_secure(&self) -> Option<bool> {
        self.secure
    }

    /// Returns the address, with its scheme if it has one.
    pub fn url(&self) -> String {
        self.secure
            .map_or(self.to_string(), |is_secure| self.url_or(is_secure))
    }

    /// Returns the address with a scheme. If it has none, `secure` selects `https` or `http`.
    pub fn url_or(&self, secure: bool) -> String {
        match (self.port, self.secure.unwrap_or(secure)) {
            (None, _) => self.to_string(),
            (_, false) => format!("http://{self}"),
            (_, true) => format!("https://{self}"),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}:{port}", self.host),
            None => f.write_str(&self.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_endpoint_keeps_its_scheme_host_and_port() {
        for url in ["a_b:1", "http://[::1]:1", "https://a:1", "unix:///run/a:1"] {
            assert_eq!(Endpoint::parse(url).unwrap().url(), url);
        }
        assert_eq!(Endpoint::parse("a:1/").unwrap().url_or(true), "https://a:1");
    }

    #[test]
    fn invalid_endpoint_is_rejected_with_a_remedy() {
        let wrong = "|a|a:|a:65536|::1:2379|[x]:1|ftp://a:1|http://|a b:1|u:p@a:1|http://a:1/x|\
                     http://a:1#x|http://a:1?x|HTTPS://a:1|unix://|http://a\r\nb:1|http://a,b:1";
        for text in wrong.split('|') {
            let why = Endpoint::parse(text).expect_err(text);
            assert!(why.contains("host:port"), "{text}: {why}");
        }
    }
}
