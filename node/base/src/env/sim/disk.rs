//! An in-memory disk that loses, tears and corrupts data in the ways that a real disk can.
//!
//! Every file has a *pending* image, which reads see, and a *durable* image, which survives a
//! crash. Directory entries are pending until their directory is synced.
//!
//! ```text
//! write ──▶ pending image ── sync ──▶ durable image
//!                 │                         │
//!               reads               survives a crash
//! ```
//!
//! A crash keeps, loses or tears each unsynced sector independently. It keeps a prefix of each
//! chain of unsynced directory changes. Every random choice comes from the seed. Clones are cheap
//! and share one disk.
//!
//! Caveat: if a sector has several unsynced writes, only the last one can survive.

mod crash;
mod directory;
mod file;

use super::tape::Tape;
use crate::checksum::crc32c_append;
use crate::env::Disk;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

/// The size of a simulated sector. A crash keeps, loses or tears each sector independently.
pub const SECTOR_BYTES: usize = 512;

/// A fault that occurs once, at the next operation that it applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A file sync fails. The unsynced sectors then read as old or new content and are marked
    /// clean, so a retry succeeds without saving them.
    SyncFails,
    /// The thin pool under the volume is full, so the sync of a file that has grown into new pages
    /// fails. Those pages are then unreadable until they are written again or truncated.
    PoolIsFull,
    /// A write fails with an I/O error after writing part of its data.
    WriteFails,
    /// A write is acknowledged and never happens.
    WriteIsLost,
    /// A write lands this many bytes further on in the same file.
    WriteIsMisdirected(u64),
    /// A read succeeds but returns only half of the bytes that it could have.
    ShortRead,
    /// A read fails with an I/O error, after this many successful reads.
    ReadFails(u64),
}

/// How [`SimDisk::lose_power`] treats data that was written but not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// No data is lost, as if only the process had crashed.
    Nothing,
    /// All unsynced data is lost.
    Unsynced,
    /// Every second 64-byte chunk survives, as if writes had reached the disk out of order.
    Torn,
}

/// Cost of operations in simulated time, in nanoseconds. All zero by default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    /// The cost of each operation that changes a file or a directory.
    pub write_ns: u64,
    /// The cost of each sync of a file or a directory.
    pub sync_ns: u64,
    /// The exclusive upper bound of a uniformly random delay that is added to each cost.
    pub jitter_ns: u64,
}

#[derive(Clone, Debug, Default)]
struct Inode {
    pending: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    unreadable: BTreeSet<usize>,
    locked: bool,
    handles: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Node {
    Dir,
    File(u64),
}

/// A change to a directory entry that is not durable yet.
#[derive(Clone, Debug)]
enum Change {
    Put(String, Node),
    Remove(String),
    Rename(String, String),
}

impl Change {
    fn names(&self) -> [Option<&str>; 2] {
        match self {
            Self::Put(name, _) | Self::Remove(name) => [Some(name), None],
            Self::Rename(from, to) => [Some(from), Some(to)],
        }
    }

    fn is_in(&self, dir: &str) -> bool {
        let mut names = self.names().into_iter().flatten();
        names.any(|name| parent(name) == dir)
    }

    /// Updates the paths inside the directory `from`, which has been renamed to `to`.
    fn follow_directory(&mut self, from: &str, to: &str) {
        let names = match self {
            Self::Put(name, _) | Self::Remove(name) => vec![name],
            Self::Rename(old, new) => vec![old, new],
        };
        for name in names {
            if let Some(within) = name.strip_prefix(&format!("{from}/")) {
                *name = format!("{to}/{within}");
            }
        }
    }

    fn carry_out(&self, names: &mut BTreeMap<String, Node>) {
        match self {
            Self::Put(name, node) => {
                names.insert(name.clone(), *node);
            }
            Self::Remove(name) => {
                names.remove(name);
            }
            Self::Rename(from, to) => {
                // Renaming a directory also moves its contents.
                let inside = format!("{from}/");
                let moved =
                    |name: &String, _: &mut Node| *name == *from || name.starts_with(&inside);
                let moved: Vec<(String, Node)> = names.extract_if(.., moved).collect();
                let renamed = moved.into_iter().map(|(name, node)| {
                    let within = &name[from.len()..];
                    (format!("{to}{within}"), node)
                });
                names.extend(renamed);
            }
        }
    }
}

#[derive(Clone, Debug)]
struct State {
    rng: Tape,
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    names: BTreeMap<String, Node>,
    durable_names: BTreeMap<String, Node>,
    changes: Vec<Change>,
    /// Incremented on each crash, kill or restore, which invalidates all earlier file handles.
    life: u64,
    faults: Vec<Fault>,
    faults_done: u64,
    /// The total size that the disk reports, in bytes.
    capacity: u64,
    /// The maximum total size of all files, in bytes.
    room: u64,
    /// A second maximum, which the disk does not report.
    quota: u64,
    latency: Latency,
    cost_ns: u64,
    operations: u64,
    stop_after: Option<u64>,
}

/// A copy of a disk's durable state. Restoring it simulates a replaced or rolled-back volume.
#[derive(Clone, Debug)]
pub struct Image {
    inodes: BTreeMap<u64, Inode>,
    names: BTreeMap<String, Node>,
}

/// An in-memory [`Disk`] that simulates crashes and I/O faults. Clones share the same state.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// Creates an empty disk with unlimited space. `seed` determines all of its random choices.
    pub fn new(seed: u64) -> Self {
        let names = BTreeMap::from([(String::new(), Node::Dir)]);
        let state = State {
            rng: Tape::new(seed),
            inodes: BTreeMap::new(),
            next_inode: 1,
            durable_names: names.clone(),
            names,
            changes: Vec::new(),
            life: 0,
            faults: Vec::new(),
            faults_done: 0,
            capacity: u64::MAX,
            room: u64::MAX,
            quota: u64::MAX,
            latency: Latency::default(),
            cost_ns: 0,
            operations: 0,
            stop_after: None,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns a handle to this same disk as a [`Disk`] trait object.
    pub fn door(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nothing panics while it holds the disk")
    }

    /// Returns an independent copy of the disk with a new seed. Open files stay with the original.
    pub fn fork(&self, seed: u64) -> Self {
        let mut state = self.lock().clone();
        state.rng = Tape::new(seed);
        state.close_all();
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Like [`SimDisk::crash`], but without randomness: the result depends only on `loss`.
    pub fn lose_power(&self, loss: Loss) {
        self.kill_process();
        if loss == Loss::Nothing {
            return;
        }
        let mut state = self.lock();
        state.changes.clear();
        let names = state.durable_names.clone();
        state.names = names;
        for inode in state.inodes.values_mut() {
            inode.lose(loss);
        }
    }

    /// Simulates a process crash. No data is lost, open files become invalid, and locks are
    /// released.
    pub fn kill_process(&self) {
        let mut state = self.lock();
        state.life += 1;
        state.stop_after = None;
        state.close_all();
    }

    /// Returns whether any injected fault has yet to occur.
    pub fn has_fault(&self) -> bool {
        !self.lock().faults.is_empty()
    }

    /// Queues a fault that occurs once, at the next operation it applies to.
    pub fn inject(&self, fault: Fault) {
        self.lock().faults.push(fault);
    }

    /// Cancels all injected faults that have not occurred yet.
    pub fn forget_faults(&self) {
        self.lock().faults.clear();
    }

    /// Returns the number of injected faults that have occurred so far.
    pub fn faults_done(&self) -> u64 {
        self.lock().faults_done
    }

    /// Sets the disk's size. Writes and allocations fail if the files would exceed it.
    pub fn set_capacity(&self, bytes: u64) {
        let mut state = self.lock();
        state.capacity = bytes;
        state.room = bytes;
    }

    /// Sets how many more bytes the files can use, regardless of the disk's capacity.
    pub fn set_free_bytes(&self, bytes: u64) {
        let mut state = self.lock();
        state.room = state.used().saturating_add(bytes);
    }

    /// Sets how many more bytes the files can use, but keeps reporting the same free space. Once
    /// they are used up, no file can be created either.
    pub fn set_quota(&self, bytes: u64) {
        let mut state = self.lock();
        state.quota = state.used().saturating_add(bytes);
    }

    /// Sets the free space to zero if `full` is true, and removes the limit otherwise.
    pub fn set_full(&self, full: bool) {
        self.set_free_bytes(if full { 0 } else { u64::MAX });
    }

    /// Sets the simulated cost of later operations, which [`SimDisk::take_cost_ns`] reports.
    pub fn set_latency(&self, latency: Latency) {
        self.lock().latency = latency;
    }

    /// Returns the simulated time that operations took since the last call. The caller delays their
    /// completion by that time.
    pub fn take_cost_ns(&self) -> u64 {
        std::mem::take(&mut self.lock().cost_ns)
    }

    /// Returns the number of modifying or syncing operations so far.
    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Schedules a crash: after `operations` more operations, every further one fails. If the first
    /// one to fail is a write, it is partially applied.
    pub fn stop_after(&self, operations: u64) {
        let mut state = self.lock();
        state.stop_after = Some(state.operations + operations);
    }

    /// Cancels a stop that [`SimDisk::stop_after`] scheduled.
    pub fn go_on(&self) {
        self.lock().stop_after = None;
    }

    /// Returns whether the crash point set by [`SimDisk::stop_after`] was reached.
    pub fn has_stopped(&self) -> bool {
        let state = self.lock();
        state
            .stop_after
            .is_some_and(|stop| state.operations >= stop)
    }

    /// Returns whether an operation has failed at the crash point set by [`SimDisk::stop_after`].
    pub fn has_failed(&self) -> bool {
        let state = self.lock();
        state.stop_after.is_some_and(|stop| state.operations > stop)
    }

    /// Returns the sorted paths of all files, durable or not. Directories are omitted.
    pub fn files(&self) -> Vec<String> {
        let state = self.lock();
        let files = state.names.iter().filter(|(_, node)| **node != Node::Dir);
        files.map(|(name, _)| name.clone()).collect()
    }

    /// A file's bytes as a reader sees them.
    ///
    /// # Panics
    /// When there is no such file.
    pub fn bytes(&self, path: &str) -> Vec<u8> {
        let state = self.lock();
        match state.names.get(path) {
            Some(Node::File(number)) => state.inodes[number].pending.clone(),
            _ => panic!("there is no file {path:?}"),
        }
    }

    /// Inverts one bit of a file, durably and for readers.
    pub fn flip(&self, path: &str, offset: usize, bit: u8) {
        let mut bytes = self.bytes(path);
        bytes[offset] ^= 1 << (bit % 8);
        self.overwrite(path, bytes);
    }

    /// Removes a file durably, without counting as an operation. A missing file is ignored.
    pub fn remove_file(&self, path: &str) {
        let mut state = self.lock();
        state.names.remove(path);
        state.durable_names.remove(path);
    }

    /// Inverts one bit of a file's durable content; the page cache may still hide it.
    pub fn flip_bit(&self, path: &str, bit: u64) {
        self.damage(path, |inode| {
            let byte = (bit / 8) as usize;
            if byte < inode.durable.len() {
                inode.durable[byte] ^= 1 << (bit % 8);
            }
        });
    }

    /// Zeroes one sector of a file's durable content. The page cache may still hide the damage.
    pub fn zero_sector(&self, path: &str, sector: usize) {
        self.damage(path, |inode| {
            let range = sector_range(sector, inode.durable.len());
            inode.durable[range].fill(0);
        });
    }

    /// Makes one sector fail every read, until its page is written again.
    pub fn make_unreadable(&self, path: &str, sector: usize) {
        self.damage(path, |inode| {
            inode.unreadable.insert(sector);
        });
    }

    /// Replaces a file's content, durably: for tests that craft bytes.
    pub fn overwrite(&self, path: &str, bytes: impl AsRef<[u8]>) {
        self.damage(path, |inode| {
            inode.durable = bytes.as_ref().to_vec();
            inode.pending = bytes.as_ref().to_vec();
            inode.dirty.clear();
        });
    }

    fn damage(&self, path: &str, damage: impl FnOnce(&mut Inode)) {
        let mut state = self.lock();
        if let Some(Node::File(number)) = state.names.get(path).copied()
            && let Some(inode) = state.inodes.get_mut(&number)
        {
            damage(inode);
        }
    }

    /// Returns a file's durable content, ignoring the page cache, or `None` if its name is not
    /// durable.
    pub fn durable(&self, path: &str) -> Option<Vec<u8>> {
        let state = self.lock();
        match state.durable_names.get(path) {
            Some(Node::File(number)) => Some(state.inodes.get(number)?.durable.clone()),
            _ => None,
        }
    }

    /// Returns a copy of the disk's durable state, for use with [`SimDisk::restore`].
    pub fn image(&self) -> Image {
        let state = self.lock();
        let settle = |inode: &Inode| Inode {
            pending: inode.durable.clone(),
            durable: inode.durable.clone(),
            ..Inode::default()
        };
        let inodes = state
            .inodes
            .iter()
            .map(|(number, inode)| (*number, settle(inode)));
        Image {
            inodes: inodes.collect(),
            names: state.durable_names.clone(),
        }
    }

    /// Replaces the disk's contents with `image`, such as another node's volume or an older state.
    pub fn restore(&self, image: &Image) {
        let mut state = self.lock();
        state.inodes.clone_from(&image.inodes);
        state.names.clone_from(&image.names);
        state.durable_names.clone_from(&image.names);
        state.changes.clear();
        state.next_inode = image.inodes.keys().last().map_or(1, |last| last + 1);
        state.life += 1;
    }

    /// Returns a digest of all durable state. Identical runs produce identical digests.
    pub fn digest(&self) -> u32 {
        let state = self.lock();
        let mut crc = 0;
        for (name, node) in &state.durable_names {
            crc = crc32c_append(crc, name.as_bytes());
            if let Node::File(number) = node {
                crc = crc32c_append(crc, &state.inodes[number].durable);
            }
        }
        crc
    }
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

fn sector_range(sector: usize, length: usize) -> std::ops::Range<usize> {
    let start = (sector * SECTOR_BYTES).min(length);
    start..(start + SECTOR_BYTES).min(length)
}

fn failed(text: &str) -> io::Error {
    io::Error::other(text.to_owned())
}

impl State {
    /// Counts a modifying or syncing operation. Fails once the scheduled crash point is reached.
    fn operate(&mut self, is_sync: bool) -> io::Result<()> {
        if self.stop_after.is_some_and(|stop| self.operations >= stop) {
            // Count the failure too, so that only the first failing operation is partially applied.
            self.operations += 1;
            return Err(failed("the machine has stopped"));
        }
        self.operations += 1;
        let cost_ns = if is_sync {
            self.latency.sync_ns
        } else {
            self.latency.write_ns
        };
        let jitter = self.latency.jitter_ns;
        let jitter = if jitter > 0 {
            self.rng.below(jitter)
        } else {
            0
        };
        self.cost_ns = self.cost_ns.saturating_add(cost_ns + jitter);
        Ok(())
    }

    fn stops_at_the_next_operation(&self) -> bool {
        self.stop_after == Some(self.operations)
    }

    fn take_fault(&mut self, fits: impl Fn(&Fault) -> bool) -> Option<Fault> {
        let found = self.faults.iter().position(fits)?;
        self.faults_done += 1;
        Some(self.faults.remove(found))
    }

    fn change(&mut self, change: Change) -> io::Result<()> {
        self.operate(false)?;
        change.carry_out(&mut self.names);
        self.changes.push(change);
        Ok(())
    }

    fn node(&self, path: &str) -> io::Result<Node> {
        self.names
            .get(path)
            .copied()
            .ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn used(&self) -> u64 {
        self.inodes
            .values()
            .map(|inode| inode.pending.len() as u64)
            .sum()
    }

    fn check_room(&self, more: u64) -> io::Result<()> {
        if more > 0 && self.used().saturating_add(more) > self.room {
            return Err(ErrorKind::StorageFull.into());
        }
        self.check_quota(more)
    }

    fn check_quota(&self, more: u64) -> io::Result<()> {
        let has_quota = self.quota < u64::MAX;
        if has_quota && more > 0 && self.used().saturating_add(more) > self.quota {
            return Err(ErrorKind::QuotaExceeded.into());
        }
        Ok(())
    }

    /// Frees the files that have no open handle and no name, including names that a crash could
    /// restore.
    fn free_unlinked(&mut self) {
        let pending = self.changes.iter().filter_map(|change| match change {
            Change::Put(_, node) => Some(node),
            Change::Remove(_) | Change::Rename(..) => None,
        });
        let named = self.names.values().chain(self.durable_names.values());
        let named: BTreeSet<&Node> = named.chain(pending).collect();
        self.inodes
            .retain(|number, inode| inode.handles > 0 || named.contains(&Node::File(*number)));
    }

    fn close_all(&mut self) {
        for inode in self.inodes.values_mut() {
            inode.locked = false;
            inode.handles = 0;
        }
    }
}
