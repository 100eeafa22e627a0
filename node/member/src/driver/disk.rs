//! The thread that owns the write-ahead log. It drains its queue, writes once and syncs once.
//!
//! Jobs that arrive during a sync are queued and share the next sync. A failed write or sync
//! terminates the process (W6), because the member cannot continue from a log in an unknown state.
//! The exception is a lack of space before anything was written, which is retried.
//!
//! This module does not depend on Raft, and does not know who waits for a completion.

use crate::driver::event::Event;
use crate::driver::inbox::Inbox;
use crate::driver::turns::Turns;
use crate::metrics::Metrics;
use crate::reply::Reply;
use quorate_base::env::Clock;
use quorate_base::env::threads::{Thread, sleep, spawn};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{EntryId, LogIndex, Persist, SnapshotMeta, mark};
use quorate_storage::{Error, FeatureLevelWriter, Wal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long an idle disk thread sleeps before it looks whether it was told to end.
const IDLE_WAIT: Duration = Duration::from_secs(3600);

/// How long nothing may be queued before it is noted on disk what is synced. A mark costs two
/// writes and a block of its own; between requests that follow each other it would be worth
/// nothing, because the next record says the same.
const MARK_DELAY: Duration = Duration::from_millis(20);

/// How long an append without room waits before it is tried again.
const NO_SPACE_WAIT: Duration = Duration::from_millis(200);

/// How long the end of the process waits for a disk that hangs. Nothing more is promised by then.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// Something for the disk thread to do.
///
/// What is written is written in this order. `Release` and `Commit` are carried out ahead of the
/// `Persist`s that wait with them: they may speak only of what is durable already.
pub enum DiskJob {
    Persist(Vec<Persist>),
    /// The log begins behind an installed snapshot.
    SaveBase(Box<SnapshotMeta>, Reply<()>),
    /// The log is whole again ([`Wal::repaired`]).
    Repaired(Reply<()>),
    /// Tell when everything before is durable.
    Barrier(Reply<()>),
    /// Entries up to here are needed no more.
    Release(LogIndex),
    /// Known to be committed; a hint for the next start.
    Commit(EntryId),
    /// Record this level in the identity file, so that older versions reject the directory.
    FeatureLevel(FeatureLevelWriter, FeatureLevel),
    Stop,
}

/// The member's end of the disk thread.
pub struct DiskThread {
    queue: Inbox<DiskJob>,
    /// Whether the log waits for room on the disk.
    lacks_room: Arc<AtomicBool>,
    /// `None` when its end was waited for, or there is none.
    thread: Option<Thread>,
}

/// Tells whether a disk thread still holds its log: one that hangs outlives its member.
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

    /// The member's end, and the owner of the log, who carries out what is asked for when told to.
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
            thread: None,
        };
        let owner = Owner {
            wal,
            queue,
            lacks_room,
            completions,
            clock,
            metrics,
        };
        (disk, owner)
    }

    /// Hands over what is to be made durable.
    pub fn persist(&self, persist: Vec<Persist>) {
        if !persist.is_empty() {
            self.push(DiskJob::Persist(persist));
        }
    }

    pub fn push(&self, job: DiskJob) {
        // The queue is bounded by what the core allows to be uncommitted. It is closed only by a
        // failure that ends the process; who waits for the job then sees its sender dropped.
        let _ = self.queue.push_always(job);
    }

    /// Whether the log waits for room on the disk: it hangs, and nothing is wrong with it.
    pub fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    /// Waits until everything handed over is durable and the thread has ended; for a disk that
    /// hangs, or has no room, only so long: the process must be able to end (F12).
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
    completions: Arc<Turns>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

/// Whatever ends the thread, a panic included: nobody waits for a job that nobody takes.
impl Drop for Owner {
    fn drop(&mut self) {
        drop(self.queue.close());
        if std::thread::panicking() {
            let reason = "the disk thread panicked; restart the member".to_owned();
            // The member has gone when it is torn down.
            let _ = self.completions.inbox.push_always(Event::Failed(reason));
        }
    }
}

/// What has been done since the queue was empty.
enum Idle {
    /// Nothing: it may be empty or not.
    Busy,
    /// The next segment is there.
    Prepared,
    /// The disk says what is synced; there is nothing left to do.
    Noted,
}

impl Idle {
    /// How long to wait for jobs before going on to the next thing.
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
                    // The member has gone when it is torn down.
                    let reason = format!("write-ahead log: {error}");
                    let _ = self.completions.inbox.push_always(Event::Failed(reason));
                    return;
                }
            }
        }
    }

    /// Nothing is queued: prepares the next segment, and after a while says what is synced.
    fn idle(&mut self, idle: &mut Idle) -> Result<(), Error> {
        match idle {
            Idle::Busy => match self.wal.prepare_piece() {
                // The segment is not needed yet. The append that needs it reports a lack of space.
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

    /// Returns whether the thread goes on.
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
                DiskJob::Repaired(done) => {
                    self.flush(&mut batch)?;
                    self.with_room(Wal::repaired)?;
                    done.send(());
                }
                DiskJob::Barrier(done) => {
                    self.flush(&mut batch)?;
                    done.send(());
                }
                DiskJob::Release(up_to) => self.wal.release(up_to)?,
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
        // Answers wait for this; the bookkeeping does not. The member has gone when it is torn
        // down; what is durable stays so.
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

    /// No room for a segment is no reason to lose what was promised: nothing was written, and the
    /// same is tried again until there is room. Meanwhile nothing is acknowledged, and the
    /// watchdog of the member sees the stall, hands leadership over, and lets the member be: one
    /// that ended would find as little room at its next start.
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

    /// A disk thread that is given an index that skips others, and ends by it.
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
            index: LogIndex(7),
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
    fn f12_nobody_waits_for_a_disk_thread_that_has_failed() {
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
