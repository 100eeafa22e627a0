//! Admits one incoming snapshot at a time, because two would write to the same files.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The exclusive right to receive a snapshot, until it is dropped. It is held as long as the
/// snapshot's files are in use, which can be longer than the connection lasts.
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
