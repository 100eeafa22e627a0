//! Extracts a certificate's subject, validity period and names as plain values.
//!
//! The input is untrusted. This module only parses it, and the handshake verifies it.
//!
//! Must not know: files, connections.

use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use x509_parser::asn1_rs::{Class, Tag};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate};

const DAY_S: i64 = 86_400;

/// The parsed fields of one certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Serial number, lower-case hex without separators.
    pub serial: String,
    /// The subject's distinguished name, as text (`CN=...`).
    pub subject: String,
    /// The last common name of the subject, which etcd takes as the name of the user.
    pub common_name: Option<String>,
    pub issuer: String,
    /// The start of the validity period, in seconds since 1970.
    pub not_before_s: i64,
    pub not_after_s: i64,
    /// The DNS names that the certificate is valid for. A leading `*.` matches one label.
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
    pub is_ca: bool,
    /// Whether the extended key usage allows server authentication.
    pub is_for_servers: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, String> {
        let (_, parsed) = X509Certificate::from_der(der)
            .map_err(|_| "not a certificate: its DER encoding is malformed")?;
        let names = parsed
            .subject_alternative_name()
            .map_err(|_| "its subject alternative names are malformed")?;
        let mut dns_names = Vec::new();
        let mut ip_addresses = Vec::new();
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => ip_addresses.extend(address(bytes)),
                // Only DNS names and IP addresses are used to verify a host.
                _ => {}
            }
        }
        let common_name = parsed
            .subject()
            .iter_common_name()
            .last()
            .and_then(attribute_text);
        let usage = parsed
            .extended_key_usage()
            .map_err(|_| "its extended key usage is malformed")?;
        Ok(Self {
            serial: hex(parsed.raw_serial()),
            subject: parsed.subject().to_string(),
            common_name,
            issuer: parsed.issuer().to_string(),
            not_before_s: parsed.validity().not_before.timestamp(),
            not_after_s: parsed.validity().not_after.timestamp(),
            dns_names,
            ip_addresses,
            is_ca: parsed.is_ca(),
            // A certificate without an extended key usage is valid for all purposes.
            is_for_servers: usage.is_none_or(|usage| usage.value.any || usage.value.server_auth),
        })
    }

    /// Returns whether the certificate is valid for `host`, a DNS name or IP address, by TLS rules.
    pub fn covers(&self, host: &str) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.ip_addresses.contains(&address);
        }
        self.dns_names.iter().any(|name| matches(name, host))
    }

    pub fn names(&self) -> String {
        let addresses = self.ip_addresses.iter().map(ToString::to_string);
        let names: Vec<String> = self.dns_names.iter().cloned().chain(addresses).collect();
        if names.is_empty() {
            "no names".to_owned()
        } else {
            names.join(", ")
        }
    }
}

/// Returns the lowercase hex digest of a set of trusted certificates, regardless of their order.
pub fn bundle_hash(certificates: &[CertificateDer<'_>]) -> String {
    let mut ders: Vec<&[u8]> = certificates.iter().map(AsRef::as_ref).collect();
    ders.sort_unstable();
    ders.dedup();
    let mut digest = Sha256::new();
    for der in ders {
        digest.update((der.len() as u64).to_le_bytes());
        digest.update(der);
    }
    hex(&digest.finalize()[..16])
}

/// Formats seconds since 1970 as a UTC timestamp, such as `2026-11-21T14:25:54Z`.
pub fn utc(seconds: i64) -> String {
    let days = seconds.div_euclid(DAY_S);
    let second = seconds.rem_euclid(DAY_S);
    // Count days from March 1 of year 0, so that a leap day is the last day of its year. Every
    // 400-year period has 146,097 days.
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let day = shifted.rem_euclid(146_097);
    let year_of_era = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day_of_year = day - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day_of_month = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = (month_from_march + 2) % 12 + 1;
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    format!(
        "{year:04}-{month:02}-{day_of_month:02}T{:02}:{:02}:{:02}Z",
        second / 3600,
        second / 60 % 60,
        second % 60
    )
}

/// Decodes one attribute of a subject as Go does. Returns `None` if Go does not read it as text.
pub(super) fn attribute_text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    let bytes = attribute.attr_value().data;
    let latin1 = |is_allowed: fn(&u8) -> bool| {
        let characters = bytes.iter().copied().map(char::from);
        bytes.iter().all(is_allowed).then(|| characters.collect())
    };
    if value.class() != Class::Universal || value.header.is_constructed() {
        return None;
    }
    match value.tag() {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).ok(),
        Tag::PrintableString => {
            latin1(|byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte))
        }
        Tag::Ia5String => latin1(u8::is_ascii),
        Tag::NumericString => latin1(|byte| byte.is_ascii_digit() || *byte == b' '),
        Tag::TeletexString => latin1(|_| true),
        Tag::BmpString => {
            let (units, []) = bytes.strip_suffix(&[0, 0]).unwrap_or(bytes).as_chunks() else {
                return None;
            };
            let character = |unit: &[u8; 2]| match u16::from_be_bytes(*unit) {
                0xfdd0..=0xfdef | 0xfffe.. => None,
                point => char::from_u32(point.into()),
            };
            units.iter().map(character).collect()
        }
        _ => None,
    }
}

fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    match pattern.strip_prefix("*.") {
        Some(parent) => host
            .split_once('.')
            .is_some_and(|(label, rest)| !label.is_empty() && rest == parent),
        None => pattern == host,
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, SerialNumber};

    fn issued() -> CertificateDer<'static> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let names = ["db.example", "*.peers.example", "10.0.0.7", "::1"];
        let mut params = CertificateParams::new(names.map(str::to_owned)).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "member 7");
        params.serial_number = Some(SerialNumber::from_slice(&[0x2a, 0x01]));
        params.not_before = rcgen::date_time_ymd(2026, 2, 28);
        params.not_after = rcgen::date_time_ymd(2028, 2, 29);
        params.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn parse_extracts_subject_validity_and_names() {
        let read = Certificate::parse(&issued()).unwrap();
        assert_eq!(read.serial, "2a01");
        assert_eq!(read.common_name.as_deref(), Some("member 7"));
        assert_eq!(utc(read.not_before_s), "2026-02-28T00:00:00Z");
        assert_eq!(utc(read.not_after_s), "2028-02-29T00:00:00Z");
        assert_eq!(read.names(), "db.example, *.peers.example, 10.0.0.7, ::1");
        for good in [
            "db.example",
            "DB.Example.",
            "a.peers.example",
            "10.0.0.7",
            "::1",
        ] {
            assert!(read.covers(good), "{good}");
        }
        for bad in [
            "example",
            "peers.example",
            "a.b.peers.example",
            ".peers.example",
            "10.0.0.8",
        ] {
            assert!(!read.covers(bad), "{bad}");
        }
    }

    #[test]
    fn truncated_der_is_rejected_and_corrupt_der_does_not_panic() {
        let der = issued();
        for cut in 0..der.len() {
            assert!(Certificate::parse(&der[..cut]).is_err(), "{cut}");
        }
        for at in 0..der.len() {
            let mut damaged = der.to_vec();
            damaged[at] ^= 0x81;
            // Any result is fine, as long as parsing terminates without a panic.
            let _ = Certificate::parse(&damaged);
        }
    }

    #[test]
    fn bundle_hash_ignores_order_and_duplicates() {
        let a = issued();
        let b = issued();
        let hash = bundle_hash(&[a.clone(), b.clone()]);
        assert_eq!(hash, bundle_hash(&[b.clone(), a.clone(), a.clone()]));
        assert_ne!(hash, bundle_hash(&[a]));
        assert_eq!(hash.len(), 32);
    }

    #[test]
    fn utc_formats_seconds_as_rfc_3339() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_868_800, "2000-03-01T00:00:00Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(utc(seconds), text);
        }
    }
}
