//! Tracks when the leader last changed, and whether it accepts forwarded requests.

use quorate_raft::Term;

#[derive(Default)]
pub struct LeaderTracker {
    changed_ms: u64,
    /// The leader of this term has rejected a forwarded request, because it is transferring
    /// leadership or has stepped down. The member waits for the next tick before it tries again.
    rejected_in: Option<Term>,
}

impl LeaderTracker {
    pub const fn changed(&mut self, now_ms: u64) {
        self.changed_ms = now_ms;
    }

    pub const fn has_changed_since(&self, since_ms: u64) -> bool {
        self.changed_ms > since_ms
    }

    pub const fn rejected(&mut self, term: Term) {
        self.rejected_in = Some(term);
    }

    pub fn is_rejecting(&self, term: Term) -> bool {
        self.rejected_in == Some(term)
    }

    pub const fn tick(&mut self) {
        self.rejected_in = None;
    }
}
