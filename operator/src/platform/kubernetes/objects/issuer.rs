//! The cert-manager Certificates for peer and client TLS, where the mode is CertManager.
//!
//! cert-manager writes the Secret, members mount it, and the operator validates its content. If the
//! cert-manager API is not installed, applying fails with an explanation and no member starts.

use kube::core::ApiResource;
use serde_json::{Value, json};

use super::super::names::Names;
use super::super::tls::{Source, certified_names, holder, mode};
use super::{Inputs, Object, RENDERED, annotate, digest, prune};
use crate::certificates::Use;
use crate::crd::{IssuerRef, TlsMode, TlsSpec};

pub const GROUP: &str = "cert-manager.io";

pub(super) fn render(inputs: &Inputs) -> Vec<Object> {
    let tls = &inputs.spec.tls;
    let uses = [
        (Use::Peer, &tls.peer.issuer_ref, &tls.peer.duration),
        (Use::Client, &tls.client.issuer_ref, &tls.client.duration),
    ];
    let wanted = uses.into_iter().filter_map(|(of, issuer, duration)| {
        let issuer = issuer
            .as_ref()
            .filter(|_| mode(tls, of) == TlsMode::CertManager)?;
        Some(certificate(inputs, of, issuer, duration))
    });
    wanted.collect()
}

/// Returns the Certificates that must not exist, because the spec uses another mode.
pub fn unwanted(names: &Names, tls: &TlsSpec) -> Vec<Object> {
    let uses = [Use::Peer, Use::Client].into_iter();
    let uses = uses.filter(|of| mode(tls, *of) != TlsMode::CertManager);
    uses.map(|of| object(names, of, None)).collect()
}

/// cert-manager parses durations with Go, which has no days or weeks.
fn go_duration(text: &str) -> String {
    match crate::quantity::duration_ms(text) {
        Some(ms) if text.contains(['d', 'w']) => format!("{}s", ms / 1000),
        Some(_) | None => text.to_owned(),
    }
}

fn certificate(inputs: &Inputs, of: Use, issuer: &IssuerRef, duration: &str) -> Object {
    let names = inputs.names;
    let secret = Source::wanted(names, &inputs.spec.tls, of).secret;
    let usages: &[&str] = match of {
        Use::Peer => &["digital signature", "server auth", "client auth"],
        Use::Client => &["digital signature", "server auth"],
    };
    let certified = certified_names(names, &inputs.spec.tls, holder(of));
    let (addresses, dns): (Vec<String>, Vec<String>) = certified
        .into_iter()
        .partition(|name| name.parse::<std::net::IpAddr>().is_ok());
    let mut body = json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": {
            "name": name(names, of),
            "namespace": names.namespace,
            "labels": names.labels(),
            "ownerReferences": [names.owner()],
        },
        "spec": {
            "secretName": secret,
            "duration": go_duration(duration),
            "commonName": of.label(),
            "dnsNames": dns,
            "ipAddresses": addresses,
            "usages": usages,
            "privateKey": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
            "issuerRef": {"name": issuer.name, "kind": issuer.kind, "group": issuer.group},
        },
    });
    prune(&mut body);
    object(names, of, Some(body))
}

fn name(names: &Names, of: Use) -> String {
    format!("{}-{}", names.cluster, of.label())
}

fn object(names: &Names, of: Use, mut body: Option<Value>) -> Object {
    let name = name(names, of);
    let digest = body.as_ref().map(digest).unwrap_or_default();
    if let Some(body) = &mut body {
        annotate(body, RENDERED, &digest);
    }
    Object {
        id: format!("certificate/{name}"),
        resource: ApiResource {
            group: GROUP.to_owned(),
            version: "v1".to_owned(),
            api_version: "cert-manager.io/v1".to_owned(),
            kind: "Certificate".to_owned(),
            plural: "certificates".to_owned(),
        },
        name,
        body,
        digest,
    }
}
