//! The state that one reconcile pass over a keyspace has observed.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use quorate_api::keyspace::v1 as pb;

use super::credentials::is_client_of;
use super::plan::{Problem, Reason, problem};
use super::service_name;
use crate::crd::{CredentialsStatus, KvKeyspace, PartitionSpec};
use crate::seen::Seen;

#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The clusters that the keyspace's spec or status names, by name. Until every partition is
    /// created, this includes all other clusters that share their client CA.
    pub homes: BTreeMap<String, Home>,
    /// The IDs of the Services and Secrets that differ from the rendered ones.
    pub objects_due: Vec<String>,
    /// The IDs in `objects_due` whose objects have another owner.
    pub foreign_objects: Vec<String>,
    /// The names of deleted KvClusters whose pods still exist, as after `--cascade=orphan`.
    pub abandoned: Vec<String>,
    /// The CAs in the keyspace's credentials Secret. The timestamp fields are unset.
    pub credentials: Option<CredentialsStatus>,
    /// Whether every cluster must respond, because the keyspace's status was rebuilt from them.
    pub needs_all_homes: bool,
    /// Whether the clusters trust no common CA, so that no certificate can be issued.
    pub lacks_signer: bool,
    /// Whether the resource is deleted with `--cascade=orphan`.
    pub orphans: bool,
    /// The current time, in milliseconds since 1970.
    pub now_ms: i64,
}

/// The result of reading a KvCluster that a keyspace refers to.
#[derive(Clone, Debug)]
pub enum Home {
    Missing,
    Unreadable(String),
    Found(Box<Cluster>),
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub is_deleting: bool,
    /// Whether the cluster's status shows that it has been bootstrapped.
    pub exists: bool,
    /// `Hibernated` or `Standby`, if the cluster's spec keeps it from serving.
    pub rest: Option<Reason>,
    /// The subjects of the client CAs that the cluster trusts.
    pub trusted: Vec<String>,
    /// The subject of the CA that signed the cluster's server certificates.
    pub signer: String,
    /// The time that the cluster's clients get to load a new certificate.
    pub grace_ms: i64,
    /// The cluster's `spec.tls.client.authoritySecretName`, which names its shared client CA.
    pub authority: Option<String>,
    /// The last revision in the cluster's backup archive, or `None` if it has no backup.
    pub archived: Option<i64>,
    /// The members' URLs if clients connect to them directly, or empty if they use a Service.
    pub endpoints: Vec<String>,
    /// The result of a linearizable lookup of the keyspace in this cluster.
    pub listed: Seen<pb::ListResponse>,
}

impl Observed {
    pub fn cluster(&self, name: &str) -> Option<&Cluster> {
        match self.homes.get(name)? {
            Home::Found(cluster) => Some(cluster),
            Home::Missing | Home::Unreadable(_) => None,
        }
    }

    pub fn is_missing(&self, name: &str) -> bool {
        matches!(self.homes.get(name), None | Some(Home::Missing))
    }

    /// Returns this keyspace as the cluster `name` stores it, or why that cluster cannot be read.
    pub fn stored(&self, name: &str) -> Result<Option<&pb::Keyspace>, Problem> {
        let (why, rest) = match self.homes.get(name) {
            None | Some(Home::Missing) => {
                let message =
                    format!("KvCluster {name} does not exist. Create it, or correct the name.");
                return problem(Reason::ClusterNotFound, message);
            }
            Some(Home::Unreadable(why)) => (why, None),
            Some(Home::Found(found)) => match &found.listed {
                Seen::Known(listed) => return Ok(listed.keyspaces.first()),
                Seen::Unknown(why) => (why, found.rest),
            },
        };
        let message = match rest {
            None => {
                format!("KvCluster {name} is not available: {why}. Its status has the details.")
            }
            Some(Reason::Standby) => {
                format!("KvCluster {name} is a standby. Promote it to serve this keyspace.")
            }
            Some(_) => format!(
                "KvCluster {name} is hibernated. This keyspace needs it, so wake it, or delete it if it was replaced."
            ),
        };
        problem(rest.unwrap_or(Reason::Unreachable), message)
    }

    /// Like [`Observed::stored`], for a cluster that does not serve the partition. If that cluster
    /// is hibernated or a standby, it counts as unreachable, because this keyspace needs it.
    pub fn required(&self, name: &str) -> Result<Option<&pb::Keyspace>, Problem> {
        self.stored(name)
            .map_err(|problem| match problem.reason.is_at_rest() {
                true => Problem {
                    reason: Reason::Unreachable,
                    ..problem
                },
                false => problem,
            })
    }

    /// Returns the keyspace that `cluster` stores, if it belongs to this KvKeyspace resource.
    pub fn owned(&self, keyspace: &KvKeyspace, cluster: &str) -> Option<&pb::Keyspace> {
        let stored = self.stored(cluster).ok()??;
        let clients = &stored.settings.as_ref()?.clients;
        let is_owned = clients.iter().any(|it| is_client_of(keyspace, it));
        is_owned.then_some(stored)
    }

    /// Returns the URLs at which clients reach a partition that `cluster` serves.
    pub fn endpoints(
        &self,
        keyspace: &KvKeyspace,
        partition: &PartitionSpec,
        cluster: &str,
    ) -> Vec<String> {
        match self.cluster(cluster).filter(|it| !it.endpoints.is_empty()) {
            Some(cluster) => cluster.endpoints.clone(),
            None => {
                let namespace = keyspace.namespace().unwrap_or_default();
                let service = service_name(keyspace, partition);
                vec![format!("https://{service}.{namespace}.svc:2379")]
            }
        }
    }
}
