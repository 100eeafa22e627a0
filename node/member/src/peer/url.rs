//! Parses peer URLs, without resolving names or opening sockets.

use quorate_api::client::Endpoint;

/// Parses a peer URL, which must have a scheme.
pub fn parse(url: &str) -> Result<Endpoint, String> {
    let parsed = Endpoint::parse(url).ok();
    parsed.filter(|it| it.is_secure().is_some()).ok_or_else(|| {
        format!("peer URL {url:?} is not of the form http://host:port or https://host:port")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_url_needs_scheme_host_and_port() {
        assert_eq!(
            parse("http://[::1]:2380/").unwrap().url(),
            "http://[::1]:2380"
        );
        for bad in [
            "a:1",
            "ftp://a:1",
            "http://a",
            "http://a:x",
            "http://a:1/path",
            "http://\u{1b}]0;owned\u{7}:1",
        ] {
            let shown = format!("{bad:?}");
            assert!(parse(bad).unwrap_err().contains(&shown), "{shown}");
        }
    }
}
