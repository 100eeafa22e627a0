//! Validates user-provided certificates before members use them. Pure.
//!
//! A problem that is missed here would later fail the handshakes of all members simultaneously.
//!
//! Must not know: clients, the planner.

use quorate_api::tls::{
    Certificate, HandshakeFailure, Reason, Trust, bundle_hash, files, provider,
};

use super::store::{Delivered, entry};
use super::{BUNDLE, KEY, LEAF};
use crate::certificates::{MemberFacts, Problem, Provided, ProvidedLeaf, Use};
use crate::crd::{ClientAuth, TlsMode, TlsSpec};
use crate::ids::Slot;
use crate::platform::kubernetes::names::Names;

pub(super) fn check(
    delivered: &Delivered,
    of: Use,
    names: &Names,
    spec: &TlsSpec,
    now_s: i64,
    members: Vec<MemberFacts>,
) -> Provided {
    let source = format!("Secret {}", delivered.name);
    let (leaf, problem) = match read(delivered, of, names, spec, now_s) {
        Ok(leaf) => (Some(leaf), None),
        Err((leaf, problem)) => (leaf, Some(problem)),
    };
    Provided {
        source,
        problem,
        leaf,
        members,
    }
}

/// The leaf certificate, or a problem along with the leaf if it could be parsed.
type Found = Result<ProvidedLeaf, (Option<ProvidedLeaf>, Problem)>;

fn read(delivered: &Delivered, of: Use, names: &Names, spec: &TlsSpec, now_s: i64) -> Found {
    let name = &delivered.name;
    let unusable = |why: String| (None, Problem::Unusable(format!("Secret {name}: {why}.")));
    let Some(secret) = &delivered.secret else {
        return Err((None, absent(name, of, spec)));
    };
    let part = |key: &str| {
        entry(Some(secret), key).ok_or_else(|| {
            unusable(format!(
                "it has no {key}; it needs {LEAF}, {KEY} and {BUNDLE}, in PEM form"
            ))
        })
    };
    let chain = files::certificates(LEAF, part(LEAF)?).map_err(|e| unusable(e.to_string()))?;
    let key = files::private_key(KEY, part(KEY)?).map_err(|e| unusable(e.to_string()))?;
    files::pair(&provider(), (LEAF, chain.clone()), (KEY, key))
        .map_err(|error| unusable(error.to_string()))?;
    let leaf = chain
        .first()
        .ok_or_else(|| unusable(format!("{LEAF} is empty")))?;
    let leaf = Certificate::parse(leaf).map_err(unusable)?;
    let mut found = ProvidedLeaf {
        serial: leaf.serial.clone(),
        bundle: String::new(),
        not_before_s: leaf.not_before_s,
        not_after_s: leaf.not_after_s,
        authority_not_after_s: leaf.not_after_s,
    };
    let mut extra = spec.client.extra_names.iter().filter(|_| of == Use::Client);
    if let Some(missing) = extra.find(|name| !leaf.dns_names.contains(name) && !leaf.covers(name)) {
        let text = format!(
            "Secret {name} has no certificate for {missing} yet. If this persists, run `kubectl \
             describe certificate` to see why cert-manager has not issued it."
        );
        return Err((Some(found), Problem::Awaited(text)));
    }
    if !needs_authority(of, spec) {
        return Ok(found);
    }
    let (ca_name, pem) = delivered.authority();
    let Some(pem) = pem else {
        let text = format!(
            "Secret {ca_name} has no {BUNDLE}. Members need a common CA to verify certificates."
        );
        return Err((Some(found), Problem::NotShared(text)));
    };
    let authorities = files::certificates(BUNDLE, pem).map_err(|e| unusable(e.to_string()))?;
    found.bundle = bundle_hash(&authorities);
    let ends = authorities
        .iter()
        .filter_map(|der| Certificate::parse(der).ok());
    found.authority_not_after_s = ends.map(|ca| ca.not_after_s).min().unwrap_or(0);
    let trust = Trust::new(BUNDLE, authorities).map_err(|e| unusable(e.to_string()))?;
    let host = host(names, of);
    let checked = match of {
        Use::Peer => trust
            .accepts_server(&chain, &host, now_s)
            .and_then(|()| trust.accepts_client(&chain, now_s)),
        // The bundle verifies clients, whose CA may differ from that of the server certificate.
        Use::Client => in_time(&found, now_s).and_then(|()| named(&leaf, &host)),
    };
    match checked {
        Ok(()) => Ok(found),
        Err(failure) => {
            let text = format!("Secret {name}: {LEAF} would be rejected: {}.", failure.text);
            let problem = match failure.reason {
                Reason::UnknownAuthority => Problem::NotShared(text),
                _ => Problem::Unusable(text),
            };
            Err((Some(found), problem))
        }
    }
}

fn absent(name: &str, of: Use, spec: &TlsSpec) -> Problem {
    Problem::Absent(match super::mode(spec, of) {
        TlsMode::CertManager => format!(
            "Secret {name} does not exist yet: cert-manager has not issued the certificate. See \
             `kubectl describe certificate`."
        ),
        TlsMode::OperatorManaged | TlsMode::Secret | TlsMode::Disabled => format!(
            "Secret {name} does not exist: create it with {LEAF}, {KEY} and {BUNDLE}, in PEM form."
        ),
    })
}

/// Returns whether the port requests client certificates, and so needs a CA to verify them.
fn needs_authority(of: Use, spec: &TlsSpec) -> bool {
    of == Use::Peer || spec.client.client_auth != ClientAuth::None
}

/// Returns a host name that callers use to reach the port.
pub(super) fn host(names: &Names, of: Use) -> String {
    match of {
        Use::Peer => format!("{}.{}", names.pod(Slot(0)), names.peer_domain()),
        Use::Client => format!("{}.{}.svc", names.client(), names.namespace),
    }
}

fn in_time(leaf: &ProvidedLeaf, now_s: i64) -> Result<(), HandshakeFailure> {
    let utc = quorate_api::tls::certificate::utc;
    if now_s > leaf.not_after_s {
        let text = format!("it expired at {}", utc(leaf.not_after_s));
        return Err(HandshakeFailure::new(Reason::Expired, text));
    }
    if now_s < leaf.not_before_s {
        let from = utc(leaf.not_before_s);
        let now = utc(now_s);
        let text = format!(
            "it is not valid before {from}, and the operator's time is {now}: \
                synchronize the clocks with NTP"
        );
        return Err(HandshakeFailure::new(Reason::NotYetValid, text));
    }
    Ok(())
}

fn named(leaf: &Certificate, host: &str) -> Result<(), HandshakeFailure> {
    if leaf.covers(host) {
        return Ok(());
    }
    let text = format!(
        "it is issued for {}, but clients connect to {host}",
        leaf.names()
    );
    Err(HandshakeFailure::new(Reason::WrongName, text))
}
