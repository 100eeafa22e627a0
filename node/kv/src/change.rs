//! The writes of one command. They share a main revision and become visible atomically.
//!
//! The index lock is acquired at the first write, and a small command holds it to the end. The lock
//! is released before any I/O. Readers then still see the state before the command, because they
//! ignore versions above the published revision.

use super::digest::Digest;
use super::error::Fatal;
use super::index::{Label, Version};
use super::keyspace::{Entry, Owner, owner_of_range};
use super::provenance::Made;
use super::range;
use super::state::{CHUNK_ENTRIES, Shared, State};
use super::types::{Interval, LeaseId, Put};
use super::walk::{Direction, View, Walk};
use bytes::Bytes;
use quorate_base::env::locks::RwLockWriteGuard;
use quorate_storage::revision_log::{Record, Revision, RevisionLog, Source};
use std::ops::ControlFlow;

/// A lease's keys are deleted in groups of about this size, because each group is copied first.
const GROUP_BYTES_MAX: usize = 256 << 10;

fn revision(main: i64, sub: u32) -> Revision {
    Revision {
        main: main.cast_unsigned(),
        sub,
    }
}

/// How a range deletion is recorded. This determines the sub-revisions, and so the `HashKV` result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RangeDeletion {
    /// One record and one sub-revision for the entire range.
    Whole,
    /// One record and one sub-revision per key, as members with on-disk format 1 wrote it.
    KeyByKey,
}

/// The parts of a key's latest version that a put can keep.
struct Current {
    value: Bytes,
    lease: LeaseId,
    source: Source,
}

pub(super) struct Change<'a> {
    shared: &'a Shared,
    log: &'a mut RevisionLog,
    digest: &'a mut Digest,
    lock: Option<RwLockWriteGuard<'a, State>>,
    start: i64,
    made: Made,
    range_deletion: RangeDeletion,
    /// The next sub-revision: the number of writes so far.
    sub: u32,
}

impl<'a> Change<'a> {
    pub(super) fn begin(
        shared: &'a Shared,
        log: &'a mut RevisionLog,
        digest: &'a mut Digest,
        made: Made,
        range_deletion: RangeDeletion,
    ) -> Self {
        let start = shared.state.read().revision;
        Self {
            shared,
            log,
            digest,
            lock: None,
            start,
            made,
            range_deletion,
            sub: 0,
        }
    }

    /// Returns the revision for a response header. It increases by one with the first write.
    pub(super) fn revision(&self) -> i64 {
        self.start + i64::from(self.sub > 0)
    }

    /// Returns a view of the state after the writes so far, which stays the same after later ones.
    pub(super) fn view(&self) -> View {
        match self.sub {
            0 => View::At(self.start),
            sub => View::Before(self.start + 1, sub),
        }
    }

    /// Releases the lock. Must be called before I/O and before reading through `walk`.
    pub(super) fn release(&mut self) {
        if let Some(mut state) = self.lock.take() {
            state.writing = self.sub > 0;
        }
    }

    /// Writes a key, and returns its previous version if it existed.
    ///
    /// The caller has already rejected `ignore_value` or `ignore_lease` on a missing key.
    pub(super) fn put(&mut self, put: &Put) -> Result<Option<Version>, Fatal> {
        if !put.ignore_value && !put.ignore_lease {
            return Ok(self.write(&put.key, &put.value, None, put.lease, None));
        }
        let current = self.current(&put.key)?;
        let lease = match put.ignore_lease {
            true => current.lease,
            false => put.lease,
        };
        Ok(match put.ignore_value {
            true => self.write(&put.key, &current.value, Some(current.source), lease, None),
            false => self.write(&put.key, &put.value, None, lease, None),
        })
    }

    /// Writes a key copied from another cluster, keeping its create revision and version.
    pub(super) fn import(&mut self, entry: &Entry) {
        let origin = Some((entry.created.0, entry.version));
        if entry.version > 0 {
            self.write(&entry.key, &entry.value, None, entry.lease, origin);
        } else {
            self.delete(&Interval::Key(entry.key.clone()));
        }
        if (self.sub as usize).is_multiple_of(CHUNK_ENTRIES) {
            self.release();
        }
    }

    /// Raises the revision of this change to at least `revision`. Skipped revisions never exist.
    pub(super) fn leap_to(&mut self, revision: i64) {
        assert_eq!(self.sub, 0, "a change has one revision");
        self.start = self.start.max(revision - 1);
    }

    /// Stores a version. `source` is the record from which `value` was read, if any.
    fn write(
        &mut self,
        key: &Bytes,
        value: &[u8],
        source: Option<Source>,
        lease: LeaseId,
        origin: Option<(i64, i64)>,
    ) -> Option<Version> {
        let (main, sub) = self.next_revision();
        let log = &mut *self.log;
        let digest = &mut *self.digest;
        let made = self.made.to_bits();
        let state = self.lock.get_or_insert_with(|| self.shared.state.write());
        let State {
            index,
            journal,
            leases,
            ..
        } = &mut **state;
        leases.attach(key, lease);
        let before = index.upsert(key, |before| {
            let (create, version) = origin.unwrap_or(match before {
                Some(before) if !before.is_deletion() => {
                    (before.create, before.label.version() + 1)
                }
                Some(_) | None => (main, 1),
            });
            let record = Record::Put {
                key,
                value,
                create: create.cast_unsigned(),
                mod_rev: revision(main, sub),
                version: version.cast_unsigned(),
                lease: lease.0,
                made,
            };
            digest.add(&record);
            let location = match source {
                Some(source) => log.append_copy(&record, source),
                None => log.append(&record),
            };
            journal.push(Owner::of_key(key), main, sub, location);
            Version {
                main,
                create,
                label: Label::new(version, self.made.author),
                sub,
                location,
            }
        });
        before.filter(|version| !version.is_deletion())
    }

    pub(super) fn count(&mut self, interval: &Interval) -> u64 {
        let state = self.lock.get_or_insert_with(|| self.shared.state.write());
        state.index.count(interval)
    }

    /// Deletes all keys of an interval, and returns their number.
    pub(super) fn delete(&mut self, interval: &Interval) -> i64 {
        let count = self.count(interval);
        if self.range_deletion == RangeDeletion::KeyByKey {
            self.release();
            let mut keys = Vec::new();
            Walk::new(interval, View::Own, Direction::Forward).run(self.shared, |key, _| {
                keys.push(Bytes::copy_from_slice(key));
                ControlFlow::Continue(())
            });
            self.delete_keys(keys);
        } else if count > 0 {
            self.end_all(interval, count);
        }
        count.cast_signed()
    }

    /// Deletes existing keys, and releases the lock between chunks so that readers can proceed.
    fn delete_keys(&mut self, keys: Vec<Bytes>) {
        for key in keys {
            self.end_all(&Interval::Key(key), 1);
            if (self.sub as usize).is_multiple_of(CHUNK_ENTRIES) {
                self.release();
            }
        }
    }

    /// Deletes the keys of a lease. Readers see the lease disappear when the change is published.
    pub(super) fn end_lease(&mut self, id: LeaseId) {
        loop {
            let state = self.lock.get_or_insert_with(|| self.shared.state.write());
            let mut bytes = 0;
            let fits = |key: &Bytes| {
                let has_room = bytes < GROUP_BYTES_MAX;
                bytes += key.len();
                has_room
            };
            let keys = Vec::from_iter(state.leases.keys(id).take(CHUNK_ENTRIES).take_while(fits));
            if keys.is_empty() {
                return state.leases.set(id, None);
            }
            self.delete_keys(keys);
        }
    }

    /// Deletes the live keys in a range with a single record. `keys` is their number.
    fn end_all(&mut self, interval: &Interval, keys: u64) {
        let (main, sub) = self.next_revision();
        let made = self.made.to_bits();
        let mod_rev = revision(main, sub);
        let end = interval.end();
        let record = match interval {
            Interval::Key(key) => Record::Delete { key, mod_rev, made },
            Interval::From(start) | Interval::Between { start, .. } => Record::DeleteRange {
                start,
                end: end.as_deref().unwrap_or_default(),
                keys,
                mod_rev,
                made,
            },
        };
        self.digest.add(&record);
        let location = self.log.append(&record);
        let state = self.lock.get_or_insert_with(|| self.shared.state.write());
        state
            .journal
            .push(owner_of_range(interval), main, sub, location);
        state.leases.detach(interval);
        match interval {
            Interval::Key(key) => {
                let deletion = Version::deletion(main, sub, self.made.author, location);
                state.index.upsert(key, |_| deletion);
            }
            Interval::From(start) | Interval::Between { start, .. } => {
                let place = (main, sub);
                state
                    .index
                    .delete(start, end.as_deref(), place, self.made.author, location);
            }
        }
    }

    fn current(&mut self, key: &Bytes) -> Result<Current, Fatal> {
        self.release();
        let pin = self.shared.log.pin();
        let version = {
            let state = self.shared.state.read();
            state
                .index
                .get(key)
                .and_then(|entry| View::Own.of(entry))
                .copied()
        };
        let version = version.expect("the check before execution follows every write of the txn");
        let (value, lease) = range::read(&pin, &version)?;
        Ok(Current {
            value,
            lease,
            source: pin.into_source(version.location),
        })
    }

    fn next_revision(&mut self) -> (i64, u32) {
        let sub = self.sub;
        self.sub = sub
            .checked_add(1)
            .expect("a command makes fewer than 2^32 changes");
        (self.start + 1, sub)
    }

    /// Makes the writes visible to readers, and returns the resulting revision.
    pub(super) fn publish(mut self) -> i64 {
        let revision = self.revision();
        if self.sub > 0 {
            let state = self.lock.get_or_insert_with(|| self.shared.state.write());
            state.revision = revision;
            state.made_ms = self.made.unix_ms;
            state.timeline.note(revision, self.made.unix_ms);
            state.writing = false;
        }
        revision
    }
}
