//! The driver's side of snapshots: it starts sending them, and installs those that arrive.
//!
//! Installation has three steps:
//!
//! 1. The state is made durable and swapped in atomically.
//! 2. The log is updated to start after the snapshot.
//! 3. The core is updated.
//!
//! After a crash between these steps, the next start completes the installation (D3, D8). A
//! snapshot that only replaces a damaged state leaves the log and the core unchanged.
//!
//! Opening a state with many keys takes seconds. A separate thread does it, so that the member
//! keeps responding to its leader. This module does not know what a snapshot contains or how it is
//! transferred.

use crate::driver::background::BackgroundThread;
use crate::driver::disk::DiskJob;
use crate::driver::event::{Event, ReceivedSnapshot};
use crate::driver::history::{HISTORY_DIR, REPLACEMENT_DIR, replace_history};
use crate::driver::sending::{Kept, Sending};
use crate::driver::shared::Shared;
use crate::driver::{Driver, Ended};
use crate::reply::Reply;
use crate::transport::{Route, SnapshotTurn};
use prometheus::IntGauge;
use quorate_base::env::Disk;
use quorate_base::env::threads::{spawn, wait_for};
use quorate_kv as kv;
use quorate_raft::{EntryId, LogIndex, MemberId, SnapshotMeta, SnapshotWanted, Term, mark};
use quorate_storage::revision_log::Options;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A snapshot whose state is replacing this member's. Dropping it joins the installing thread.
pub struct Exchange {
    /// The last applied entry when the replacement started.
    before: EntryId,
    from: MemberId,
    term: Term,
    meta: SnapshotMeta,
    /// Receives the last index of the installed snapshot, or 0 if it was not installed.
    done: Reply<LogIndex>,
    _in_progress: InProgress,
    /// Prevents another snapshot from being received until this one is finished.
    _turn: SnapshotTurn,
    _thread: BackgroundThread,
}

/// Keeps the gauge of snapshots being installed at 1 until it is dropped.
struct InProgress(IntGauge);

impl InProgress {
    fn begin(gauge: &IntGauge) -> Self {
        gauge.set(1);
        Self(gauge.clone())
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.0.set(0);
    }
}

impl Driver {
    /// Starts sending a snapshot on a dedicated thread.
    pub fn send_snapshot(&mut self, wanted: SnapshotWanted) {
        let to = wanted.to;
        if self.transfers.is_under_way(to) {
            // The core gets the result of the existing transfer, and can then request another.
            return;
        }
        let may_send = self.transfers.has_room() && !self.core.is_exchanging();
        let sending = may_send.then(|| self.sending(&wanted));
        let inbox = self.shared.turns.inbox.clone();
        let spawned = sending.flatten().map(|sending| {
            spawn("snapshot", move || {
                tracing::info!(peer = %to, "sending a snapshot");
                let outcome = sending.run().map_err(|error| {
                    tracing::warn!(peer = %to, %error, "failed to send a snapshot");
                });
                // The push fails if the node has stopped during the transfer.
                let _ = inbox.push_always(Event::SnapshotSent { to, outcome });
            })
        });
        match spawned {
            Some(Ok(_)) => {
                self.transfers.begin(to, self.core.now_ms());
                let counters = self.metrics.network.peer(self.core.id().0, to.0);
                counters.snapshot_sends_inflight.set(1);
            }
            // Report a failure. The core requests another snapshot if the peer still needs one.
            Some(Err(_)) | None => {
                self.core.snapshot_sent(to, Err(()));
            }
        }
    }

    /// Prepares a transfer. Returns `None` if the log no longer has the snapshot's membership.
    fn sending(&self, wanted: &SnapshotWanted) -> Option<Sending> {
        let snapshotter = self.core.store().log().snapshotter();
        let at = snapshotter.mark().applied.index.max(wanted.at_least);
        let local = self.history.local.clone();
        let route = self.transport.route(wanted.to);
        let route = route.unwrap_or_else(|| Route::new(&local.dialer, &[]));
        Some(Sending {
            shared: Arc::clone(&self.shared),
            local,
            to: wanted.to,
            route,
            term: wanted.term,
            at_least: wanted.at_least,
            meta: self.core.snapshot_meta(at)?,
            snapshotter,
            kept: Arc::clone(&self.kept),
        })
    }

    /// Handles the end of a transfer. A failure is reported to the core only after the backoff,
    /// because the core requests another snapshot as soon as the peer responds.
    pub fn snapshot_sent(&mut self, to: MemberId, outcome: Result<LogIndex, ()>) {
        let counters = self.metrics.network.peer(self.core.id().0, to.0);
        counters.snapshot_sends_inflight.set(0);
        let took_ms = self.transfers.end(to, outcome.is_ok(), self.core.now_ms());
        if let Some(took_ms) = took_ms {
            let took = Duration::from_millis(took_ms);
            counters.snapshot_send_seconds.observe(took.as_secs_f64());
        }
        if outcome.is_ok() {
            counters.snapshot_sends.inc();
            self.core.snapshot_sent(to, outcome);
        } else {
            counters.snapshot_send_failures.inc();
        }
    }

    /// Reports the failed transfers whose backoff has expired, so that the core can retry them.
    pub fn resume_transfers(&mut self) {
        for to in self.transfers.resume(self.core.now_ms()) {
            let outcome = Err(());
            self.core.snapshot_sent(to, outcome);
        }
        if self.transfers.is_empty() && self.kept.try_lock().is_some_and(|kept| kept.is_some()) {
            // Drop the snapshot on another thread if possible, because deleting files is slow.
            let kept = std::mem::take(&mut self.kept);
            let _ = spawn("snapshot", move || drop(kept));
        }
    }

    /// Starts installing a snapshot, unless the member does not need it or cannot accept it.
    pub fn install(&mut self, snapshot: ReceivedSnapshot) -> Result<(), Ended> {
        // Reject the snapshot if the WAL lacks disk space: waiting would block all requests.
        let full = self
            .disk
            .lacks_room()
            .then_some("the write-ahead log is waiting for free disk space");
        let from = snapshot.from;
        let term = snapshot.term;
        let meta = &snapshot.meta;
        let judged = self.core.judge_snapshot(from, term, meta);
        if let Err(why) = full.map_or(judged, Err) {
            tracing::warn!(%from, last = %meta.last, why, "rejected a snapshot");
            mark!("snapshot: refused on arrival");
            // A leader that missed the end of an earlier transfer must learn that this member has
            // all of these entries. Otherwise, it would resend the same snapshot forever.
            let is_held = !self.core.follows_snapshot(meta);
            let held = if is_held {
                meta.last.index
            } else {
                LogIndex(0)
            };
            snapshot.done.send(held);
            return Ok(());
        }
        // Sync the WAL first. The snapshot's term must be durable before its state is, and earlier
        // writes must reach the log before it is reset to the snapshot.
        self.core.collect();
        self.carry_out()?;
        self.on_disk(DiskJob::Barrier)?;
        self.exchange = Some(self.exchange_state(snapshot)?);
        Ok(())
    }

    /// Stops everything that uses the state, and returns its keys, which are slow to drop.
    pub(super) fn close_state(&mut self) -> impl Send + use<> {
        self.background.clear();
        // The cached outgoing snapshot is deleted with the old state, so no transfer may use it.
        self.kept = Kept::default();
        self.shared.reader.store(None);
        self.core.begin_exchange()
    }

    /// Spawns a thread that installs the received state, or reopens the current one if that fails.
    fn exchange_state(&mut self, snapshot: ReceivedSnapshot) -> Result<Exchange, Ended> {
        let in_progress = InProgress::begin(&self.metrics.member.snapshot_apply_in_progress);
        let before = self.core.applied();
        let ReceivedSnapshot {
            from,
            term,
            meta,
            mut receiver,
            turn,
            done,
        } = snapshot;
        let disk = Arc::clone(&self.history.disk);
        let options = self.history.options;
        let shared = Arc::clone(&self.shared);
        let mut keys = Some(self.close_state());
        let thread = BackgroundThread::start("history", move || {
            // Free the memory of the old keys before the new ones are loaded.
            drop(keys.take()?);
            let installed = receiver.install(&options);
            match &installed {
                Ok(_) => shared.installed.store(Arc::new(receiver.verified())),
                Err(error) => {
                    shared.installed.store(Arc::default());
                    tracing::warn!(%error, "failed to install a snapshot");
                }
            }
            let opened = Box::new(reopen(&shared, &disk, options, installed.is_ok()));
            // The node may have stopped during the installation.
            let _ = shared.turns.inbox.push_always(Event::StateOpened(opened));
            None
        });
        let thread = thread.map_err(|error| {
            Ended::Failed(format!("cannot start a thread for a snapshot: {error}"))
        })?;
        Ok(Exchange {
            before,
            from,
            term,
            meta,
            done,
            _in_progress: in_progress,
            _turn: turn,
            _thread: thread,
        })
    }

    /// Updates the log and the core once the new state is open. Entries that were applied before
    /// stay applied, so that reads never go back in time.
    pub fn state_opened(&mut self, opened: Result<kv::Store, kv::Fatal>) -> Result<(), Ended> {
        let exchange = self.exchange.take();
        let (before, last) = match (&exchange, self.rebuild.take()) {
            (Some(exchange), _) => (exchange.before, exchange.meta.last),
            (None, Some((before, _thread))) => (before, before),
            (None, None) => return Ok(()),
        };
        let max_level = self.core.config().capabilities.max_level;
        let mut store = opened
            .and_then(|mut store| store.support_up_to(max_level).map(|()| store))
            .map_err(|error| Ended::Failed(format!("cannot open the state machine: {error}")))?;
        store.answer_only(self.shared.boot_nonce);
        let is_complete = store.applied() == last;
        let caught_up = self.core.exchange_store(store, before);
        if !caught_up.map_err(|fatal| Ended::Failed(fatal.to_string()))? {
            return Err(Ended::Failed(
                "the state on disk is older than the state that was in memory, and the missing \
                 entries are only in the write-ahead log; restart the member to replay them"
                    .to_owned(),
            ));
        }
        self.serve_state()?;
        self.core.collect();
        self.carry_out()?;
        let Some(exchange) = exchange else {
            self.core.state_replaced(before);
            return Ok(());
        };
        if is_complete && self.core.follows_snapshot(&exchange.meta) {
            let base = Box::new(exchange.meta.clone());
            self.on_disk(|told| DiskJob::SaveBase(base, told))?;
            let from = exchange.from;
            let term = exchange.term;
            if !self
                .core
                .install_snapshot(from, term, exchange.meta.clone())
            {
                return Err(Ended::Failed(format!(
                    "Raft rejected the snapshot at {last} after it was installed; restart the \
                     member"
                )));
            }
        }
        self.core.state_replaced(before);
        let installed = if is_complete { last.index } else { LogIndex(0) };
        exchange.done.send(installed);
        Ok(())
    }

    /// Hands a job to the disk thread and waits until it is done.
    pub fn on_disk(&self, job: impl FnOnce(Reply<()>) -> DiskJob) -> Result<(), Ended> {
        let (told, mut done) = Reply::channel();
        self.disk.push(job(told));
        loop {
            if let Some(done) = wait_for(&mut done, Duration::from_secs(1)) {
                return done.map_err(|_| Ended::Failed("the disk thread has failed".to_owned()));
            }
            // On a full disk, keep the watchdog from exiting: a restart would free no space.
            let ticks = u64::from(self.disk.lacks_room());
            self.shared.ticks.fetch_add(ticks, Ordering::Relaxed);
        }
    }
}

/// Opens the state after an attempt to install a snapshot. If the member lacked its state, the
/// snapshot is durable now, and replaces the damaged revision log.
fn reopen(
    shared: &Shared,
    disk: &Arc<dyn Disk>,
    options: Options,
    is_installed: bool,
) -> Result<kv::Store, kv::Fatal> {
    let open = |dir| kv::Store::open(Arc::clone(disk), dir, options).map(|(store, _)| store);
    if shared.lacks_state.load(Ordering::Acquire) {
        // An installation can also fail after it has taken effect.
        if !is_installed {
            let store = open(REPLACEMENT_DIR)?;
            if store.applied().index == LogIndex(0) {
                return Ok(store);
            }
        }
        replace_history(&**disk, REPLACEMENT_DIR)?;
        shared.lacks_state.store(false, Ordering::Release);
    }
    open(HISTORY_DIR)
}
