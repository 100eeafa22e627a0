//! The thread that owns the write-ahead log. It drains its queue, writes once and syncs once.
//!
//! Jobs that arrive during a sync are queued and share the next sync. A failed write or sync
//! terminates the process (W6), because the member cannot continue from a log in an unknown state.
//! The exception is a lack of space before anything was written, which is retried.
//!
//! This module does not depend on Raft, and does not know who waits for a completion.

use crate::core::effects::Release;
use crate::driver::event::Event;
use crate::driver::inbox::Inbox;
use crate::driver::turns::Turns;
use crate::metrics::Metrics;
use crate::reply::Reply;
use quorate_base::env::threads::{Thread, sleep, spawn};
use quorate_base::env::{Clock, Disk};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{EntryId, LoadWanted, LogIndex, Persist, SnapshotMeta, mark};
use quorate_storage::wal::WalScrubber;
use quorate_storage::{Error, FeatureLevelWriter, PeerAddresses, Wal};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long an idle disk thread sleeps before it checks its queue again.
const IDLE_WAIT: Duration = Duration::from_secs(3600);

/// How long the queue must be empty before a marker records on disk how far the log is synced. A
/// marker costs two writes and a separate block. It is useless between back-to-back requests,
/// because the next record carries the same information.
const MARK_DELAY: Duration = Duration::from_millis(20);

/// The delay before an append that failed for lack of space is retried.
const NO_SPACE_WAIT: Duration = Duration::from_millis(200);

/// How long shutdown waits for a hung disk. The pending writes were never acknowledged.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// A job for the disk thread to do.
///
/// Writes happen in queue order. `Release`, `Load` and `Commit` run before the `Persist` jobs of
/// the same batch, so they must refer only to entries that are already durable.
pub enum DiskJob {
    Persist(Vec<Persist>),
    /// Make the log start after an installed snapshot.
    SaveBase(Box<SnapshotMeta>, Reply<()>),
    /// Record that the log has lost its end ([`Wal::lose_end`]).
    LoseEnd(Reply<()>),
    /// Record that the log is complete again ([`Wal::repaired`]).
    Repaired(Reply<()>),
    /// Reply when all earlier jobs are durable.
    Barrier(Reply<()>),
    Release(Release),
    /// Release the damaged segments, if they have no entry after this index.
    ReleaseDamaged(LogIndex),
    /// Rewrite a damaged copy of the vote or the identity.
    Scrub(FeatureLevelWriter),
    /// Read entries for a follower that lags.
    Load(LoadWanted),
    /// Save the peers' addresses in the data directory with this ID.
    Addresses(Arc<dyn Disk>, [u8; 16], PeerAddresses),
    /// Record a committed entry, as a hint for the next start.
    Commit(EntryId),
    /// Record the feature level in the identity file, so that older versions reject the directory.
    FeatureLevel(FeatureLevelWriter, FeatureLevel),
    Stop,
}

/// The member's handle to the disk thread.
pub struct DiskThread {
    queue: Inbox<DiskJob>,
    /// Whether the log is waiting for free disk space.
    lacks_room: Arc<AtomicBool>,
    seal_through: Arc<AtomicU64>,
    pub scrubber: WalScrubber,
    /// `None` after the thread has been joined, or if no thread was spawned.
    thread: Option<Thread>,
}

/// Reports whether a disk thread still holds its log. A hung thread can outlive its member.
#[derive(Default)]
pub struct LogInUse(Weak<AtomicBool>);

impl LogInUse {
    pub fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl DiskThread {
    pub fn log_in_use(&self) -> LogInUse {
        LogInUse(Arc::downgrade(&self.lacks_room))
    }

    pub fn start(
        wal: Wal,
        completions: Arc<Turns>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> std::io::Result<Self> {
        let (mut disk, owner) = Self::without_thread(wal, completions, clock, metrics);
        disk.thread = Some(spawn("disk", move || owner.run())?);
        Ok(disk)
    }

    /// Returns the handle and the log's owner, without spawning a thread. The caller runs the jobs.
    pub fn without_thread(
        wal: Wal,
        completions: Arc<Turns>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> (Self, Owner) {
        let queue = Inbox::default();
        let lacks_room = Arc::default();
        let disk = Self {
            queue: queue.clone(),
            lacks_room: Arc::clone(&lacks_room),
            seal_through: Arc::new(wal.base().0.into()),
            scrubber: wal.scrubber(),
            thread: None,
        };
        let owner = Owner {
            wal,
            queue,
            lacks_room,
            seal_through: Arc::clone(&disk.seal_through),
            completions,
            clock,
            metrics,
        };
        (disk, owner)
    }

    pub fn persist(&self, persist: Vec<Persist>) {
        if !persist.is_empty() {
            self.push(DiskJob::Persist(persist));
        }
    }

    pub fn push(&self, job: DiskJob) {
        // This fails only after a fatal disk error, and a waiting caller then sees its reply
        // dropped. The core's limit on uncommitted entries bounds the queue.
        let _ = self.queue.push_always(job);
    }

    /// Returns whether the log is waiting for free disk space, which is not a disk failure.
    pub fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    /// Returns an entry that the WAL has released or wants to release. It should be in a sealed
    /// segment of the revision log.
    pub fn seal_through(&self) -> LogIndex {
        LogIndex(self.seal_through.load(Ordering::Relaxed))
    }

    pub fn queue(&self) -> Inbox<DiskJob> {
        self.queue.clone()
    }

    /// Waits until all queued writes are durable and the thread has exited. It gives up after
    /// `STOP_WAIT`, so that the process can exit even if the disk is hung or full (F12).
    pub fn stop(&mut self) {
        self.push(DiskJob::Stop);
        if let Some(thread) = self.thread.take()
            && !thread.join_within(STOP_WAIT)
        {
            tracing::error!(
                "timed out waiting for the disk during shutdown; the unsynced writes were never \
                 acknowledged"
            );
        }
    }
}

impl Drop for DiskThread {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The owner of the log on disk.
pub struct Owner {
    wal: Wal,
    pub queue: Inbox<DiskJob>,
    lacks_room: Arc<AtomicBool>,
    seal_through: Arc<AtomicU64>,
    completions: Arc<Turns>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

/// Closes the queue however the thread exits, even by a panic, so that no caller waits forever.
impl Drop for Owner {
    fn drop(&mut self) {
        drop(self.queue.close());
        if std::thread::panicking() {
            let reason = "the disk thread panicked; restart the member".to_owned();
            // The push fails only if the member is already shutting down.
            let _ = self.completions.inbox.push_always(Event::Failed(reason));
        }
    }
}

/// The idle work that has been done since the queue became empty.
enum Idle {
    /// No idle work has been done yet. The queue may still have jobs.
    Busy,
    /// The next segment has been prepared.
    Prepared,
    /// The sync marker has been written. No idle work is left.
    Noted,
}

impl Idle {
    /// Returns how long to wait for jobs before the next step of idle work.
    const fn wait(&self) -> Duration {
        match self {
            Self::Busy => Duration::ZERO,
            Self::Prepared => MARK_DELAY,
            Self::Noted => IDLE_WAIT,
        }
    }
}

impl Owner {
    fn run(mut self) {
        let mut jobs = Vec::new();
        let mut idle = Idle::Noted;
        loop {
            self.queue.wait_and_drain(&mut jobs, idle.wait());
            let result = if jobs.is_empty() {
                self.idle(&mut idle).map(|()| true)
            } else {
                idle = Idle::Busy;
                self.carry_out(&mut jobs)
            };
            match result {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    // The push fails only if the member is already shutting down.
                    let reason = format!("write-ahead log: {error}");
                    let _ = self.completions.inbox.push_always(Event::Failed(reason));
                    return;
                }
            }
        }
    }

    /// Does one step of idle work: prepares the next segment, and later writes the sync marker.
    fn idle(&mut self, idle: &mut Idle) -> Result<(), Error> {
        match idle {
            Idle::Busy => match self.wal.prepare_piece() {
                // Ignore a full disk here. The append that needs the new segment reports it.
                Ok(true) | Err(Error::NoSpace { .. }) => {
                    *idle = Idle::Prepared;
                    Ok(())
                }
                other => other.map(drop),
            },
            Idle::Prepared => {
                *idle = Idle::Noted;
                self.wal.note_idle()
            }
            Idle::Noted => Ok(()),
        }
    }

    /// Runs the jobs, and returns whether the thread should continue.
    pub fn carry_out(&mut self, jobs: &mut Vec<DiskJob>) -> Result<bool, Error> {
        let mut batch: Vec<Persist> = Vec::new();
        let mut on = true;
        for job in jobs.drain(..) {
            match job {
                DiskJob::Persist(mut persist) => batch.append(&mut persist),
                DiskJob::SaveBase(meta, done) => {
                    self.flush(&mut batch)?;
                    let began_ns = self.clock.monotonic_ns();
                    self.with_room(|wal| wal.save_base(&meta))?;
                    let took_s = self.clock.seconds_since(began_ns);
                    self.metrics.storage.snapshot_base_seconds.observe(took_s);
                    done.send(());
                }
                DiskJob::LoseEnd(done) => {
                    self.flush(&mut batch)?;
                    self.with_room(Wal::lose_end)?;
                    done.send(());
                }
                DiskJob::Repaired(done) => {
                    self.flush(&mut batch)?;
                    self.with_room(Wal::repaired)?;
                    done.send(());
                }
                DiskJob::Barrier(done) => {
                    self.flush(&mut batch)?;
                    done.send(());
                }
                DiskJob::Release(release) => self.release(release)?,
                DiskJob::ReleaseDamaged(up_to) => match self.wal.release_damaged(up_to) {
                    // The member asks again at its next tick.
                    Err(Error::NoSpace { .. }) => {}
                    needed => needed?.into_iter().for_each(|it| self.request_seal(it)),
                },
                DiskJob::Scrub(identity) => {
                    self.wal.scrub_vote()?;
                    identity.scrub()?;
                }
                DiskJob::Load(wanted) => {
                    let loaded = Event::Loaded(wanted, self.wal.read(&wanted));
                    // The push fails only if the member is shutting down.
                    let _ = self.completions.inbox.push_always(loaded);
                }
                DiskJob::Addresses(disk, owner, addresses) => {
                    if let Err(error) = addresses.write(&*disk, owner) {
                        tracing::warn!(%error, "cannot save the addresses of the peers");
                    }
                }
                DiskJob::Commit(commit) => self.wal.note_commit(commit),
                DiskJob::FeatureLevel(writer, level) => self.with_room(|_| writer.raise(level))?,
                DiskJob::Stop => on = false,
            }
        }
        self.flush(&mut batch)?;
        if !on {
            self.wal.note_idle()?;
        }
        Ok(on)
    }

    fn release(&mut self, release: Release) -> Result<(), Error> {
        let Release {
            up_to,
            sealed,
            held_bytes_max,
            trimmed,
        } = release;
        let wal = &mut self.wal;
        wal.keep_above(trimmed)?;
        wal.release(up_to.min(sealed))?;
        let held_bytes = wal
            .releasable_bytes(up_to)
            .saturating_sub(wal.releasable_bytes(sealed));
        if held_bytes >= held_bytes_max {
            self.request_seal(sealed.next());
        }
        Ok(())
    }

    /// Replaces the earlier request, whose index may have been truncated since then.
    fn request_seal(&self, index: LogIndex) {
        self.seal_through.store(index.0, Ordering::Relaxed);
    }

    fn flush(&mut self, batch: &mut Vec<Persist>) -> Result<(), Error> {
        let Some(last) = batch.last() else {
            return Ok(());
        };
        let last = last.id;
        let began_ns = self.clock.monotonic_ns();
        self.with_room(|wal| wal.append(batch).map(drop))?;
        let written_ns = self.clock.monotonic_ns();
        self.wal.sync()?;
        let synced_ns = self.clock.monotonic_ns();
        // Report completion before the metrics, because responses wait for it. This fails only if
        // the member is shutting down, and the writes stay durable.
        let _ = self.completions.bring(Event::Persisted(last), usize::MAX);
        let seconds = |from: u64, to: u64| Duration::from_nanos(to - from).as_secs_f64();
        let storage = &self.metrics.storage;
        storage
            .wal_write_seconds
            .observe(seconds(began_ns, written_ns));
        storage
            .wal_fsync_seconds
            .observe(seconds(written_ns, synced_ns));
        let entries: usize = batch.iter().map(|persist| persist.entries.len()).sum();
        storage.wal_batch.observe(entries as f64);
        let segments = i64::try_from(self.wal.segment_count()).unwrap_or(i64::MAX);
        storage.wal_segments.set(segments);
        let written = i64::try_from(self.wal.written_bytes()).unwrap_or(i64::MAX);
        storage.wal_write_bytes.set(written);
        batch.clear();
        Ok(())
    }

    /// Retries `write` until there is disk space. That is safe, because a failed attempt has
    /// written nothing. In the meantime nothing is acknowledged. The member's watchdog sees the
    /// stall and transfers leadership, but does not exit, because a restart would not free space.
    fn with_room(
        &mut self,
        mut write: impl FnMut(&mut Wal) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            match write(&mut self.wal) {
                Err(error @ Error::NoSpace { .. }) => {
                    if !self.lacks_room.swap(true, Ordering::Relaxed) {
                        tracing::error!(
                            %error,
                            "the write-ahead log is waiting for free disk space. Enlarge the \
                             volume or free space on it"
                        );
                    }
                    mark!("log: waits for space");
                    sleep(NO_SPACE_WAIT);
                }
                other => {
                    self.lacks_room.store(false, Ordering::Relaxed);
                    return other;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::{RealDisk, SystemClock};
    use quorate_base::env::threads::wait;
    use quorate_storage::WalOptions;

    /// Starts a disk thread and makes it fail, by appending an entry that leaves a gap in the log.
    fn failed(root: &std::path::Path) -> (DiskThread, Arc<Turns>) {
        let disk = Arc::new(RealDisk::new(root));
        let options = WalOptions::new([1; 16], 1);
        let (wal, _) = Wal::open(disk, "wal", options).unwrap();
        let completions = Arc::<Turns>::default();
        let clock = Arc::new(SystemClock::new());
        let metrics = Arc::new(Metrics::default());
        let thread = DiskThread::start(wal, Arc::clone(&completions), clock, metrics).unwrap();
        let id = quorate_raft::EntryId {
            term: quorate_raft::Term(1),
            index: quorate_raft::LogIndex(7),
        };
        let gap = quorate_raft::Entry {
            id,
            payload: quorate_raft::Payload::Empty,
        };
        let persist = Persist {
            id: quorate_raft::PersistId(1),
            hard_state: None,
            entries: vec![gap],
        };
        thread.persist(vec![persist]);
        (thread, completions)
    }

    #[test]
    fn f12_job_for_a_failed_disk_thread_fails_instead_of_blocking() {
        let root = tempfile::tempdir().unwrap();
        let (mut thread, completions) = failed(root.path());
        let mut inputs = Vec::new();
        while inputs.is_empty() {
            completions.inbox.wait_and_drain(&mut inputs, IDLE_WAIT);
        }
        assert!(matches!(inputs[..], [Event::Failed(_)]));
        let (told, done) = Reply::channel();
        thread.push(DiskJob::Barrier(told));
        assert!(
            wait(done).is_err(),
            "the sender learns that the job will not run"
        );
        thread.stop();
    }
}
