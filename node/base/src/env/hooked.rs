//! A disk that forwards to another one, and lets its owner observe, delay or fail each change.
//!
//! Members time their syncs with it. Tests and the simulator use it to inject latency and faults.

use super::{Disk, File, OpenMode, Space};
use std::io;
use std::sync::Arc;

/// An operation that [`Hooks::around`] wraps. Reads are forwarded without a hook.
#[derive(Clone, Copy)]
pub enum Operation<'a> {
    /// Opens or creates the file.
    Open,
    /// Renames another file to the path.
    Rename,
    /// Removes the file's name.
    Remove,
    /// Gives the file a second name.
    HardLink,
    /// Creates or removes the directory.
    ChangeDir,
    /// Syncs the directory.
    SyncDir,
    /// Writes or allocates blocks.
    Write {
        /// The file before the operation.
        file: &'a dyn File,
        /// The offset after the last affected byte.
        end: u64,
    },
    /// Sets the file's length.
    SetLen,
    /// Syncs the file, with or without all of its metadata.
    Sync,
}

/// The behavior that a [`HookedDisk`] adds.
pub trait Hooks: Send + Sync + 'static {
    /// Wraps an operation on `path`. The operation happens only if this calls `run`.
    fn around<T>(
        &self,
        _operation: Operation<'_>,
        _path: &str,
        run: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        run()
    }

    /// Returns whether the page cache has the files.
    fn is_cached(&self) -> bool {
        true
    }

    /// Runs before each read that may wait for the device.
    fn before_read(&self) {}

    /// Returns the space that the disk reports.
    fn space(&self, disk: &dyn Disk) -> io::Result<Space> {
        disk.space()
    }
}

/// A disk whose changes pass through [`Hooks`].
pub struct HookedDisk<H> {
    disk: Arc<dyn Disk>,
    hooks: Arc<H>,
}

impl<H: Hooks> HookedDisk<H> {
    /// Wraps `disk`, and every file that is opened on it.
    pub fn wrap(disk: Arc<dyn Disk>, hooks: Arc<H>) -> Arc<dyn Disk> {
        Arc::new(Self { disk, hooks })
    }
}

impl<H: Hooks> Disk for HookedDisk<H> {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let open = || self.disk.open(path, mode);
        Ok(Box::new(HookedFile {
            file: self.hooks.around(Operation::Open, path, open)?,
            path: path.to_owned(),
            hooks: Arc::clone(&self.hooks),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let rename = || self.disk.rename(from, to);
        self.hooks.around(Operation::Rename, to, rename)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let remove = || self.disk.remove(path);
        self.hooks.around(Operation::Remove, path, remove)
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        let link = || self.disk.hard_link(from, to);
        self.hooks.around(Operation::HardLink, from, link)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let create = || self.disk.create_dir(path);
        self.hooks.around(Operation::ChangeDir, path, create)
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        let remove = || self.disk.remove_dir(path);
        self.hooks.around(Operation::ChangeDir, path, remove)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let sync = || self.disk.sync_dir(dir);
        self.hooks.around(Operation::SyncDir, dir, sync)
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn space(&self) -> io::Result<Space> {
        self.hooks.space(&*self.disk)
    }

    fn display(&self, path: &str) -> String {
        self.disk.display(path)
    }
}

struct HookedFile<H> {
    file: Box<dyn File>,
    path: String,
    hooks: Arc<H>,
}

impl<H: Hooks> HookedFile<H> {
    fn write(&self, end: u64, run: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let file = &*self.file;
        let write = Operation::Write { file, end };
        self.hooks.around(write, &self.path, run)
    }
}

impl<H: Hooks> File for HookedFile<H> {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.hooks.before_read();
        self.file.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.hooks.is_cached() && self.file.read_cached_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(buf.len() as u64);
        self.write(end, || self.file.write_all_at(buf, offset))
    }

    fn sync(&self) -> io::Result<()> {
        let sync = || self.file.sync();
        self.hooks.around(Operation::Sync, &self.path, sync)
    }

    fn sync_all(&self) -> io::Result<()> {
        let sync = || self.file.sync_all();
        self.hooks.around(Operation::Sync, &self.path, sync)
    }

    fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        self.write(len, || self.file.allocate_zeroed(len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let set_len = || self.file.set_len(len);
        self.hooks.around(Operation::SetLen, &self.path, set_len)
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

    fn try_lock_shared(&self) -> io::Result<bool> {
        self.file.try_lock_shared()
    }
}
