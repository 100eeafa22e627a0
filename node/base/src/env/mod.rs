//! The I/O interfaces: a member's only access to clocks, disks, networks, threads and randomness.
//!
//! Code that uses only these interfaces is a function of its inputs, so the simulator can replay it
//! from a seed. Production and simulation run the same member code:
//!
//! ```text
//!           member, state machine, storage
//!                         │
//!  Clock, Disk, Network, Bucket, Rng, threads, locks
//!              ┌──────────┴──────────┐
//!            real                   sim
//!     (operating system)    (tests and simulator)
//! ```
//!
//! The production implementations are in [`real`], and those for tests and the simulator are in
//! `sim`. The traits are passed as values. [`threads`] and [`locks`] are called directly, because
//! an implementation cannot be passed to every lock. [`hooked`] adds behavior to any disk.
//!
//! Client connections do not use these interfaces: `server` has its own sockets. The interfaces do
//! not know who calls them, or what is stored or sent.

mod bucket;
pub mod hooked;
pub mod locks;
pub mod real;
#[cfg(feature = "sim")]
pub mod sim;
pub mod threads;

pub use bucket::{Bucket, BucketError, Object};

use std::future::Future;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The node's only source of time.
pub trait Clock: Send + Sync {
    /// Returns nanoseconds since an arbitrary point. Never decreases, and is not comparable across
    /// processes.
    fn monotonic_ns(&self) -> u64;
    /// Returns the wall-clock time in milliseconds since 1970. It can jump forward or backward.
    fn unix_ms(&self) -> u64;
    /// Seconds since a reading of [`Clock::monotonic_ns`].
    fn seconds_since(&self, began_ns: u64) -> f64 {
        Duration::from_nanos(self.monotonic_ns().saturating_sub(began_ns)).as_secs_f64()
    }
    /// Returns a future that completes after `duration`, for tasks that share a thread. It uses the
    /// async runtime's clock, which a test can advance manually.
    fn timer(&self, duration: Duration) -> Timer {
        Box::pin(tokio::time::sleep(duration))
    }
}

/// A future that completes after the duration passed to [`Clock::timer`].
pub type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Returns the output of `work`, or `None` if it takes longer than `duration`.
pub async fn within<T>(
    clock: &dyn Clock,
    duration: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        // Create the timer lazily on its first poll, because most work completes before that.
        () = async { clock.timer(duration).await } => None,
    }
}

/// Randomness: unpredictable from outside in production, a seeded sequence in simulation.
pub trait Rng: Send {
    /// Returns the next 64 uniformly distributed random bits.
    fn next_u64(&mut self) -> u64;
}

/// The disk, clock and random source of a member, either real or simulated.
pub struct Environment {
    /// The file tree whose root is the member's data directory.
    pub disk: Arc<dyn Disk>,
    /// The source of monotonic time, wall-clock time and timers.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers, which is seeded in a simulation.
    pub rng: Box<dyn Rng>,
}

/// Connections between nodes.
pub trait Network: Send + Sync {
    /// Listens at `at`. With port 0, the system chooses a port.
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>>;
    /// Resolves `host:port` to socket addresses. It queries the resolver, so it can be slow.
    fn resolve(&self, authority: &str) -> io::Result<Vec<SocketAddr>>;
    /// Opens a connection to `to`. Fails if it is not established within `timeout`.
    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>>;
}

/// A bound socket that accepts incoming connections, returned by [`Network::listen`].
pub trait Listener: Send {
    /// Returns the bound address, including the assigned port if port 0 was requested.
    fn local_addr(&self) -> io::Result<SocketAddr>;
    /// Waits for an incoming connection, and returns it with the remote address.
    fn accept(&self) -> io::Result<(Arc<dyn Socket>, SocketAddr)>;
}

/// A connection that any thread can read, write and shut down. Small writes are sent immediately.
pub trait Socket: Send + Sync {
    /// Blocks until data arrives, and returns the number of bytes read. 0 means end of stream.
    fn read(&self, buf: &mut [u8]) -> io::Result<usize>;
    /// Blocks until some bytes can be written, and returns how many were.
    fn write(&self, bytes: &[u8]) -> io::Result<usize>;
    /// Writes as many bytes as possible without blocking, and returns how many. That may be 0.
    fn write_now(&self, bytes: &[u8]) -> io::Result<usize>;
    /// Sets how long a read may block before it fails with `WouldBlock` or `TimedOut`.
    fn set_read_timeout(&self, timeout: Duration) -> io::Result<()>;
    /// Sets how long a write may block before it fails with `WouldBlock` or `TimedOut`.
    fn set_write_timeout(&self, timeout: Duration) -> io::Result<()>;
    /// Makes the connection fail when the other end has acknowledged nothing for `silence`.
    fn set_silence_max(&self, silence: Duration) -> io::Result<()>;
    /// Shuts down one direction or both, and wakes the threads blocked on it. This is permanent.
    fn shutdown(&self, how: Shutdown);
}

impl io::Read for &dyn Socket {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        Socket::read(*self, buf)
    }
}

impl io::Write for &dyn Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Socket::write(*self, bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The access that [`Disk::open`] requests, and whether it creates the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Open for reading and writing; `NotFound` when absent.
    Existing,
    /// Open for reading only; `NotFound` when absent. Writes to such a file fail.
    ReadOnly,
    /// Create; `AlreadyExists` when present.
    CreateNew,
    /// Open for reading and writing, created empty when absent.
    OpenOrCreate,
}

/// The size and free space of the volume that holds a [`Disk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The capacity of the volume, counting both used and free space.
    pub total_bytes: u64,
    /// Bytes that may still be allocated.
    pub free_bytes: u64,
}

impl Space {
    /// The space of a volume without a size limit, such as some in-memory file systems.
    pub const ENDLESS: Self = Self {
        total_bytes: u64::MAX,
        free_bytes: u64::MAX,
    };
}

/// A tree of files. Paths are relative to its root, with `/`; the root itself is `""`.
///
/// A created, renamed, linked or removed name is durable only after [`Disk::sync_dir`] of the
/// directory that holds it. Errors are the operating system's own.
pub trait Disk: Send + Sync {
    /// Opens a file. New files may be read and written by their owner only.
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn File>>;
    /// Renames a file atomically, replacing any existing file at `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file's name. Content stays readable through files already open.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Adds `to` as a second name for the file `from`. Fails with `AlreadyExists` if `to` exists.
    fn hard_link(&self, from: &str, to: &str) -> io::Result<()>;
    /// Creates one directory that only its owner can access. An existing one is left unchanged.
    fn create_dir(&self, path: &str) -> io::Result<()>;
    /// Removes a directory that must be empty.
    fn remove_dir(&self, path: &str) -> io::Result<()>;
    /// Names of files and directories inside `dir`, sorted, without `.` and `..`.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Makes the names inside `dir` durable.
    ///
    /// # Errors
    /// Returns the device's error. As with a file, a successful retry does not prove durability.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Returns whether a file or directory exists at `path`.
    fn exists(&self, path: &str) -> io::Result<bool>;
    /// Returns the capacity and free space of the volume that holds the root directory.
    fn space(&self) -> io::Result<Space>;
    /// Returns `path` as it should appear in user-facing messages.
    fn display(&self, path: &str) -> String;
}

/// An open file with positional I/O. Any number of threads can read while one writes.
///
/// A write is durable only after [`File::sync`]. Dropping the file releases its lock.
pub trait File: Send + Sync {
    /// Reads at `offset` and returns the number of bytes read. Only 0 means end of file, and a
    /// short read does not.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills `buf` from the page cache. If that fails, it returns false, and the device starts to
    /// read the range in the background. Where that is not supported, it waits for the device.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool;
    /// Writes all of `buf`, growing the file when needed.
    ///
    /// # Errors
    /// Returns `StorageFull` or the device's error. Part of `buf` may have been written.
    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()>;
    /// Makes written data and the file's length durable (`fdatasync`).
    ///
    /// # Errors
    /// Returns the device's error. Do not trust a retry: the lost pages may be marked clean.
    fn sync(&self) -> io::Result<()>;
    /// Like [`File::sync`], but also makes all of the file's metadata durable (`fsync`).
    fn sync_all(&self) -> io::Result<()>;
    /// Extends the file to `len` with allocated, zeroed blocks, so that later writes below `len`
    /// neither run out of space nor change metadata. Existing content is kept.
    ///
    /// # Errors
    /// Returns `StorageFull` if there is not enough space, which leaves the existing content
    /// unchanged, or the device's error.
    fn allocate_zeroed(&self, len: u64) -> io::Result<()>;
    /// Truncates the file to `len`, or extends it with a hole.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Returns the file's length in bytes, including writes that are not synced yet.
    fn len(&self) -> io::Result<u64>;
    /// Returns whether the file's length is zero.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Evicts the clean cached pages of a range, so that the next read goes to the device (W6). A
    /// `len` of 0 means to the end of the file. Does nothing where eviction is unsupported.
    fn drop_cache(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Tries to acquire the file's exclusive lock. Returns `false` if another handle holds it.
    fn try_lock(&self) -> io::Result<bool>;
    /// Tries to acquire a lock that readers share. By default, it is the exclusive lock.
    fn try_lock_shared(&self) -> io::Result<bool> {
        self.try_lock()
    }
}

/// Reads until `buf` is full or the file ends, and returns the number of bytes read.
pub fn read_full(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while done < buf.len() {
        match file.read_at(&mut buf[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Resizes a buffer, filling it with zeros. `Vec::resize` is slow for megabytes in a debug build.
pub fn resize_zeroed(buffer: &mut Vec<u8>, len: usize) {
    static ZEROS: [u8; 4096] = [0; 4096];
    buffer.truncate(len);
    buffer.reserve(len - buffer.len());
    while buffer.len() < len {
        buffer.extend_from_slice(&ZEROS[..ZEROS.len().min(len - buffer.len())]);
    }
}
