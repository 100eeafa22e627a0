//! The decisions about a `KvKeyspace`, as pure functions.
//!
//! Each partition is a keyspace, with the resource's name, in the partition's cluster. Its only
//! client is [`client_name`], which contains the resource's UID. That name therefore also shows
//! which resource owns the partition.
//!
//! Must not know: Kubernetes clients, certificates, how members are reached.

pub mod clients;
mod credentials;
mod deletion;
pub mod moving;
mod observed;
mod partition;
mod placement;
mod plan;
pub mod routing;
mod status;
mod validate;

pub use credentials::{client_name, depends_on_old_ca, without_strays};
pub use observed::{Cluster, Home, Observed};
pub use placement::{clusters_named, is_recorded, placed, rediscovered, uses};
#[cfg(test)]
pub use plan::Plan;
pub use plan::{Call, Problem, Reason, Step, plan};
pub use status::{Warning, status, warnings};
pub use validate::validate;

use kube::ResourceExt as _;
use quorate_api::keyspace::v1 as pb;

use crate::crd::{KvKeyspace, PartitionSpec};

/// Returns a partition's entry in the routing table.
fn routed(partition: &PartitionSpec, endpoints: Vec<String>) -> pb::Partition {
    pb::Partition {
        name: partition.name.clone(),
        endpoints,
        prefixes: partition.prefixes.iter().cloned().map(Into::into).collect(),
    }
}

pub fn service_name(keyspace: &KvKeyspace, partition: &PartitionSpec) -> String {
    format!("{}-{}", keyspace.name_any(), partition.name)
}

pub fn credentials_name(keyspace: &KvKeyspace) -> String {
    format!("{}-credentials", keyspace.name_any())
}
