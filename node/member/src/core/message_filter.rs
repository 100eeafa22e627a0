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
    /// Whether a message may be acted upon. One that is impossible is dropped, and so is one of a
    /// term far ahead of ours until most of the other voters have spoken of such terms: a member
    /// that was away for long asks them all, and each answers with its own.
    pub fn accepts(&mut self, raft: &Node, envelope: &Envelope) -> bool {
        let why = if !raft.is_far_ahead(envelope.term) {
            self.far_ahead.remove(&envelope.from);
            raft.impossible(envelope)
        } else {
            self.far_ahead.insert(envelope.from);
            let others = raft.membership().all_voters();
            let others: Vec<MemberId> = others.filter(|id| *id != raft.id()).collect();
            let agreed = others.iter().filter(|id| self.far_ahead.contains(id));
            // Whoever knows nobody yet has no term of its own.
            let most = others.is_empty() || agreed.count() > others.len() / 2;
            (!most).then_some(
                "its term is far ahead of this member's, and a majority of the other voters has \
                 not reported such a term",
            )
        };
        let Some(why) = why else {
            return true;
        };
        let from = envelope.from;
        // It may come again and again.
        if self.last_dropped.replace((from, why)) != Some((from, why)) {
            tracing::error!(peer = %from, why, "dropped an invalid message from a peer");
        }
        false
    }
}
