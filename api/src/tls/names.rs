//! Checks the syntax of alternative names and name constraints, as Go's `crypto/x509` does.

use std::net::IpAddr;
use x509_parser::extensions::GeneralName;

/// Returns whether Go's `crypto/x509` processes this kind of subject alternative name.
pub(super) fn is_known(name: &GeneralName<'_>) -> bool {
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
    matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
}

/// Returns whether a certificate may have this alternative name.
pub(super) fn is_valid(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => text.is_ascii(),
        GeneralName::IPAddress(bytes) => matches!(bytes.len(), 4 | 16),
        GeneralName::URI(text) => uri_host(text).is_some(),
        GeneralName::Invalid(tag, _) => !matches!(tag.0, 1 | 2 | 6 | 7),
        _ => true,
    }
}

/// Returns whether a name can be checked against name constraints. If a CA has such constraints,
/// this must hold for every name in the certificates below it.
pub(super) fn is_comparable(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) => is_domain(text),
        GeneralName::RFC822Name(text) => is_mailbox(text),
        GeneralName::URI(text) => {
            uri_host(text).is_some_and(|host| !host.is_empty() && !is_address(host))
        }
        _ => true,
    }
}

/// Returns whether a CA may have this name constraint.
pub(super) fn is_valid_constraint(name: &GeneralName<'_>) -> bool {
    let is_suffix = |text: &str| text != "." && is_domain(text.strip_prefix('.').unwrap_or(text));
    match name {
        GeneralName::RFC822Name(text) if text.contains('@') => is_mailbox(text),
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => is_suffix(text),
        GeneralName::URI(text) => is_suffix(text) && !is_address(text),
        GeneralName::IPAddress(bytes) => {
            let mut mask = bytes[bytes.len() / 2..]
                .iter()
                .skip_while(|byte| **byte == 0xff);
            let partial = mask.next().copied().unwrap_or(0);
            matches!(bytes.len(), 8 | 32)
                && partial.leading_ones() == partial.count_ones()
                && mask.all(|byte| *byte == 0)
        }
        other => is_valid(other),
    }
}

fn is_address(host: &str) -> bool {
    host.starts_with('[') || host.parse::<IpAddr>().is_ok()
}

fn is_domain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
        && (text.is_empty() || !text.split('.').any(str::is_empty))
}

fn is_mailbox(text: &str) -> bool {
    let is_atom = |byte: u8| byte.is_ascii_graphic() && !b"\"(),:;<>[\\]".contains(&byte);
    text.split_once('@').is_some_and(|(local, domain)| {
        !local.is_empty() && local.bytes().all(is_atom) && is_domain(local) && is_domain(domain)
    })
}

/// Returns the host of a URI, which is empty if it has none. Returns `None` if Go rejects the URI.
fn uri_host(text: &str) -> Option<&str> {
    let has_valid_escapes = |part: &str| {
        let mut escapes = part.split('%').skip(1);
        escapes.all(|rest| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2)
    };
    let is_scheme = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_alphabetic())
            && word
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
    };
    let (rest, fragment) = text.split_once('#').unwrap_or((text, ""));
    if !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) || !has_valid_escapes(fragment) {
        return None;
    }
    let rest = rest.split('?').next()?;
    let rest = match rest
        .split_once(':')
        .filter(|(first, _)| !first.contains('/'))
    {
        Some((scheme, _)) if !is_scheme(scheme) => return None,
        Some((_, opaque)) if !opaque.starts_with('/') => return Some(""),
        Some((_, rest)) => rest,
        None => rest,
    };
    let authority = rest
        .strip_prefix("//")
        .unwrap_or_default()
        .split('/')
        .next()?;
    let address = authority.rsplit('@').next()?;
    let (host, port) = match address.rsplit_once(':') {
        Some(parts) if !address.ends_with(']') => parts,
        _ => (address, ""),
    };
    let is_host = match host.strip_prefix('[') {
        Some(inner) => inner
            .strip_suffix(']')?
            .parse::<std::net::Ipv6Addr>()
            .is_ok(),
        None => is_domain(host) && !host.contains([':', '%', '[']),
    };
    let is_valid = is_host
        && has_valid_escapes(rest)
        && !authority.contains([' ', '"', '<', '>', '\\', '^', '`', '{', '|', '}'])
        && port.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uris_are_parsed_as_in_go() {
        for (uri, host) in [
            ("spiffe://cluster.local/ns/a", Some("cluster.local")),
            ("https://u:p@a.example:80/?q=100%", Some("a.example")),
            ("https://[::1]:80/", Some("[::1]")),
            ("ldap:///CN=a b,DC=x?y", Some("")),
            ("urn:x:100%", Some("")),
            ("10.0.0.1:2379", None),
            ("//a..b/", None),
            ("https://a b/", None),
            ("https://a:b/", None),
            ("https://a/100%", None),
        ] {
            assert_eq!(uri_host(uri), host, "{uri}");
        }
    }
}
