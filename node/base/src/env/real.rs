//! The production I/O: the operating system's clock, files, sockets, random source and limits.
//!
//! A member makes these system calls only here. The code assumes that syncing a file's data makes
//! its length durable, that syncing a directory makes its entries durable, and that a file lock is
//! released when its process exits.

mod memory;
mod network;
mod platform;

pub use memory::{exact_memory_limit, machine_memory, memory_limit, resident_memory};
pub use network::RealNetwork;
pub use platform::{limit_unsent, set_user_timeout};

use super::{Clock, Disk, File, OpenMode, Rng, Space};
use rustix::fs::FlockOperation;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Only the owner can access new files and directories.
const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;
const ZEROS_BYTES: usize = 256 * 1024;
const RANDOM_BYTES: usize = 512;

/// A [`Clock`] that reads the operating system's monotonic and wall clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts at zero.
    #[expect(clippy::disallowed_methods, reason = "this is the door")]
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn monotonic_ns(&self) -> u64 {
        saturating(self.start.elapsed(), Duration::as_nanos)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the door")]
    fn unix_ms(&self) -> u64 {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or(Duration::ZERO);
        saturating(since, Duration::as_millis)
    }
}

fn saturating(duration: Duration, unit: impl Fn(&Duration) -> u128) -> u64 {
    u64::try_from(unit(&duration)).unwrap_or(u64::MAX)
}

/// An [`Rng`] that reads from `/dev/urandom` through a small buffer.
#[derive(Debug)]
pub struct SystemRng {
    source: std::fs::File,
    buffer: [u8; RANDOM_BYTES],
    used: usize,
}

impl SystemRng {
    /// Opens `/dev/urandom` and fills the buffer. Fails if the device cannot be opened or read.
    pub fn open() -> io::Result<Self> {
        let source = std::fs::File::open("/dev/urandom")?;
        let mut rng = Self {
            source,
            buffer: [0; RANDOM_BYTES],
            used: RANDOM_BYTES,
        };
        rng.refill()?;
        Ok(rng)
    }

    fn refill(&mut self) -> io::Result<()> {
        self.source.read_exact(&mut self.buffer)?;
        self.used = 0;
        Ok(())
    }
}

impl Rng for SystemRng {
    fn next_u64(&mut self) -> u64 {
        if self.used == RANDOM_BYTES {
            self.refill()
                .expect("reading the kernel's random source does not fail once it is open");
        }
        let mut word = [0; 8];
        let taken = &mut self.buffer[self.used..self.used + 8];
        word.copy_from_slice(taken);
        // Erase the returned bytes, so that they cannot be recovered from the buffer.
        taken.fill(0);
        self.used += 8;
        u64::from_le_bytes(word)
    }
}

/// Raises the soft limit on file descriptors as far as allowed, and returns the resulting limit.
/// Shells and service managers keep the default low, and expect programs to raise it if needed.
pub fn raise_descriptor_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    // macOS reports no hard limit, but can reject a soft limit above OPEN_MAX (10,240).
    let candidates = [
        limit.maximum,
        limit.current.map(|current| current.max(10_240)),
    ];
    let is_accepted = |current: &Option<u64>| {
        let current = *current;
        let maximum = limit.maximum;
        setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
    };
    // If no higher limit is accepted, keep the current one and serve fewer clients.
    let accepted = candidates.into_iter().find(is_accepted);
    accepted.unwrap_or(limit.current).unwrap_or(u64::MAX)
}

/// A [`Disk`] backed by a directory in the operating system's file system.
#[derive(Debug)]
pub struct RealDisk {
    root: PathBuf,
    /// The name and actual parent of a top-level directory that is stored outside the root.
    outlier: Option<(&'static str, PathBuf)>,
}

impl RealDisk {
    /// Creates a disk rooted at `root`. [`Disk::create_dir`] of `""` creates `root` and its
    /// parents.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self {
            root: root.into(),
            outlier: None,
        }
    }

    /// Stores the top-level directory `name` under `parent` instead of under the root.
    ///
    /// # Errors
    /// Fails if that directory already exists in another location. It is never moved automatically.
    pub fn with_outlier(mut self, name: &'static str, parent: &Path) -> io::Result<Self> {
        let usual = self.root.join(name);
        let parent = std::path::absolute(parent)?;
        let resolved = |path: &Path| path.canonicalize().ok();
        if resolved(&parent).is_some_and(|it| Some(it) == resolved(&self.root))
            || parent == std::path::absolute(&self.root)?
        {
            return Ok(self);
        }
        if let Some(present) = resolved(&usual)
            && Some(&present) != resolved(&parent.join(name)).as_ref()
        {
            return Err(io::Error::other(format!(
                "this member's write-ahead log is in {}; move that directory into {} first",
                present.display(),
                parent.display()
            )));
        }
        create_with_parents(&parent)?;
        self.outlier = Some((name, parent));
        Ok(self)
    }

    /// Creates a symbolic link in the root to the directory set by [`Self::with_outlier`], so that
    /// a `RealDisk` that is opened without calling `with_outlier` still finds that directory.
    pub fn link_outlier(&self) -> io::Result<()> {
        let Some((name, parent)) = &self.outlier else {
            return Ok(());
        };
        let link = self.root.join(name);
        if link.is_symlink() {
            std::fs::remove_file(&link)?;
        }
        std::os::unix::fs::symlink(parent.join(name), link)?;
        self.sync_dir("")
    }

    fn path(&self, path: &str) -> PathBuf {
        match &self.outlier {
            _ if path.is_empty() => self.root.clone(),
            Some((name, parent)) if Path::new(path).starts_with(name) => parent.join(path),
            Some(_) | None => self.root.join(path),
        }
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(FILE_MODE);
        match mode {
            OpenMode::Existing => options.write(true),
            OpenMode::ReadOnly => &mut options,
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::OpenOrCreate => options.write(true).create(true),
        };
        Ok(Box::new(RealFile {
            file: options.open(self.path(path))?,
            may_be_locked: AtomicBool::new(false),
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        std::fs::remove_file(self.path(path))
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::hard_link(self.path(from), self.path(to))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        if path.is_empty() {
            return create_with_parents(&self.root);
        }
        let result = DirBuilder::new().mode(DIR_MODE).create(self.path(path));
        match result {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            other => other,
        }
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        std::fs::remove_dir(self.path(path))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(self.path(dir))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        if let ("", Some((name, _))) = (dir, &self.outlier) {
            names.retain(|other| other != name);
            names.extend(self.exists(name)?.then(|| (*name).to_owned()));
        }
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if let ("", Some((_, parent))) = (dir, &self.outlier) {
            std::fs::File::open(parent)?.sync_all()?;
        }
        std::fs::File::open(self.path(dir))?.sync_all()
    }

    fn exists(&self, path: &str) -> io::Result<bool> {
        self.path(path).try_exists()
    }

    fn space(&self) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(&self.root)?;
        if stat.f_blocks == 0 {
            // In-memory file systems without a size limit report zero blocks.
            return Ok(Space::ENDLESS);
        }
        Ok(Space {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }

    fn display(&self, path: &str) -> String {
        self.path(path).display().to_string()
    }
}

/// Creates a directory and its missing parents, and makes their names durable, so that a crash
/// cannot lose them with their later contents. The caller must call [`Disk::sync_dir`] for names
/// inside the directory.
fn create_with_parents(dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = dir
        .ancestors()
        .take_while(|ancestor| !ancestor.as_os_str().is_empty() && !ancestor.exists())
        .collect();
    let mut builder = DirBuilder::new();
    builder.mode(DIR_MODE).recursive(true).create(dir)?;
    for created in missing {
        let parent = match created.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent,
            Some(_) | None => Path::new("."),
        };
        std::fs::File::open(parent)?.sync_all()?;
    }
    Ok(())
}

struct RealFile {
    file: std::fs::File,
    may_be_locked: AtomicBool,
}

impl Drop for RealFile {
    fn drop(&mut self) {
        // Closing is not enough, because a child that is starting has a copy of the descriptor.
        if *self.may_be_locked.get_mut() {
            let _ = self.file.unlock();
        }
    }
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        let read = platform::read_cached(&self.file, buf, offset);
        read.unwrap_or_else(|_| self.file.read_exact_at(buf, offset).is_ok())
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(buf, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        let have = self.len()?;
        if have >= len {
            return Ok(());
        }
        // Reserve the space first, so that a full disk is detected before anything is written.
        // Reserving does not change the length, so a failure leaves the file unchanged.
        platform::reserve(&self.file, have, len - have)?;
        // Then write real zeros: on reserved but unwritten blocks every later fdatasync would have
        // to change metadata too.
        let zeros = vec![0; ZEROS_BYTES];
        let mut at = have;
        while at < len {
            let count = usize::try_from(len - at)
                .unwrap_or(ZEROS_BYTES)
                .min(ZEROS_BYTES);
            self.file.write_all_at(&zeros[..count], at)?;
            at += count as u64;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn drop_cache(&self, offset: u64, len: u64) -> io::Result<()> {
        platform::drop_cache(&self.file, offset, len)
    }

    fn try_lock(&self) -> io::Result<bool> {
        try_flock(self, FlockOperation::NonBlockingLockExclusive)
    }

    fn try_lock_shared(&self) -> io::Result<bool> {
        try_flock(self, FlockOperation::NonBlockingLockShared)
    }
}

fn try_flock(file: &RealFile, operation: FlockOperation) -> io::Result<bool> {
    file.may_be_locked.store(true, Ordering::Relaxed);
    match rustix::fs::flock(&file.file, operation) {
        Ok(()) => Ok(true),
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

/// Tells systemd that this process is ready, if it has asked for that (`Type=notify`).
pub fn notify_supervisor() -> io::Result<()> {
    notify("READY=1")
}

/// Tells systemd that this process works, if it has asked for that (`WatchdogSec`).
pub fn reassure_supervisor() -> io::Result<()> {
    let is_ours = |pid: String| pid == std::process::id().to_string();
    let is_watched = std::env::var_os("WATCHDOG_USEC").is_some()
        && std::env::var("WATCHDOG_PID").ok().is_none_or(is_ours);
    if is_watched {
        notify("WATCHDOG=1")
    } else {
        Ok(())
    }
}

fn notify(state: &str) -> io::Result<()> {
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let Ok(name) = std::env::var("NOTIFY_SOCKET") else {
        return Ok(());
    };
    let address = match name.strip_prefix('@') {
        Some(name) => platform::abstract_address(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(std::time::Duration::from_secs(1)))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::read_full;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_file_is_written_and_read_by_position() {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path());
        let file = disk.open("a", OpenMode::CreateNew).unwrap();
        file.allocate_zeroed(10_000).unwrap();
        assert_eq!(file.len().unwrap(), 10_000);
        file.write_all_at(b"hello", 9_998).unwrap();
        file.sync().unwrap();
        file.drop_cache(0, 0).unwrap();
        let mut buf = [1; 8];
        assert_eq!(read_full(&*file, &mut buf, 9_996).unwrap(), 7);
        assert_eq!(&buf[..7], b"\0\0hello");
        assert_eq!(
            disk.path("a").metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
        let again = disk.open("a", OpenMode::CreateNew).err().unwrap();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
    }

    #[test]
    fn file_lock_is_exclusive_and_released_on_drop() {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path());
        let first = disk.open("lock", OpenMode::OpenOrCreate).unwrap();
        let second = disk.open("lock", OpenMode::OpenOrCreate).unwrap();
        assert!(first.try_lock().unwrap());
        assert!(!second.try_lock().unwrap());
        drop(first);
        assert!(second.try_lock().unwrap());
    }

    #[test]
    fn file_lock_is_released_while_a_child_has_its_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let inherited = file.reopen().unwrap();
        let first = RealFile {
            file: inherited.try_clone().unwrap(),
            may_be_locked: AtomicBool::new(false),
        };
        assert!(first.try_lock().unwrap());

        drop(first);
        file.as_file().try_lock().unwrap();
    }

    #[test]
    fn cached_read_of_an_evicted_range_succeeds_without_a_blocking_read() {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path());
        let file = disk.open("file", OpenMode::CreateNew).unwrap();
        file.write_all_at(&[7; 20_000], 0).unwrap();
        file.sync().unwrap();
        file.drop_cache(0, 20_000).unwrap();

        // The attempt that fails announces the read, and nothing else fills the cache.
        let mut buffer = [0; 10_000];
        while !file.read_cached_at(&mut buffer, 5_000) {
            std::thread::yield_now();
        }
        assert_eq!(buffer, [7; 10_000]);
        assert!(!file.read_cached_at(&mut buffer, 15_000));
    }

    #[test]
    fn new_directories_are_accessible_only_to_their_owner() {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path().join("deep/data"));
        disk.create_dir("").unwrap();
        disk.create_dir("wal").unwrap();
        disk.create_dir("wal").unwrap();
        assert_eq!(
            disk.path("wal").metadata().unwrap().permissions().mode() & 0o777,
            0o700
        );
        assert_eq!(disk.list("").unwrap(), ["wal"]);
        assert!(disk.create_dir("missing/child").is_err());
    }

    #[test]
    fn system_rng_returns_distinct_values() {
        let mut rng = SystemRng::open().unwrap();
        let words: std::collections::BTreeSet<u64> = (0..1000).map(|_| rng.next_u64()).collect();
        assert_eq!(words.len(), 1000);
    }
}
