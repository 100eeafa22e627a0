//! Notices that this member has lost entries although no checksum fails, and begins its repair.
//!
//! A disk can go back in time, for example through a VM snapshot. Only a leader that has counted
//! the lost entries can tell. The member must then record the loss durably before it responds,
//! because its response makes the leader forget that count.

use crate::common::{Need, Repairing};
use crate::message::{Envelope, Message};
use crate::node::{Node, Role, Turn};
use crate::output::{Output, RoleChange};
use crate::types::{EntryId, LogIndex};

impl Node {
    /// If this member leads, sends [`Message::Counted`] to every peer that has acknowledged
    /// entries.
    pub fn announce_counts(&self, out: &mut Output) {
        let Role::Leader(leader) = &self.role else {
            return;
        };

        for (id, peer) in &leader.peers {
            let index = peer.matched;
            if let Some(term) = self.common.log.kept_term_at(index)
                && index > LogIndex(0)
            {
                let last = EntryId { term, index };
                self.common
                    .send(*id, Message::Counted { last }, Need::Nothing, out);
            }
        }
    }

    /// Returns whether `envelope` proves that this member has lost an entry that it acknowledged.
    /// If so, record the loss durably and call [`Node::lose_end`] before any further input.
    pub fn proves_loss(&self, envelope: &Envelope) -> bool {
        let common = &self.common;
        // A member that does not know where its log ended has recorded a loss already.
        let Some(end) = common.log_end() else {
            return false;
        };
        // A later leader may have replaced the entries that an earlier one has counted. A message
        // can also be for the member that this node was before it joined again.
        if envelope.term < common.term() || envelope.to != common.id() {
            return false;
        }

        // Older versions announce no counts, but they cap a heartbeat's commit index too.
        if let Message::Heartbeat { commit, .. } = envelope.message {
            return commit > end.index.max(common.log.last().index);
        }
        let Message::Counted { last } = envelope.message else {
            return false;
        };

        let is_held = last.index <= common.commit() || common.log.contains(last);
        // Under repair, the log can lack any entry up to its known end.
        let is_awaited = self.is_repairing() && last <= end;
        !is_held && !is_awaited
    }

    /// Begins the repair of a log whose end is unknown ([`crate::Repair`]).
    pub fn lose_end(&mut self, out: &mut Output) {
        mark!("repair: a leader proves a loss");
        let common = &mut self.common;
        common.repair = Some(Repairing {
            hint: common.log.last(),
            state_is_lost: common.lacks_state(),
            end: None,
            restored: None,
        });

        self.finish(Turn::Follow(RoleChange::SteppedDown), out);
    }
}
