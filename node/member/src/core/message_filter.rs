//! Which messages of peers are handed to Raft: it believes its members, and not all peers deserve
//! that.
//!
//! Must not know: what Raft makes of a message.

use crate::core::Core;
use quorate_raft::{Envelope, MemberId};

impl Core {
    /// Whether a message may be acted upon. One that is impossible is dropped, and so is one of a
    /// term far ahead of ours until most of the other voters have spoken of such terms: a member
    /// that was away for long asks them all, and each answers with its own.
    pub(super) fn believes(&mut self, envelope: &Envelope) -> bool {
        let why = if !self.raft.is_far_ahead(envelope.term) {
            self.far_ahead.remove(&envelope.from);
            self.raft.impossible(envelope)
        } else {
            self.far_ahead.insert(envelope.from);
            let others = self.raft.membership().all_voters();
            let others: Vec<MemberId> = others.filter(|id| *id != self.raft.id()).collect();
            let agreed = others.iter().filter(|id| self.far_ahead.contains(id));
            // Whoever knows nobody yet has no term of its own.
            let most = others.is_empty() || agreed.count() > others.len() / 2;
            (!most).then_some("its term is far ahead of ours, and most others know no such term")
        };
        let Some(why) = why else {
            return true;
        };
        let from = envelope.from;
        // It may come again and again.
        if self.disbelieved.replace((from, why)) != Some((from, why)) {
            tracing::error!(peer = %from, why, "a message of a peer is not believed");
        }
        false
    }
}
