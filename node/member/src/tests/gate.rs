//! A test disk that can block syncs, like a failing device or network volume, or be completely
//! full.

use parking_lot::{Condvar, Mutex};
use quorate_base::env::real::RealDisk;
use quorate_base::env::{Disk, File, OpenMode, Space};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Controls a test disk. It can block the syncs of some files, or make the disk full.
#[derive(Default)]
pub(super) struct Gate {
    closed: Mutex<Option<&'static str>>,
    opened: Condvar,
    is_full: AtomicBool,
}

impl Gate {
    /// Blocks every sync of a file whose path starts with `prefix`.
    pub(super) fn close(&self, prefix: &'static str) {
        *self.closed.lock() = Some(prefix);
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
            self.opened.wait(&mut closed);
        }
    }
}

/// A real disk whose syncs and free space a [`Gate`] controls.
pub(super) struct GatedDisk {
    disk: RealDisk,
    gate: Arc<Gate>,
}

impl GatedDisk {
    pub(super) fn new(root: &Path, gate: &Arc<Gate>) -> Self {
        Self {
            disk: RealDisk::new(root),
            gate: Arc::clone(gate),
        }
    }
}

impl Disk for GatedDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>> {
        Ok(Box::new(GatedFile {
            file: self.disk.open(path, mode)?,
            path: path.to_owned(),
            gate: Arc::clone(&self.gate),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.hard_link(from, to)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.disk.remove_dir(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn space(&self) -> io::Result<Space> {
        let is_full = self.gate.is_full.load(Ordering::Relaxed);
        Ok(Space {
            free_bytes: if is_full { 0 } else { u64::MAX },
            ..Space::ENDLESS
        })
    }

    fn display(&self, path: &str) -> String {
        self.disk.display(path)
    }
}

struct GatedFile {
    file: Box<dyn File>,
    path: String,
    gate: Arc<Gate>,
}

impl File for GatedFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let end = offset + buf.len() as u64;
        self.gate.check_room(self.file.len()?, end)?;
        self.file.write_all_at(buf, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.gate.pass(&self.path);
        self.file.sync()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.gate.pass(&self.path);
        self.file.sync_all()
    }

    fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        self.gate.check_room(self.file.len()?, len)?;
        self.file.allocate_zeroed(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn drop_cache(&self, offset: u64, len: u64) -> io::Result<()> {
        self.file.drop_cache(offset, len)
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.file.try_lock()
    }
}
