//! Reads a keyspace for a move: its changes between two revisions, its leases and its checksum.

use super::{Entry, Keyspace, KeyspaceError, Page};
use crate::error::Error;
use crate::index::{Version, Want};
use crate::range;
use crate::reader::Reader;
use crate::state::CHUNK_ENTRIES;
use crate::types::{LeaseId, Revision};
use bytes::Bytes;
use quorate_base::checksum::crc32c_append;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The most entries or leases in a page.
const PAGE_ITEMS_MAX: usize = 4096;
/// The most chunks of the index that are scanned for one page.
const PAGE_CHUNKS_MAX: usize = 4096;

/// Selects the keys that differ between two revisions.
#[derive(Clone, Copy, Debug)]
pub struct Changes {
    /// The earlier revision, or 0 to select all keys.
    pub since: Revision,
    /// The later revision, or 0 for the current one.
    pub revision: Revision,
}

/// A key with its version, which is `None` if the key was deleted.
type Changed = (Bytes, Option<Version>);

impl Reader {
    /// Reads changes from the stored key `from` on, until they exceed `bytes_max`. Also returns
    /// their mod revisions, and the key at which the next page starts, if there is one.
    pub fn export_keys(
        &self,
        keyspace: &Keyspace,
        changes: Changes,
        (from, bytes_max): (&Bytes, u64),
    ) -> Result<(Page, Vec<Revision>, Option<Bytes>), Error> {
        let mut entries = Vec::<Entry>::new();
        let mut bytes = 0;
        let mut next = None;
        let mut revisions = Vec::new();
        let bounds = (from, PAGE_CHUNKS_MAX);
        let rest = self.visit_changes(keyspace, changes, bounds, |entry, modified| {
            bytes += entry.bytes();
            let is_full = bytes > bytes_max || entries.len() == PAGE_ITEMS_MAX;
            if let Some(last) = entries.last().filter(|_| is_full) {
                next = Some(separator(&last.key, &entry.key));
                return ControlFlow::Break(());
            }
            entries.push(entry);
            revisions.push(modified);
            ControlFlow::Continue(())
        })?;
        let page = Page {
            leases: self.leases_of(keyspace, &entries)?,
            entries,
            lease_span: None,
        };
        Ok((page, revisions, next.or(rest)))
    }

    /// Reads the current leases from the ID `from` on. Returns the start of the next page too.
    pub fn export_leases(&self, keyspace: &Keyspace, from: LeaseId) -> (Page, Option<LeaseId>) {
        let state = self.shared.state.read();
        let mut ids = state.leases.owned_from(keyspace.id, from);
        let with_ttl = |id| Some((id, state.leases.get(id)?.ttl));
        let leases = Vec::from_iter(ids.by_ref().take(PAGE_ITEMS_MAX).filter_map(with_ttl));
        let next = ids.next();
        let page = Page {
            entries: Vec::new(),
            leases,
            lease_span: Some((from, LeaseId(next.map_or(i64::MAX, |id| id.0 - 1)))),
        };
        (page, next)
    }

    /// Returns a checksum of a keyspace's keys at a revision, to verify a move between clusters.
    /// With `is_exact`, it also covers their mod revisions.
    pub fn keyspace_checksum(
        &self,
        keyspace: &Keyspace,
        revision: Revision,
        is_exact: bool,
    ) -> Result<u32, Error> {
        let since = Revision(0);
        let mut checksum = 0;
        let all = (&Bytes::new(), usize::MAX);
        self.visit_changes(
            keyspace,
            Changes { since, revision },
            all,
            |entry, modified| {
                let lengths = [&entry.key, &entry.value].map(|bytes| bytes.len() as i64);
                for number in lengths
                    .into_iter()
                    .chain([entry.created.0, entry.version, entry.lease.0])
                    .chain(is_exact.then_some(modified.0))
                {
                    checksum = crc32c_append(checksum, &number.to_le_bytes());
                }
                checksum = crc32c_append(crc32c_append(checksum, &entry.key), &entry.value);
                ControlFlow::Continue(())
            },
        )?;
        Ok(checksum)
    }

    /// Visits the changed keys. If it stops after `chunks_max` index chunks, returns the next key.
    fn visit_changes(
        &self,
        keyspace: &Keyspace,
        Changes { since, revision }: Changes,
        (from, chunks_max): (&Bytes, usize),
        mut visit: impl FnMut(Entry, Revision) -> ControlFlow<()>,
    ) -> Result<Option<Bytes>, Error> {
        let log_pin = self.shared.log.pin();
        let state = self.shared.state.read();
        let revision = state.resolve(revision.0)?;
        let oldest = state.resolve(if since.0 > 0 { since.0 } else { revision })?;
        let _pin = self.shared.pin(&state, oldest.min(revision));
        drop(state);
        let mut next = Some(from.max(keyspace.keys().start()).clone());
        for _ in 0..chunks_max {
            let Some(start) = next else { break };
            let changed;
            (changed, next) = self.scan_chunk(keyspace, &start, since.0, revision);
            for (key, version) in changed {
                let mut entry = Entry {
                    key,
                    ..Entry::default()
                };
                if let Some(version) = version {
                    (entry.value, entry.lease) = range::read(&log_pin, &version)?;
                    entry.created = Revision(version.create);
                    entry.version = version.label.version();
                }
                let modified =
                    version.map_or(0, |version| keyspace.lineage.origins.shown(version.main));
                if visit(entry, Revision(modified)).is_break() {
                    return Ok(None);
                }
            }
        }
        Ok(next)
    }

    fn scan_chunk(
        &self,
        keyspace: &Keyspace,
        start: &[u8],
        since: i64,
        revision: i64,
    ) -> (Vec<Changed>, Option<Bytes>) {
        let mut changed = Vec::new();
        let mut next = None;
        let mut left = CHUNK_ENTRIES;
        let state = self.shared.state.read();
        state.index.visit(start, Want::All, |entry| {
            let key = || Bytes::copy_from_slice(entry.key());
            let is_inside = keyspace.strip(entry.key()).is_some();
            if !is_inside || left == 0 {
                next = is_inside.then(key);
                return ControlFlow::Break(());
            }
            left -= 1;
            let now = entry.at(revision);
            if now.map_or_else(|| entry.at(since).is_some(), |version| version.main > since) {
                changed.push((key(), now.copied()));
            }
            ControlFlow::Continue(())
        });
        (changed, next)
    }

    /// Returns the leases of the entries in `all`, with their TTLs. A lease that has since ended
    /// gets an arbitrary TTL, because the move removes it when it copies the later changes.
    fn leases_of(&self, keyspace: &Keyspace, all: &[Entry]) -> Result<Vec<(LeaseId, u64)>, Error> {
        let state = self.shared.state.read();
        let mut leases = BTreeMap::new();
        for id in all.iter().map(|it| it.lease).filter(|id| id.0 != 0) {
            let lease = state.leases.get(id);
            if lease.is_some_and(|it| it.owner != keyspace.id) {
                return Err(KeyspaceError::ForeignLease(id).into());
            }
            leases.insert(id, lease.map_or(1, |lease| lease.ttl));
        }
        Ok(leases.into_iter().collect())
    }
}

/// Returns the shortest key that is above `last` and not above `next`.
fn separator(last: &[u8], next: &Bytes) -> Bytes {
    let common = last.iter().zip(next).take_while(|(a, b)| a == b).count();
    next.slice(..=common)
}
