//! Rebuilds the index from the revision log at startup.
//!
//! Records arrive in revision order, so their keys are in random order. Inserting them one by one
//! would cause about twenty cache misses each. Instead, records are collected in batches, sorted by
//! key, and inserted in tree order.
//!
//! The log can hold far more compacted versions than fit into memory, and it names the compacted
//! revision only after them. A log of more than one batch is therefore read twice: first to find
//! that revision, and then to index only the versions that remain.

use super::alarms::{self, Alarm};
use super::auth::{Auth, Row};
use super::authorities::{AUTHORITIES_ROW, Authorities};
use super::authors::{Authors, SETTLED_ROW};
use super::error::Fatal;
use super::index::{Index, Label, Version, Want};
use super::journal::Journal;
use super::keyspace::{Owner, Rows, owner_of_range};
use super::leases::Leases;
use super::membership::Members;
use super::provenance::{CORRECTION_ROW, Made, RESTORED_AT_ROW, RESTORED_ROW, Timeline};
use super::state::{CHUNK_ENTRIES, State, Tables};
use super::store::PendingLeap;
use super::switch::{self, SWITCH_ROW};
use super::types::{Interval, LeaseId};
use bytes::Bytes;
use quorate_base::codec::{Codec, DecodeError, Reader};
use quorate_base::env::{Disk, OpenMode};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::{
    Examined, Location, LogReader, MetaKind, Options, Recovered, Revision, RevisionLog,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// The revision of a store in which nothing was written.
pub(super) const FIRST_REVISION: i64 = 1;
/// The key of the record that holds the member list.
pub const MEMBERS_ROW: &[u8] = b"members";
const NEVER_COMPACTED: i64 = -1;

/// A batch holds one record per this many bytes of segment size, which scales with member memory.
const SEGMENT_BYTES_PER_RECORD: u64 = 256;
/// A long key counts as one extra record toward the batch size per this many bytes.
const KEY_BYTES_PER_RECORD: usize = 64;

pub(super) struct Rebuild {
    index: Index,
    journal: Journal,
    leases: Leases,
    alarms: BTreeSet<Alarm>,
    auth: Auth,
    keyspaces: Rows,
    pub(super) switch: switch::Rows,
    leaps_at_first_command: bool,
    /// The compacted revision that the last restore has left.
    restored_at: Option<i64>,
    authorities: Authorities,
    /// Why a metadata record could not be decoded.
    unreadable: Option<DecodeError>,
    batch: Batch,
    revision: i64,
    compacted: i64,
    members: Option<Bytes>,
    /// `made_ms` is the highest timestamp so far, and `last_ms` is that of the latest record.
    made_ms: u64,
    last_ms: u64,
    timeline: Timeline,
    authors: BTreeMap<u16, Bytes>,
    settled_authors: u64,
    batch_records: usize,
    pass: Pass,
    /// The bytes of the compacted records in each segment.
    dead: BTreeMap<u32, u32>,
}

#[derive(Clone, Copy)]
enum Pass {
    /// The first read of the log, with the number of records seen so far.
    First(usize),
    /// The second read of the log, with the compacted revision that the first one found.
    Second(i64),
}

impl Rebuild {
    pub(super) fn read(
        disk: &Arc<dyn Disk>,
        dir: &str,
        options: Options,
        mode: OpenMode,
    ) -> Result<(Self, Examined), Fatal> {
        let mut pass = Pass::First(0);
        loop {
            let records = (options.segment_bytes / SEGMENT_BYTES_PER_RECORD).clamp(1, 1 << 18);
            let mut rebuild = Self::new(records as usize, pass);
            let mut visit = |record: Recovered<'_>| rebuild.visit(&record);
            let log = RevisionLog::examine(Arc::clone(disk), dir, options, mode, &mut visit)?;
            if !rebuild.only_scans() {
                return Ok((rebuild, log));
            }
            pass = Pass::Second(rebuild.compacted);
        }
    }

    pub(super) fn members(&self) -> Result<Members, Fatal> {
        let members = self.members.as_deref().map(Members::decode).transpose();
        Ok(members
            .map_err(Fatal::UnreadableMembers)?
            .unwrap_or_default())
    }

    fn only_scans(&self) -> bool {
        matches!(self.pass, Pass::First(records) if records > self.batch_records)
    }

    fn known_compaction(&self) -> i64 {
        match self.pass {
            Pass::First(_) => NEVER_COMPACTED,
            Pass::Second(compacted) => compacted,
        }
    }

    fn new(batch_records: usize, pass: Pass) -> Self {
        Self {
            batch_records,
            pass,
            dead: BTreeMap::new(),
            index: Index::default(),
            journal: Journal::default(),
            leases: Leases::default(),
            alarms: BTreeSet::new(),
            auth: Auth::default(),
            keyspaces: Rows::default(),
            switch: switch::Rows::default(),
            leaps_at_first_command: false,
            restored_at: None,
            authorities: Authorities::default(),
            unreadable: None,
            batch: Batch::default(),
            revision: FIRST_REVISION,
            compacted: NEVER_COMPACTED,
            members: None,
            made_ms: 0,
            last_ms: 0,
            timeline: Timeline::default(),
            authors: BTreeMap::new(),
            settled_authors: 0,
        }
    }

    fn visit(&mut self, record: &Recovered<'_>) {
        if let Pass::First(records) = &mut self.pass {
            *records += 1;
        }
        if self.only_scans() && !matches!(record, Recovered::Compaction { .. }) {
            return;
        }
        match *record {
            Recovered::Put {
                key,
                create,
                mod_rev,
                version,
                location,
                made,
                lease,
                ..
            } => {
                self.leases.attach(key, LeaseId(lease));
                let Revision { main, sub } = mod_rev;
                let author = self.made(main.cast_signed(), made);
                let main = main.cast_signed();
                let create = create.cast_signed();
                let label = Label::new(version.cast_signed(), author);
                self.add(
                    key,
                    Version {
                        main,
                        create,
                        label,
                        sub,
                        location,
                    },
                );
            }
            Recovered::Delete {
                key,
                mod_rev,
                location,
                made,
            } => {
                let Revision { main, sub } = mod_rev;
                let author = self.made(main.cast_signed(), made);
                self.leases.attach(key, LeaseId(0));
                let deletion = Version::deletion(main.cast_signed(), sub, author, location);
                self.add(key, deletion);
            }
            Recovered::DeleteRange {
                start,
                end,
                mod_rev: Revision { main, sub },
                made,
                location,
            } => {
                let author = self.made(main.cast_signed(), made);
                let interval = Interval::of_record(start, end);
                self.delete(&interval, (main.cast_signed(), sub), author, location);
            }
            Recovered::Compaction { revision, made } => {
                self.stamped(made);
                self.compacted = self.compacted.max(revision.cast_signed());
            }
            Recovered::Meta { kind, key, bytes } => {
                if let Err(error) = self.row(kind, key, bytes) {
                    self.unreadable = Some(error);
                }
            }
        }
    }

    fn row(&mut self, kind: MetaKind, key: &[u8], bytes: &[u8]) -> Result<(), DecodeError> {
        match (kind, key) {
            (MetaKind::Membership, MEMBERS_ROW) => {
                self.members = Some(Bytes::copy_from_slice(bytes))
            }
            (MetaKind::Cluster, _) if key.starts_with(CORRECTION_ROW) => {
                self.last_ms = u64::from_le_bytes(decode_row(bytes)?);
                self.timeline.note(self.revision, self.last_ms);
            }
            (MetaKind::Author, _) => {
                let number = u16::from_be_bytes(decode_row(key)?);
                self.authors.insert(number, Bytes::copy_from_slice(bytes));
            }
            (MetaKind::Cluster, SETTLED_ROW) => {
                self.settled_authors = u64::from_le_bytes(decode_row(bytes)?);
            }
            (MetaKind::Lease, _) => self
                .leases
                .set(decode_row(key)?, decode_unless_gone(bytes)?),
            (MetaKind::Alarm, _) => {
                _ = alarms::set(&mut self.alarms, decode_row(key)?, !bytes.is_empty())
            }
            (MetaKind::Auth, _) => match decode_row(key)? {
                Row::Status => self.auth.status = decode_row(bytes)?,
                Row::User(name) => _ = self.auth.set_user(&name, decode_unless_gone(bytes)?),
                Row::Role(name) => _ = self.auth.set_role(&name, decode_unless_gone(bytes)?),
            },
            (MetaKind::Keyspace, _) => self.keyspaces.add(key, bytes)?,
            (MetaKind::Cluster, RESTORED_ROW) => self.leaps_at_first_command = !bytes.is_empty(),
            (MetaKind::Cluster, RESTORED_AT_ROW) => {
                self.restored_at = Some(i64::from_le_bytes(decode_row(bytes)?));
            }
            (MetaKind::Cluster, AUTHORITIES_ROW) => self.authorities = decode_row(bytes)?,
            (MetaKind::Cluster, _) if key.starts_with(SWITCH_ROW) => self.switch.add(key, bytes)?,
            // Unknown metadata records stay in the log, and are ignored here.
            _ => {}
        }
        Ok(())
    }

    /// Notes the time of a change, and returns its author.
    fn made(&mut self, revision: i64, made: u64) -> u16 {
        self.stamped(made);
        self.timeline.note(revision, self.last_ms);
        Made::from_bits(made).author
    }

    fn stamped(&mut self, made: u64) {
        self.last_ms = Made::from_bits(made).unix_ms;
        self.made_ms = self.made_ms.max(self.last_ms);
    }

    fn add(&mut self, key: &[u8], version: Version) {
        let Version { main, sub, .. } = version;
        self.note_write(Owner::of_key(key), main, sub, version.location);
        self.batch.push(key, version);
        let records = self.batch.records.len() + self.batch.keys.len() / KEY_BYTES_PER_RECORD;
        if records >= self.batch_records {
            self.insert_batch();
        }
    }

    fn note_write(&mut self, owner: Owner<'_>, main: i64, sub: u32, location: Location) {
        self.revision = self.revision.max(main);
        if main >= self.known_compaction() {
            self.journal.push(owner, main, sub, location);
        }
    }

    fn insert_batch(&mut self) {
        let compacted = self.known_compaction();
        let mut dead = Vec::new();
        self.batch.drain(|key, version| {
            let before = self.index.upsert(key, |_| version);
            if version.main <= compacted && (before.is_some() || version.is_deletion()) {
                self.index.prune(key, compacted, &mut dead);
            }
        });
        self.note_dead(dead);
        self.timeline.forget(compacted);
    }

    fn delete(&mut self, interval: &Interval, place: (i64, u32), author: u16, location: Location) {
        self.note_write(owner_of_range(interval), place.0, place.1, location);
        self.leases.detach(interval);
        // Insert the pending batch first, because the deletion must apply to all earlier writes.
        self.insert_batch();
        self.index.delete(
            interval.start(),
            interval.end().as_deref(),
            place,
            author,
            location,
        );
        let compacted = self.known_compaction();
        if place.0 >= compacted {
            return;
        }
        // Earlier deletions are already pruned, so only this deletion's keys are prunable.
        loop {
            let mut keys = Vec::new();
            let mut dead = Vec::new();
            self.index.visit(interval.start(), Want::Stale, |entry| {
                if keys.len() == CHUNK_ENTRIES || !interval.contains(entry.key()) {
                    return ControlFlow::Break(());
                }
                keys.push(entry.key().to_vec());
                ControlFlow::Continue(())
            });
            keys.iter()
                .for_each(|key| self.index.prune(key, compacted, &mut dead));
            if dead.is_empty() {
                let deletions = self.index.prune_deletions(compacted);
                return self.note_dead(deletions);
            }
            self.note_dead(dead);
        }
    }

    fn note_dead(&mut self, locations: impl IntoIterator<Item = Location>) {
        for location in locations {
            let bytes = self.dead.entry(location.segment()).or_default();
            *bytes = bytes.saturating_add(location.disk_bytes());
        }
    }

    /// Returns the initial state for readers and the writer. After a single pass, the index still
    /// has compacted versions. They are invisible, and must be pruned.
    pub(super) fn finish(mut self, log: &LogReader) -> Result<(State, Tables), Fatal> {
        self.insert_batch();
        for (&segment, &bytes) in &self.dead {
            log.note_dead(Location::new(segment, 0, bytes));
        }
        let members = self.members()?;
        if let Some(error) = self.unreadable {
            return Err(Fatal::UnreadableRow(error));
        }
        let authors =
            Authors::read(&self.authors, self.settled_authors).map_err(Fatal::UnreadableAuthors)?;
        // The store had reached the compacted revision, even if no record of it remains.
        let revision = self.revision.max(self.compacted);
        if members.feature_level >= FeatureLevel::TIMESTAMPS {
            self.made_ms = self.last_ms;
        }
        if revision > self.revision {
            // The records of this revision are compacted, so only an upper bound of its time is
            // known.
            self.timeline.note(revision, self.made_ms);
        }
        let pending_leap = match self.leaps_at_first_command {
            true => Some(PendingLeap::AtFirstCommand),
            false => (self.restored_at == Some(self.compacted)).then_some(PendingLeap::ByLeader),
        };
        let state = State {
            index: self.index,
            journal: self.journal,
            leases: self.leases,
            alarms: self.alarms,
            revision,
            made_ms: self.made_ms,
            timeline: self.timeline,
            compacted: self.compacted,
            pruned: NEVER_COMPACTED,
            spared_bytes: 0,
            spared_memory_bytes: 0,
            responses_from: i64::MIN,
            writing: false,
            pending_leap,
            authorities: Arc::new(self.authorities),
        };
        let tables = Tables {
            members,
            authors,
            auth: Arc::new(self.auth),
            keyspaces: Arc::new(self.keyspaces.finish()),
            switch: self.switch.switch.map(Arc::new),
        };
        Ok((state, tables))
    }
}

pub(super) fn decode_row<T: Codec>(bytes: &[u8]) -> Result<T, DecodeError> {
    Reader::new(bytes, bytes.len()).read_all()
}

pub(super) fn decode_unless_gone<T: Codec>(bytes: &[u8]) -> Result<Option<T>, DecodeError> {
    (!bytes.is_empty()).then(|| decode_row(bytes)).transpose()
}

/// Records to be inserted together. Their keys are stored consecutively in one buffer.
#[derive(Default)]
struct Batch {
    keys: Vec<u8>,
    records: Vec<Collected>,
}

struct Collected {
    /// The eight bytes of the key that follow the batch's common prefix. They decide most
    /// comparisons without reading the key.
    head: u64,
    key: Range<usize>,
    version: Version,
}

impl Batch {
    fn push(&mut self, key: &[u8], version: Version) {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.records.push(Collected {
            head: 0,
            key: start..self.keys.len(),
            version,
        });
    }

    /// Visits the records in the order of their keys.
    fn drain(&mut self, mut visit: impl FnMut(&[u8], Version)) {
        let keys = self.keys.as_slice();
        let shared = shared_prefix(keys, &self.records);
        for record in &mut self.records {
            record.head = head(&keys[record.key.clone()][shared..]);
        }
        // The sort is stable, so the versions of a key stay in their original order.
        self.records.sort_by(|a, b| {
            let by_key = || keys[a.key.clone()].cmp(&keys[b.key.clone()]);
            a.head.cmp(&b.head).then_with(by_key)
        });
        for record in self.records.drain(..) {
            visit(&keys[record.key], record.version);
        }
        self.keys.clear();
    }
}

fn shared_prefix(keys: &[u8], records: &[Collected]) -> usize {
    let Some(first) = records.first() else {
        return 0;
    };
    let first = &keys[first.key.clone()];
    records.iter().fold(first.len(), |shared, record| {
        let key = &keys[record.key.clone()];
        first[..shared]
            .iter()
            .zip(key)
            .take_while(|(a, b)| a == b)
            .count()
    })
}

/// Returns the first eight bytes as a number that sorts like the bytes, except for ties.
fn head(bytes: &[u8]) -> u64 {
    let mut head = [0; 8];
    let len = bytes.len().min(8);
    head[..len].copy_from_slice(&bytes[..len]);
    u64::from_be_bytes(head)
}
