//! Decides which certificates can access a keyspace, and which CAs its clients still depend on.

use kube::ResourceExt as _;
use quorate_api::keyspace::v1::{self as pb, Stage};

use super::Observed;
use crate::crd::{CredentialsStatus, KvKeyspace};
use crate::ids::UnixMs;

/// Returns the common name of the keyspace's client certificate. It includes the resource's UID, so
/// a recreated resource gets another. With `quorate up`, it is just the keyspace's name.
pub fn client_name(keyspace: &KvKeyspace) -> String {
    let name = keyspace.name_any();
    match (keyspace.uid(), keyspace.spec.credentials_revision) {
        (Some(uid), Some(revision)) => format!("{name}.keyspace.{uid}.{revision}"),
        (Some(uid), None) => format!("{name}.keyspace.{uid}"),
        (None, _) => name,
    }
}

/// Extracts the resource UID from a client name that `client_name` built for keyspace `name`.
fn uid_in<'a>(client: &'a str, name: &str) -> Option<&'a str> {
    let rest = client.strip_prefix(name)?.strip_prefix(".keyspace.")?;
    rest.split('.').next()
}

/// Returns whether `client` is the common name of any certificate issued for this KvKeyspace.
pub(super) fn is_client_of(keyspace: &KvKeyspace, client: &str) -> bool {
    match keyspace.metadata.uid.as_deref() {
        Some(uid) => uid_in(client, &keyspace.name_any()) == Some(uid),
        None => client == keyspace.name_any(),
    }
}

/// Returns the request that revokes obsolete client certificates that a restore has revived.
///
/// `resource` must have been read after `stored`. `orphan` is the certificate name in a Secret that
/// `--cascade=orphan` has left behind, and keeps its access.
pub fn without_strays(
    stored: &pb::Keyspace,
    resource: Option<&KvKeyspace>,
    orphan: Option<&str>,
) -> Option<pb::SetRequest> {
    let before = stored.settings.as_ref()?;
    let kept = |client: &String| match resource.filter(|it| is_client_of(it, client)) {
        Some(resource) => Some(client_name(resource)),
        None if uid_in(client, &stored.name).is_none() || orphan == Some(client) => {
            Some(client.clone())
        }
        None => None,
    };
    let clients = Vec::from_iter(before.clients.iter().filter_map(kept));
    let can_change = matches!(stored.stage(), Stage::Active | Stage::Filling);
    (can_change && clients != before.clients).then(|| pb::SetRequest {
        name: stored.name.clone(),
        generation: stored.generation,
        settings: Some(pb::Settings {
            clients,
            ..before.clone()
        }),
        routes: None,
    })
}

/// Returns `status.credentials`, updated with the CAs in the Secret and the time of any change.
pub(super) fn followed(keyspace: &KvKeyspace, observed: &Observed) -> Option<CredentialsStatus> {
    let before = keyspace
        .status
        .as_ref()
        .and_then(|it| it.credentials.clone());
    let (Some(mut status), Some(stored)) = (before.clone(), observed.credentials.clone()) else {
        return before.or_else(|| observed.credentials.clone());
    };
    let now = Some(UnixMs(observed.now_ms));
    if status.issuer != stored.issuer {
        status.previous_issuer = Some(std::mem::replace(&mut status.issuer, stored.issuer));
        status.issuer_time = now;
    }
    let added = stored
        .trusted
        .iter()
        .filter(|it| !status.trusted.contains(it));
    let added = Vec::from_iter(added.cloned());
    if !added.is_empty() {
        status.added = added;
        status.added_time = now;
    }
    status.trusted = stored.trusted;
    Some(status)
}

/// Returns the issuers of the certificates that clients may still present, assuming that they have
/// loaded every Secret update made before `since`.
pub(super) fn issuers_in_use(
    credentials: &CredentialsStatus,
    since: UnixMs,
) -> impl Iterator<Item = &String> {
    let previous = credentials.previous_issuer.as_ref();
    let previous = previous.filter(|_| credentials.issuer_time > Some(since));
    previous.into_iter().chain([&credentials.issuer])
}

/// Returns whether clients trust a CA, assuming they loaded the Secret as it was at `since`.
pub(super) fn is_loaded(credentials: &CredentialsStatus, authority: &str, since: UnixMs) -> bool {
    let is_new =
        credentials.added_time > Some(since) && credentials.added.iter().any(|it| it == authority);
    !is_new && credentials.trusted.iter().any(|it| it == authority)
}

/// Returns whether advancing a CA rotation would lock out the clients of a keyspace.
///
/// `dropped` is the CA that members are about to distrust, or `None` until they present
/// certificates from the `new` CA. Clients have loaded every Secret update made before `since`.
pub fn depends_on_old_ca(
    keyspace: &KvKeyspace,
    new: &str,
    dropped: Option<&str>,
    since: UnixMs,
) -> bool {
    let Some(credentials) = keyspace
        .status
        .as_ref()
        .and_then(|it| it.credentials.as_ref())
    else {
        return false;
    };
    !is_loaded(credentials, new, since)
        || issuers_in_use(credentials, since).any(|issuer| Some(&**issuer) == dropped)
}
