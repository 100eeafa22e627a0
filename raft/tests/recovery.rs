//! Checks that a cluster makes progress once its faults have ended.
//!
//! This finds dead ends under one fair schedule. It does not prove liveness.

use crate::cluster::Cluster;
use crate::show;
use quorate_raft::{EntryId, MemberId, RoleKind};

const ELECTION_TIMEOUTS_MAX: u32 = 20;

impl Cluster {
    /// Runs the members that are up, until they have applied a new write and nothing is pending.
    pub fn recover(&mut self) {
        self.cut.clear();
        self.snapshots_held = false;
        let up = self.up();
        for id in &up {
            self.member_mut(*id).disk_held = false;
        }
        let mut write = None;
        for _ in 0..ELECTION_TIMEOUTS_MAX * self.member(up[0]).config.election_ticks {
            self.settle();
            if let Some(leader) = self.only_leader() {
                let term = self.node(leader).term();
                write.take_if(|write: &mut EntryId| write.term != term);
                // Members must catch up without a new write. Only a repair needs one.
                let is_repairing = up.iter().any(|id| self.node(*id).is_repairing());
                if write.is_none() && (is_repairing || self.agrees_with(leader)) {
                    write = self.propose(leader, &["recovered"]).ok();
                    self.settle();
                }
                // A leader accepts no write during a transfer, so none is running.
                if write.is_some() && self.node(leader).term() == term && self.agrees_with(leader) {
                    return;
                }
            }
            for id in &up {
                if self.member(*id).can_end_repair() {
                    self.repaired(*id);
                }
                self.tick(*id);
                self.settle();
            }
        }
        let rows = up.iter().map(|id| show::status(&self.node(*id).status()));
        panic!(
            "recovers: the new write is {write:?}, and {} reads are open\n{}",
            self.checker.open_reads(),
            Vec::from_iter(rows).join("\n")
        );
    }

    fn only_leader(&self) -> Option<MemberId> {
        let mut leaders = self.up();
        leaders.retain(|id| self.node(*id).role() == RoleKind::Leader);
        leaders.pop().filter(|_| leaders.is_empty())
    }

    fn agrees_with(&self, leader: MemberId) -> bool {
        let node = self.node(leader);
        let agrees = |id| {
            let other = self.node(id);
            other.leader() == Some(leader)
                && other.term() == node.term()
                && other.last() == node.last()
                && other.status().applied == node.last().index
                && !other.is_repairing()
        };
        let mut running = node.membership().members().filter(|id| self.is_up(*id));
        node.status().membership_settled && running.all(agrees) && self.checker.open_reads() == 0
    }
}
