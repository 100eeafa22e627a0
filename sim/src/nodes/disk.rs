//! A machine's disk as its process sees it.
//!
//! Operations take simulated time. If the machine stops during an operation, the process never
//! receives the result.

use super::machine::Machine;
use super::threads::Process;
use super::{crash_states, traps};
use quorate_base::env::threads::sleep;
use quorate_base::env::{Disk, File, OpenMode, Space};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A disk whose operations take simulated time.
#[derive(Clone)]
pub struct Device {
    pub machine: Arc<Machine>,
    pub process: Process,
}

impl Device {
    /// Sleeps for the sync latency and then syncs, so that nothing is durable until it has passed.
    fn sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        sleep(self.machine.draw_sync_time());
        crash_states::record(&self.machine);
        self.done(sync())
    }

    /// Completes an operation: sleeps for its latency, and halts the process if the machine
    /// stopped.
    fn done<T>(&self, result: io::Result<T>) -> io::Result<T> {
        let cost_ns = self.machine.disk.take_cost_ns();
        if cost_ns > 0 {
            sleep(Duration::from_nanos(cost_ns));
        }
        if result.is_err() && self.machine.disk.has_failed() {
            // No thread may keep running on a machine that has stopped.
            self.machine.threads.stop(self.process);
            sleep(Duration::ZERO);
        }
        result
    }
}

impl Disk for Device {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>> {
        traps::touch(&self.machine, path);
        let file = self.done(self.machine.disk.open(path, mode))?;
        let device = self.clone();
        Ok(Box::new(OpenFile { file, device }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        traps::touch(&self.machine, to);
        self.done(self.machine.disk.rename(from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        traps::touch(&self.machine, path);
        self.done(self.machine.disk.remove(path))
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        traps::touch(&self.machine, from);
        self.done(self.machine.disk.hard_link(from, to))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.done(self.machine.disk.create_dir(path))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.done(self.machine.disk.remove_dir(path))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.machine.disk.list(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.sync(|| self.machine.disk.sync_dir(dir))
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.machine.disk.exists(path)
    }

    fn space(&self) -> io::Result<Space> {
        self.machine.disk.space()
    }

    fn display(&self, path: &str) -> String {
        self.machine.disk.display(path)
    }
}

struct OpenFile {
    file: Box<dyn File>,
    device: Device,
}

impl File for OpenFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.device.done(self.file.write_all_at(buf, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.device.sync(|| self.file.sync())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.device.sync(|| self.file.sync_all())
    }

    fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        self.device.done(self.file.allocate_zeroed(len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.device.done(self.file.set_len(len))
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
