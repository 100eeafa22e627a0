//! Tests which clients are admitted, and as which user. `cargo xtask compat certificates` compares
//! many more chains with etcd.

use super::{Certificate, Reason, Trust};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CustomExtension,
    DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams, date_time_ymd,
};
use rustls::pki_types::CertificateDer;

const NOW_S: i64 = 1_800_000_000;

type Change = fn(&mut CertificateParams);

const PLAIN: Change = |_| {};

/// Issues a chain from the trusted CA to the leaf. Each element of `changes` customizes one
/// certificate. Serial numbers count from 1.
fn chain(changes: &[Change]) -> (Trust, Vec<CertificateDer<'static>>) {
    let mut ders = Vec::new();
    let mut parent = None;
    for (position, change) in changes.iter().enumerate() {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        params.serial_number = Some((position as u64 + 1).into());
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, position.to_string());
        if position + 1 < changes.len() {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        change(&mut params);
        let issued = match &parent {
            Some(parent) => params.signed_by(&key, parent),
            None => params.self_signed(&key),
        };
        ders.insert(0, issued.unwrap().der().clone());
        parent = Some(Issuer::new(params, key));
    }
    let root = ders.pop().unwrap();
    (Trust::new("ca.crt", vec![root]).unwrap(), ders)
}

fn rejection(changes: &[Change]) -> String {
    let (trust, ders) = chain(changes);
    let verdict = trust.accepts_client(&ders, NOW_S);
    verdict.map_or_else(|failure| failure.text, |()| "admitted".to_owned())
}

fn add(params: &mut CertificateParams, id: u64, is_critical: bool, der: &[u8]) {
    let mut extension = CustomExtension::from_oid_content(&[2, 5, 29, id], der.to_vec());
    extension.set_criticality(is_critical);
    params.custom_extensions.push(extension);
}

#[test]
fn the_last_common_name_is_the_user() {
    let user = |change| Certificate::parse(&chain(&[PLAIN, change]).1[0]).unwrap();
    fn name(params: &mut CertificateParams, last: DnValue) {
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "root");
        subject.push(DnType::CustomDnType(vec![2, 5, 4, 3]), last);
    }
    let plain: Change = |params| name(params, "alice".into());
    let wide: Change = |params| name(params, DnValue::BmpString("zoë".try_into().unwrap()));
    assert_eq!(user(plain).common_name.as_deref(), Some("alice"));
    assert_eq!(user(wide).common_name.as_deref(), Some("zoë"));
}

#[test]
fn certificate_with_a_partly_parsable_subject_is_rejected() {
    let named: Change = |params| {
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "root");
        subject.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "xxalice");
    };
    let mut der = chain(&[PLAIN, named]).1[0].to_vec();
    let end = der.windows(7).position(|part| part == b"xxalice").unwrap() + 7;
    assert!(super::rules::parse(&der).is_ok());
    // Replace the last subject attribute with an empty ASN.1 SET, followed by CN=alice.
    der[end - 18..end].copy_from_slice(b"\x31\0\x31\x0e\x30\x0c\x06\x03\x55\x04\x03\x0c\x05alice");
    assert!(super::rules::parse(&der).is_err());
}

/// Since Go 1.27, etcd skips such a name, and so would admit these clients as `root`.
#[test]
fn certificate_whose_last_common_name_is_not_text_is_rejected() {
    const UNIVERSAL_STRING: u8 = 28;
    const CONTEXT_SPECIFIC: u8 = 0x8c;
    let named: Change = |params| {
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "root");
        subject.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "\0\0\0a");
    };
    let mut der = chain(&[PLAIN, named]).1[0].to_vec();
    let tag = der
        .windows(6)
        .position(|part| part == b"\x0c\x04\0\0\0a")
        .unwrap();
    assert!(super::rules::parse(&der).is_ok());

    for other in [UNIVERSAL_STRING, CONTEXT_SPECIFIC] {
        der[tag] = other;
        assert!(super::rules::parse(&der).is_err(), "{other}");
    }
}

#[test]
fn root_ca_key_usage_path_length_and_critical_extensions_are_enforced() {
    let for_servers: Change =
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let no_sub_ca: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let unknown: Change = |params| add(params, 99, true, &[5, 0]);
    assert!(rejection(&[for_servers, PLAIN]).contains("`clientAuth`"));
    assert!(rejection(&[no_sub_ca, PLAIN, PLAIN]).contains("allows only 0 intermediate CAs"));
    assert!(rejection(&[unknown, PLAIN]).contains("unknown extension 2.5.29.99"));
    assert_eq!(rejection(&[no_sub_ca, PLAIN]), "admitted");
    assert_eq!(rejection(&[PLAIN, PLAIN, PLAIN]), "admitted");
}

#[test]
fn a_required_policy_must_be_in_every_certificate() {
    const POLICY: &[u8] = &[0x30, 6, 0x30, 4, 6, 2, 0x2a, 3];
    let requires: Change = |params| {
        add(params, 32, false, POLICY);
        add(params, 36, false, &[0x30, 3, 0x80, 1, 0]);
    };
    let has: Change = |params| add(params, 32, false, POLICY);
    assert!(rejection(&[PLAIN, requires, PLAIN]).contains("requires a certificate policy"));
    assert_eq!(rejection(&[PLAIN, requires, has]), "admitted");
}

#[test]
fn a_revoked_intermediate_ca_admits_no_client() {
    let (mut trust, ders) = chain(&[PLAIN, PLAIN, PLAIN]);
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2100, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: 2.into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let issuer = Issuer::new(
        CertificateParams::default(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let list = list.signed_by(&issuer).unwrap();
    trust.revoke("revoked.crl", list.der()).unwrap();
    let failure = trust.accepts_client(&ders, NOW_S).unwrap_err();
    assert_eq!(failure.reason, Reason::Revoked);
}

#[test]
fn wildcard_san_with_a_one_label_suffix_matches_exactly_one_label() {
    let wildcard: Change = |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("*.etcd".try_into().unwrap())];
    };
    let (trust, ders) = chain(&[PLAIN, wildcard]);
    assert!(trust.accepts_server(&ders, "etcd-0.etcd", NOW_S).is_ok());
    for host in ["etcd", "a.b.etcd", "etcd-0.other"] {
        let failure = trust.accepts_server(&ders, host, NOW_S).unwrap_err();
        assert_eq!(failure.reason, Reason::WrongName, "{host}");
    }
}
