//! Validates `spec.tls`: the sources of certificates, their lifetimes and names, and mode changes.

use std::net::IpAddr;

use regex::Regex;

use super::Findings;
use crate::certificates::Asked;
use crate::crd::{
    ANNOTATION_ROTATE_CERTIFICATES, ClientAuth, ClientSecretFormat, HOST_NAME, KvCluster,
    KvClusterSpec, Plaintext, TLS_OFF, TLS_ON, TlsMode,
};
use crate::quantity::duration_ms;
use crate::record::Record;

/// The minimum certificate lifetime, in milliseconds. Members take minutes to load a new one.
const CERTIFICATE_LIFE_MS_MIN: i64 = 10 * 60 * 1000;
const CERT_MANAGER_LIFE_MS_MIN: i64 = 60 * 60 * 1000;

pub(super) fn check_certificates(resource: &KvCluster, record: &Record, found: &mut Findings) {
    let spec = &resource.spec.tls;
    let lives = [
        ("peer", spec.peer.mode, &spec.peer.duration),
        ("client", spec.client.mode, &spec.client.duration),
    ];
    for (of, mode, text) in lives {
        let (least_ms, why) = match mode {
            TlsMode::CertManager => (CERT_MANAGER_LIFE_MS_MIN, "cert-manager needs at least 1h"),
            _ => (
                CERTIFICATE_LIFE_MS_MIN,
                "members need 10m to load a new certificate",
            ),
        };
        if duration_ms(text).is_some_and(|ms| (1..least_ms).contains(&ms)) {
            let problem = format!("`{text}` is too short; {why}");
            found.refuse(format!("spec.tls.{of}.duration"), problem);
        }
    }
    // Peer TLS cannot be switched, because members with and without it cannot communicate.
    let status = resource.status.as_ref();
    let seen = status.and_then(|status| status.certificates.as_ref());
    let wanted = spec.peer.mode != TlsMode::Disabled;
    let switched = seen.is_some_and(|seen| seen.peer.is_some() != wanted);
    if record.is_bootstrapped() && switched {
        let problem = "cannot be switched on or off once the cluster exists; set it back, or \
            create a new cluster and copy the data";
        found.refuse("spec.tls.peer.mode", problem);
    }
    // During the rolling restart, each client could reach only the members in its own TLS mode.
    let before = seen.map(|seen| seen.client.as_ref());
    let cut_off = match (before, spec.client.mode != TlsMode::Disabled) {
        (Some(None), true) if spec.client.plaintext == Plaintext::Refused => Some(TLS_ON),
        (Some(Some(before)), false) if !before.plaintext => Some(TLS_OFF),
        _ => None,
    };
    if let Some(problem) = cut_off
        && record.is_bootstrapped()
    {
        found.refuse("spec.tls.client.mode", problem);
    }
    let annotations = resource.metadata.annotations.as_ref();
    let asked = annotations.and_then(|all| all.get(ANNOTATION_ROTATE_CERTIFICATES));
    if let Some(Err(why)) = asked.map(|text| Asked::parse(text)) {
        found.warn(format!(
            "metadata.annotations.{ANNOTATION_ROTATE_CERTIFICATES}: {why}"
        ));
    }
}

/// The fields that refer to externally provided certificates.
const TLS_REFERENCES: [&str; 3] = ["issuerRef", "secretName", "caSecretName"];

pub(super) fn check_security(spec: &KvClusterSpec, found: &mut Findings) {
    let peer = &spec.tls.peer;
    let client = &spec.tls.client;
    let peer_has = [
        peer.issuer_ref.is_some(),
        peer.secret_name.is_some(),
        peer.ca_secret_name.is_some(),
    ];
    let client_has = [
        client.issuer_ref.is_some(),
        client.secret_name.is_some(),
        client.ca_secret_name.is_some(),
    ];
    for (side, mode, has) in [
        ("peer", peer.mode, peer_has),
        ("client", client.mode, client_has),
    ] {
        let path = format!("spec.tls.{side}");
        let [has_issuer, has_secret, _] = has;
        match mode {
            TlsMode::Secret if !has_secret => {
                found.refuse(path + ".secretName", "is required with mode Secret");
            }
            TlsMode::CertManager if !has_issuer => {
                found.refuse(path + ".issuerRef", "is required with mode CertManager");
            }
            TlsMode::Secret | TlsMode::CertManager => {}
            TlsMode::Disabled => found.warn(format!("{path}.mode: traffic is not encrypted")),
            // Reject references to external certificates, which this mode would silently ignore.
            TlsMode::OperatorManaged => {
                for (field, _) in TLS_REFERENCES.into_iter().zip(has).filter(|(_, has)| *has) {
                    let problem = "has no effect with mode OperatorManaged; set mode to Secret \
                        or CertManager, or remove this field";
                    found.refuse(format!("{path}.{field}"), problem);
                }
            }
        }
    }
    if client.mode != TlsMode::Disabled && client.plaintext == Plaintext::Allowed {
        found.warn(
            "spec.tls.client.plaintext: Allowed serves clients without TLS and without a certificate; \
             set it to Refused when all of them use TLS",
        );
    }
}

pub(super) fn check_extra_names(spec: &KvClusterSpec, found: &mut Findings) {
    let path = "spec.tls.client.extraNames";
    let client = &spec.tls.client;
    if client.extra_names.is_empty() {
        return;
    }
    if !matches!(client.mode, TlsMode::OperatorManaged | TlsMode::CertManager) {
        let problem = "needs mode OperatorManaged or CertManager; with your own certificate, put the \
                       names into that certificate";
        found.refuse(path, problem);
    }
    let host_name = Regex::new(HOST_NAME);
    for (index, name) in client.extra_names.iter().enumerate() {
        if name.parse::<IpAddr>().is_err() && !host_name.as_ref().is_ok_and(|it| it.is_match(name))
        {
            let problem = format!(
                "`{name}` is neither an IP address nor a lower-case DNS name; omit the scheme \
                 and the port"
            );
            found.refuse(format!("{path}[{index}]"), problem);
        }
    }
}

/// Requires authentication with a shared client CA, which lets in every tenant's certificate.
pub(super) fn check_shared_authority(name: &str, spec: &KvClusterSpec, found: &mut Findings) {
    let path = "spec.tls.client.authoritySecretName";
    let client = &spec.tls.client;
    let Some(shared) = &client.authority_secret_name else {
        return;
    };
    if matches!(shared.strip_prefix(name), Some("-client-ca" | "-peer-ca")) {
        let problem = "names a Secret that holds this cluster's own CA; choose another name";
        found.refuse(path, problem);
    }
    if client.mode != TlsMode::OperatorManaged || client.client_auth == ClientAuth::None {
        let problem = "needs mode OperatorManaged, and a clientAuth other than None";
        found.refuse(path, problem);
    }
    if !spec.auth.as_ref().is_some_and(|auth| auth.enabled) {
        let problem = "needs spec.auth.enabled; without it, every client of the shared CA could \
                       read and write all keys";
        found.refuse(path, problem);
    }
    let mut formats = spec.client_secrets.iter().map(|secret| secret.format);
    if formats.any(|format| format == ClientSecretFormat::Kamaji) {
        let problem = "cannot be used with a client Secret in the format Kamaji, which contains \
                       the key of the CA; give Kamaji a separate cluster";
        found.refuse(path, problem);
    }
}
