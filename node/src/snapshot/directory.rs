//! Reads the state of a stopped member from its data directory, which may be incomplete.

use super::error::Error;
use quorate_backup::restore::Destination;
use quorate_base::env::real::RealDisk;
use quorate_kv::{Fatal, Pruned, Store};
use quorate_member::{HISTORY_DIR, WAL_DIR};
use quorate_storage::revision_log::{Options, Replayable, Scrubbed, forget_watermark};
use quorate_storage::salvage::Stopped;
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
    let disk = RealDisk::new(dir);
    let stopped = Stopped::open(&disk)?;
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
    let is_repairing = !quorate_member::other_logs(&disk)
        .map_err(io::Error::other)?
        .is_empty();
    let lacks_data = |why: &str| match is_repairing {
        true => unusable(&format!(
            "{why}, and an unfinished repair has left another one next to it. Start the member \
             once, which uses that one if it is intact"
        )),
        false => unusable(&why),
    };
    if !dir.join(HISTORY_DIR).is_dir() {
        return Err(lacks_data("it is missing"));
    }
    stopped.copy(HISTORY_DIR, &*to.disk, progress)?;
    let wal = RealDisk::new(wal_dir.unwrap_or(dir));
    let (mut store, is_cut_short) = open_copy(to, |log| {
        stopped
            .entries_after(&wal, WAL_DIR, log.sealed)
            .loss
            .is_none()
    })?;
    verify(&store, &stopped, &wal)?;
    let remainder = stopped.entries_after(&wal, WAL_DIR, store.applied());
    for entry in &remainder.entries {
        store.replay(entry)?;
    }
    if store.applied().index.0 == 0 {
        return Err(lacks_data("it is empty"));
    }
    store.end_batch();
    store.log().flush_all()?;
    rewrite_damaged(&mut store)?;
    let loss = remainder.loss.map(|why| match is_cut_short {
        true => format!("the end of its revision log is lost, and its write-ahead log {why}"),
        false => format!("its write-ahead log {why}"),
    });
    let has_peers = store.reader().members().members.len() > 1 || stopped.has_left();
    Ok(Salvaged {
        store,
        loss,
        has_peers,
    })
}

/// Opens the copy as a start would. Also returns whether it lacks data that was synced.
fn open_copy(
    to: &Destination,
    can_replay: impl Fn(&Replayable) -> bool,
) -> Result<(Store, bool), Error> {
    let options = Options {
        repairs: true,
        ..to.options
    };
    let open = || Store::open(Arc::clone(&to.disk), to.dir, options);
    let error = match open() {
        Err(Fatal::Log(error)) if error.is_damage() => error,
        opened => return Ok((opened?.0, false)),
    };
    forget_watermark(&*to.disk, to.dir)?;
    if let Some(log) =
        Replayable::find(&*to.disk, to.dir).filter(|replayable| replayable.repairs(&error))
    {
        // If the WAL is incomplete too, prefer what is left of the active segment.
        if can_replay(&log) || open().is_err() {
            log.discard_active(&*to.disk, options.identity, None)?;
        }
    }
    let (store, _) = open().map_err(|error| unusable(&without_remedy(&error)))?;
    Ok((store, true))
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
