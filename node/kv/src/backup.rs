//! Backs up the store to a snapshot file, and imports the state of another store.

use super::auth::{AuthStatus, Permission, Row, User};
use super::error::{Error, Fatal};
use super::leases::Lease;
use super::membership::Members;
use super::provenance::{Made, TIME_ROW};
use super::reader::Reader;
use super::rebuild::MEMBERS_ROW;
use super::switch::{SWITCH_ROW, Switch};
use super::types::{KeyValue, LeaseId};
use quorate_base::codec::{Codec, encoded};
use quorate_base::env::Disk;
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{LogIndex, SnapshotMeta};
use quorate_storage::archive::Archive;
use quorate_storage::revision_log::{
    self, AppliedMark, LogReader, MetaKind, Options, Record, Recovered, RevisionLog, Snapshotter,
};
use std::sync::Arc;

/// The number of bytes that an import buffers in memory before it flushes.
const BATCH_BYTES: u64 = 8 << 20;

/// A pending snapshot that will contain everything that was applied when it was requested.
pub struct Backup {
    snapshotter: Snapshotter,
    at_least: LogIndex,
}

impl Reader {
    /// Starts a backup that will contain every batch applied so far, once it is ready.
    pub fn backup(&self) -> Backup {
        let snapshotter = self.shared.log.snapshotter();
        let at_least = snapshotter.newest_mark().applied.index;
        Backup {
            snapshotter,
            at_least,
        }
    }

    /// Returns the revision log, from which a continuous backup reads the records.
    pub fn log(&self) -> LogReader {
        self.shared.log.clone()
    }

    /// Returns the text in which continuous backup keeps its replicated state.
    pub fn backup_record(&self) -> String {
        self.shared.members.load().backup_record.clone()
    }

    /// Returns the timestamp of the last change, in milliseconds since 1970.
    pub fn last_change_ms(&self) -> u64 {
        self.shared.state.read().made_ms
    }
}

/// Returns the timestamp of a record that changes keys, and `None` for any other.
pub fn changed_at_ms(record: &Record<'_>) -> Option<u64> {
    match *record {
        Record::Put { made, .. }
        | Record::Delete { made, .. }
        | Record::DeleteRange { made, .. } => Some(Made::from_bits(made).unix_ms),
        Record::Compaction { .. } | Record::Meta { .. } => None,
    }
}

/// Like [`changed_at_ms`], but also reads the timestamp record after an auth or keyspace change.
pub fn dated_at_ms(record: &Record<'_>) -> Option<u64> {
    match *record {
        Record::Meta {
            kind: MetaKind::Cluster,
            key: TIME_ROW,
            bytes,
        } => bytes.try_into().ok().map(u64::from_le_bytes),
        _ => changed_at_ms(record),
    }
}

/// Returns the timestamp of a record that was found at startup, or 0 if it has none.
pub fn recovered_at_ms(record: &Recovered<'_>) -> u64 {
    match *record {
        Recovered::Put { made, .. }
        | Recovered::Delete { made, .. }
        | Recovered::DeleteRange { made, .. }
        | Recovered::Compaction { made, .. } => Made::from_bits(made).unix_ms,
        Recovered::Meta { .. } => 0,
    }
}

impl Backup {
    /// Returns whether all required entries are durable. A snapshot contains only durable data.
    pub fn is_ready(&self) -> bool {
        self.snapshotter.mark().applied.index >= self.at_least
    }

    /// Takes the snapshot, which copies at most one segment.
    pub fn take(self) -> Result<Archive, Error> {
        // The snapshot has no Raft position, because a restored cluster starts a new log.
        let meta = encoded(&SnapshotMeta::default());
        Ok(Archive::new(self.snapshotter.take(|_| meta)?))
    }
}

/// One part of another store's state.
pub enum Imported<'a> {
    /// A version of a key. Versions must be added oldest first.
    Version {
        /// The key-value pair. Its `version` is 0 for a deletion.
        kv: KeyValue,
        /// The sub-revision: the write's position within its revision.
        sub: u32,
        /// The timestamp and author, packed as in a record, or 0 if they are unknown.
        made: u64,
    },
    /// The revision at which the source store was last compacted.
    Compacted(u64),
    /// A lease, which is imported as active and so restarts with its full TTL.
    Lease {
        /// The ID by which imported keys refer to the lease.
        id: LeaseId,
        /// The granted TTL, in seconds.
        ttl: u64,
    },
    /// Whether auth is enabled, and the auth revision.
    Auth(AuthStatus),
    /// A user name with that user's password hash and roles.
    User(String, User),
    /// A role name with that role's permissions.
    Role(String, Vec<Permission>),
    /// A record of an [`Export`](crate::Export).
    Record(Record<'a>),
}

/// Builds a new revision log from the state of another store.
pub struct Import {
    log: RevisionLog,
    mark: AppliedMark,
}

impl Import {
    /// Opens the revision log in `dir` for an import, creating it if it does not exist.
    pub fn begin(disk: Arc<dyn Disk>, dir: &str, options: Options) -> Result<Self, Fatal> {
        let (log, opened) = RevisionLog::open(disk, dir, options, &mut |_| {})?;
        Ok(Self {
            log,
            mark: opened.mark,
        })
    }

    /// Appends one item. It is not guaranteed to be durable until [`Import::flush`] returns.
    pub fn add(&mut self, imported: Imported<'_>) -> Result<(), Fatal> {
        match imported {
            Imported::Version { kv, sub, made } => _ = self.log.append(&record(&kv, sub, made)),
            Imported::Compacted(revision) => {
                _ = self.log.append(&Record::Compaction { revision, made: 0 })
            }
            Imported::Lease { id, ttl } => {
                let lease = Lease {
                    ttl,
                    remaining_ms: None,
                    written: LogIndex(0),
                    owner: 0,
                };
                self.row(MetaKind::Lease, &id, &lease);
            }
            Imported::Record(record) => _ = self.log.append(&record),
            Imported::Auth(status) => self.row(MetaKind::Auth, &Row::Status, &status),
            Imported::User(name, user) => self.row(MetaKind::Auth, &Row::User(name), &user),
            Imported::Role(name, role) => self.row(MetaKind::Auth, &Row::Role(name), &role),
        }
        if self.log.tail_bytes() >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Makes the data the seed of a live switch from the etcd with the cluster ID `source`.
    pub fn seed_switch(&mut self, source: u64) {
        let members = Members {
            feature_level: FeatureLevel::LIVE_SWITCH,
            ..Members::default()
        };
        let switch = Switch {
            source,
            ..Switch::default()
        };
        for (kind, key, bytes) in [
            (MetaKind::Membership, MEMBERS_ROW, &members.encode()),
            (MetaKind::Cluster, SWITCH_ROW, &switch.encode()),
        ] {
            self.log.append(&Record::Meta { kind, key, bytes });
        }
    }

    /// Makes all items added so far durable. Call it after the last item.
    pub fn flush(&mut self) -> Result<(), Fatal> {
        self.mark.applied.index = self.mark.applied.index.next();
        self.log.mark(self.mark);
        Ok(self.log.flush_all()?)
    }

    fn row(&mut self, kind: MetaKind, name: &impl Codec, row: &impl Codec) {
        let key = &encoded(name);
        let bytes = &encoded(row);
        self.log.append(&Record::Meta { kind, key, bytes });
    }
}

fn record(kv: &KeyValue, sub: u32, made: u64) -> Record<'_> {
    let main = kv.mod_revision.0.cast_unsigned();
    let key = &kv.key;
    let mod_rev = revision_log::Revision { main, sub };
    if kv.version == 0 {
        return Record::Delete { key, mod_rev, made };
    }
    Record::Put {
        key,
        value: &kv.value,
        create: kv.create_revision.0.cast_unsigned(),
        mod_rev,
        version: kv.version.cast_unsigned(),
        lease: kv.lease.0,
        made,
    }
}
