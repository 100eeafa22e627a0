//! The ways in which the faults can end, after each of which the cluster must recover.

use crate::cluster::Cluster;
use quorate_raft::{MemberId, Membership};

#[derive(Clone, Copy)]
pub struct Ending {
    loses_messages: bool,
    /// A member that crashes and stays down.
    down: Option<MemberId>,
}

impl Ending {
    pub fn all(cluster: &Cluster) -> Vec<Self> {
        let spare = cluster.up().into_iter().filter(|id| is_spare(cluster, *id));
        let downs = [None].into_iter().chain(spare.map(Some));
        let both = |down| {
            [false, true].map(|loses_messages| Self {
                loses_messages,
                down,
            })
        };
        downs.flat_map(both).collect()
    }

    pub fn run(self, mut cluster: Cluster) {
        if self.loses_messages {
            cluster.network.clear();
        }
        if let Some(id) = self.down {
            cluster.crash(id, 0);
        }
        cluster.recover();
    }

    /// Returns the commands of a script that do the same as [`Ending::run`].
    pub fn commands(self) -> String {
        let lose = if self.loses_messages { "drop\n" } else { "" };
        let crash = self.down.map(|id| format!("crash {id}\n"));
        format!("{lose}{}recover", crash.unwrap_or_default())
    }
}

/// Returns whether every membership in use has a quorum of intact members without member `id`.
fn is_spare(cluster: &Cluster, id: MemberId) -> bool {
    let is_intact = |other: &&MemberId| {
        **other != id && cluster.is_up(**other) && cluster.member(**other).damaged.is_none()
    };
    let has_quorum = |membership: &Membership| {
        let halves = [&membership.voters, &membership.outgoing];
        halves
            .iter()
            .all(|half| half.is_empty() || half.iter().filter(is_intact).count() > half.len() / 2)
    };
    cluster
        .members
        .values()
        .all(|member| has_quorum(member.written.membership()))
}
