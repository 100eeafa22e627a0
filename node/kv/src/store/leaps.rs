//! Raises the revision when the store starts a new history.
//!
//! `quorate_api::revisions` chooses the revision, and a command carries it. Members are restored at
//! different times, so a restored store only records that it waits for that command.

use super::Store;
use crate::auth::Row;
use crate::command::{Command, Compact};
use crate::keyspace::Entry;
use crate::provenance::{Made, RESTORED_AT_ROW, RESTORED_ROW};
use crate::types::{REVISION_MAX, Revision};
use bytes::Bytes;
use quorate_storage::revision_log::{MetaKind, Record};

/// A dummy key that is written and then deleted to make a raised store revision durable.
const LEAP_KEY: &[u8] = b"\0quorate/revision";
/// The number of changes of users and roles that a lost cluster is assumed not to have exceeded.
const AUTH_MARGIN: u64 = 1_000_000_000;

/// How the revision of restored data rises. If it does, the history is compacted, and the old
/// cluster's tokens become invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Raise {
    /// Above any revision that a lost cluster can have reached. It is known to have had this one.
    Above(u64),
    /// By this amount, as the administrator has asked. 0 changes nothing.
    By(u64),
}

/// How a restored store, which serves no client yet, will get its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingLeap {
    /// The leader proposes the revision and a compaction.
    ByLeader,
    /// Version 0.2.0 has restored the store, so its first command raises the revision.
    AtFirstCommand,
}

impl Store {
    /// Returns whether the store was restored, and has not raised its revision yet.
    pub const fn pending_leap(&self) -> Option<PendingLeap> {
        self.pending_leap
    }

    /// Applies the part of `raise` that is the same on every member.
    pub(super) fn raise_restored(&mut self, raise: Raise) {
        self.end_leap_at_first_command();
        let current = self.revision().cast_unsigned();
        let (revision, auth_margin) = match raise {
            Raise::By(0) => return,
            Raise::By(amount) => (current + amount, 0),
            Raise::Above(known) => (current.max(known) + 1, AUTH_MARGIN),
        };
        // Keep the last change's time in the compaction record: the change may be removed.
        let unix_ms = self.last_change_ms();
        let made = Made { unix_ms, author: 0 }.to_bits();
        self.record(&Record::Compaction { revision, made });
        let mut status = self.reader().auth().status;
        status.revision += revision - current + auth_margin;
        status.since = status.revision;
        self.save_row(MetaKind::Auth, &Row::Status, Some(&status));
        if matches!(raise, Raise::Above(_)) {
            // The next compaction ends the wait, so older versions can ignore this record.
            self.record(&Record::Meta {
                kind: MetaKind::Cluster,
                key: RESTORED_AT_ROW,
                bytes: &revision.to_le_bytes(),
            });
        }
    }

    pub(super) fn raise_revision(&mut self, above: Revision, command: &Command) {
        if self.revision() <= above.0 {
            let key = Bytes::from_static(LEAP_KEY);
            self.leap(&key, above.min(Revision(REVISION_MAX)), command);
        }
    }

    /// Raises the store's revision to at least `revision`, and returns the new one. Only a record
    /// makes a revision durable, so this writes and deletes the dummy key `key`.
    pub(super) fn leap(&mut self, key: &Bytes, revision: Revision, command: &Command) -> Revision {
        let made = self.made(command);
        let first = revision.0.max(self.revision() + 1);
        for version in [1, 0] {
            let mut change = self.change(made);
            change.leap_to(first);
            change.import(&Entry {
                key: key.clone(),
                created: Revision(first),
                version,
                ..Entry::default()
            });
            change.publish();
        }
        Revision(self.revision())
    }

    /// Leaps exactly as version 0.2.0 does, whose members may apply the same command.
    pub(super) fn leap_at_first_command(&mut self, command: &Command) {
        let micros = i64::try_from(command.stamp_ms.saturating_mul(1000)).unwrap_or(i64::MAX);
        let by_clock = micros.min(REVISION_MAX);
        let is_clock_wrong = by_clock <= self.revision() || command.stamp_ms < 1_000_000_000_000;
        let above = match is_clock_wrong {
            true => self.revision() + 1_000_000_000,
            false => by_clock,
        };
        let revision = self.leap(&Bytes::from_static(LEAP_KEY), Revision(above), command);
        let compact = Compact {
            revision,
            physical: false,
        };
        let made = self.made(command);
        assert!(self.compact(compact, made).is_ok(), "the revision is new");
        self.end_leap_at_first_command();
    }

    fn end_leap_at_first_command(&mut self) {
        if self.end_pending_leap(PendingLeap::AtFirstCommand) {
            self.record(&Record::Meta {
                kind: MetaKind::Cluster,
                key: RESTORED_ROW,
                bytes: &[],
            });
        }
    }

    /// Returns whether a leap of this kind was pending.
    pub(super) fn end_pending_leap(&mut self, kind: PendingLeap) -> bool {
        let was_pending = self.pending_leap.take_if(|it| *it == kind).is_some();
        if was_pending {
            self.shared.state.write().pending_leap = None;
        }
        was_pending
    }
}
