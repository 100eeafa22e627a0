//! Lists the whole state of a store in revision order, while the store keeps changing.
//!
//! Unlike a snapshot, an export writes nothing to the disk, and has no compacted versions. It can
//! be visited more than once, with the same result. This module does not know any file format.

use super::auth::Auth;
use super::error::Error;
use super::events::{Cursor, RangeDeletion};
use super::index::Want;
use super::journal::Written;
use super::keyspace::Keyspaces;
use super::leases::Lease;
use super::provenance::{CORRECTION_ROW, Made};
use super::reader::Reader;
use super::state::{CHUNK_ENTRIES, Shared};
use super::types::{Interval, LeaseId};
use quorate_base::codec::encoded;
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{Location, MetaKind, Pin, Record, Revision, Stored};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Versions below the compacted revision are not in the journal, so an export sorts them in passes.
/// Each pass collects one version per this many bytes of index memory, which means at most 16
/// passes and less than 3% extra memory.
const INDEX_BYTES_PER_SORTED: u64 = 2048;
/// The most bytes of records that are read together.
const READ_BYTES: u64 = 1 << 20;

/// A consistent view of the whole store. Compaction cannot free its data until it is dropped.
pub struct Export {
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or -1.
    pub compacted: i64,
    /// The users and roles.
    pub auth: Arc<Auth>,
    /// The keyspaces.
    pub keyspaces: Arc<Keyspaces>,
    /// The leases, ordered by ID.
    pub leases: Vec<(LeaseId, Lease)>,
    /// The locations of all metadata records, such as users and keyspaces, except for leases.
    rows: Vec<Location>,
    made_ms: u64,
    sorted_max: usize,
    shared: Arc<Shared>,
    log: Pin,
    _versions: Cursor,
}

/// One item of an export.
#[derive(Clone, Copy)]
pub enum Exported<'a> {
    /// A record. Appending all of them to an empty revision log gives the same state.
    Record(Record<'a>),
    /// A key that the preceding [`Record::DeleteRange`] has deleted, with that record's revision.
    Deleted(&'a [u8], Revision),
}

type Visit<'a, E> = &'a mut dyn FnMut(Exported<'_>) -> Result<(), E>;

impl Reader {
    /// Starts an export of every command applied so far. The writer waits while the leases and the
    /// locations of the other rows are copied.
    pub fn export(&self) -> Export {
        let shared = &self.shared;
        let log = shared.log.pin();
        let _between_commands = shared.applying.lock();
        let state = shared.state.read();
        Export {
            revision: state.revision,
            compacted: state.compacted,
            auth: shared.auth.load_full(),
            keyspaces: shared.keyspaces.load_full(),
            leases: state.leases.all(),
            rows: shared.log.rows_except(MetaKind::Lease),
            made_ms: state.made_ms,
            sorted_max: 1 + (state.index.memory_bytes() / INDEX_BYTES_PER_SORTED) as usize,
            shared: Arc::clone(shared),
            log,
            _versions: Cursor::pinned(shared, state.compacted, state.compacted),
        }
    }
}

impl Export {
    /// Visits the metadata records, then the key versions oldest first, then the compaction record.
    pub fn visit<E: From<Error>>(&self, visit: Visit<'_, E>) -> Result<(), E> {
        let mut corrections = self.visit_rows(visit)?;
        let mut last = (0, 0);
        loop {
            let written = self.after(last);
            let Some(newest) = written.last() else { break };
            last = (newest.main, newest.sub);
            let mut rest = written.as_slice();
            while let Some(run) = rest
                .split_off(..run_len(rest))
                .filter(|run| !run.is_empty())
            {
                let locations = Vec::from_iter(run.iter().map(|it| it.location));
                for stored in self.log.read_many(&locations).map_err(Error::from)? {
                    let record = stored.record();
                    let revision = record.revision();
                    while let Some((_, row)) = corrections.pop_front_if(|(at, _)| *at < revision) {
                        visit(Exported::Record(row.record()))?;
                    }
                    visit(Exported::Record(record))?;
                    self.visit_deleted(record, visit)?;
                }
            }
        }
        for (_, row) in corrections {
            visit(Exported::Record(row.record()))?;
        }
        let unix_ms = self.made_ms;
        let author = 0;
        let made = Made { unix_ms, author }.to_bits();
        u64::try_from(self.compacted).map_or(Ok(()), |revision| {
            visit(Exported::Record(Record::Compaction { revision, made }))
        })
    }

    /// Visits the metadata records. Clock corrections are returned instead, because each must be
    /// exported after its revision.
    fn visit_rows<E: From<Error>>(
        &self,
        visit: Visit<'_, E>,
    ) -> Result<VecDeque<(u64, Stored)>, E> {
        let mut corrections = VecDeque::new();
        for location in &self.rows {
            let row = self.log.read(*location).map_err(Error::from)?;
            let revision = match row.record() {
                Record::Meta {
                    kind: MetaKind::Cluster,
                    key,
                    ..
                } => key.strip_prefix(CORRECTION_ROW),
                _ => None,
            };
            match revision.and_then(|bytes| bytes.try_into().ok()) {
                Some(revision) => corrections.push_back((u64::from_be_bytes(revision), row)),
                None => visit(Exported::Record(row.record()))?,
            }
        }
        for (id, lease) in &self.leases {
            // Reset the lease's Raft log index, which is meaningless in another cluster.
            let written = LogIndex(0);
            visit(Exported::Record(Record::Meta {
                kind: MetaKind::Lease,
                key: &encoded(id),
                bytes: &encoded(&Lease { written, ..*lease }),
            }))?;
        }
        Ok(corrections)
    }

    fn visit_deleted<E>(&self, record: Record<'_>, visit: Visit<'_, E>) -> Result<(), E> {
        let Record::DeleteRange {
            start,
            end,
            keys,
            mod_rev,
            ..
        } = record
        else {
            return Ok(());
        };
        let interval = Interval::of_record(start, end);
        let sub = mod_rev.sub;
        let deletion = RangeDeletion {
            interval,
            keys,
            sub,
        };
        let cursor = Cursor::pinned(&self.shared, mod_rev.main.cast_signed(), self.compacted);
        let mut result = Ok(());
        let _ = cursor.expand_until(&deletion, &deletion.interval, |event| {
            result = visit(Exported::Deleted(&event.kv.key, mod_rev));
            match result {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        });
        result
    }

    /// Returns the next chunk of key versions after `last`, in revision order.
    fn after(&self, last: (i64, u32)) -> Vec<Written> {
        if last.0 < self.compacted {
            let old = self.old_after(last);
            if !old.is_empty() {
                return old;
            }
        }
        let (main, sub) = (last.0, last.1 + 1).max((self.compacted, 0));
        let state = self.shared.state.read();
        let written = state.journal.since(main, sub).take(CHUNK_ENTRIES).copied();
        written.take_while(|it| it.main <= self.revision).collect()
    }

    /// Selects the oldest versions after `last` among those before the compacted revision.
    fn old_after(&self, last: (i64, u32)) -> Vec<Written> {
        let place = |written: &Written| (written.main, written.sub);
        let mut found = Vec::with_capacity(2 * self.sorted_max + CHUNK_ENTRIES);
        let mut ceiling = (self.compacted, 0);
        let mut next = Some(Vec::new());
        while let Some(from) = next.take() {
            let state = self.shared.state.read();
            let mut left = 0..CHUNK_ENTRIES;
            state.index.visit(&from, Want::All, |entry| {
                if left.next().is_none() {
                    next = Some(entry.key().to_vec());
                    return ControlFlow::Break(());
                }
                let written = entry.needed_before(self.compacted).map(|version| Written {
                    main: version.main,
                    sub: version.sub,
                    location: version.location,
                });
                found.extend(
                    written.filter(|record| last < place(record) && place(record) < ceiling),
                );
                ControlFlow::Continue(())
            });
            drop(state);
            if found.len() >= 2 * self.sorted_max {
                ceiling = place(found.select_nth_unstable_by_key(self.sorted_max, place).1);
                found.truncate(self.sorted_max);
            }
        }
        found.sort_unstable_by_key(place);
        found
    }
}

/// Returns how many records at the start of `written` fit into one read of about `READ_BYTES`.
fn run_len(written: &[Written]) -> usize {
    let mut bytes = 0;
    let fitting = written.iter().take_while(|write| {
        let fits = bytes < READ_BYTES;
        bytes += u64::from(write.location.disk_bytes());
        fits
    });
    fitting.count()
}
