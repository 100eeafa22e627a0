//! Converts a P-256 private key from PKCS #8 to SEC 1 (`EC PRIVATE KEY`).
//!
//! Kamaji releases before 26.7.5 read an EC key only in this form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::KeyPair;

/// The start of the PKCS #8 encoding that ring generates, up to the private scalar.
const PKCS8_PREFIX: &[u8] = &[
    0x30, 0x81, 0x87, 0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02,
    0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x04, 0x6d, 0x30, 0x6b, 0x02,
    0x01, 0x01, 0x04, 0x20,
];
/// The start of an `ECPrivateKey` (RFC 5915), up to the private scalar.
const SEC1_PREFIX: &[u8] = &[0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20];
/// The `parameters` field, which names the curve. PKCS #8 has it outside the `ECPrivateKey`.
const CURVE: &[u8] = &[
    0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07,
];
const SCALAR_BYTES: usize = 32;

/// Returns the key in SEC 1 form, or `None` if it is not a key like those that the operator
/// generates.
pub fn sec1_pem(pkcs8_pem: &str) -> Option<String> {
    let der = KeyPair::from_pem(pkcs8_pem).ok()?.serialize_der();
    let (scalar, public) = der
        .strip_prefix(PKCS8_PREFIX)?
        .split_at_checked(SCALAR_BYTES)?;
    let der = [SEC1_PREFIX, scalar, CURVE, public].concat();
    let lines = String::from_iter(der.chunks(48).map(|line| STANDARD.encode(line) + "\n"));
    let label = "EC PRIVATE KEY";
    Some(format!(
        "-----BEGIN {label}-----\n{lines}-----END {label}-----\n"
    ))
}

#[cfg(test)]
mod tests {
    use quorate_api::tls::{files, provider};

    use super::*;

    #[test]
    fn key_converted_to_sec1_still_matches_its_certificate() {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = rcgen::CertificateParams::default()
            .self_signed(&pair)
            .unwrap();
        let pem = sec1_pem(&pair.serialize_pem()).unwrap();
        assert!(pem.starts_with("-----BEGIN EC "));
        let key = files::private_key("key", pem.as_bytes()).unwrap();
        let chain = files::certificates("crt", certificate.pem().as_bytes()).unwrap();
        files::pair(&provider(), ("crt", chain), ("key", key)).unwrap();
    }
}
