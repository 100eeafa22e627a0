//! Decides whether this member's state may be served to clients.
//!
//! The state holds the access rules along with the data. A member that replays the log therefore
//! passes through states in which auth is off, or in which a deleted user still exists. It serves
//! only once a read barrier has shown that it has left those states behind.
//!
//! No barrier completes without a leader. A restarted member then serves its local state, like a
//! member that is cut off, but only if all of these hold:
//!
//! - It had finished joining. Its own name is in the state, and it proposes that only after the
//!   join, so the state has every entry that was committed by then.
//! - It has applied the last access change in its log, which it may have applied before a crash.
//! - It has had no leader since its start. Otherwise it may have stopped halfway through a replay.
//!
//! Applying never waits for this member's own sync, because a stalled disk must not stop clients.

use crate::core::{Core, LEADERLESS_ELECTIONS};
use crate::types::CatchUp;
use quorate_kv::{Command, Member};
use quorate_raft::{Entry, LogIndex, Node, Payload, mark};

pub struct Progress {
    /// The last access change that was in the log at the start, and that the state lacked.
    access_change: LogIndex,
    /// The number of ticks since the start, or since a leader was last known.
    leaderless_ticks: u64,
    /// Whether any leader has been known since the start.
    has_had_leader: bool,
}

impl Progress {
    pub fn new(raft: &Node) -> Self {
        let status = raft.status();
        let unapplied = raft.entries_between(status.applied, status.last.index);
        let last_change = |entries: Vec<Entry>| {
            let change = entries.into_iter().rfind(changes_access);
            change.map_or(LogIndex(0), |entry| entry.id.index)
        };

        Self {
            access_change: unapplied.map_or(status.last.index, last_change),
            leaderless_ticks: 0,
            // A damaged log does not show its last access change.
            has_had_leader: raft.is_repairing(),
        }
    }

    /// Must be called whenever a leader may have sent entries, even if it is lost within a tick.
    pub fn note_leader(&mut self, has_leader: bool) {
        self.has_had_leader |= has_leader;
    }

    pub fn tick(&mut self, has_leader: bool) {
        self.leaderless_ticks = match has_leader {
            true => 0,
            false => self.leaderless_ticks + 1,
        };
    }
}

fn changes_access(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Command(command) if Command::changes_access(command))
}

impl Core {
    /// Returns whether the state may be served: as complete, only as a local copy, or not yet.
    pub(super) fn catch_up(&self) -> CatchUp {
        // Until a restored state has raised its revision, clients may have seen higher ones.
        let is_trusted = !self.is_repairing() && !self.is_disputed();
        let is_usable = is_trusted && self.store.pending_leap().is_none();
        if is_usable && self.reads.has_passed_barrier() {
            return CatchUp::Complete;
        }

        // Wait for a read barrier while there is a leader, or an election may still produce one.
        let leaderless_ms = self.progress.leaderless_ticks * self.config.tick_ms;
        let has_given_up = leaderless_ms >= LEADERLESS_ELECTIONS * self.config.election_ms;
        if self.raft.leader().is_some() || !has_given_up {
            return CatchUp::Pending;
        }

        // No barrier can complete. The local state is served only if this member had joined, has
        // applied its access rules, and cannot have stopped halfway through a replay.
        let is_published = |member: &Member| member.id == self.id().0 && member.has_started();
        let has_joined = self.members.iter().any(is_published);
        let has_its_rules = self.applied().index >= self.progress.access_change;
        mark!("catch-up: no leader during the join", !has_joined);
        mark!("catch-up: an access change is in doubt", !has_its_rules);
        match is_usable && has_joined && has_its_rules && !self.progress.has_had_leader {
            true => CatchUp::LocalOnly,
            false => CatchUp::Blocked,
        }
    }
}
