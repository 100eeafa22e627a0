//! Checks membership changes and snapshots: `config-from-log`, `one-pending-config`,
//! `config-after-own-term`, `config-reachable` and `snapshot-committed`.

use super::Checks;
use crate::core::host::Running;
use crate::violation::{Violation, ensure};
use quorate_raft::{Entry, MemberId, Payload, RoleKind, SnapshotMeta};

impl Checks {
    /// Checks the rules for membership changes when a leader is about to write a membership entry.
    /// `memory` does not hold the entry yet.
    pub fn membership_appended(
        &self,
        id: MemberId,
        entry: &Entry,
        running: &Running,
    ) -> Result<(), Violation> {
        let Payload::Membership { membership, .. } = &entry.payload else {
            return Ok(());
        };
        let own = running.node.role() == RoleKind::Leader && entry.id.term == running.node.term();
        if !own {
            return Ok(());
        }
        let commit = running.node.commit();
        ensure(
            running.memory.term_at(commit) == Some(entry.id.term),
            "config-after-own-term",
            || {
                format!(
                    "{id} appends {} before committing an entry of its own term",
                    entry.id
                )
            },
        )?;
        let (before, index) = running.memory.newest_membership();
        ensure(index <= commit, "one-pending-config", || {
            format!(
                "{id} appends {} while {index} is not committed (commit {commit})",
                entry.id
            )
        })?;
        let answered = membership.voters.iter().filter(|voter| {
            let link = self.links.get(&(id, entry.id.term, **voter));
            **voter == id || link.is_some_and(|link| link.has_answered)
        });
        let is_reachable = answered.count() * 2 > membership.voters.len();
        ensure(
            is_reachable || membership.voters == before.voters,
            "config-reachable",
            || {
                format!(
                    "{id} appends {membership:?}, but no majority of these voters has responded \
                     to it"
                )
            },
        )?;
        let leaves = before.outgoing.is_empty()
            || (membership.outgoing.is_empty() && membership.voters == before.voters);
        ensure(leaves, "one-pending-config", || {
            format!("{id} appends {membership:?} while {before:?} is joint")
        })
    }

    /// Checks that a member uses the latest membership in its log, or else that of its snapshot.
    pub fn membership_in_force(&self, id: MemberId, running: &Running) -> Result<(), Violation> {
        let (newest, index) = running.memory.newest_membership();
        let followed = running.node.membership();
        ensure(
            // Compare the pointers first, because that usually avoids the full comparison.
            std::ptr::eq(followed, newest) || followed == newest,
            "config-from-log",
            || format!("{id} uses membership {followed:?}, but its log has {newest:?} at {index}"),
        )
    }

    /// Checks that a snapshot ends at a committed entry, and has the membership in effect there.
    pub fn snapshot(
        &self,
        id: MemberId,
        meta: &SnapshotMeta,
        running: &Running,
    ) -> Result<(), Violation> {
        let committed = self.committed.get(&meta.last.index).map(|(term, _)| *term);
        let same = meta.last.index.0 == 0 || committed == Some(meta.last.term);
        ensure(same, "snapshot-committed", || {
            format!(
                "{id} takes a snapshot at {}, but the committed term there is {committed:?}",
                meta.last
            )
        })?;
        let newest = running
            .memory
            .entries
            .iter()
            .rev()
            .find_map(|entry| match &entry.payload {
                Payload::Membership { membership, .. } if entry.id.index <= meta.last.index => {
                    Some(&**membership)
                }
                Payload::Membership { .. } | Payload::Empty | Payload::Command(_) => None,
            });
        let expected = newest.unwrap_or(&running.memory.base.membership);
        ensure(&meta.membership == expected, "snapshot-committed", || {
            format!(
                "{id}: the snapshot at {} carries {:?}, not {expected:?}",
                meta.last, meta.membership
            )
        })
    }
}
