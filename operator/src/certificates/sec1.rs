//! Converts a P-256 or P-384 private key from PKCS #8 to SEC 1 (`EC PRIVATE KEY`).
//!
//! Kamaji releases before 26.7.5 read an EC key only in this form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::KeyPair;

/// The parts of a key's encodings that depend only on its curve.
struct Curve {
    /// The start of the PKCS #8 encoding that ring generates, up to the private scalar.
    pkcs8_prefix: &'static [u8],
    /// The start of an `ECPrivateKey` (RFC 5915), up to the private scalar.
    sec1_prefix: &'static [u8],
    /// The `parameters` field, which names the curve. PKCS #8 has it outside the `ECPrivateKey`.
    parameters: &'static [u8],
    scalar_bytes: usize,
}

/// The curve of new keys.
const P384: Curve = Curve {
    pkcs8_prefix: &[
        0x30, 0x81, 0xb6, 0x02, 0x01, 0x00, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d,
        0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22, 0x04, 0x81, 0x9e, 0x30, 0x81, 0x9b,
        0x02, 0x01, 0x01, 0x04, 0x30,
    ],
    sec1_prefix: &[0x30, 0x81, 0xa4, 0x02, 0x01, 0x01, 0x04, 0x30],
    parameters: &[0xa0, 0x07, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22],
    scalar_bytes: 48,
};

/// The curve of the CAs that releases up to 0.3.0 have created.
const P256: Curve = Curve {
    pkcs8_prefix: &[
        0x30, 0x81, 0x87, 0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d,
        0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x04, 0x6d, 0x30,
        0x6b, 0x02, 0x01, 0x01, 0x04, 0x20,
    ],
    sec1_prefix: &[0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20],
    parameters: &[
        0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07,
    ],
    scalar_bytes: 32,
};

impl Curve {
    /// Converts a DER key, or returns `None` if it is on another curve.
    fn to_sec1(&self, pkcs8: &[u8]) -> Option<Vec<u8>> {
        let rest = pkcs8.strip_prefix(self.pkcs8_prefix)?;
        let (scalar, public) = rest.split_at_checked(self.scalar_bytes)?;
        Some([self.sec1_prefix, scalar, self.parameters, public].concat())
    }
}

/// Returns the key in SEC 1 form, or `None` if it is not a key like those that the operator
/// generates.
pub fn sec1_pem(pkcs8_pem: &str) -> Option<String> {
    let pkcs8 = KeyPair::from_pem(pkcs8_pem).ok()?.serialize_der();
    let der = P384.to_sec1(&pkcs8).or_else(|| P256.to_sec1(&pkcs8))?;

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
        for algorithm in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
        ] {
            let pair = KeyPair::generate_for(algorithm).unwrap();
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
}
