//! The key index: all keys in order, each with the versions that have not been compacted.
//!
//! The index is in memory and holds no values. Each version has the location of its record in the
//! revision log:
//!
//! ```text
//! key   older versions    latest version
//! a     [rev 2, rev 4]    rev 7             --> record in the revision log
//! b     [rev 3]           rev 5 (deleted)
//! c     -                 rev 6
//! ```
//!
//! A read at revision R uses the latest version at or below R. The latest version is stored inline,
//! and older ones are in a separate list that most keys do not need.
//!
//! The tree (`tree`) counts the live keys in each subtree. At the latest revision, seeking,
//! counting and deleting a key range therefore cost O(log n). Deleting a range writes one record to
//! the log, however many keys it contains.
//!
//! The versions of a key must be inserted in increasing order. This module must not know about
//! locks, requests or disks.

mod label;
mod ledger;
mod tree;

#[cfg(test)]
mod tests;

use super::keyspace::Footprint;
use super::memory::{KEY_BYTES, OWNER_BYTES, VERSION_BYTES};
use super::types::Interval;
pub use label::Label;
use ledger::Ledger;
use quorate_storage::revision_log::Location;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use tree::Tree;
pub use tree::{Piece, Survey, Want};

/// One version of a key. It is kept to 40 bytes, because there can be very many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub main: i64,
    /// Revision of the put that (re-)created the key; 0 for a deletion.
    pub create: i64,
    pub label: Label,
    pub sub: u32,
    pub location: Location,
}

impl Version {
    /// Creates a tombstone.
    pub fn deletion(main: i64, sub: u32, author: u16, location: Location) -> Self {
        Self {
            main,
            create: 0,
            label: Label::new(0, author),
            sub,
            location,
        }
    }

    pub fn is_deletion(&self) -> bool {
        self.label.version() == 0
    }
}

/// A key and its versions, as stored in a leaf of the tree.
#[derive(Debug)]
struct Versions {
    key: Box<[u8]>,
    latest: Version,
    /// The versions before `latest`, oldest first. Most keys have none, so the list is boxed to
    /// take 8 bytes instead of 24.
    #[expect(
        clippy::box_collection,
        reason = "8 bytes in a million keys instead of 24"
    )]
    older: Option<Box<Vec<Version>>>,
}

/// A key with its versions.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    versions: &'a Versions,
    /// A range deletion that follows the key's latest version and has not been pushed down to it.
    deletion: Option<&'a Version>,
}

impl<'a> Entry<'a> {
    fn new(versions: &'a Versions, deletion: Option<&'a Version>) -> Self {
        let deletion = deletion.filter(|_| versions.is_alive());
        Self { versions, deletion }
    }

    #[must_use]
    pub fn key(self) -> &'a [u8] {
        &self.versions.key
    }

    /// Returns the latest version, which may be a tombstone.
    #[must_use]
    pub fn latest(self) -> &'a Version {
        self.deletion.unwrap_or(&self.versions.latest)
    }

    #[must_use]
    pub fn is_alive(self) -> bool {
        !self.latest().is_deletion()
    }

    /// Returns the version that is visible at main revision `revision`, if the key existed then.
    #[must_use]
    pub fn at(self, revision: i64) -> Option<&'a Version> {
        let found = if self.latest().main <= revision {
            Some(self.latest())
        } else if self.versions.latest.main <= revision {
            Some(&self.versions.latest)
        } else {
            let older = self.versions.older();
            older
                .partition_point(|v| v.main <= revision)
                .checked_sub(1)
                .map(|last| &older[last])
        };
        found.filter(|version| !version.is_deletion())
    }

    /// All versions of the key, oldest first.
    pub fn versions(self) -> impl DoubleEndedIterator<Item = &'a Version> {
        let stored = self.versions.older().iter().chain([&self.versions.latest]);
        stored.chain(self.deletion)
    }

    /// The versions of main revision `revision` and later, oldest first.
    pub fn since(self, revision: i64) -> impl Iterator<Item = &'a Version> {
        let earlier = self.versions.older().partition_point(|v| v.main < revision);
        self.versions()
            .skip(earlier)
            .skip_while(move |v| v.main < revision)
    }

    /// Returns the version before `compacted` that a compaction at that revision leaves, if any.
    pub fn needed_before(self, compacted: i64) -> Option<&'a Version> {
        let last = self.at(compacted - 1)?;
        is_needed(last, self.since(compacted).next(), compacted).then_some(last)
    }

    /// Returns the disk bytes that compacting at `revision` keeps only for range deletion events.
    pub fn spared_bytes(self, revision: i64) -> u64 {
        let next = self.since(revision).next();
        let is_spared = next.is_some_and(|version| {
            version.main == revision && version.location == Location::SHARED
        });
        let spared = self.at(revision - 1).filter(|_| is_spared);
        spared.map_or(0, |version| version.location.disk_bytes().into())
    }

    /// Whether a compaction at `revision` removes something.
    #[must_use]
    pub fn is_prunable(self, revision: i64) -> bool {
        // Check only the oldest version: if compaction keeps it, it keeps all later ones.
        let mut versions = self.versions();
        let first = versions.next();
        first.is_some_and(|first| !is_needed(first, versions.next(), revision))
    }
}

impl Versions {
    fn new(key: &[u8], latest: Version) -> Self {
        Self {
            key: key.into(),
            latest,
            older: None,
        }
    }

    fn is_alive(&self) -> bool {
        !self.latest.is_deletion()
    }

    fn older(&self) -> &[Version] {
        self.older.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Whether a future compaction can remove a version of this key.
    fn is_stale(&self) -> bool {
        self.older.is_some() || self.latest.is_deletion()
    }

    fn push(&mut self, version: Version) {
        let last = (self.latest.main, self.latest.sub);
        assert!(
            last < (version.main, version.sub),
            "version {}/{} of a key follows {}/{}",
            version.main,
            version.sub,
            last.0,
            last.1
        );
        // Many keys only ever get one or two more versions, so start with the smallest capacity.
        self.older
            .get_or_insert_with(|| Box::new(Vec::with_capacity(1)))
            .push(self.latest);
        self.latest = version;
    }

    /// Appends the tombstone, unless the key is already deleted.
    fn delete(&mut self, deletion: &Version) {
        if self.is_alive() {
            self.push(*deletion);
        }
    }

    fn find_mut(&mut self, main: i64, sub: u32) -> Option<&mut Version> {
        if (self.latest.main, self.latest.sub) == (main, sub) {
            return Some(&mut self.latest);
        }
        let older = self.older.as_deref_mut()?;
        let at = older
            .binary_search_by_key(&(main, sub), |v| (v.main, v.sub))
            .ok()?;
        older.get_mut(at)
    }

    /// Removes the versions that a compaction at `revision` discards. Returns true if none remain.
    fn prune(&mut self, revision: i64, removed: &mut impl FnMut(&Version)) -> bool {
        let latest = self.latest;
        if let Some(older) = self.older.as_deref_mut() {
            // `retain` visits the versions in order. Whether one is kept depends on its successor.
            let next: Vec<Version> = older.iter().skip(1).copied().chain([latest]).collect();
            let mut next = next.iter();
            older.retain(|version| {
                let keep = is_needed(version, next.next(), revision);
                if !keep {
                    removed(version);
                }
                keep
            });
            if older.is_empty() {
                self.older = None;
            } else if older.len() * 2 < older.capacity() {
                older.shrink_to_fit();
            }
        }
        // If only a tombstone below the compacted revision remains, the whole key is removed.
        let empty = self.older.is_none() && !is_needed(&latest, None, revision);
        if empty {
            removed(&latest);
        }
        empty
    }
}

/// Whether a compaction at `compacted` keeps a version that is followed by one at `next`.
///
/// Every version at or after `compacted` stays, including a tombstone at exactly that revision, so
/// that reads and watches from there are complete. An older version stays only if it is still
/// visible at `compacted`.
pub fn kept(version: &Version, next: Option<i64>, compacted: i64) -> bool {
    version.main >= compacted || !version.is_deletion() && next.is_none_or(|next| next > compacted)
}

/// Returns whether a compaction leaves a version in the index. That is true if it is [`kept`], or
/// if a range deletion removed its key at exactly `compacted`. The record of a range deletion does
/// not list its keys, so they must stay in the index.
fn is_needed(version: &Version, next: Option<&Version>, compacted: i64) -> bool {
    kept(version, next.map(|next| next.main), compacted)
        || next.is_some_and(|next| next.main == compacted && next.location == Location::SHARED)
}

#[derive(Debug, Default)]
pub struct Index {
    tree: Tree,
    /// The record location of each uncompacted range deletion, by main revision and sub-revision.
    deletions: BTreeMap<(i64, u32), Location>,
    /// The estimated memory of the keys, and of the versions that have a record.
    stored_bytes: u64,
    ledger: Ledger,
}

impl Index {
    /// Returns the estimated memory, including that for deleting every key.
    pub fn memory_bytes(&self) -> u64 {
        self.stored_bytes
            + (self.live() + self.deletions.len() as u64) * VERSION_BYTES
            + self.ledger.owners() * OWNER_BYTES
    }

    /// Returns the space that the keys under `keyspaces/NAME/` use, including their history.
    pub fn footprint(&self, name: &[u8]) -> Footprint {
        self.ledger.get(name)
    }

    /// Returns the number of keys that currently exist.
    pub fn live(&self) -> u64 {
        self.tree.live() as u64
    }

    pub fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.tree.get(key)
    }

    /// Adds the version that `make` builds from the key's previous version, and returns the latter.
    ///
    /// # Panics
    /// If the new version is not newer than all others of the key, which is a bug in the writer.
    pub fn upsert(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Version>) -> Version,
    ) -> Option<Version> {
        let mut disk_bytes = 0;
        let before = self.tree.upsert(key, |latest| {
            let version = make(latest);
            disk_bytes = version.location.disk_bytes();
            version
        });
        let added = VERSION_BYTES + before.map_or(KEY_BYTES + key.len() as u64, |_| 0);
        self.stored_bytes += added;
        self.ledger
            .change(key, disk_bytes.into(), added.cast_signed());
        before
    }

    /// Deletes all live keys from `start` up to but excluding `end`. The single record at
    /// `location` covers all of them.
    pub fn delete(
        &mut self,
        start: &[u8],
        end: Option<&[u8]>,
        (main, sub): (i64, u32),
        author: u16,
        location: Location,
    ) {
        let deletion = Version::deletion(main, sub, author, Location::SHARED);
        self.tree.delete(start, end, &deletion);
        self.deletions.insert((main, sub), location);
        self.ledger
            .add_deletion(start, (main, sub), location.disk_bytes());
    }

    /// Returns the location of a version's record.
    pub fn location(&self, version: &Version) -> Location {
        let deletion = self.deletions.get(&(version.main, version.sub));
        deletion.copied().unwrap_or(version.location)
    }

    /// Removes the versions of `key` that a compaction at `revision` discards, and appends their
    /// locations to `removed`.
    pub fn prune(&mut self, key: &[u8], revision: i64, removed: &mut Vec<Location>) {
        let mut disk_bytes = 0;
        let mut memory_bytes = 0;
        self.tree.edit(key, |versions| {
            let is_empty = versions.prune(revision, &mut |version| {
                if version.location != Location::SHARED {
                    disk_bytes += i64::from(version.location.disk_bytes());
                    memory_bytes += VERSION_BYTES;
                }
                removed.push(version.location);
            });
            memory_bytes += u64::from(is_empty) * (KEY_BYTES + key.len() as u64);
            is_empty
        });
        self.stored_bytes -= memory_bytes;
        self.ledger
            .change(key, -disk_bytes, -memory_bytes.cast_signed());
    }

    /// Removes the range deletions before `revision`, and returns the locations of their records.
    /// Call it after [`Index::prune`] has processed all keys.
    pub fn prune_deletions(&mut self, revision: i64) -> impl Iterator<Item = Location> + use<> {
        self.ledger.prune_deletions(revision);
        let kept = self.deletions.split_off(&(revision, 0));
        std::mem::replace(&mut self.deletions, kept).into_values()
    }

    /// Returns whether the index still has this version of `key`, or a range deletion at this
    /// revision.
    pub fn holds(&self, key: &[u8], main: i64, sub: u32) -> bool {
        let is_it = |version: &Version| (version.main, version.sub) == (main, sub);
        self.deletions.contains_key(&(main, sub))
            || self.get(key).is_some_and(|entry| {
                let latest = is_it(&entry.versions.latest);
                let older = entry.versions.older();
                latest
                    || older
                        .binary_search_by_key(&(main, sub), |v| (v.main, v.sub))
                        .is_ok()
            })
    }

    /// Updates the location of a version's record. Returns false if the version was pruned.
    pub fn relocate(&mut self, key: &[u8], main: i64, sub: u32, location: Location) -> bool {
        if let Some(deletion) = self.deletions.get_mut(&(main, sub)) {
            *deletion = location;
            return true;
        }
        let mut found = false;
        self.tree.edit(key, |versions| {
            if let Some(version) = versions.find_mut(main, sub) {
                let before = std::mem::replace(&mut version.location, location);
                let growth = i64::from(location.disk_bytes()) - i64::from(before.disk_bytes());
                self.ledger.change(key, growth, 0);
                found = true;
            }
            false
        });
        found
    }

    /// Passes the entries at or after `from` to `visit` in order, until it breaks. Subtrees with no
    /// entry that matches `want` are skipped, but `visit` may still receive entries that do not
    /// match.
    pub fn visit(
        &self,
        from: &[u8],
        want: Want,
        mut visit: impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) {
        // The result is not needed, because the visitor knows whether it stopped early.
        let _ = self.tree.visit(from, want, &mut visit);
    }

    /// Like [`Index::visit`], but backward from the last entry before `before`, or from the end.
    pub fn visit_back(
        &self,
        before: Option<&[u8]>,
        want: Want,
        mut visit: impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) {
        let _ = self.tree.visit_back(before, want, &mut visit);
    }

    /// Passes the keys of a range to `take` in order, until it breaks.
    pub fn survey(
        &self,
        survey: Survey<'_>,
        mut take: impl FnMut(Piece<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.tree.survey(survey, &mut take)
    }

    pub fn count(&self, interval: &Interval) -> u64 {
        match interval {
            Interval::Key(key) => self.get(key).is_some_and(Entry::is_alive).into(),
            Interval::From(start) => (self.tree.live() - self.tree.live_before(start)) as u64,
            Interval::Between { start, end } => {
                self.tree
                    .live_before(end)
                    .saturating_sub(self.tree.live_before(start)) as u64
            }
        }
    }
}
