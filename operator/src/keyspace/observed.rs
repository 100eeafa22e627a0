//! What one pass over a keyspace has read.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use quorate_api::keyspace::v1 as pb;

use super::plan::{Problem, Reason, problem};
use super::{client_name, service_name};
use crate::crd::{KvKeyspace, PartitionSpec};
use crate::seen::Seen;

#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The clusters that the spec or the status names. Before a partition is created, it also has
    /// the other clusters of the pool.
    pub homes: BTreeMap<String, Home>,
    /// The IDs of the Services and Secrets that differ from the rendered ones.
    pub objects_due: Vec<String>,
    /// Whether the clusters trust no common CA, so that no certificate can be issued.
    pub lacks_signer: bool,
    /// Whether the resource is deleted with `--cascade=orphan`.
    pub orphans: bool,
    /// The time, in milliseconds since 1970.
    pub now_ms: i64,
}

/// A KvCluster that a keyspace names.
#[derive(Clone, Debug)]
pub enum Home {
    Missing,
    Unreadable(String),
    Found(Box<Cluster>),
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub is_deleting: bool,
    /// Whether its status shows that it has been bootstrapped.
    pub exists: bool,
    /// Its `spec.tls.client.authoritySecretName`.
    pub authority: Option<String>,
    /// The last revision in its archive, or `None` if it has no backup.
    pub archived: Option<i64>,
    /// The URLs of its members, if clients connect to those and not to a Service.
    pub endpoints: Vec<String>,
    /// Its keyspace with the resource's name, by a linearizable read.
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

    /// Returns the keyspace with the resource's name in a cluster, or why that is unknown.
    pub fn stored(&self, name: &str) -> Result<Option<&pb::Keyspace>, Problem> {
        let why = match self.homes.get(name) {
            None | Some(Home::Missing) => {
                let message =
                    format!("KvCluster {name} does not exist. Create it, or correct the name.");
                return problem(Reason::ClusterNotFound, message);
            }
            Some(Home::Unreadable(why)) => why,
            Some(Home::Found(found)) => match &found.listed {
                Seen::Known(listed) => return Ok(listed.keyspaces.first()),
                Seen::Unknown(why) => why,
            },
        };
        let message =
            format!("KvCluster {name} is not available: {why}. Its status has the details.");
        problem(Reason::Unreachable, message)
    }

    /// Returns the keyspace in a cluster if it belongs to this resource.
    pub fn owned(&self, keyspace: &KvKeyspace, cluster: &str) -> Option<&pb::Keyspace> {
        let stored = self.stored(cluster).ok()??;
        let clients = &stored.settings.as_ref()?.clients;
        clients.contains(&client_name(keyspace)).then_some(stored)
    }

    /// Returns the URLs of a partition that is in `cluster`.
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
