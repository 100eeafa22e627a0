//! Asks the members for their verdict on a cluster's health, when no operator vouches for it.

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::tunnel::status_of;

/// The part of a member's `/status` with the verdict.
#[derive(Debug, Deserialize)]
struct Status {
    health: Verdict,
    leader_id: String,
    term: u64,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Verdict {
    pub verdict: String,
    pub summary: String,
}

/// Returns the verdict of the member that knows best, or `None` if no member gives one.
pub async fn ask_members(cluster: &Cluster) -> Option<Verdict> {
    // With `--all-namespaces`, the cluster is not in the selected namespace.
    let mut cluster = cluster.clone();
    cluster.kubectl.options.namespace = Some(cluster.namespace.clone());

    let members = cluster.status.members.iter();
    let answers = join_all(members.map(|it| status_of::<Status>(&cluster, &it.pod))).await;

    let best = answers.into_iter().flatten().max_by_key(|status| {
        let is_known = status.health.verdict != "unknown";
        (status.leader_id != "0", is_known, status.term)
    });
    best.map(|status| status.health)
}
