//! Reads certificates, private keys and revocation lists from PEM files.
//!
//! File sizes are bounded, and every error names the file and the remedy. This module assumes that
//! a writer replaces a file atomically or completes it soon. A reader that finds a partial file
//! gets an error and retries.
//!
//! Must not know: what the certificates are for.

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::io::Read as _;
use std::path::Path;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The maximum file size, in bytes. An operating system's CA bundle is about a quarter of this.
pub const FILE_BYTES_MAX: u64 = 1 << 20;
pub const CERTIFICATES_MAX: usize = 1024;

/// Why a certificate file cannot be used. The text names the file and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{path}: {source}. Check that the file exists and that this user can read it")]
    Read {
        path: String,
        source: std::io::Error,
    },
    #[error(
        "{path} is longer than {FILE_BYTES_MAX} bytes or contains more than {CERTIFICATES_MAX} \
         certificates; remove the entries that are not needed"
    )]
    TooLarge { path: String },
    #[error(
        "{path} contains no {wanted} in PEM format ({why}); expected a -----BEGIN {block}----- \
         block"
    )]
    NotPem {
        path: String,
        /// A description of the expected content, such as "private key".
        wanted: &'static str,
        block: &'static str,
        why: String,
    },
    #[error(
        "{path} contains an encrypted private key, which is not supported. Decrypt the key, and \
         make the file readable only by this user"
    )]
    Encrypted { path: String },
    #[error("{path} contains a certificate that cannot be used: {why}")]
    BadCertificate { path: String, why: String },
    #[error(
        "{path}: the private key cannot be used ({why}). The supported types are RSA with 2048 to \
         4096 bits, ECDSA on P-256, P-384 or P-521, and Ed25519. Create a key with `openssl req \
         -newkey rsa:2048`"
    )]
    BadKey { path: String, why: String },
    #[error(
        "the private key in {key} does not belong to the certificate in {certificate}; use the key \
         and certificate that were issued together"
    )]
    NoPair { certificate: String, key: String },
}

pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let shown = || path.display().to_string();
    let failed = |source| FileError::Read {
        path: shown(),
        source,
    };
    let mut bytes = Vec::new();
    // Read one extra byte, to distinguish a file that is too long from one exactly at the limit.
    std::fs::File::open(path)
        .map_err(failed)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(FileError::TooLarge { path: shown() });
    }
    Ok(bytes)
}

/// Returns PEM text without the encoding, line ends and indentation that it was saved with.
pub fn normalize(pem: &[u8]) -> Vec<u8> {
    // Comments between the blocks may be in any encoding.
    let text = crate::text::decode(pem).unwrap_or_else(|_| String::from_utf8_lossy(pem).into());
    // Concatenating PEM files that lack a final newline puts END and BEGIN markers on one line.
    let text = text
        .replace('\u{feff}', "")
        .replace("----------", "-----\n-----");
    let lines = text.lines().flat_map(|line| [line.trim(), "\n"]);
    lines.collect::<String>().into_bytes()
}

fn damage(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. } => {
            "a block has no END line; the file may be truncated"
        }
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is malformed or has no line break",
        _ => "a block is not valid base64",
    }
    .to_owned()
}

/// All certificates in `pem`, in order; `name` is the file's, for errors.
pub fn certificates(name: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let not_pem = |why: String| FileError::NotPem {
        path: name.to_owned(),
        wanted: "certificate",
        block: "CERTIFICATE",
        why,
    };
    let found = CertificateDer::pem_slice_iter(&normalize(pem))
        .take(CERTIFICATES_MAX + 1)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| not_pem(damage(&error)))?;
    if found.len() > CERTIFICATES_MAX {
        return Err(FileError::TooLarge {
            path: name.to_owned(),
        });
    }
    if found.is_empty() {
        return Err(not_pem(describe(pem)));
    }
    Ok(found)
}

/// The first private key in `pem`: PKCS#8, SEC1 or PKCS#1.
pub fn private_key(name: &str, pem: &[u8]) -> Result<PrivateKeyDer<'static>, FileError> {
    let normal = normalize(pem);
    PrivateKeyDer::from_pem_slice(&normal).map_err(|error| {
        let path = name.to_owned();
        if find(&normal, b"ENCRYPTED") {
            return FileError::Encrypted { path };
        }
        let why = match error {
            pem::Error::NoItemsFound => describe(pem),
            other => damage(&other),
        };
        FileError::NotPem {
            path,
            wanted: "private key",
            block: "PRIVATE KEY",
            why,
        }
    })
}

/// The revocation lists in `bytes`: PEM, or one list in DER.
pub fn revocation_lists(
    name: &str,
    bytes: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, FileError> {
    if bytes.first() == Some(&DER_SEQUENCE) {
        return Ok(vec![CertificateRevocationListDer::from(bytes.to_vec())]);
    }
    let not_pem = |why: String| FileError::NotPem {
        path: name.to_owned(),
        wanted: "revocation list",
        block: "X509 CRL",
        why,
    };
    let found = CertificateRevocationListDer::pem_slice_iter(&normalize(bytes))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| not_pem(damage(&error)))?;
    if found.is_empty() {
        return Err(not_pem(describe(bytes)));
    }
    Ok(found)
}

/// The first byte of every DER structure that this module reads.
const DER_SEQUENCE: u8 = 0x30;

pub fn roots(
    name: &str,
    certificates: &[CertificateDer<'static>],
) -> Result<RootCertStore, FileError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots
            .add(certificate.clone())
            .map_err(|error| FileError::BadCertificate {
                path: name.to_owned(),
                why: super::reason::explain(&error).text,
            })?;
    }
    Ok(roots)
}

/// Pairs a key with its certificate chain. The key's own certificate is moved to the front.
pub fn pair(
    provider: &CryptoProvider,
    (certificate, mut chain): (&str, Vec<CertificateDer<'static>>),
    (key, private): (&str, PrivateKeyDer<'static>),
) -> Result<CertifiedKey, FileError> {
    let signing = provider
        .key_provider
        .load_private_key(private)
        .map_err(|_| FileError::BadKey {
            path: key.to_owned(),
            why: "it is damaged, or its type or size is not supported".to_owned(),
        })?;
    let public = signing.public_key().map(|it| it.to_vec());
    let mut own = None;
    for (index, der) in chain.iter().enumerate() {
        let (_, parsed) =
            X509Certificate::from_der(der).map_err(|_| FileError::BadCertificate {
                path: certificate.to_owned(),
                why: "it is malformed; issue it again".to_owned(),
            })?;
        if public
            .as_ref()
            .is_none_or(|it| it == parsed.public_key().raw)
        {
            own = Some(index);
            break;
        }
    }
    let own = own.ok_or_else(|| FileError::NoPair {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
    })?;
    chain[..=own].reverse();
    Ok(CertifiedKey::new(chain, signing))
}

/// Briefly describes the content of a file that lacks the expected block, for an error message.
fn describe(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return "it is empty".to_owned();
    }
    if bytes.first() == Some(&DER_SEQUENCE) {
        return "it is in DER format; convert it to PEM".to_owned();
    }
    let normal = normalize(bytes);
    let text = String::from_utf8_lossy(&normal);
    let blocks: Vec<&str> = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix("-----BEGIN "))
        .filter_map(|line| line.strip_suffix("-----"))
        .take(4)
        .collect();
    if blocks.is_empty() {
        "it has no PEM block".to_owned()
    } else {
        format!("it contains {}", blocks.join(", "))
    }
}

fn find(bytes: &[u8], word: &[u8]) -> bool {
    bytes.windows(word.len()).any(|window| window == word)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};

    fn issue() -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let params = CertificateParams::new(vec!["a".to_owned()]).unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    fn refusal<T>(result: Result<T, FileError>) -> String {
        result.err().expect("refused").to_string()
    }

    #[test]
    fn unusable_pem_file_error_has_the_file_name_and_a_remedy() {
        let (certificate, key) = issue();
        let dir = tempfile::tempdir().unwrap();
        let missing = refusal(read(&dir.path().join("absent.pem")));
        assert!(
            missing.contains("absent.pem") && missing.contains("Check that"),
            "{missing}"
        );
        let long = dir.path().join("long.pem");
        std::fs::write(&long, vec![b'x'; FILE_BYTES_MAX as usize + 1]).unwrap();
        assert!(refusal(read(&long)).contains("longer than"));

        let text = refusal(certificates("ca.pem", key.as_bytes()));
        assert!(
            text.contains("ca.pem contains no certificate")
                && text.contains("it contains PRIVATE KEY"),
            "{text}"
        );
        assert!(refusal(certificates("ca.pem", b"")).contains("it is empty"));
        assert!(refusal(certificates("ca.pem", b"hello")).contains("no PEM block"));
        assert!(refusal(certificates("ca.pem", &[0x30, 0x82])).contains("DER form"));
        assert!(
            refusal(private_key("k.pem", certificate.as_bytes()))
                .contains("it contains CERTIFICATE")
        );
        let locked =
            b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        assert!(refusal(private_key("k.pem", locked)).contains("Decrypt the key"));
        assert!(refusal(revocation_lists("crl.pem", b"x")).contains("X509 CRL"));
    }

    #[test]
    fn private_key_that_does_not_match_the_certificate_is_rejected() {
        let provider = crate::tls::provider();
        let (mine, my_key) = issue();
        let (_, other_key) = issue();
        let chain = || certificates("c.pem", mine.as_bytes()).unwrap();
        let key = |pem: &str| private_key("k.pem", pem.as_bytes()).unwrap();
        assert!(pair(&provider, ("c.pem", chain()), ("k.pem", key(&my_key))).is_ok());
        let text = refusal(pair(
            &provider,
            ("c.pem", chain()),
            ("k.pem", key(&other_key)),
        ));
        assert!(
            text.contains("k.pem does not belong to the certificate in c.pem"),
            "{text}"
        );
    }
}
