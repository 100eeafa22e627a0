//! Admits one incoming snapshot at a time, because two would write to the same files.
//!
//! This module does not depend on the snapshot itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The right to receive a snapshot, until it is dropped. It goes wherever the files of the snapshot
/// are still used, also beyond the connection.
#[derive(Debug)]
pub(crate) struct SnapshotTurn(Arc<AtomicBool>);

impl SnapshotTurn {
    pub fn take(taken: &Arc<AtomicBool>) -> Option<Self> {
        let before = taken.swap(true, Ordering::AcqRel);
        (!before).then(|| Self(Arc::clone(taken)))
    }
}

impl Drop for SnapshotTurn {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}
