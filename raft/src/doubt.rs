//! Detects messages that no correct member can have sent, before Raft acts on them.
//!
//! Raft trusts its members. [`Node::step`] adopts any term, and panics on a message that
//! contradicts a committed entry, because one of the two members must have lost data. A driver
//! checks each message first, and drops one that is impossible or contradicts its log.
//!
//! Caveat: this detects impossible messages, not every false one. Any peer that is admitted as a
//! member can claim to be the leader without an election.

use crate::common::Common;
use crate::message::{Envelope, Message};
use crate::node::Node;
use crate::types::{EntryId, MemberId, Term};

/// The most that one peer can raise the term above our durable term. Elections raise the term by
/// far less while a member is down for a day, yet such a jump cannot exhaust the term range.
const TERM_LEAD_MAX: u64 = 1 << 20;

impl Node {
    /// Returns whether `term` is too far ahead of ours to adopt from a single peer. If a member
    /// adopted the maximum term, no further election would be possible.
    pub fn is_far_ahead(&self, term: Term) -> bool {
        term.0 > self.common.durable_term().0.saturating_add(TERM_LEAD_MAX)
    }

    /// Returns the reason why no correct member can have sent `envelope`, or `None` if one can.
    pub fn impossible(&self, envelope: &Envelope) -> Option<&'static str> {
        let common = &self.common;
        let claims_our_term = envelope.term == common.term() && envelope.message.is_from_leader();
        let is_other = |leader: MemberId| leader != envelope.from;

        (claims_our_term && common.leader().is_some_and(is_other))
            .then_some("another member is the leader of that term")
    }

    /// Returns whether `envelope` is from a leader that lacks an entry which is committed here. The
    /// two members then have different histories, because some disks have gone back in time.
    pub fn contradicts_commit(&self, envelope: &Envelope) -> bool {
        let common = &self.common;
        if envelope.term < common.term() || envelope.to != common.id() || common.lacks_state() {
            return false;
        }

        // A leader that reuses a lost term sends no conflicting entry, but its log is shorter.
        if let Message::ReadIndexResponse { read, floor } = envelope.message {
            let ours = common.commit_before(read);
            return floor.zip(ours).is_some_and(|(floor, ours)| floor < ours);
        }
        let Message::Append { prev, entries, .. } = &envelope.message else {
            return false;
        };

        // Compare only the entries up to our commit index. Later ones may legitimately differ.
        let comparable = entries
            .iter()
            .map(|entry| entry.id)
            .take_while(|id| id.index <= common.commit());
        core::iter::once(*prev)
            .chain(comparable)
            .any(|id| conflicts_with_committed(common, id))
    }
}

fn conflicts_with_committed(common: &Common, id: EntryId) -> bool {
    let ours = common.log.term_at(id.index);
    id.index <= common.commit() && ours.is_some_and(|ours| ours != id.term)
}
