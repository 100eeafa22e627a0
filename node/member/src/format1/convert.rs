//! Writes the contents of a directory of format 1 in the current format, and verifies the result.

use super::history::Manifest;
use super::records::{OldIdentity, damaged};
use super::{commands, wal};
use crate::lifecycle::directory::Directory;
use crate::lifecycle::error::LifecycleError;
use crate::{HISTORY_DIR, WAL_DIR};
use quorate_base::checksum::crc32c;
use quorate_base::env::{Disk, Rng};
use quorate_kv::{MEMBERS_ROW, Members, Store};
use quorate_raft::{LogIndex, Persist, PersistId};
use quorate_storage::revision_log::{
    AppliedMark, MetaKind, Options, Record, Recovered, RevisionLog,
};
use quorate_storage::{DataDir, Error, Identity, PeersSeen, Wal, WalOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// How much of the revision log is held in memory before it is written.
const FLUSH_BYTES: u64 = 8 << 20;
/// How many log entries are written at a time.
const APPEND_ENTRIES: usize = 256;

/// What the new revision log must contain.
#[derive(Default)]
struct Summary {
    mark: AppliedMark,
    members: Members,
    /// A hash of every put and delete, in order.
    versions: DefaultHasher,
}

/// Writes a complete data directory into `dir`. It is durable on return.
pub fn into(
    dir: &str,
    disk: &Arc<dyn Disk>,
    rng: &mut dyn Rng,
    old: &OldIdentity,
) -> Result<(), LifecycleError> {
    // The incarnation (start counter) rises by two: writing and verifying each open the directory.
    let id = old.directory_id;
    let incarnation = old.incarnation + 2;
    let mut seeds = Vec::new();
    // Skip the data of a removed or stale member. It is never opened again, and may be incomplete.
    if let Some(identity) = old
        .member
        .filter(|identity| !identity.removed && !identity.stale)
    {
        let identity = Identity {
            incarnation: old.incarnation + 1,
            ..identity
        };
        let members = convert_member(dir, disk, identity)?;
        let others = members
            .members
            .into_values()
            .filter(|it| it.id != identity.member_id.0);
        seeds.extend(others.flat_map(|member| member.peer_urls));
    }
    PeersSeen::write_converted(Arc::clone(disk), dir, id, &seeds)?;
    DataDir::write_converted(Arc::clone(disk), dir, rng, id, incarnation, old.member)?;
    Ok(())
}

fn convert_member(
    dir: &str,
    disk: &Arc<dyn Disk>,
    identity: Identity,
) -> Result<Members, LifecycleError> {
    let mut log = wal::read(&**disk, &identity.directory_id)?;
    let manifest = Manifest::read(&**disk)?;
    // The member may have stopped while it was installing a snapshot.
    if let Some((_, snapshot)) = &manifest.installed
        && snapshot.last.index > log.base.last.index
        && !log.holds(snapshot.last)
    {
        log.base = snapshot.clone();
        log.entries = Vec::new();
    }
    let directory = Directory {
        disk: Arc::clone(disk),
        identity,
        peers: quorate_storage::KnownPeers::default(),
    };
    let options = Options {
        background: false,
        ..directory.history_options()
    };
    let history = format!("{dir}/{HISTORY_DIR}");
    let summary = write_history(disk, &history, options, &manifest)?;
    if !log.holds(summary.mark.applied) {
        return Err(damaged(
            &**disk,
            "its write-ahead log and its revision log are inconsistent",
        )
        .into());
    }
    let wal = format!("{dir}/{WAL_DIR}");
    let id = identity.directory_id;
    write_log(disk, &wal, WalOptions::new(id, identity.incarnation), &log)?;
    let reading = WalOptions::new(id, identity.incarnation + 1);
    if !log_matches(disk, &wal, reading, &log)?
        || !history_matches(disk, &history, options, &summary)?
    {
        return Err(LifecycleError::Failed(format!(
            "the migrated copy of {} differs from the original, which is unchanged. Check this \
             machine's disk and memory, then restart the member",
            disk.display("")
        )));
    }
    Ok(summary.members)
}

fn write_log(
    disk: &Arc<dyn Disk>,
    dir: &str,
    options: WalOptions,
    log: &wal::Log,
) -> Result<(), Error> {
    let (mut wal, _) = Wal::open(Arc::clone(disk), dir, options)?;
    let persist = |hard_state, entries| {
        [Persist {
            id: PersistId(0),
            hard_state,
            entries,
        }]
    };
    wal.append(&persist(Some(log.hard_state), Vec::new()))?;
    if log.base.last.index > LogIndex(0) {
        wal.save_base(&log.base)?;
    }
    for entries in log.entries.chunks(APPEND_ENTRIES) {
        wal.append(&persist(None, entries.to_vec()))?;
    }
    wal.sync().map(drop)
}

fn log_matches(
    disk: &Arc<dyn Disk>,
    dir: &str,
    options: WalOptions,
    log: &wal::Log,
) -> Result<bool, Error> {
    let examined = Wal::examine(Arc::clone(disk), dir, options)?;
    let read = examined.recovered();
    Ok(read.hard_state == log.hard_state
        && read.base.clone().unwrap_or_default() == log.base
        && read.entries == log.entries)
}

fn write_history(
    disk: &Arc<dyn Disk>,
    dir: &str,
    options: Options,
    manifest: &Manifest,
) -> Result<Summary, Error> {
    let (mut new, _) = RevisionLog::open(Arc::clone(disk), dir, options, &mut |_| {})?;
    let mut summary = Summary::default();
    manifest.for_each_batch(&**disk, |(records, mark)| {
        for record in &records {
            if let Record::Meta { bytes, .. } = record {
                let members = commands::members(bytes);
                summary.members =
                    members.ok_or_else(|| damaged(&**disk, "its member list is damaged"))?;
            } else {
                hash_version(record, &mut summary.versions);
                new.append(record);
            }
        }
        summary.advance(mark);
        if new.tail_bytes() >= FLUSH_BYTES {
            new.mark(summary.mark);
            new.flush_all()?;
        }
        Ok(())
    })?;
    summary.advance(manifest.installed.as_ref().map(|(mark, _)| *mark));
    if summary.members.is_bootstrapped() {
        let kind = MetaKind::Membership;
        let bytes = &summary.members.encode();
        new.append(&Record::Meta {
            kind,
            key: MEMBERS_ROW,
            bytes,
        });
    }
    new.mark(summary.mark);
    new.flush_all()?;
    Ok(summary)
}

impl Summary {
    fn advance(&mut self, mark: Option<AppliedMark>) {
        let later = mark.filter(|mark| mark.applied.index > self.mark.applied.index);
        self.mark = later.unwrap_or(self.mark);
    }
}

fn history_matches(
    disk: &Arc<dyn Disk>,
    dir: &str,
    options: Options,
    summary: &Summary,
) -> Result<bool, LifecycleError> {
    let mut locations = Vec::new();
    let (log, opened) = RevisionLog::open(Arc::clone(disk), dir, options, &mut |record| {
        if let Recovered::Put { location, .. } | Recovered::Delete { location, .. } = record {
            locations.push(location);
        }
    })?;
    let mut versions = DefaultHasher::new();
    for location in locations {
        hash_version(&log.read(location)?.record(), &mut versions);
    }
    drop(log);
    let (store, _) = Store::open(Arc::clone(disk), dir, options)?;
    Ok(opened.mark == summary.mark
        && versions.finish() == summary.versions.finish()
        && *store.reader().members() == summary.members)
}

fn hash_version(record: &Record<'_>, hasher: &mut DefaultHasher) {
    match *record {
        Record::Put {
            key,
            value,
            create,
            mod_rev,
            version,
            lease,
            ..
        } => {
            let value = (value.len(), crc32c(value));
            (
                key,
                value,
                create,
                mod_rev.main,
                mod_rev.sub,
                version,
                lease,
            )
                .hash(hasher);
        }
        Record::Delete { key, mod_rev, .. } => (key, mod_rev.main, mod_rev.sub).hash(hasher),
        Record::DeleteRange { .. } | Record::Compaction { .. } | Record::Meta { .. } => {}
    }
}
