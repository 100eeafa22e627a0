//! Reads the state of a stopped member from its data directory, which may be incomplete.

use super::error::Error;
use quorate_backup::restore::Destination;
use quorate_base::env::real::RealDisk;
use quorate_base::env::{Disk, OpenMode};
use quorate_kv::{Fatal, Pruned, Store};
use quorate_member::{Evidence, HISTORY_DIR, Source, WAL_DIR};
use quorate_storage::Recovered;
use quorate_storage::revision_log::{Options, Replayable, Scrubbed, forget_watermark};
use quorate_storage::salvage::{Stopped, what_is_left};
use std::io;
use std::path::Path;
use std::sync::Arc;

const STEP_BYTES: u64 = 1 << 20;

/// The state that was found in a data directory.
pub struct Salvaged {
    /// The copy of the state, which is durable.
    pub store: Store,
    /// If the copy may lack writes that the member acknowledged, the reason for that.
    pub loss: Option<String>,
    /// Whether its cluster has or had other members, which may have later writes.
    pub has_peers: bool,
}

/// Returns whether a directory is a member's, as opposed to a backup archive.
pub fn is_data_directory(dir: &Path) -> bool {
    let parts = [HISTORY_DIR, quorate_storage::IDENTITY_FILES[0]];
    parts.iter().any(|part| dir.join(part).exists())
}

/// Copies the revision log, and applies the rest of the WAL to the copy. Like
/// `--force-new-cluster`, it keeps entries that are not known to be committed. If the member used
/// `--wal-dir`, `wal_dir` is required: in a copied data directory, the WAL symlink still points to
/// the original's WAL.
pub fn salvage(
    dir: &Path,
    wal_dir: Option<&Path>,
    to: &Destination,
    progress: &mut dyn FnMut(u64) -> Result<(), Error>,
) -> Result<Salvaged, Error> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(dir));
    let stopped = Stopped::open(&*disk)?;
    check_wal_dir(dir, wal_dir)?;

    let wal = RealDisk::new(wal_dir.unwrap_or(dir));
    let (log, unread) = match stopped.read_log(&wal, WAL_DIR) {
        Ok(log) => (log, None),
        Err(why) => (Recovered::default(), Some(why)),
    };
    let identity = stopped.identity();
    let options = Options {
        repairs: true,
        ..to.options
    };
    let evidence = Evidence {
        disk: &disk,
        log: &log,
        cluster_uuid: identity.map(|identity| identity.cluster_uuid),
        options,
        mode: OpenMode::ReadOnly,
    };
    let plan = evidence.plan().map_err(|error| unusable(&error))?;
    let entries = plan.entries.ok().filter(|_| unread.is_none());

    let from = match plan.source {
        Source::Log(from, _) => Some(from),
        Source::Empty if entries.is_some() => None,
        Source::Sealed(_) | Source::Empty | Source::Leader => Some(HISTORY_DIR.to_owned()),
    };
    if let Some(from) = from.filter(|from| dir.join(from).is_dir()) {
        stopped.copy(&from, &*to.disk, to.dir, progress)?;
    }

    let is_cut_short = plan.state_damage.is_some();
    let mut store = open_copy(to, options)?;
    verify(&store, &stopped, &wal)?;
    let (entries, loss) = match entries {
        Some(entries) => (entries, None),
        None => what_is_left(&log, store.applied()),
    };
    let applied = store.applied().index;
    for entry in entries.iter().filter(|entry| entry.id.index > applied) {
        store.replay(entry)?;
    }
    if store.applied().index.0 == 0 {
        return Err(unusable(&"it is missing or empty"));
    }

    store.end_batch();
    store.log().flush_all()?;
    rewrite_damaged(&mut store)?;

    let loss = unread.or(loss).map(|why| match is_cut_short {
        true => format!("the end of its revision log is lost, and its write-ahead log {why}"),
        false => format!("its write-ahead log {why}"),
    });
    let has_left = identity.is_some_and(|identity| identity.removed || identity.stale);
    let has_peers = store.reader().members().members.len() > 1 || has_left;
    Ok(Salvaged {
        store,
        loss,
        has_peers,
    })
}

fn check_wal_dir(dir: &Path, wal_dir: Option<&Path>) -> Result<(), Error> {
    if let (None, Ok(link)) = (wal_dir, dir.join(WAL_DIR).read_link()) {
        let text = format!(
            "its member has used --wal-dir={}. Set --source-wal-dir to that directory, or to the \
             copy of it that belongs to this one",
            link.parent().unwrap_or(&link).display()
        );
        return Err(io::Error::other(text).into());
    }
    if let Some(missing) = wal_dir.filter(|it| !it.is_dir()) {
        let text = format!(
            "--source-wal-dir {} is not a directory. Correct it. If the write-ahead log is lost, \
             name an empty directory",
            missing.display()
        );
        return Err(io::Error::other(text).into());
    }
    Ok(())
}

/// Opens the copy. Of a damaged active segment, it keeps the batches before the damage.
fn open_copy(to: &Destination, options: Options) -> Result<Store, Error> {
    let open = || Store::open(Arc::clone(&to.disk), to.dir, options);
    let error = match open() {
        Err(Fatal::Log(error)) if error.is_damage() => error,
        opened => return Ok(opened?.0),
    };

    forget_watermark(&*to.disk, to.dir)?;
    let sealed = Replayable::find(&*to.disk, to.dir).filter(|log| log.repairs(&error));
    if let Some(log) = sealed {
        let log = log.with_intact_batches(&*to.disk);
        log.discard_active(&*to.disk, options.identity, None)?;
    }

    let (store, _) = open().map_err(|error| unusable(&without_remedy(&error)))?;
    Ok(store)
}

/// Reads every record of the copy, and takes damaged values from the WAL.
fn verify(store: &Store, stopped: &Stopped<'_>, wal: &RealDisk) -> Result<(), Error> {
    let mut scrubber = store.log().scrubber();
    loop {
        match scrubber.step(STEP_BYTES) {
            Ok(Scrubbed::Finished) => break,
            Err(error) if !error.is_corrupt() => return Err(error.into()),
            Ok(Scrubbed::Read(_)) | Err(_) => {}
        }
    }
    let log = store.log().reader();
    let values = log.survey_damage().values;
    if !values.is_empty() {
        quorate_kv::supply_from_wal(&log, &values, stopped.payloads(wal, WAL_DIR));
    }
    Ok(())
}

/// Rewrites the damaged segments of the copy. Fails if one has lost a value that is still needed.
fn rewrite_damaged(store: &mut Store) -> Result<(), Error> {
    let log = store.log().reader();
    let mut compactor = store.compactor();
    while let Some(damage) = log.damage() {
        let has_worked = matches!(compactor.step(STEP_BYTES), Ok(Pruned::Worked));
        if store.log().awaits_seal() {
            store.end_batch();
            store.log().flush_all()?;
        } else if !has_worked {
            return Err(unusable(&damage));
        }
    }
    Ok(())
}

/// Formats an error without the storage engine's remedy, which applies only to a starting member.
fn without_remedy(error: &Fatal) -> String {
    match error {
        Fatal::Log(error) => error.without_remedy(),
        other => other.to_string(),
    }
}

fn unusable(why: &dyn std::fmt::Display) -> Error {
    let text = format!(
        "its revision log cannot be used ({why}). Use the directory of another member, or a backup"
    );
    io::Error::other(text).into()
}
