//! Rebuilds the index from the revision log at startup.
//!
//! Records arrive in revision order, so their keys are in random order. Inserting them one by one
//! would cause about twenty cache misses each. Instead, records are collected in batches, sorted by
//! key, and inserted in tree order.

use super::alarms::{self, Alarm};
use super::auth::{Auth, Row};
use super::error::Fatal;
use super::index::{Index, Version};
use super::journal::Journal;
use super::keyspace::{self, Keyspace, Keyspaces};
use super::leases::Leases;
use super::membership::Members;
use super::provenance::{Authors, CORRECTION_ROW, Made, Timeline};
use super::state::{State, Tables};
use super::types::{Interval, LeaseId};
use bytes::Bytes;
use quorate_base::codec::{Codec, DecodeError, Reader};
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::{MetaKind, Recovered, Revision};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The revision of a store in which nothing was written.
pub(super) const FIRST_REVISION: i64 = 1;
/// The key of the row that holds the member list.
pub const MEMBERS_ROW: &[u8] = b"members";
const NEVER_COMPACTED: i64 = -1;

/// Records sorted at a time: some twenty megabytes for as long as the start takes.
const BATCH_RECORDS: usize = 1 << 18;

pub(super) struct Rebuild {
    index: Index,
    journal: Journal,
    leases: Leases,
    alarms: BTreeSet<Alarm>,
    auth: Auth,
    /// The latest row of each keyspace. Obsolete rows can disagree about a client's keyspace.
    keyspaces: BTreeMap<Arc<str>, Option<Arc<Keyspace>>>,
    keyspace_generation: u64,
    /// Why a row could not be read.
    unreadable: Option<DecodeError>,
    batch: Batch,
    revision: i64,
    compacted: i64,
    members: Option<Bytes>,
    /// The highest timestamp, and that of the last record.
    made_ms: u64,
    last_ms: u64,
    timeline: Timeline,
    authors: Vec<Bytes>,
}

impl Default for Rebuild {
    fn default() -> Self {
        Self {
            index: Index::default(),
            journal: Journal::default(),
            leases: Leases::default(),
            alarms: BTreeSet::new(),
            auth: Auth::default(),
            keyspaces: BTreeMap::new(),
            keyspace_generation: 0,
            unreadable: None,
            batch: Batch::default(),
            revision: FIRST_REVISION,
            compacted: NEVER_COMPACTED,
            members: None,
            made_ms: 0,
            last_ms: 0,
            timeline: Timeline::default(),
            authors: Vec::new(),
        }
    }
}

impl Rebuild {
    pub(super) fn visit(&mut self, record: &Recovered<'_>) {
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
                self.made(main.cast_signed(), made);
                let (main, create) = (main.cast_signed(), create.cast_signed());
                let version = version.cast_signed();
                self.add(
                    key,
                    Version {
                        main,
                        create,
                        version,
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
                self.made(main.cast_signed(), made);
                self.leases.attach(key, LeaseId(0));
                self.add(key, Version::deletion(main.cast_signed(), sub, location));
            }
            Recovered::DeleteRange {
                start,
                end,
                mod_rev: Revision { main, sub },
                made,
                location,
            } => {
                let main = main.cast_signed();
                self.made(main, made);
                self.revision = self.revision.max(main);
                self.journal.push(main, sub, location);
                self.leases.detach(&Interval::of_record(start, end));
                // It ends what came before it, and nothing else.
                self.batch.insert_into(&mut self.index);
                let end = Some(end).filter(|end| !end.is_empty());
                self.index.delete(start, end, (main, sub), location);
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
            // Each was written once, in the order of their numbers.
            (MetaKind::Author, _) => self.authors.push(Bytes::copy_from_slice(bytes)),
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
            (MetaKind::Keyspace, _) => match decode_row(key)? {
                keyspace::Row::Generation => self.keyspace_generation = decode_row(bytes)?,
                keyspace::Row::Keyspace(name) => {
                    self.keyspaces.insert(name, decode_unless_gone(bytes)?);
                }
            },
            // Tables of later versions: kept in the log, not understood here.
            _ => {}
        }
        Ok(())
    }

    fn made(&mut self, revision: i64, made: u64) {
        self.stamped(made);
        self.timeline.note(revision, self.last_ms);
    }

    fn stamped(&mut self, made: u64) {
        self.last_ms = Made::from_bits(made).unix_ms;
        self.made_ms = self.made_ms.max(self.last_ms);
    }

    fn add(&mut self, key: &[u8], version: Version) {
        self.revision = self.revision.max(version.main);
        self.journal
            .push(version.main, version.sub, version.location);
        self.batch.push(key, version);
        if self.batch.records.len() == BATCH_RECORDS {
            self.batch.insert_into(&mut self.index);
        }
    }

    /// What readers and the writer begin with. Versions that a compaction forgot are still in the
    /// index; they are invisible, and to be pruned.
    pub(super) fn finish(mut self) -> Result<(State, Tables), Fatal> {
        self.batch.insert_into(&mut self.index);
        if let Some(error) = self.unreadable {
            return Err(Fatal::UnreadableRow(error));
        }
        let members = match &self.members {
            Some(bytes) => Members::decode(bytes).map_err(Fatal::UnreadableMembers)?,
            None => Members::default(),
        };
        let authors = Authors::read(&self.authors).map_err(Fatal::UnreadableAuthors)?;
        // A compaction is never above the revision it was applied at.
        let revision = self.revision.max(self.compacted);
        if members.feature_level >= FeatureLevel::TIMESTAMPS {
            self.made_ms = self.last_ms;
        }
        if revision > self.revision {
            // What was written at it is gone, so all that is known is that it was made by now.
            self.timeline.note(revision, self.made_ms);
        }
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
            writing: false,
        };
        let mut keyspaces = Keyspaces::default();
        keyspaces.generation = self.keyspace_generation;
        for (name, keyspace) in self.keyspaces {
            keyspaces.set(&name, keyspace);
        }
        let tables = Tables {
            members,
            authors,
            auth: Arc::new(self.auth),
            keyspaces: Arc::new(keyspaces),
        };
        Ok((state, tables))
    }
}

fn decode_row<T: Codec>(bytes: &[u8]) -> Result<T, DecodeError> {
    Reader::new(bytes, bytes.len()).read_all()
}

fn decode_unless_gone<T: Codec>(bytes: &[u8]) -> Result<Option<T>, DecodeError> {
    (!bytes.is_empty()).then(|| decode_row(bytes)).transpose()
}

/// Records to be inserted together. Their keys lie one behind the other in one buffer.
#[derive(Default)]
struct Batch {
    keys: Vec<u8>,
    records: Vec<Collected>,
}

struct Collected {
    /// The eight bytes of the key behind what all keys of the batch begin with: decides most
    /// comparisons without a look at the key.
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

    fn insert_into(&mut self, index: &mut Index) {
        let keys = self.keys.as_slice();
        let shared = shared_prefix(keys, &self.records);
        for record in &mut self.records {
            record.head = head(&keys[record.key.clone()][shared..]);
        }
        // Stable: versions of a key stay in the order in which they came.
        self.records.sort_by(|a, b| {
            let by_key = || keys[a.key.clone()].cmp(&keys[b.key.clone()]);
            a.head.cmp(&b.head).then_with(by_key)
        });
        for record in self.records.drain(..) {
            index.upsert(&keys[record.key], |_| record.version);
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

/// The first eight bytes, such that the order of numbers is that of bytes, ties aside.
fn head(bytes: &[u8]) -> u64 {
    let mut head = [0; 8];
    let len = bytes.len().min(8);
    head[..len].copy_from_slice(&bytes[..len]);
    u64::from_be_bytes(head)
}
