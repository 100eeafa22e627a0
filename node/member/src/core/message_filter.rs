//! Filters the messages of peers before Raft sees them, because Raft trusts every message.

use quorate_raft::{Envelope, MemberId, Node};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct MessageFilter {
    /// The peers whose last message had a term far ahead of ours.
    far_ahead: BTreeSet<MemberId>,
    /// The sender of the last dropped message and the reason, so that repeats are logged once.
    last_dropped: Option<(MemberId, &'static str)>,
}

impl MessageFilter {
    /// Returns whether Raft may process a message. Impossible messages are dropped. So are messages
    /// with a term far ahead of ours, until a majority of the other voters has sent such terms. A
    /// member that was down for long contacts them all, and each responds with its term.
    pub fn accepts(&mut self, raft: &Node, envelope: &Envelope) -> bool {
        let why = if !raft.is_far_ahead(envelope.term) {
            self.far_ahead.remove(&envelope.from);
            raft.impossible(envelope)
        } else {
            self.far_ahead.insert(envelope.from);

            let others: Vec<MemberId> = raft
                .membership()
                .all_voters()
                .filter(|id| *id != raft.id())
                .collect();
            let agreed = others.iter().filter(|id| self.far_ahead.contains(id));
            // A member that knows no other voter yet has no term to compare with.
            let is_confirmed = others.is_empty() || agreed.count() > others.len() / 2;
            (!is_confirmed).then_some(
                "its term is far ahead of this member's, and a majority of the other voters has \
                 not reported such a term",
            )
        };

        let Some(why) = why else {
            return true;
        };

        let from = envelope.from;
        // The same message may arrive repeatedly, so it is logged only once.
        if self.last_dropped.replace((from, why)) != Some((from, why)) {
            tracing::error!(peer = %from, why, "dropped an invalid message from a peer");
        }
        false
    }
}
