//! Turns a directory with a restored revision log into the data directory of a new cluster's
//! member.
//!
//! The new cluster's first entry directly follows the old cluster's last entry, as if a snapshot
//! had been installed. This module does not read snapshot files.

use crate::driver::history::{HISTORY_DIR, RESTORE_DIR};
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::{NewMember, WAL_DIR, clear, write_identity};
use crate::types::Handover;
use quorate_base::env::Disk;
use quorate_kv::Store;
use quorate_raft::{
    EntryId, HardState, Membership, Payload, Persist, PersistId, SnapshotMeta, Term,
};
use quorate_storage::revision_log::Options;
use quorate_storage::{DataDir, PeersSeen, Recovered, Wal, WalOptions};
use std::sync::Arc;

/// Durably initializes `dir` for the member `new`, with the restored `store` as its state.
pub fn adopt_history(
    disk: &Arc<dyn Disk>,
    dir: &mut DataDir,
    store: Store,
    new: &NewMember,
    how: &Handover,
) -> Result<(), LifecycleError> {
    let mut seen = PeersSeen::open(Arc::clone(disk), dir.directory_id(), false)?;
    adopt(disk, dir, &mut seen, store, new, how).map(drop)
}

/// Makes the restored revision log in [`RESTORE_DIR`] the state of the member `new`. After a
/// failure or a crash, the directory is still unjoined and must be restored again.
pub(super) fn adopt_restored(
    disk: &Arc<dyn Disk>,
    dir: &mut DataDir,
    seen: &mut PeersSeen,
    new: &NewMember,
    how: &Handover,
) -> Result<(Wal, Recovered), LifecycleError> {
    clear(&**disk, WAL_DIR)?;
    clear(&**disk, HISTORY_DIR)?;
    let moved = disk.rename(RESTORE_DIR, HISTORY_DIR);
    moved.and_then(|()| disk.sync_dir("")).map_err(|error| {
        let path = disk.display(RESTORE_DIR);
        LifecycleError::Failed(format!("cannot move the restored data in {path}: {error}"))
    })?;
    let options = Options {
        background: false,
        identity: !dir.boot_nonce(),
        ..Options::default()
    };
    let (store, _) = Store::open(Arc::clone(disk), HISTORY_DIR, options)?;
    adopt(disk, dir, seen, store, new, how)
}

fn adopt(
    disk: &Arc<dyn Disk>,
    dir: &mut DataDir,
    seen: &mut PeersSeen,
    store: Store,
    new: &NewMember,
    how: &Handover,
) -> Result<(Wal, Recovered), LifecycleError> {
    let Some(Payload::Membership {
        membership,
        context,
    }) = new.first_entry.as_ref().map(|it| &it.payload)
    else {
        return Err(LifecycleError::Failed(
            "only a new cluster is restored".to_owned(),
        ));
    };
    let term = Term(store.applied().term.0 + 1);
    let index = store.applied().index.next();
    let first = SnapshotMeta {
        last: EntryId { term, index },
        membership: Membership::clone(membership),
        membership_index: index,
    };
    let level = store.feature_level();
    store.hand_to_new_cluster(&first, context, how.raise, &how.backup_record)?;
    let options = WalOptions::new(dir.directory_id(), dir.incarnation());
    let (mut wal, mut recovered) = Wal::open(Arc::clone(disk), WAL_DIR, options)?;
    recovered.hard_state = HardState { term, vote: None };
    wal.append(&[Persist {
        id: PersistId(0),
        hard_state: Some(recovered.hard_state),
        entries: Vec::new(),
    }])?;
    wal.save_base(&first)?;
    wal.sync()?;
    recovered.commit = first.last;
    recovered.base = Some(first);
    write_identity(dir, seen, new)?;
    dir.feature_level_writer().raise(level)?;
    Ok((wal, recovered))
}
