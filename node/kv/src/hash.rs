//! The hash of all versions up to a revision (etcd's HashKV), used to compare members.
//!
//! Members with the same revision and compacted revision have the same hash, regardless of the
//! progress of their background compaction. A version below the compacted revision is included only
//! if compaction retains it.

use super::error::Error;
use super::index::{Entry, Version, Want};
use super::range;
use super::state::{CHUNK_ENTRIES, Shared};
use super::types::Revision;
use quorate_base::checksum::{crc32c, crc32c_append};
use quorate_storage::revision_log::Pin;
use std::ops::ControlFlow;

/// A hash of the key history, as in etcd's `HashKVResponse`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// The CRC-32C of all key versions up to `hash_revision` that compaction retains.
    pub hash: u32,
    /// The latest revision that the hash covers.
    pub hash_revision: Revision,
    /// The compacted revision when the hash was computed, or -1 if there was no compaction.
    pub compact_revision: Revision,
    /// The store's revision, for the response header.
    pub revision: Revision,
}

/// Hashes all versions up to `wanted` (0: the newest revision).
pub(super) fn hash_kv(shared: &Shared, wanted: i64) -> Result<HashKv, Error> {
    let pin = shared.log.pin();
    let (revision, current, compacted, _kept) = {
        let state = shared.state.read();
        let revision = state.resolve(wanted)?;
        // The hash covers the versions that a compaction at `compacted` keeps, so pin them.
        let kept = shared.pin(&state, state.compacted);
        (revision, state.revision, state.compacted, kept)
    };
    // Start with a nonzero hash, because JSON responses omit a zero.
    let mut hash = crc32c(b"key");
    let mut from = Some(Vec::new());
    while let Some(start) = from.take() {
        let mut versions = Vec::new();
        let mut keys = Vec::new();
        shared.state.read().index.visit(&start, Want::All, |entry| {
            if versions.len() >= CHUNK_ENTRIES {
                from = Some(entry.key().to_vec());
                return ControlFlow::Break(());
            }
            let before = versions.len();
            versions.extend(counted(entry, revision, compacted));
            keys.push((entry.key().to_vec(), versions.len() - before));
            ControlFlow::Continue(())
        });
        let mut versions = versions.into_iter();
        for (key, count) in keys {
            for version in versions.by_ref().take(count) {
                hash = fold(hash, &key, &version, &pin)?;
            }
        }
    }
    Ok(HashKv {
        hash,
        hash_revision: Revision(revision),
        compact_revision: Revision(compacted),
        revision: Revision(current),
    })
}

/// Returns the versions of a key that the hash covers.
fn counted(entry: Entry<'_>, revision: i64, compacted: i64) -> impl Iterator<Item = Version> {
    let next = entry
        .versions()
        .skip(1)
        .map(|version| version.main)
        .chain([i64::MAX]);
    entry
        .versions()
        .zip(next)
        .filter(move |(version, next)| {
            // A tombstone at exactly the compacted revision is kept, because watchers need it.
            let is_kept = !version.is_deletion() || version.main == compacted;
            version.main <= revision && (version.main > compacted || *next > compacted && is_kept)
        })
        .map(|(version, _)| *version)
}

fn fold(hash: u32, key: &[u8], version: &Version, pin: &Pin) -> Result<u32, Error> {
    let (value, lease) = if version.is_deletion() {
        Default::default()
    } else {
        range::read(pin, version)?
    };
    let mut hash = hash;
    for number in [
        key.len() as u64,
        value.len() as u64,
        version.main.cast_unsigned(),
        version.sub.into(),
        version.create.cast_unsigned(),
        version.label.version().cast_unsigned(),
        lease.0.cast_unsigned(),
    ] {
        hash = crc32c_append(hash, &number.to_le_bytes());
    }
    hash = crc32c_append(hash, key);
    Ok(crc32c_append(hash, &value))
}
