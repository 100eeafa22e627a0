//! Generates CAs and leaf certificates for tests, including invalid ones.

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, date_time_ymd,
};
use std::path::{Path, PathBuf};

/// The subject alternative names for a certificate that is used on the loopback interface.
pub const LOCAL: &[&str] = &["localhost", "127.0.0.1"];

/// A self-signed CA that issues certificates for tests.
pub struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    /// The CA certificate in PEM format, for use as a trusted CA file.
    pub pem: String,
}

/// A certificate with its key, PEM.
pub struct TestLeaf {
    /// The leaf certificate in PEM format, without the CA certificate.
    pub cert: String,
    /// The unencrypted private key in PEM format.
    pub key: String,
}

impl TestCa {
    /// Generates a CA with a new key and with `name` as its common name.
    pub fn new(name: &str) -> Self {
        Self::until(name, 4000)
    }

    /// Like [`Self::new`], for a CA that expires on January 1 of `year`.
    pub fn until(name: &str, year: i32) -> Self {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(year, 1, 1);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a certificate of a test");
        let pem = params
            .self_signed(&key)
            .expect("a certificate of a test")
            .pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Issues a server and client certificate that is valid for a century.
    pub fn leaf(&self, common_name: &str, names: &[&str]) -> TestLeaf {
        self.leaf_of_years(common_name, names, 2000..2100)
    }

    /// Issues a certificate that is valid only for client authentication.
    pub fn client(&self, common_name: &str) -> TestLeaf {
        self.issue(
            common_name,
            LOCAL,
            2000..2100,
            &[ExtendedKeyUsagePurpose::ClientAuth],
        )
    }

    /// Issues a server and client certificate that is valid for `years`.
    ///
    /// Validity starts on January 1 of `years.start` and expires on January 1 of `years.end`.
    pub fn leaf_of_years(
        &self,
        common_name: &str,
        names: &[&str],
        years: std::ops::Range<i32>,
    ) -> TestLeaf {
        let purposes = [
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        self.issue(common_name, names, years, &purposes)
    }

    fn issue(
        &self,
        common_name: &str,
        names: &[&str],
        years: std::ops::Range<i32>,
        purposes: &[ExtendedKeyUsagePurpose],
    ) -> TestLeaf {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("a certificate of a test");
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.not_before = date_time_ymd(years.start, 1, 1);
        params.not_after = date_time_ymd(years.end, 1, 1);
        params.use_authority_key_identifier_extension = true;
        params.extended_key_usages = purposes.to_vec();
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a certificate of a test");
        TestLeaf {
            cert: params
                .signed_by(&key, &self.issuer)
                .expect("a certificate of a test")
                .pem(),
            key: key.serialize_pem(),
        }
    }

    /// A revocation list of these serial numbers (hex).
    pub fn revoke(&self, serials: &[&str]) -> String {
        let revoked = serials.iter().map(|serial| {
            let bytes: Vec<u8> = (0..serial.len())
                .step_by(2)
                .map(|at| {
                    u8::from_str_radix(&serial[at..at + 2], 16).expect("a certificate of a test")
                })
                .collect();
            RevokedCertParams {
                serial_number: SerialNumber::from_slice(&bytes),
                revocation_time: date_time_ymd(2001, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }
        });
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2001, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer)
            .expect("a certificate of a test")
            .pem()
            .expect("a certificate of a test")
    }
}

/// Replaces a file atomically, as certificate renewal tools do. Returns its path.
pub fn put(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    let fresh = dir.join(format!("{name}.new"));
    std::fs::write(&fresh, text).expect("a certificate of a test");
    std::fs::rename(&fresh, &path).expect("a certificate of a test");
    path
}

/// Writes a leaf's two files, `<stem>.crt` and `<stem>.key`, and returns their paths.
pub fn put_leaf(dir: &Path, stem: &str, leaf: &TestLeaf) -> (PathBuf, PathBuf) {
    let certificate = put(dir, &format!("{stem}.crt"), &leaf.cert);
    (certificate, put(dir, &format!("{stem}.key"), &leaf.key))
}
