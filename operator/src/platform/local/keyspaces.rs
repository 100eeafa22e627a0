//! The reconcile loop of the keyspaces in a local manifest.
//!
//! A local keyspace has no certificate, so its client is the user with its name. It has no stored
//! status either: each pass reads all clusters, and finds the partitions there.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use kube::ResourceExt as _;
use tokio::time::{Instant, sleep};

use super::manifest::{self as local_manifest, Manifest};
use super::{Ended, Ports, Until};
use crate::crd::{FINALIZER, KvClusterStatus, KvKeyspace, KvKeyspaceStatus, RetentionPolicy};
use crate::keyspace::{self, Call, Cluster, Home, Observed, Reason, Step};
use crate::manifest;
use crate::platform::auth::declaration;
use crate::platform::io::now;
use crate::platform::keyspace_pass::{Applied, Host, reconcile};
use crate::platform::keyspaces::{Contact, apply};
use crate::platform::kubernetes::Error;
use crate::platform::members::Members;
use crate::seen::Seen;

const SOON: Duration = Duration::from_millis(50);
const IDLE: Duration = Duration::from_millis(500);

/// The ports and the latest reported status of a local cluster.
#[derive(Clone)]
pub(super) struct ClusterReport {
    ports: Ports,
    pub status: KvClusterStatus,
    pub is_converged: bool,
}

impl ClusterReport {
    pub fn new(ports: Ports) -> ClusterReport {
        ClusterReport {
            ports,
            status: KvClusterStatus::default(),
            is_converged: false,
        }
    }
}

/// What one pass over the keyspaces has found.
#[derive(Clone, Copy, Debug)]
pub enum KeyspaceProgress<'a> {
    /// The state of one keyspace, and the message of its condition `Ready` unless it is settled.
    Keyspace(&'a str, &'a crate::crd::KvKeyspaceStatus, Option<&'a str>),
    /// Why the keyspaces of the manifest are not applied.
    Invalid(&'a str),
}

/// Returns the keyspaces of a manifest, which may use these clusters.
pub(super) fn read(manifest: &Manifest, clusters: &[String]) -> Result<Vec<KvKeyspace>, String> {
    let file = manifest.path().display().to_string();
    let mut all = manifest::keyspaces(&file, &manifest.text).map_err(|error| error.to_string())?;
    let mut names = std::collections::BTreeSet::new();
    for keyspace in &mut all {
        let name = keyspace.name_any();
        if !names.insert(name.clone()) {
            return Err(format!(
                "{file}: two KvKeyspaces have the name {name:?}, and a local run has no \
                 namespaces. Rename one."
            ));
        }
        keyspace.metadata.uid = None;
        keyspace.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
        check(keyspace, manifest, clusters)
            .map_err(|why| format!("{file}: KvKeyspace {}: {why}.", keyspace.name_any()))?;
    }
    Ok(all)
}

fn check(keyspace: &KvKeyspace, manifest: &Manifest, clusters: &[String]) -> Result<(), String> {
    let name = keyspace.name_any();
    let spec = &keyspace.spec;
    if !spec.client_secrets.is_empty()
        || spec.credentials_revision.is_some()
        || spec.when_deleted == RetentionPolicy::Delete
    {
        return Err(
            "spec.credentialsRevision, spec.clientSecrets and `whenDeleted: Delete` need Kubernetes; remove them".into(),
        );
    }
    keyspace::validate(keyspace)?;
    for cluster in spec.partitions.iter().map(|it| &it.cluster) {
        if !clusters.contains(cluster) {
            return Err(format!(
                "no KvCluster {cluster} is running; add it to the manifest, and start again"
            ));
        }
        let found = local_manifest::parse(manifest.path(), &manifest.text, Some(cluster))?;
        let auth = found.spec.auth.filter(|it| it.enabled);
        if !auth.is_some_and(|auth| auth.users.iter().flatten().any(|it| it.name == name)) {
            return Err(format!(
                "its local client is the user {name}; enable spec.auth in KvCluster {cluster}, and \
                 add that user with a password"
            ));
        }
    }
    Ok(())
}

/// Checks that both clusters of a move declare the same password for `user`. Each cluster enforces
/// its declaration, so the target would otherwise replace the password that the move brings.
fn check_same_password(
    manifest: &Manifest,
    user: &str,
    from: &str,
    to: &str,
) -> Result<(), String> {
    if declared_password(manifest, user, from)? == declared_password(manifest, user, to)? {
        return Ok(());
    }
    Err(format!(
        "The move from {from} to {to} would change the password of keyspace {user}. Declare the \
         user {user} with the same Secret in spec.auth.users of both clusters"
    ))
}

/// Returns the password that a cluster declares for `user`, or `None` if it declares none.
fn declared_password(
    manifest: &Manifest,
    user: &str,
    cluster: &str,
) -> Result<Option<String>, String> {
    let found = local_manifest::parse(manifest.path(), &manifest.text, Some(cluster))?;
    let Some(auth) = &found.spec.auth else {
        return Ok(None);
    };
    let secrets = manifest::secrets(&manifest.text, &found, auth.secret_names())?;
    let users = declaration(auth, &secrets)?.0.users.unwrap_or_default().all;
    let declared = users.into_iter().find(|declared| declared.name == user);
    Ok(declared.and_then(|declared| declared.password))
}

/// Reconciles the keyspaces until a condition of `until` is met.
pub(super) async fn run(
    manifest: &mut Manifest,
    names: &[String],
    latest: &RefCell<BTreeMap<String, ClusterReport>>,
    until: Until,
    mut report: impl FnMut(KeyspaceProgress<'_>),
) -> Ended {
    let deadline = until.limit.map(|limit| Instant::now() + limit);
    let mut keyspaces = read(manifest, names);
    let mut has_started = false;
    loop {
        if manifest.refresh() {
            keyspaces = read(manifest, names);
        }
        let clusters = latest.borrow().clone();
        let behind = clusters.iter().find(|(_, it)| !it.is_converged);
        let mut waiting_for = behind.map(|(name, _)| format!("cluster {name}"));
        has_started |= waiting_for.is_none();
        match &keyspaces {
            Err(why) => {
                report(KeyspaceProgress::Invalid(why));
                waiting_for = Some(why.clone());
            }
            Ok(all) => {
                for keyspace in all.iter().filter(|_| has_started) {
                    waiting_for = pass(keyspace, manifest, &clusters, &mut report)
                        .await
                        .or(waiting_for);
                }
            }
        }
        match waiting_for {
            None if until.converged => return Ended::Converged,
            None => sleep(IDLE).await,
            Some(waiting_for) if deadline.is_some_and(|it| Instant::now() >= it) => {
                return Ended::TimedOut { waiting_for };
            }
            Some(_) => sleep(SOON).await,
        }
    }
}

/// Reconciles a keyspace once, and returns what it is still waiting for, if anything.
async fn pass(
    keyspace: &KvKeyspace,
    manifest: &Manifest,
    clusters: &BTreeMap<String, ClusterReport>,
    report: &mut impl FnMut(KeyspaceProgress<'_>),
) -> Option<String> {
    let contacts = BTreeMap::new();
    let mut host = LocalHost {
        manifest,
        clusters,
        contacts,
        report,
    };
    let pass = match reconcile(&mut host, keyspace.clone()).await {
        Ok(pass) => pass?,
        Err(error) => return Some(error.to_string()),
    };
    if !pass.reason.is_settled() && !pass.steps.iter().any(|(_, outcome)| outcome.is_ok()) {
        sleep(IDLE).await;
    }
    unsettled(&pass.status).map(str::to_owned)
}

/// Returns the message of the condition `Ready`, unless the keyspace matches its spec.
fn unsettled(status: &KvKeyspaceStatus) -> Option<&str> {
    let settled = [Reason::Ready, Reason::Suspended].map(Reason::name);
    let ready = status.conditions.first()?;
    (!settled.contains(&&*ready.reason)).then_some(&ready.message)
}

struct LocalHost<'a, R> {
    manifest: &'a Manifest,
    clusters: &'a BTreeMap<String, ClusterReport>,
    contacts: BTreeMap<String, Contact<Ports>>,
    report: &'a mut R,
}

impl<R: FnMut(KeyspaceProgress<'_>)> Host for LocalHost<'_, R> {
    async fn observe(&mut self, keyspace: &mut KvKeyspace) -> Result<Observed, Error> {
        let mut observed = Observed {
            needs_all_homes: true,
            now_ms: now().0,
            ..Observed::default()
        };
        for (cluster, last_report) in self.clusters {
            let (home, contact) = observe(cluster, last_report, &keyspace.name_any()).await;
            observed.homes.insert(cluster.clone(), home);
            self.contacts.insert(cluster.clone(), contact);
        }
        keyspace.status = Some(KvKeyspaceStatus {
            partitions: keyspace::rediscovered(&observed),
            ..KvKeyspaceStatus::default()
        });
        Ok(observed)
    }

    async fn apply(&mut self, _: &mut KvKeyspace, step: &Step) -> Result<Applied, Error> {
        match step {
            Step::Call(call) => {
                let mut call = Call::clone(call);
                if let Call::Move { from, to, order } = &mut call
                    && order.is_wanted
                {
                    check_same_password(self.manifest, &order.name, from, to)
                        .map_err(Error::Refused)?;
                    // The target's user has the client's password, so it is that client.
                    order.adopted_users.push(order.name.clone());
                }
                Ok(apply(&mut self.contacts, &call).await?)
            }
            other => Err(Error::Refused(format!(
                "the step {} needs Kubernetes",
                other.name()
            ))),
        }
    }

    async fn publish(
        &mut self,
        keyspace: &mut KvKeyspace,
        status: &KvKeyspaceStatus,
    ) -> Result<(), Error> {
        let name = keyspace.name_any();
        (self.report)(KeyspaceProgress::Keyspace(&name, status, unsettled(status)));
        Ok(())
    }
}

async fn observe(
    name: &str,
    last_report: &ClusterReport,
    keyspace: &str,
) -> (Home, Contact<Ports>) {
    let ClusterReport { ports, status, .. } = last_report;
    let mut contact = Contact {
        cluster: name.to_owned(),
        members: Members::new(*ports),
        slot: crate::ids::Slot(0),
    };
    let mut listed = Seen::Unknown("no member is ready".to_owned());
    for member in status.members.iter().filter(|it| it.ready) {
        contact.slot = member.ordinal;
        listed = contact
            .read(keyspace)
            .await
            .map_or_else(|error| Seen::Unknown(error.to_string()), Seen::Known);
        if listed.known().is_some() {
            break;
        }
    }
    let endpoints = status
        .members
        .iter()
        .map(|member| format!("http://{}", ports.client(member.ordinal)));
    let cluster = Cluster {
        is_deleting: false,
        exists: true,
        rest: None,
        trusted: Vec::new(),
        signer: String::new(),
        grace_ms: 0,
        // Local clusters have no CA, so treat them all as sharing one.
        authority: Some(String::new()),
        archived: status
            .backup
            .as_ref()
            .map(|it| it.last_revision.unwrap_or(0)),
        endpoints: endpoints.collect(),
        listed,
    };
    (Home::Found(Box::new(cluster)), contact)
}
