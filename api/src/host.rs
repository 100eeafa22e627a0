//! Validates the host part of an address, for all kinds of URLs and endpoints.

/// Returns whether `text` can be the host of a URL: a name, an IPv4 address, or an IPv6 address in
/// brackets. Anything else, such as a terminal control character, is a mistake or an attack.
pub fn is_host(text: &str) -> bool {
    match text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            let in_names = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
            !text.is_empty() && text.chars().all(in_names)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_host;

    #[test]
    fn is_host_accepts_only_dns_names_and_ip_addresses() {
        for good in ["localhost", "a_b-1.example", "10.0.0.1", "[::1]"] {
            assert!(is_host(good), "{good}");
        }
        for bad in [
            "",
            "::1",
            "[::1",
            "[a]",
            "a b",
            "\u{1b}]0;x\u{7}",
            "größer",
            "user@host",
        ] {
            assert!(!is_host(bad), "{bad:?}");
        }
    }
}
