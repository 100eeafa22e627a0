//! The state shared by the writer and readers: the locked index, the revisions being read, and the
//! members.
//!
//! Both sides hold the lock for one small command or one bounded chunk of a large one, and never
//! during I/O. A reader sees only versions at or below `revision`. While the writer is in the
//! middle of a command (`writing`), the tree contains newer versions, so its counts do not match
//! `revision`.

use super::alarms::Alarm;
use super::auth::{Auth, Sessions};
use super::authorities::Authorities;
use super::authors::Authors;
use super::counts::Counts;
use super::error::Error;
use super::index::Index;
use super::journal::Journal;
use super::keyspace::Keyspaces;
use super::leases::Leases;
use super::membership::Members;
use super::provenance::Timeline;
use super::switch::Switch;
use super::types::Interval;
use arc_swap::{ArcSwap, ArcSwapOption};
use quorate_base::env::locks::{Mutex, RwLock};
use quorate_storage::revision_log::{LogReader, Pin};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

/// The number of entries processed before the lock is released, which takes tens of microseconds.
pub(super) const CHUNK_ENTRIES: usize = 256;

#[derive(Debug)]
pub(super) struct State {
    pub(super) index: Index,
    pub(super) journal: Journal,
    pub(super) leases: Leases,
    pub(super) alarms: BTreeSet<Alarm>,
    /// The newest revision that readers may see.
    pub(super) revision: i64,
    /// The timestamp of the last change, in milliseconds since 1970. See `provenance`.
    pub(super) made_ms: u64,
    pub(super) timeline: Timeline,
    /// Reads below this revision are rejected. It is -1 before the first compaction.
    pub(super) compacted: i64,
    /// The revision up to which the index is pruned. It is below `compacted` while work remains.
    pub(super) pruned: i64,
    /// The bytes of values that can no longer be read, but that only the next compaction frees.
    pub(super) spared_bytes: u64,
    /// The memory of the keys that were deleted at the revision up to which the index is pruned.
    pub(super) spared_memory_bytes: u64,
    /// An unfinished response has expired if it reads a revision below this one.
    pub(super) responses_from: i64,
    /// Whether the index holds changes of an unfinished command.
    pub(super) writing: bool,
    pub(super) pending_leap: Option<crate::PendingLeap>,
    pub(super) authorities: Arc<Authorities>,
}

pub(super) struct Shared {
    pub(super) state: RwLock<State>,
    /// The writer holds this lock during each command, so that an export never sees part of one.
    pub(super) applying: Mutex<()>,
    pub(super) log: LogReader,
    pub(super) members: ArcSwap<Members>,
    pub(super) auth: ArcSwap<Auth>,
    pub(super) keyspaces: ArcSwap<Keyspaces>,
    pub(super) switch: ArcSwapOption<Switch>,
    pub(super) sessions: Mutex<Sessions>,
    pub(super) authors: RwLock<Authors>,
    pub(super) counts: Counts,
    /// The log index at which the last batch ended, or 0 before the first one.
    pub(super) batch_end: AtomicU64,
    /// The number of long reads at each revision. Pruning must keep the versions that they see.
    pins: Pins,
    response_pins: Pins,
}

/// The replicated state besides keys, leases and alarms.
pub(super) struct Tables {
    pub(super) members: Members,
    pub(super) authors: Authors,
    pub(super) auth: Arc<Auth>,
    pub(super) keyspaces: Arc<Keyspaces>,
    pub(super) switch: Option<Arc<Switch>>,
}

impl State {
    /// Returns whether the tree's latest state is the state at `revision`.
    pub(super) fn is_exactly(&self, revision: i64) -> bool {
        !self.writing && self.revision == revision
    }

    /// Returns the number of keys in a range at `revision`, if the tree's counts are valid for it.
    pub(super) fn count_at(&self, revision: i64, interval: &Interval) -> Option<u64> {
        self.is_exactly(revision)
            .then(|| self.index.count(interval))
    }

    /// Returns a copy of this state with an empty index, journal, lease table and timeline.
    pub(super) fn without_keys(&self) -> Self {
        Self {
            index: Index::default(),
            journal: Journal::default(),
            leases: Leases::default(),
            alarms: self.alarms.clone(),
            timeline: Timeline::default(),
            authorities: Arc::clone(&self.authorities),
            ..*self
        }
    }

    pub(super) fn resolve(&self, revision: i64) -> Result<i64, Error> {
        super::range::resolve(revision, self.revision, self.compacted)
    }
}

impl Shared {
    pub(super) fn new(state: State, log: LogReader, tables: Tables) -> Self {
        Self {
            state: RwLock::new(state),
            applying: Mutex::default(),
            log,
            members: ArcSwap::from_pointee(tables.members),
            authors: RwLock::new(tables.authors),
            auth: ArcSwap::new(tables.auth),
            keyspaces: ArcSwap::new(tables.keyspaces),
            switch: ArcSwapOption::new(tables.switch),
            sessions: Mutex::default(),
            counts: Counts::default(),
            batch_end: AtomicU64::new(0),
            pins: Pins::default(),
            response_pins: Pins::default(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.switch
            .load()
            .as_ref()
            .is_none_or(|switch| switch.stage.is_open())
    }

    /// Protects the versions visible at `revision` from pruning until the pin is dropped. Call it
    /// under the lock, which pruning also needs, after checking `revision` against `compacted`.
    pub(super) fn pin(&self, _state: &State, revision: i64) -> RevisionPin<'_> {
        self.add_pin(revision);
        RevisionPin {
            shared: self,
            revision,
        }
    }

    /// Like [`Shared::pin`], but without a guard. A caller that holds an older pin needs no lock.
    pub(super) fn add_pin(&self, revision: i64) {
        self.pins.add(revision);
    }

    pub(super) fn remove_pin(&self, revision: i64) {
        self.pins.remove(revision);
    }

    pub(super) fn oldest_pin(&self, state: &State) -> Option<i64> {
        let response = self.response_pins.oldest(state.responses_from);
        self.pins.oldest(i64::MIN).into_iter().chain(response).min()
    }
}

#[derive(Default)]
struct Pins(Mutex<BTreeMap<i64, usize>>);

impl Pins {
    fn add(&self, revision: i64) {
        *self.0.lock().entry(revision).or_insert(0) += 1;
    }

    fn remove(&self, revision: i64) {
        let mut pins = self.0.lock();
        if let Some(count) = pins.get_mut(&revision) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&revision);
            }
        }
    }

    fn oldest(&self, from: i64) -> Option<i64> {
        self.0
            .lock()
            .range(from..)
            .next()
            .map(|(revision, _)| *revision)
    }
}

/// Keeps a revision readable while a client receives a response. So that a slow client cannot hold
/// memory forever, the pin can expire, and does not keep a replaced store alive.
#[derive(Debug)]
pub(super) struct ResponsePin {
    shared: Weak<Shared>,
    pub(super) revision: i64,
}

impl ResponsePin {
    /// Pins `revision`. The caller must be the writer, or hold the lock or a pin at or below it.
    pub(super) fn new(shared: &Arc<Shared>, revision: i64) -> Self {
        shared.response_pins.add(revision);
        let shared = Arc::downgrade(shared);
        Self { shared, revision }
    }

    pub(super) fn shared(&self) -> Result<Arc<Shared>, Error> {
        self.shared.upgrade().ok_or(Error::Expired)
    }

    /// Runs one read, during which the pin does not expire.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&Arc<Shared>, &Pin) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let shared = self.shared()?;
        let log = shared.log.pin();
        let state = shared.state.read();
        if self.revision < state.responses_from {
            return Err(Error::Expired);
        }
        let _pin = shared.pin(&state, self.revision);
        drop(state);
        read(&shared, &log)
    }
}

impl PartialEq for ResponsePin {
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision
    }
}

impl Eq for ResponsePin {}

impl Drop for ResponsePin {
    fn drop(&mut self) {
        if let Some(shared) = self.shared.upgrade() {
            shared.response_pins.remove(self.revision);
        }
    }
}

pub(super) struct RevisionPin<'a> {
    shared: &'a Shared,
    revision: i64,
}

impl Drop for RevisionPin<'_> {
    fn drop(&mut self) {
        self.shared.remove_pin(self.revision);
    }
}
