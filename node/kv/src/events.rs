//! Reads past changes as watch events, in revision order.
//!
//! Applying a command creates no events. Consumers read them from the revision log when they need
//! them. This module must not know about watchers or streams.

use super::changed::Changed;
use super::error::Error;
use super::index::{Version, Want};
use super::journal::Written;
use super::listing::Events;
use super::range::{Found, load_all};
use super::reader::Reader;
use super::state::{CHUNK_ENTRIES, ResponsePin, Shared, State};
use super::types::{Interval, KeyValue, LeaseId, Revision};
use bytes::Bytes;
use quorate_storage::revision_log::{Pin, Record};
use std::ops::ControlFlow;
use std::sync::Arc;

/// A key was written or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key's new state. For a deleted key, only `key` and `mod_revision` are set.
    pub kv: KeyValue,
    /// The key's state one revision earlier, if it was requested and is not compacted.
    pub prev_kv: Option<KeyValue>,
}

impl Event {
    fn deletion(key: Bytes, revision: i64) -> Self {
        let kv = KeyValue {
            key,
            mod_revision: Revision(revision),
            ..KeyValue::default()
        };
        Self { kv, prev_kv: None }
    }

    /// Whether the key was deleted.
    pub fn is_deletion(&self) -> bool {
        self.kv.version == 0
    }

    /// Returns the approximate memory that the event uses, in bytes.
    pub fn bytes(&self) -> usize {
        let pairs = [&self.kv].into_iter().chain(&self.prev_kv);
        size_of::<Self>() + pairs.map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
    }
}

/// The change that one record of the revision log describes.
pub enum Write {
    /// A put or a deletion of a single key.
    Key(Event),
    /// A deletion of a key range, which [`Cursor::expand`] turns into events.
    Range(RangeDeletion),
}

/// The deletion of a key range, stored as one record however many keys it removed.
pub struct RangeDeletion {
    /// The key range that was deleted.
    pub interval: Interval,
    /// The number of keys that the deletion removed.
    pub keys: u64,
    pub(super) sub: u32,
}

/// A position in the revision log. While it exists, compaction keeps all later revisions.
pub struct Cursor {
    shared: Arc<Shared>,
    /// The revision that was read last.
    revision: i64,
    /// The pinned revision. Versions that are readable at it are not pruned.
    pinned: i64,
    /// If set, the cursor skips revisions that do not affect this keyspace.
    keyspace: Option<Arc<str>>,
    /// What [`Cursor::narrow`] has found.
    changed: Changed,
}

impl Reader {
    /// Returns a cursor whose first revision is `from`.
    pub fn cursor(&self, from: Revision) -> Result<Cursor, Error> {
        let state = self.shared.state.read();
        // Skip a keyspace's creation revision: it can hold deletions from an earlier keyspace.
        let own = self.keyspace().map(|it| it.created.0 + 1);
        let first = self.compacted_in(&state).max(own.unwrap_or(-1));
        if from.0 < first {
            let compacted = Revision(first);
            return Err(Error::Compacted { compacted });
        }
        let mut cursor = self.cursor_after(&state, from.0 - 1);
        cursor.keyspace = self.keyspace().map(|it| Arc::clone(&it.name));
        Ok(cursor)
    }

    /// Returns a cursor that is positioned after the current revision.
    pub fn cursor_at_end(&self) -> Cursor {
        let state = self.shared.state.read();
        self.cursor_after(&state, state.revision)
    }

    fn cursor_after(&self, state: &State, revision: i64) -> Cursor {
        Cursor::pinned(
            &self.shared,
            revision,
            revision.max(self.compacted_in(state)),
        )
    }
}

impl Cursor {
    /// Creates a cursor. The caller must hold the state lock, or a pin at or below `pinned`.
    pub(super) fn pinned(shared: &Arc<Shared>, revision: i64, pinned: i64) -> Self {
        shared.add_pin(pinned);
        let shared = Arc::clone(shared);
        Self {
            shared,
            revision,
            pinned,
            keyspace: None,
            changed: Changed::default(),
        }
    }

    /// Returns an incremental reader for the events in `wanted` at the cursor's revision.
    pub fn events(&self, wanted: Interval) -> Events {
        Events::new(
            ResponsePin::new(&self.shared, self.pinned),
            self.revision,
            wanted,
        )
    }

    /// Returns the revision just before the one that [`Cursor::advance`] reads next.
    pub fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// Lets [`Cursor::advance`] step over the revisions that do not touch `interval`, unless very
    /// many do. Returns how far that holds: up to `last`, or through the next `count` changes.
    pub fn narrow(&mut self, interval: &Interval, last: Revision, count: usize) -> Revision {
        let found = Changed::search(&self.shared, interval, (self.revision, last.0), count);
        let last = found.as_ref().map_or(last, |it| Revision(it.last));
        self.changed = found.unwrap_or_default();
        last
    }

    /// Moves to the next revision that has writes, but not beyond `last`. Returns false if there is
    /// none yet. Revisions are not always consecutive: a keyspace move leaves a gap, and a
    /// keyspace's cursor skips the revisions of other keyspaces.
    pub fn advance(&mut self, last: Revision) -> bool {
        let state = self.shared.state.read();
        let last = last.0.min(state.revision);
        let unchanged = self.changed.unchanged_through(self.revision);
        self.revision = unchanged.min(last).max(self.revision);
        if self.revision >= last {
            return false;
        }

        let Some(keyspace) = &self.keyspace else {
            let next = state.journal.since(self.revision + 1, 0).next();
            self.revision = next.map_or(last, |written| written.main.min(last));
            return true;
        };
        let next = state.journal.next_of(keyspace.as_bytes(), self.revision);
        let next = next.filter(|next| *next <= last);
        self.revision = next.unwrap_or(last);
        next.is_some()
    }

    /// Visits the writes at the cursor's revision one by one, since they may not fit into memory.
    pub fn writes(&self, mut visit: impl FnMut(Write)) -> Result<(), Error> {
        self.writes_from(0, |_, write| {
            visit(write);
            ControlFlow::Continue(())
        })
    }

    /// Visits the writes from sub-revision `first` on. Compaction can leave gaps in sub-revisions.
    pub(super) fn writes_from(
        &self,
        mut first: u32,
        mut visit: impl FnMut(u32, Write) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let pin = self.shared.log.pin();
        let main = self.revision;
        loop {
            let state = self.shared.state.read();
            let chunk = state.journal.since(main, first);
            let chunk = chunk.take_while(|written| written.main == main);
            let chunk: Vec<Written> = chunk.take(CHUNK_ENTRIES).copied().collect();
            drop(state);
            for written in &chunk {
                if visit(written.sub, read(&pin, written)?).is_break() {
                    return Ok(());
                }
                first = written.sub + 1;
            }
            if chunk.len() < CHUNK_ENTRIES {
                return Ok(());
            }
        }
    }

    /// Visits the events of a range deletion in the current revision, for the keys in `wanted`.
    pub fn expand(
        &self,
        deletion: &RangeDeletion,
        wanted: &Interval,
        mut visit: impl FnMut(Event),
    ) {
        let _ = self.expand_until(deletion, wanted, |event| {
            visit(event);
            ControlFlow::Continue(())
        });
    }

    pub(super) fn expand_until(
        &self,
        deletion: &RangeDeletion,
        wanted: &Interval,
        mut visit: impl FnMut(Event) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut events = Vec::new();
        let place = (self.revision, deletion.sub);
        let mut next = Some(deletion.interval.start().max(wanted.start()).to_vec());
        while let Some(from) = next.take() {
            let mut left = CHUNK_ENTRIES;
            self.shared
                .state
                .read()
                .index
                .visit(&from, Want::Stale, |entry| {
                    let key = entry.key();
                    let is_inside = wanted.contains(key) && deletion.interval.contains(key);
                    if !is_inside || left == 0 {
                        next = is_inside.then(|| key.to_vec());
                        return ControlFlow::Break(());
                    }
                    // Copying a long key takes time, so it uses more of this chunk's budget.
                    left = left.saturating_sub(1 + key.len() / 1024);
                    let mut places = entry
                        .since(self.revision)
                        .map(|version| (version.main, version.sub));
                    if places.find(|other| *other >= place) == Some(place) {
                        events.push(Event::deletion(Bytes::copy_from_slice(key), self.revision));
                    }
                    ControlFlow::Continue(())
                });
            // Visit the events only here, where the state lock is not held.
            events.drain(..).try_for_each(&mut visit)?;
        }
        ControlFlow::Continue(())
    }

    /// Returns the memory that [`Cursor::add_previous`] would add, without reading the value.
    pub fn previous_bytes(&self, event: &Event) -> usize {
        let bytes = |version: Version| event.kv.key.len() + version.location.disk_bytes() as usize;
        self.previous(event).map_or(0, bytes)
    }

    /// Sets `prev_kv` to each key's state before its event. The events must be from revisions that
    /// the cursor has not released.
    pub fn add_previous(&self, events: &mut [Event]) -> Result<(), Error> {
        // Pin the revision log first, so that the record locations from the index stay readable.
        let pin = self.shared.log.pin();
        let with_previous = events.iter_mut().filter_map(|event| {
            let found = Found::new(event.kv.key.clone(), self.previous(event)?);
            Some((event, found))
        });
        let (events, mut found): (Vec<_>, Vec<_>) = with_previous.unzip();

        load_all(&pin, &mut found)?;
        for (event, found) in events.into_iter().zip(found) {
            event.prev_kv = Some(found.into_kv(true));
        }
        Ok(())
    }

    /// Like [`Cursor::add_previous`], but returns false instead of waiting for the disk or failing.
    pub fn add_cached_previous(&self, event: &mut Event) -> bool {
        let pin = self.shared.log.pin();
        let Some(version) = self.previous(event) else {
            return true;
        };

        event.prev_kv = Found::new(event.kv.key.clone(), version).read_cached(&pin);
        event.prev_kv.is_some()
    }

    fn previous(&self, event: &Event) -> Option<Version> {
        let revision = event.kv.mod_revision.0;
        if event.kv.create_revision.0 == revision || revision <= self.pinned {
            return None;
        }
        let state = self.shared.state.read();
        state.index.get(&event.kv.key)?.at(revision - 1).copied()
    }

    /// Allows compaction to remove the revisions that this cursor has already read.
    pub fn release(&mut self) {
        if self.revision > self.pinned {
            self.shared.add_pin(self.revision);
            self.shared
                .remove_pin(std::mem::replace(&mut self.pinned, self.revision));
        }
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.shared.remove_pin(self.pinned);
    }
}

fn read(pin: &Pin, written: &Written) -> Result<Write, Error> {
    let stored = pin.read(written.location)?;
    Ok(match stored.record() {
        Record::Put {
            create,
            version,
            lease,
            ..
        } => Write::Key(Event {
            kv: KeyValue {
                key: stored.key(),
                create_revision: Revision(create.cast_signed()),
                mod_revision: Revision(written.main),
                version: version.cast_signed(),
                value: stored.value(),
                lease: LeaseId(lease),
            },
            prev_kv: None,
        }),
        Record::Delete { .. } => Write::Key(Event::deletion(stored.key(), written.main)),
        Record::DeleteRange {
            start, end, keys, ..
        } => Write::Range(RangeDeletion {
            interval: Interval::of_record(start, end),
            keys,
            sub: written.sub,
        }),
        other => panic!("unexpected record at {}: {other:?}", written.location),
    })
}
