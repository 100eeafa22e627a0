//! Turns a directory with a restored revision log into the data directory of a new cluster's
//! member.
//!
//! The new cluster's first entry directly follows the old cluster's last entry, as if a snapshot
//! had been installed. This module does not read snapshot files.

use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::{NewMember, WAL_DIR, write_identity};
use quorate_base::env::Disk;
use quorate_kv::Store;
use quorate_raft::{
    EntryId, HardState, Membership, Payload, Persist, PersistId, SnapshotMeta, Term,
};
use quorate_storage::{DataDir, PeersSeen, Wal, WalOptions};
use std::sync::Arc;

/// Makes `dir` the directory of `new`; durable on return.
pub fn adopt_history(
    disk: &Arc<dyn Disk>,
    dir: &mut DataDir,
    store: Store,
    new: &NewMember,
    bump: u64,
) -> Result<(), LifecycleError> {
    let Some(Payload::Membership {
        membership,
        context,
    }) = new.first_entry.as_ref().map(|it| &it.payload)
    else {
        return Err(LifecycleError::Failed(
            "only a new cluster is restored".to_owned(),
        ));
    };
    let (term, index) = (
        Term(store.applied().term.0 + 1),
        store.applied().index.next(),
    );
    let first = SnapshotMeta {
        last: EntryId { term, index },
        membership: Membership::clone(membership),
        membership_index: index,
    };
    let level = store.feature_level();
    store.hand_to_new_cluster(&first, context, bump)?;
    let options = WalOptions::new(dir.directory_id(), dir.incarnation());
    let (mut wal, _) = Wal::open(Arc::clone(disk), WAL_DIR, options)?;
    wal.append(&[Persist {
        id: PersistId(0),
        hard_state: Some(HardState { term, vote: None }),
        entries: Vec::new(),
    }])?;
    wal.save_base(&first)?;
    wal.sync()?;
    let mut seen = PeersSeen::open(Arc::clone(disk), dir.directory_id(), false)?;
    write_identity(dir, &mut seen, new)?;
    Ok(dir.feature_level_writer().raise(level)?)
}
