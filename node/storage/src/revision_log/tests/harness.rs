//! A small state machine on top of the log, and helpers for the tests.

use crate::revision_log::{
    AppliedMark, Compacted, Compactor, Error, Flushed, KeyIndex, Location, MetaKind, Opened,
    Options, Record, Recovered, Revision, RevisionLog,
};
use quorate_base::env::sim::SimDisk;
use quorate_raft::{EntryId, LogIndex, Term};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The directory of the log under test.
pub const DIR: &str = "log";

/// Returns options with tiny segments, so that tests often seal and rewrite them.
pub fn small() -> Options {
    Options {
        segment_bytes: 512,
        identity: 7,
        background: false,
        ..Options::default()
    }
}

/// Returns the applied state for the entry at `index` in term 1.
pub fn at(index: u64) -> AppliedMark {
    let applied = EntryId {
        term: Term(1),
        index: LogIndex(index),
    };
    AppliedMark {
        applied,
        membership_index: LogIndex(1),
        digest: index * 31,
    }
}

/// A version's value (`None` for a tombstone) and location. The location is [`Location::SHARED`] if
/// a range deletion created the tombstone.
type Version = (Option<Vec<u8>>, Location);

/// The state machine's state: keys with their versions, opaque rows, and the compacted revision.
/// Comparisons ignore the locations.
#[derive(Clone, Debug, Default)]
pub struct Index {
    pub keys: BTreeMap<Vec<u8>, BTreeMap<Revision, Version>>,
    pub rows: BTreeMap<(MetaKind, Vec<u8>), Vec<u8>>,
    pub compacted: u64,
    /// The locations of range deletions, by revision.
    intervals: BTreeMap<Revision, Location>,
}

impl Index {
    /// Deletes the existing keys in `start..end`.
    fn delete(&mut self, start: &[u8], end: &[u8], mod_rev: Revision, location: Location) {
        for (_, versions) in self.keys.range_mut(start.to_vec()..end.to_vec()) {
            let before = versions.range(..mod_rev).next_back();
            if before.is_some_and(|(_, (value, _))| value.is_some()) {
                versions.insert(mod_rev, (None, Location::SHARED));
            }
        }
        self.intervals.insert(mod_rev, location);
    }

    /// Drops the versions that a compaction makes obsolete, and returns their locations.
    pub fn compact(&mut self, revision: u64) -> Vec<Location> {
        self.compacted = self.compacted.max(revision);
        let mut dead = Vec::new();
        for versions in self.keys.values_mut() {
            let newest = versions
                .keys()
                .rev()
                .find(|rev| rev.main <= revision)
                .copied();
            let Some(newest) = newest else { continue };
            // A range deletion's record names no keys, so at its revision keep the put it deletes.
            let is_named = newest.main == revision && versions[&newest].1 == Location::SHARED;
            let named = versions.range(..newest).next_back().map(|(rev, _)| *rev);
            let named = named.filter(|_| is_named);
            versions.retain(|rev, (value, location)| {
                let hidden = *rev < newest && Some(*rev) != named;
                let ended = *rev == newest && value.is_none() && rev.main < revision;
                if hidden || ended {
                    dead.push(*location);
                }
                !(hidden || ended)
            });
        }
        self.keys.retain(|_, versions| !versions.is_empty());
        let kept = Revision {
            main: revision,
            sub: 0,
        };
        let kept = self.intervals.split_off(&kept);
        dead.extend(std::mem::replace(&mut self.intervals, kept).into_values());
        dead
    }

    /// Returns the state without locations, for comparison.
    pub fn plain(&self) -> Plain {
        let versions = self.keys.iter().flat_map(|(key, versions)| {
            versions
                .iter()
                .map(move |(rev, (value, _))| (key.clone(), *rev, value.clone()))
        });
        (versions.collect(), self.rows.clone(), self.compacted)
    }
}

/// The comparable part of an index: versions, rows and the compacted revision.
pub type Plain = (
    Vec<(Vec<u8>, Revision, Option<Vec<u8>>)>,
    BTreeMap<(MetaKind, Vec<u8>), Vec<u8>>,
    u64,
);

/// The log with its small state machine.
pub struct Machine {
    pub log: RevisionLog,
    pub opened: Opened,
    pub index: Index,
    pub revision: u64,
    pub applied: u64,
}

/// The packed time and author of every change in these tests.
const MADE: u64 = 0x0102_0304_0506_0708;

impl Machine {
    /// Opens the log, rebuilds the index, and reads every value.
    pub fn open(disk: &SimDisk) -> Result<Self, Error> {
        Self::open_with(disk, small())
    }

    /// Like [`Machine::open`], but with the given options.
    pub fn open_with(disk: &SimDisk, options: Options) -> Result<Self, Error> {
        let (machine, errors) = Self::open_damaged(disk, options)?;
        match errors.into_iter().next() {
            Some(error) => Err(error),
            None => Ok(machine),
        }
    }

    /// Like [`Machine::open_with`], but returns the errors from reading values separately.
    pub fn open_damaged(disk: &SimDisk, options: Options) -> Result<(Self, Vec<Error>), Error> {
        let mut index = Index::default();
        let mut places = Vec::new();
        let mut intervals = Vec::new();
        let mut revision = 0;
        let (log, opened) =
            RevisionLog::open(disk.door(), DIR, options, &mut |found| match found {
                Recovered::Put {
                    key,
                    mod_rev,
                    location,
                    ..
                } => {
                    revision = revision.max(mod_rev.main);
                    places.push((key.to_vec(), mod_rev, location));
                }
                Recovered::Delete {
                    key,
                    mod_rev,
                    location,
                    ..
                } => {
                    revision = revision.max(mod_rev.main);
                    let versions = index.keys.entry(key.to_vec()).or_default();
                    versions.insert(mod_rev, (None, location));
                }
                Recovered::DeleteRange {
                    start,
                    end,
                    mod_rev,
                    location,
                    ..
                } => {
                    revision = revision.max(mod_rev.main);
                    intervals.push((start.to_vec(), end.to_vec(), mod_rev, location));
                }
                Recovered::Compaction { revision, .. } => {
                    index.compacted = index.compacted.max(revision)
                }
                Recovered::Meta { kind, key, bytes } => {
                    index.rows.insert((kind, key.to_vec()), bytes.to_vec());
                }
            })?;
        let mut errors = Vec::new();
        for (key, mod_rev, location) in places {
            match log.read(location) {
                Ok(stored) => {
                    assert_eq!(stored.key(), key, "another record is at {location}");
                    let value = Some(stored.value().to_vec());
                    let versions = index.keys.entry(key).or_default();
                    versions.insert(mod_rev, (value, location));
                }
                Err(error) => errors.push(error),
            }
        }
        for (start, end, mod_rev, location) in intervals {
            index.delete(&start, &end, mod_rev, location);
        }
        index.rows.retain(|_, bytes| !bytes.is_empty());
        for dead in index.compact(index.compacted) {
            log.reader().note_dead(dead);
        }
        let applied = opened.mark.applied.index.0;
        let machine = Self {
            log,
            opened,
            index,
            revision,
            applied,
        };
        Ok((machine, errors))
    }

    /// Puts a key at the next revision.
    pub fn put(&mut self, key: &str, value: &[u8]) -> Location {
        self.revision += 1;
        let mod_rev = Revision {
            main: self.revision,
            sub: 0,
        };
        let key = key.as_bytes();
        let version = 1;
        let create = self.revision;
        let lease = -3;
        let record = Record::Put {
            key,
            value,
            create,
            mod_rev,
            version,
            lease,
            made: MADE,
        };
        let location = self.log.append(&record);
        let versions = self.index.keys.entry(key.to_vec()).or_default();
        versions.insert(mod_rev, (Some(value.to_vec()), location));
        location
    }

    /// Deletes a key at the next revision.
    pub fn delete(&mut self, key: &str) {
        self.revision += 1;
        let mod_rev = Revision {
            main: self.revision,
            sub: 0,
        };
        let location = self.log.append(&Record::Delete {
            key: key.as_bytes(),
            mod_rev,
            made: MADE,
        });
        let versions = self.index.keys.entry(key.into()).or_default();
        versions.insert(mod_rev, (None, location));
    }

    /// Deletes all keys in `start..end` at the next revision.
    pub fn delete_range(&mut self, start: &str, end: &str) {
        self.revision += 1;
        let mod_rev = Revision {
            main: self.revision,
            sub: 0,
        };
        let start = start.as_bytes();
        let end = end.as_bytes();
        let location = self.log.append(&Record::DeleteRange {
            start,
            end,
            keys: 0,
            mod_rev,
            made: MADE,
        });
        self.index.delete(start, end, mod_rev, location);
    }

    /// Writes a metadata row. Empty `bytes` delete it.
    pub fn row(&mut self, kind: MetaKind, key: &str, bytes: &[u8]) {
        self.log.append(&Record::Meta {
            kind,
            key: key.as_bytes(),
            bytes,
        });
        let id = (kind, key.as_bytes().to_vec());
        match bytes.is_empty() {
            true => self.index.rows.remove(&id),
            false => self.index.rows.insert(id, bytes.to_vec()),
        };
    }

    /// Compacts the index up to a revision.
    pub fn compact(&mut self, revision: u64) {
        self.log.append(&Record::Compaction {
            revision,
            made: MADE,
        });
        for dead in self.index.compact(revision) {
            self.log.reader().note_dead(dead);
        }
    }

    /// Ends the batch at the next log index.
    pub fn mark(&mut self) {
        self.applied += 1;
        self.log.mark(at(self.applied));
    }

    /// Makes all finished batches durable.
    pub fn flush(&self) -> Result<(), Error> {
        self.log.allow_durable(LogIndex(self.applied));
        while self.log.flush_step()? == Flushed::Worked {}
        Ok(())
    }

    /// Runs one step of a compactor.
    pub fn compactor_step(&mut self, compactor: &mut Compactor) -> Result<Compacted, Error> {
        let compacted = self.index.compacted;
        let keys = RefCell::new(&mut self.index.keys);
        let intervals = RefCell::new(&mut self.index.intervals);
        let mut index = KeyIndex {
            compacted,
            is_live: &|key, rev| {
                let keys = keys.borrow();
                intervals.borrow().contains_key(&rev)
                    || keys
                        .get(key)
                        .is_some_and(|versions| versions.contains_key(&rev))
            },
            relocate: &mut |moved| {
                if let Some(location) = intervals.borrow_mut().get_mut(&moved.mod_rev) {
                    *location = moved.to;
                    return true;
                }
                let mut keys = keys.borrow_mut();
                let versions = keys.get_mut(moved.key);
                let version = versions.and_then(|versions| versions.get_mut(&moved.mod_rev));
                let version = version.filter(|version| version.1 == moved.from);
                version.map(|version| version.1 = moved.to).is_some()
            },
        };
        compactor.step(300, &mut index)
    }

    /// Rewrites until there is nothing left to rewrite.
    pub fn compact_fully(&mut self) -> Result<(), Error> {
        let mut compactor = self.log.compactor();
        for _ in 0..10_000 {
            match self.compactor_step(&mut compactor)? {
                Compacted::Idle => return Ok(()),
                Compacted::Waiting => self.flush()?,
                Compacted::Worked => {}
            }
        }
        panic!("compaction does not come to an end");
    }

    /// Asserts that every value read from the log matches the one in the in-memory index.
    pub fn check_values(&self) {
        let mut locations = Vec::new();
        let mut values = Vec::new();
        for (key, versions) in &self.index.keys {
            for (rev, (value, location)) in versions {
                if *location == Location::SHARED {
                    continue;
                }
                let stored = self.log.read(*location).expect("a live record is readable");
                assert_eq!(stored.key(), *key, "{rev} at {location}");
                assert_eq!(stored.value(), value.clone().unwrap_or_default(), "{rev}");
                locations.push(*location);
                values.push(stored.value());
            }
        }
        let together = self.log.reader().pin().read_many(&locations).unwrap();
        assert_eq!(Vec::from_iter(together.iter().map(|it| it.value())), values);
    }
}

/// A log of several segments with every kind of record, wholly durable.
pub fn filled(disk: &SimDisk) -> Machine {
    let mut machine = Machine::open(disk).unwrap();
    machine.row(MetaKind::Membership, "1", b"three members");
    machine.mark();
    for round in 0..12u8 {
        machine.put(
            &format!("key-{}", round % 5),
            &vec![round; 40 + usize::from(round)],
        );
        if round % 4 == 3 {
            machine.delete(&format!("key-{}", round % 3));
            machine.delete_range("key-3", "key-5");
            machine.row(MetaKind::Lease, &format!("{}", round % 8), &[round; 9]);
        }
        if round == 7 {
            machine.compact(4);
        }
        machine.mark();
        if round % 3 == 0 {
            machine.flush().unwrap();
        }
    }
    machine.flush().unwrap();
    machine
}
