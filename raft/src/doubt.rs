//! Detects messages that no correct member can have sent, before Raft acts on them.
//!
//! Raft trusts its members. [`Node::step`] adopts any term, and panics on a message that
//! contradicts a committed entry, because one of the two members must have lost data. A driver
//! whose peers may lie checks each message first, drops an impossible one, and continues.
//!
//! Caveat: this detects impossible messages, not every false one. Any peer that is admitted as a
//! member can claim to be the leader without an election.

use crate::common::Common;
use crate::message::{Envelope, Message};
use crate::node::Node;
use crate::types::{EntryId, Term};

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
        let Envelope {
            from,
            to: _,
            term,
            message,
        } = envelope;
        if *term < common.term() || !message.is_a_leaders() {
            return None;
        }
        let other_leader = common.leader().is_some_and(|leader| leader != *from);
        if *term == common.term() && other_leader {
            return Some("another member is the leader of that term");
        }
        let Message::Append { prev, entries, .. } = message else {
            return None;
        };
        // Compare only the entries up to our commit index. Later ones may legitimately differ.
        let known = entries.iter().map(|entry| entry.id);
        let known = known.take_while(|id| id.index <= common.commit());
        let mut known = core::iter::once(*prev).chain(known);
        let contradicts = known.any(|id| is_committed_otherwise(common, id));
        (contradicts && !common.lacks_state()).then_some(
            "it conflicts with a committed entry: this member or the sender has lost data",
        )
    }
}

fn is_committed_otherwise(common: &Common, id: EntryId) -> bool {
    let ours = common.log.term_at(id.index);
    id.index <= common.commit() && ours.is_some_and(|ours| ours != id.term)
}
