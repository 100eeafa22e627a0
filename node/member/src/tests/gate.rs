//! A test disk that can block syncs, like a failing device or network volume, be completely full,
//! or hold still for a snapshot.

use parking_lot::{Condvar, Mutex, RwLock};
use quorate_base::env::hooked::{Hooks, Operation};
use quorate_base::env::{Disk, Space};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// Controls a test disk. It can block the syncs of some files, or make the disk full.
#[derive(Default)]
pub(super) struct Gate {
    closed: Mutex<Option<&'static str>>,
    opened: Condvar,
    has_blocked: AtomicBool,
    is_full: AtomicBool,
    /// Every change holds this for reading.
    changes: RwLock<()>,
}

impl Gate {
    /// Blocks every sync of a file whose path starts with `prefix`.
    pub(super) fn close(&self, prefix: &'static str) {
        *self.closed.lock() = Some(prefix);
    }

    /// Returns whether a sync has ever had to wait.
    pub(super) fn has_blocked(&self) -> bool {
        self.has_blocked.load(Ordering::Relaxed)
    }

    /// Unblocks all syncs.
    pub(super) fn open(&self) {
        *self.closed.lock() = None;
        self.opened.notify_all();
    }

    /// Sets whether the disk is full. No file can grow while it is.
    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Calls `read` while no file changes, as a snapshot of the volume would see them.
    pub(super) fn frozen<T>(&self, read: impl FnOnce() -> T) -> T {
        let _still = self.changes.write();
        read()
    }

    /// Refuses a file that would grow from `length` to `end`.
    fn check_room(&self, length: u64, end: u64) -> io::Result<()> {
        match end > length && self.is_full.load(Ordering::Relaxed) {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }

    fn pass(&self, path: &str) {
        let mut closed = self.closed.lock();
        while closed.is_some_and(|prefix| path.starts_with(prefix)) {
            self.has_blocked.store(true, Ordering::Relaxed);
            self.opened.wait(&mut closed);
        }
    }
}

impl Hooks for Gate {
    fn around<T>(
        &self,
        operation: Operation<'_>,
        path: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        match operation {
            Operation::Write { file, end } => self.check_room(file.len()?, end)?,
            Operation::Sync => self.pass(path),
            _ => {}
        }

        let _changing = self.changes.read();
        run()
    }

    fn space(&self, _: &dyn Disk) -> io::Result<Space> {
        let is_full = self.is_full.load(Ordering::Relaxed);
        Ok(Space {
            free_bytes: if is_full { 0 } else { u64::MAX },
            ..Space::ENDLESS
        })
    }
}

#[test]
fn snapshot_excludes_every_change() {
    let gate = Gate::default();

    let could_freeze = || Ok(gate.changes.try_write().is_some());
    let during_rename = gate.around(Operation::Rename, "wal/spare", could_freeze);
    assert!(!during_rename.unwrap());

    assert!(gate.frozen(|| gate.changes.try_read().is_none()));
}
