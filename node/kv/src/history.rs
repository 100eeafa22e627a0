//! Key history: every retained version of a key, with its timestamp and author.
//!
//! Values are read one at a time and then dropped, so a long history of large values needs little
//! memory. This module must not know how times are formatted.

use super::error::Error;
use super::index::{Version, kept};
use super::provenance::{Made, Skipped, Uncertain};
use super::reader::Reader;
use super::types::Revision;
use quorate_base::caller::Caller;
use quorate_storage::revision_log::Record;

/// The most changes that one call returns. They are collected without releasing the lock.
pub const CHANGES_MAX: usize = 10_000;

/// One change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The revision that the change created.
    pub revision: Revision,
    /// The time of the change, in milliseconds since 1970.
    pub unix_ms: u64,
    /// The author of the change, or [`Caller::UNKNOWN`] if it was not recorded.
    pub author: Caller,
    /// Puts since the key was created, counting this one; 0 for a deletion.
    pub version: i64,
    /// Length of the value that was written.
    pub value_bytes: u64,
}

impl Reader {
    /// Returns the latest revision that was written at or before `unix_ms`. Timestamps that are
    /// ahead of `now_ms` are not trusted.
    pub fn revision_at(&self, unix_ms: u64, now_ms: u64) -> Result<Revision, Uncertain> {
        let latest = self.shared.state.read().timeline.at(unix_ms, now_ms);
        latest.map(Revision)
    }

    /// Returns the neighbors of a revision that can be read, but that the store has never had.
    pub fn skipped(&self, revision: Revision) -> Option<Skipped> {
        let state = self.shared.state.read();
        let leap = state.timeline.skipped(revision.0);
        leap.filter(|_| revision.0 > state.compacted)
    }

    /// Returns the latest changes of a key, newest first. It returns at most `limit` and at most
    /// [`CHANGES_MAX`] changes, and omits those that a compaction has made unreadable.
    pub fn history(&self, key: &[u8], limit: usize) -> Result<Vec<KeyChange>, Error> {
        self.confine(0, || self.read_history(key, limit))
    }

    fn read_history(&self, key: &[u8], limit: usize) -> Result<Vec<KeyChange>, Error> {
        let (created, compacted) = self.keyspace().map_or((0, -1), |keyspace| {
            (keyspace.created.0, keyspace.compacted.0)
        });
        let pin = self.shared.log.pin();
        let newest: Vec<(Version, Option<Caller>)> = {
            let state = self.shared.state.read();
            let entry = state.index.get(key);
            let newest = entry.into_iter().flat_map(|entry| entry.versions().rev());
            let visible = newest.skip_while(|version| version.main > state.revision);
            let mut next = None;
            // Once a version is unreadable, all older versions are unreadable too.
            let readable = visible.take_while(|version| {
                let next = next.replace(version.main);
                version.main > created && kept(version, next, state.compacted.max(compacted))
            });
            // Look up the authors under the lock, because a compaction can free their numbers.
            let authors = self.shared.authors.read();
            let found = |version: &Version| {
                let location = state.index.location(version);
                let author = authors.get(version.label.author()).cloned();
                (
                    Version {
                        location,
                        ..*version
                    },
                    author,
                )
            };
            readable.take(limit.min(CHANGES_MAX)).map(found).collect()
        };
        let changes = newest.into_iter().map(|(version, author)| {
            let stored = pin.read(version.location)?;
            let (made, value_bytes) = match stored.record() {
                Record::Put { made, value, .. } => (made, value.len() as u64),
                Record::Delete { made, .. } | Record::DeleteRange { made, .. } => (made, 0),
                other => panic!("unexpected record at {}: {other:?}", version.location),
            };
            Ok(KeyChange {
                revision: Revision(version.main),
                unix_ms: Made::from_bits(made).unix_ms,
                author: author.unwrap_or(Caller::UNKNOWN),
                version: version.label.version(),
                value_bytes,
            })
        });
        changes.collect()
    }
}
