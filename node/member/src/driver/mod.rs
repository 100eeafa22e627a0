//! The driver, which runs a member's event loop and carries out the core's effects in order.
//!
//! One iteration of the loop is a *turn*:
//!
//! ```text
//!   ┌─▶ drain the inbox, and pass the events and ticks to the core
//!   │   carry out the effects ──▶ disk thread (write and sync)
//!   │                         └─▶ peers (messages and snapshots)
//!   │   apply committed entries
//!   └── publish the status, then wait for the next event
//! ```
//!
//! A turn costs one wake-up, one append for all proposals, one read round, and one write per peer.
//! Slow work, such as syncing the log, transferring a snapshot or compacting, runs on other
//! threads. A completed sync comes back through the inbox, and the core then releases the messages
//! that were waiting for it.
//!
//! `turns` decides which thread runs a turn. The driver does not depend on Raft's rules or on what
//! commands mean.

pub mod addresses;
pub mod background;
mod compaction;
mod counting;
mod damage;
pub mod disk;
mod ended;
pub mod event;
pub mod history;
pub mod inbox;
mod own_time;
mod pace;
mod peers;
mod rebuild;
pub mod receiving;
pub mod room;
mod scrub;
mod sending;
pub mod shared;
pub mod sink;
mod snapshots;
pub mod timed;
mod transfers;
pub mod turns;
mod values;
pub mod volume;

use crate::core::effects::Effects;
use crate::core::input::Input;
use crate::core::retention::DiskBudget;
use crate::core::{Core, TICKS_PER_HEARTBEAT};
use crate::driver::background::BackgroundThread;
use crate::driver::disk::{DiskJob, DiskThread};
pub use crate::driver::ended::Ended;
use crate::driver::event::Event;
use crate::driver::history::History;
use crate::driver::inbox::WakeOn;
use crate::driver::own_time::OwnTime;
use crate::driver::sending::Kept;
use crate::driver::shared::Shared;
use crate::driver::snapshots::Exchange;
use crate::driver::transfers::Transfers;
use crate::driver::turns::{Runner, Turning};
use crate::handle::Handle;
use crate::metrics::{ApplyTimes, Metrics};
use crate::reply::Reply;
use crate::serving::Serving;
use crate::transport::Transport;
use crate::types::{CatchUp, MemberStatus, RequestError};
use quorate_base::env::locks::Mutex;
use quorate_raft::{EntryId, MemberId, mark};
use quorate_storage::space::released_bytes_max;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The most batches of entries that are applied before the inbox is checked again.
const APPLY_ROUNDS_MAX: usize = 4;
/// The most missed ticks that are replayed after a pause. More would start needless elections.
const TICKS_LATE_MAX: u64 = 3;
/// A leader that wakes this many ticks late counts a failed heartbeat, as in etcd.
const HEARTBEAT_LATE_TICKS: u64 = TICKS_PER_HEARTBEAT;
/// The longest graceful shutdown, in ms, as in etcd.
const STOP_MS_MAX: u64 = 6500;
/// How long a removed member keeps running, so that others learn of its removal from the log.
const REMOVED_MS: u64 = 300;

struct Stopping {
    since_ms: u64,
    done: Option<Reply<()>>,
}

/// A running member: its core, and the disk thread and transport that carry out the core's effects.
pub struct Driver {
    pub core: Core,
    pub disk: DiskThread,
    pub transport: Arc<Transport>,
    pub shared: Arc<Shared>,
    pub metrics: Arc<Metrics>,
    pub history: History,
    /// The compaction and scrub threads. They are stopped while a snapshot is being installed.
    pub background: Vec<BackgroundThread>,
    /// A snapshot that is being installed.
    exchange: Option<Exchange>,
    /// The thread that rebuilds the active segment, and the last entry that it replays.
    rebuild: Option<(EntryId, BackgroundThread)>,
    mailbox: Arc<Mutex<values::Mailbox>>,
    pub transfers: Transfers,
    /// The snapshot that was sent last, cached for the next transfer.
    pub kept: Kept,
    pub apply_times: ApplyTimes,
    /// The URLs that peers have reported. They are needed until a peer's addition is applied here.
    hints: BTreeMap<MemberId, Vec<String>>,
    /// The removed members whose connections, hints and metrics have been cleaned up.
    gone: BTreeSet<MemberId>,
    peers_changed: bool,
    /// The clock for all of this member's timeouts. It excludes pauses of the process.
    time: OwnTime,
    next_ping_ms: u64,
    /// Whether the wall clock disagreed with the trusted time at the last reading.
    is_skewed: bool,
    next_tick_ns: u64,
    tick_ns: u64,
    /// When the member's own thread next wakes without being notified.
    owner_due_ns: u64,
    removed_since_ms: Option<u64>,
    stopping: Option<Stopping>,
    published: Option<MemberStatus>,
    runner: Runner,
    /// Events that another thread has drained from the inbox but left for the member's own thread.
    batch: Vec<Event>,
    /// Whether the member's own thread must finish a repair, which other threads may not block on.
    repair_ends: bool,
}

impl Driver {
    pub fn new(
        core: Core,
        disk: DiskThread,
        transport: Arc<Transport>,
        shared: Arc<Shared>,
        metrics: Arc<Metrics>,
        history: History,
    ) -> Self {
        let tick_ns = core.config().tick_ms * 1_000_000;
        let now_ns = shared.clock.monotonic_ns();
        // A process pause counts as half an election timeout at most, so it triggers no election.
        let gap_ns_max = core.config().election_ms * 1_000_000 / 2;
        let apply_times = metrics.member.apply_times();
        Self {
            core,
            apply_times,
            disk,
            transport,
            shared,
            metrics,
            history,
            background: Vec::new(),
            exchange: None,
            rebuild: None,
            mailbox: Arc::default(),
            transfers: Transfers::default(),
            kept: Kept::default(),
            time: OwnTime::new(now_ns, gap_ns_max.max(tick_ns)),
            next_ping_ms: 0,
            is_skewed: false,
            hints: BTreeMap::new(),
            gone: BTreeSet::new(),
            peers_changed: false,
            next_tick_ns: now_ns + tick_ns,
            tick_ns,
            owner_due_ns: 0,
            removed_since_ms: None,
            stopping: None,
            published: None,
            runner: Runner::Owner,
            batch: Vec::new(),
            repair_ends: false,
        }
    }

    /// Publishes the state machine to readers, and starts its background threads.
    pub fn serve_state(&mut self) -> Result<(), Ended> {
        let store = self.core.store();
        // Nothing is served during a repair, because the state may lack acknowledged writes.
        let reader = (!self.core.is_repairing()).then(|| Arc::new(store.reader()));
        self.shared.reader.store(reader);
        let shared = Arc::clone(&self.shared);
        let metrics = Arc::clone(&self.metrics);
        if let Some(hold) = &self.shared.backup_hold {
            store.log().hold(hold);
        }
        let threads = [
            compaction::start(store.compactor(), store.reader(), shared, metrics),
            values::start(self),
        ];
        let threads = threads.into_iter().collect::<std::io::Result<_>>();
        self.background = threads.map_err(|error| {
            Ended::Failed(format!(
                "cannot start a thread for background work: {error}"
            ))
        })?;
        Ok(())
    }

    /// Returns which inputs should run the event loop. While a ReadIndex round is in flight, new
    /// reads can only join the next round, which starts when this one completes.
    fn wake_on(&self) -> WakeOn {
        if self.core.has_room_for_reads() {
            WakeOn::Anything
        } else {
            WakeOn::Urgent
        }
    }

    /// Returns the time until the next tick or the core's next deadline. A borrowed thread gets
    /// zero if the member's own thread must wake up to reschedule its sleep.
    fn rest(&mut self) -> Duration {
        let core_ns = self.core.due_us().map_or(u64::MAX, |us| us * 1000);
        let due_ns = core_ns.min(self.next_tick_ns);
        if self.runner == Runner::Owner {
            self.owner_due_ns = due_ns;
        } else if due_ns < self.owner_due_ns {
            return Duration::ZERO;
        }
        let now_ns = self.time.at(self.shared.clock.monotonic_ns());
        Duration::from_nanos(due_ns.saturating_sub(now_ns))
    }

    /// Handles the events in `batch`, and carries out the resulting effects. Returns whether more
    /// work is ready immediately.
    pub fn turn(&mut self, batch: &mut Vec<Event>) -> Result<bool, Ended> {
        let clock_ns = self.shared.clock.monotonic_ns();
        let (now_ns, stood_ns) = self.time.look(clock_ns);
        if stood_ns / 1_000_000 > self.core.config().election_ms {
            mark!("driver: wakes from a pause");
            let stood_ms = stood_ns / 1_000_000;
            tracing::warn!(
                stood_ms,
                "this process was paused for longer than the election timeout"
            );
        }
        self.core.set_now_us(now_ns / 1000);
        self.read_time();
        if !batch.is_empty() {
            self.metrics.member.inbox_batch.observe(batch.len() as f64);
        }
        for event in batch.drain(..) {
            self.take(event)?;
        }
        self.ticks(now_ns)?;
        self.core.end_intake();
        let mut more = false;
        for _ in 0..APPLY_ROUNDS_MAX {
            let some = self.core.collect();
            self.carry_out()?;
            more = self.apply()?;
            if !some && !more {
                break;
            }
        }
        self.core.maybe_end_repair();
        self.core.update_serving();
        self.carry_out()?;
        self.maybe_record_loss()?;
        self.maybe_rebuild()?;
        self.delete_old_history();
        self.count(clock_ns);
        self.publish();
        self.maybe_end()?;
        Ok(more)
    }

    fn take(&mut self, event: Event) -> Result<(), Ended> {
        match event {
            Event::Input(input) => self.core.input(input),
            Event::Messages {
                from,
                messages,
                held: _held,
            } => self.core.input(Input::Messages { from, messages }),
            Event::PeerConnected { peer, peer_urls } => {
                self.core.peer_connected(peer);
                if self.hints.get(&peer) != Some(&peer_urls) {
                    self.hints.insert(peer, peer_urls);
                    self.peers_changed = true;
                }
            }
            Event::Persisted(up_to) => self.core.persisted(up_to),
            Event::Loaded(wanted, entries) => self
                .core
                .loaded(&wanted, entries.map_err(|it| it.to_string())),
            Event::SnapshotSent { to, outcome } => self.snapshot_sent(to, outcome),
            Event::SnapshotReceived(snapshot) => self.install(*snapshot)?,
            Event::StateOpened(opened) => self.state_opened(*opened)?,
            Event::Failed(reason) => return Err(Ended::Failed(reason)),
            Event::Stop { done } => self.begin_stop(done),
        }
        Ok(())
    }

    pub fn ticks(&mut self, now_ns: u64) -> Result<(), Ended> {
        if now_ns < self.next_tick_ns {
            return Ok(());
        }
        let late = (now_ns - self.next_tick_ns) / self.tick_ns;
        // Heartbeats are sent on ticks, so a late tick means a late heartbeat.
        if late >= HEARTBEAT_LATE_TICKS && self.core.leads() {
            self.metrics.member.heartbeat_send_failures.inc();
        }
        for _ in 0..=late.min(TICKS_LATE_MAX) {
            self.core.tick();
        }
        self.next_tick_ns += (late + 1) * self.tick_ns;
        self.refresh_connected();
        self.ping();
        self.resume_transfers();
        self.watch_damage()?;
        let space = self.shared.volume.space();
        self.core.watch_retention(DiskBudget {
            usual_bytes: released_bytes_max(space, false),
            catching_up_bytes: released_bytes_max(space, true),
        });
        self.shared.ticks.fetch_add(1, Ordering::Relaxed);
        self.shared.observe_syncs(&self.metrics);
        self.core
            .take_turns(self.shared.wants_turn.load(Ordering::Relaxed));
        self.core
            .set_quarantined(self.shared.quarantine.reason().is_some());
        if let Some(resized) = self.shared.resized() {
            self.core.resize_memory(resized);
        }
        let is_short = self.shared.volume.is_short();
        let lacks_space = self.disk.lacks_room() || self.core.store().log().lacks_room();
        let Some(hung_ms) = self.core.watch_resources(is_short, lacks_space) else {
            return Ok(());
        };
        mark!("driver: ends for a disk that hangs");
        // Shutdown may block on the hung disk, so tell the watchdog to end the process.
        self.shared
            .ticks
            .store(Handle::DISK_HAS_HUNG, Ordering::Relaxed);
        tracing::error!(
            hung_ms,
            "exiting: the disk has completed no write within --disk-timeout"
        );
        Err(Ended::Failed(format!(
            "a write has not been synced for {hung_ms} ms, which exceeds --disk-timeout: the disk \
             is not responding. Fix or replace the disk, then restart the member"
        )))
    }

    /// Carries out the core's effects in the order that [`Effects`] specifies.
    pub fn carry_out(&mut self) -> Result<(), Ended> {
        let Effects {
            persist,
            send,
            snapshots,
            histories,
            values,
            loads,
            commit,
            release,
            peers_changed,
            feature_level,
            repaired,
        } = self.core.take_effects();
        self.disk.persist(persist);
        if let Some(level) = feature_level {
            self.shared.feature_level.store(level.0, Ordering::Relaxed);
            let writer = self.history.level_writer.clone();
            self.disk.push(DiskJob::FeatureLevel(writer, level));
        }
        let is_told = std::mem::take(&mut self.peers_changed);
        if peers_changed || is_told {
            self.set_peers()?;
        }
        self.send(send);
        for wanted in snapshots {
            self.send_snapshot(wanted);
        }
        for wanted in histories {
            // Send one repair snapshot at a time: its recipient is unavailable while installing it.
            if self.transfers.running() == 0 {
                self.send_snapshot(wanted);
            }
        }
        if !values.is_empty() {
            self.mailbox.lock().deliver(values);
            self.wake_repairer();
        }
        if let Some(commit) = commit {
            self.disk.push(DiskJob::Commit(commit));
        }
        for wanted in loads {
            self.disk.push(DiskJob::Load(wanted));
        }
        if let Some(release) = release {
            self.disk.push(DiskJob::Release(release));
        }
        if repaired && self.runner == Runner::Inline {
            self.repair_ends = true;
        } else if repaired {
            self.end_repair()?;
        }
        Ok(())
    }

    fn publish(&mut self) {
        let status = self.core.status();
        if (self.published.as_ref()).is_some_and(|before| before.leader != status.leader) {
            match status.leader {
                0 => (self.shared.leader_lost_ms).store(self.shared.now_ms(), Ordering::Relaxed),
                _ => self.metrics.member.leader_changes.inc(),
            }
        }
        if (self.published.as_ref()).is_some_and(|before| before.catch_up != status.catch_up) {
            log_catch_up(&status);
        }
        if (self.published.as_ref()).is_some_and(|before| before.serving != status.serving) {
            log_serving(status.serving);
        }

        let is_news =
            |before: &MemberStatus| before.serving != status.serving || before.role != status.role;
        let has_news = self.published.as_ref().is_some_and(is_news);
        if self.published.as_ref() != Some(&status) {
            self.shared.publish(status.clone());
            self.published = Some(status);
        }
        // Until the next ping, the verdict would blame a member that has recovered.
        if has_news {
            self.share_health();
        }
    }

    fn begin_stop(&mut self, done: Reply<()>) {
        if self.stopping.is_some() {
            return;
        }
        self.core.begin_stop();
        self.stopping = Some(Stopping {
            since_ms: self.core.now_ms(),
            done: Some(done),
        });
    }

    fn maybe_end(&mut self) -> Result<(), Ended> {
        let now_ms = self.core.now_ms();
        if self.core.is_stale() {
            return Err(Ended::Stale);
        }
        if self.core.is_outvoted() {
            return Err(Ended::Diverged);
        }
        if self.core.is_removed() {
            let since = *self.removed_since_ms.get_or_insert(now_ms);
            if now_ms >= since + REMOVED_MS {
                return Err(Ended::Removed);
            }
        }
        let Some(stopping) = &self.stopping else {
            return Ok(());
        };
        let late = now_ms >= stopping.since_ms + STOP_MS_MAX;
        if late || self.core.may_end() {
            return Err(Ended::Stopped);
        }
        Ok(())
    }
}

fn log_serving(serving: Serving) {
    let state = serving.as_str();
    match serving {
        Serving::Serving | Serving::Starting | Serving::Leaving => {
            tracing::info!(state, "the serving state has changed");
        }
        _ => tracing::warn!(state, "the serving state has changed"),
    }
}

fn log_catch_up(status: &MemberStatus) {
    let applied = status.applied;
    match status.catch_up {
        CatchUp::Pending => tracing::info!(applied, "catching up before serving clients"),
        CatchUp::Blocked => tracing::warn!(
            applied,
            "no leader: serving no data, because this member's state is incomplete or may have \
             outdated permissions. Start or reconnect a majority of the members"
        ),
        CatchUp::LocalOnly => tracing::warn!(applied, "no leader: serving the local state"),
        CatchUp::Complete => tracing::info!(applied, "caught up with the cluster"),
    }
}

impl Turning for Driver {
    fn run_turn(&mut self, runner: Runner) -> Result<Duration, Ended> {
        self.runner = runner;
        let was_left = self.waits_for_owner() || !self.batch.is_empty();
        if runner == Runner::Inline && was_left {
            return Ok(Duration::ZERO);
        }
        let mut batch = std::mem::take(&mut self.batch);
        self.shared.turns.inbox.drain(&mut batch);
        if runner == Runner::Inline && batch.iter().any(Event::waits_for_others) {
            self.batch = batch;
            return Ok(Duration::ZERO);
        }
        if std::mem::take(&mut self.repair_ends) {
            self.end_repair()?;
        }
        let more = self.turn(&mut batch)?;
        self.batch = batch;
        self.shared.turns.inbox.wake_on(self.wake_on());
        if more || self.waits_for_owner() {
            return Ok(Duration::ZERO);
        }
        Ok(self.rest())
    }

    fn end(&mut self, ended: &Ended) {
        let error = match ended {
            Ended::Removed => RequestError::Removed,
            // Accepted requests have an unknown outcome, even if this member turns out to be stale.
            Ended::Stopped
            | Ended::Stale
            | Ended::Diverged
            | Ended::Swapped(_)
            | Ended::Failed(_) => RequestError::Stopped,
        };
        // The rest of the shutdown can block on a hung disk.
        self.shared.publish(MemberStatus {
            serving: Serving::Out,
            ..MemberStatus::clone(&self.shared.status.load())
        });
        self.core.fail_all(&error);
        self.background.clear();
        // Join the snapshot thread before another member can use the directory.
        self.exchange = None;
        self.rebuild = None;
        self.transport.identify(None);
        if !matches!(ended, Ended::Failed(_)) {
            self.shared.ticks.store(0, Ordering::Relaxed);
            self.disk.stop();
        }
        if let Some(done) = self
            .stopping
            .as_mut()
            .and_then(|stopping| stopping.done.take())
        {
            done.send(());
        }
    }
}

#[cfg(test)]
pub mod tests;
