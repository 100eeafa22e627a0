//! Parses peer URLs, without resolving names or opening sockets.

use quorate_api::host::is_host;

/// `host:port` of a peer URL (`http://host:port` or `https://host:port`, a trailing slash allowed).
pub fn authority(url: &str) -> Result<&str, String> {
    split(url).map(|(_, authority)| authority)
}

/// Returns whether a peer URL uses TLS, and its `host:port`.
pub fn split(url: &str) -> Result<(bool, &str), String> {
    let wrong =
        || format!("peer URL {url:?} is not of the form http://host:port or https://host:port");
    let (secure, rest) = match (url.strip_prefix("http://"), url.strip_prefix("https://")) {
        (Some(rest), _) => (false, rest),
        (None, Some(rest)) => (true, rest),
        (None, None) => return Err(wrong()),
    };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    match authority.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok() => {
            Ok((secure, authority))
        }
        _ => Err(wrong()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_url_needs_scheme_host_and_port() {
        assert_eq!(authority("http://a:1"), Ok("a:1"));
        assert_eq!(authority("http://[::1]:2380/"), Ok("[::1]:2380"));
        assert_eq!(authority("https://a:1"), Ok("a:1"));
        assert_eq!(split("https://a:1"), Ok((true, "a:1")));
        assert_eq!(split("http://a:1"), Ok((false, "a:1")));
        for bad in [
            "a:1",
            "ftp://a:1",
            "http://a",
            "http://a:x",
            "http://a:1/path",
            "http://\u{1b}]0;owned\u{7}:1",
        ] {
            let shown = format!("{bad:?}");
            assert!(authority(bad).unwrap_err().contains(&shown), "{shown}");
        }
    }
}
