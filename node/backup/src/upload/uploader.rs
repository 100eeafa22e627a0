//! The thread that uploads logs on the leader, and follows the archive's end on other members.
//!
//! Once per interval, the leader does this:
//!
//! 1. If it does not know the archive's end, it lists the bucket.
//! 2. It passes a read barrier and waits until that state is durable. It then has every record that
//!    any earlier leader can have uploaded before the listing.
//! 3. It uploads the records after the end. If it does not have them, it starts a new timeline.
//! 4. If a base is due, it starts a second thread for that.

use super::base;
use super::cut::cut;
use super::frontier::{Frontier, Survey, Writer, survey};
use super::report::Problem;
use super::{Shared, Signals};
use crate::archive::Archive;
use crate::error::Error;
use crate::names::{Base, Log, Point, TimelineName};
use quorate_base::env::threads::{spawn, wait_for};
use quorate_member::Role;
use quorate_member::config::QUOTA_BYTES_DEFAULT;
use quorate_raft::{LogIndex, mark};
use quorate_storage::revision_log::{LogReader, Place};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// How often the thread checks the member's role.
const POLL: Duration = Duration::from_millis(250);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest pause after a failure, whatever the interval.
const RETRY_MS: u64 = 5_000;
/// The longest pause after a failed base. Each attempt copies up to a segment.
const BASE_RETRY_MS_MAX: u64 = 300_000;

pub(super) struct Uploader {
    shared: Arc<Shared>,
    /// The member's identity and revision log, kept for the last upload after it has stopped.
    source: Option<(Writer, LogReader)>,
    leads: bool,
    /// Whether a client or a base upload is waiting for the current round.
    is_hurried: bool,
    /// The timeline that the leader continues. `None` makes it list the bucket.
    frontier: Option<Frontier>,
    place: Option<Place>,
    /// An index, and a time by which nothing later had been acknowledged.
    covered: Option<(u64, u64)>,
    base: Option<oneshot::Receiver<Result<Base, Error>>>,
    /// Monotonic times of the next round, listing and base.
    round_ms: u64,
    survey_ms: u64,
    base_ms: u64,
}

impl Uploader {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            source: None,
            leads: false,
            is_hurried: false,
            frontier: None,
            place: None,
            covered: None,
            base: None,
            round_ms: 0,
            survey_ms: 0,
            base_ms: 0,
        }
    }

    pub fn run(mut self) {
        loop {
            let signals = self.shared.signals(POLL);
            if signals.is_dropped {
                return;
            }
            self.observe();
            if signals.is_closing {
                return self.hand_over();
            }
            self.step(signals);
        }
    }

    /// Reads the member's identity and quota, which can change at any time.
    fn observe(&mut self) {
        let (shared, status) = (&self.shared, self.shared.handle.status());
        let (Some(reader), Some(uuid)) = (shared.handle.reader(), status.cluster_uuid) else {
            return;
        };
        let (cluster, epoch) = (u128::from_be_bytes(uuid), status.epoch);
        let is_trusted = shared.trusted_reader().is_ok();
        self.source = is_trusted.then(|| (Writer { cluster, epoch }, reader.log()));
        shared
            .hold
            .set_quota((shared.quota)(), reader.sizes().in_use);
        let held_bytes = reader.log().held_bytes(shared.hold.archived());
        shared.state.lock().held_bytes = held_bytes;
    }

    fn step(&mut self, signals: Signals) {
        let (leads, now_ms) = (
            self.shared.handle.status().role == Role::Leader,
            self.shared.now_ms(),
        );
        if leads != self.leads {
            self.change_role(leads, now_ms);
        }
        let has_base = self.collect_base(now_ms);
        let is_wanted = match leads {
            true => now_ms >= self.round_ms || signals.is_hurried || has_base,
            false => {
                let holds = self.shared.state.lock().held_bytes > 0;
                holds && now_ms >= self.round_ms || signals.is_hurried || signals.is_asked
            }
        };
        if !is_wanted {
            return;
        }
        self.is_hurried = signals.is_hurried;
        let result = match leads {
            true => self.lead(now_ms),
            false if signals.is_hurried => self.assist(),
            false => self.follow(),
        };
        let interval_ms = self.shared.settings.interval_ms;
        let pause_ms = if result.is_ok() {
            interval_ms
        } else {
            interval_ms.min(RETRY_MS)
        };
        self.round_ms = now_ms + pause_ms;
        let Err(error) = result else {
            return self.note_success();
        };
        let mut state = self.shared.state.lock();
        let problem = Problem::after(state.log_problem.as_ref(), &error);
        if problem.times.is_power_of_two() {
            tracing::warn!(%error, attempts = problem.times, "backup failed; will retry");
        }
        state.log_problem = Some(problem);
    }

    fn note_success(&self) {
        if self.shared.state.lock().log_problem.take().is_some() {
            tracing::info!("the backup archive is available again");
        }
    }

    fn change_role(&mut self, leads: bool, now_ms: u64) {
        self.shared.state.lock().uploads = leads;
        if !leads {
            self.hand_over();
        }
        (self.leads, self.frontier, self.round_ms, self.base_ms) = (leads, None, now_ms, now_ms);
        let mut state = self.shared.state.lock();
        (state.frontier, state.log_problem, state.base_problem) = (None, None, None);
        (state.prune_problem, state.caught_up_ms) = (None, now_ms);
    }

    /// Learns how far the leader has come, so that this member holds no more than necessary.
    fn follow(&mut self) -> Result<(), Error> {
        let Some((writer, log)) = &self.source else {
            return Ok(());
        };
        let (known, (durable, _)) = (self.shared.state.lock().frontier.flatten(), log.durable());
        let frontier = survey(&self.shared.open()?, *writer, known.as_ref())?.frontier;
        // A timeline that does not exist yet will not start before what is durable now.
        let archived = frontier.map_or(durable.applied.index, |it| LogIndex(it.end.position.index));
        self.shared.hold.set_archived(archived);
        self.shared.state.lock().frontier = Some(frontier);
        Ok(())
    }

    fn lead(&mut self, now_ms: u64) -> Result<(), Error> {
        self.shared.trusted_reader()?;
        let Some((writer, log)) = self.source.clone() else {
            return Ok(());
        };
        let archive = self.shared.open()?;
        // The periodic listing finds out if objects were lost, or if the bucket was emptied.
        let is_unknown = self.frontier.is_none() || now_ms >= self.survey_ms;
        let listed = is_unknown
            .then(|| survey(&archive, writer, None))
            .transpose()?;
        let is_current = self.pass_barrier(&log)?;
        if let Some(listed) = listed {
            if !is_current {
                return Ok(());
            }
            self.join(&archive, &log, writer, listed)?;
            self.survey_ms = now_ms + self.shared.tuning.survey_ms;
        } else if !self.upload(&archive, &log)? {
            // Another leader may have uploaded the records that this one lacks.
            (self.frontier, self.place) = (None, None);
            return self.lead(now_ms);
        }
        self.shared.state.lock().caught_up_ms = now_ms;
        self.start_base(archive, now_ms)
    }

    /// Returns whether the log now has everything that was committed before the call.
    fn pass_barrier(&mut self, log: &LogReader) -> Result<bool, Error> {
        let unix_ms = self.shared.clock.unix_ms();
        let passed = wait_for(
            &mut pin!(self.shared.handle.read_barrier()),
            BARRIER_TIMEOUT,
        );
        let index = self.shared.await_durable(log)?;
        // A snapshot from another leader replaces the log, and the old one stays behind.
        let current = self.shared.handle.reader().map(|reader| reader.log());
        let has_passed = passed == Some(Ok(())) && current.is_some_and(|it| it.is_same(log));
        if has_passed {
            self.covered = Some((index, unix_ms));
        }
        Ok(has_passed)
    }

    /// Continues the listed timeline if this member has the same history, or starts a new one.
    fn join(
        &mut self,
        archive: &Archive,
        log: &LogReader,
        writer: Writer,
        listed: Survey,
    ) -> Result<(), Error> {
        let is_encrypted = archive.keys.writing().is_some();
        let before = std::mem::replace(&mut self.frontier, listed.frontier);
        if before.map(|it| it.end.position) != listed.frontier.map(|it| it.end.position) {
            self.place = None;
        }
        let gap = match listed.frontier {
            None => before.map(|it| format!("timeline {} was deleted", it.timeline)),
            Some(it) if it.timeline.is_encrypted != is_encrypted => None,
            Some(it) => match self.upload(archive, log) {
                Ok(true) => return Ok(()),
                Ok(false) => Some(format!(
                    "the leader does not have the changes that follow {} in timeline {}",
                    it.end, it.timeline
                )),
                Err(error) => return Err(error),
            },
        };
        (self.frontier, self.place) = (None, None);
        let (durable, revision) = log.durable();
        let start = Point {
            position: durable.into(),
            revision: revision.max(1),
            unix_ms: self.covered.map_or(0, |(_, unix_ms)| unix_ms),
        };
        let timeline = TimelineName {
            started_s: (start.unix_ms / 1000).max(listed.last_started_s + 1),
            cluster: writer.cluster,
            epoch: writer.epoch,
            random: self.shared.rng.lock().next_u64() as u32,
            is_encrypted,
        };
        self.begin(archive, Frontier::new(timeline, start), gap)
    }

    /// Starts a timeline with an empty log, so that other members can find its position.
    fn begin(
        &mut self,
        archive: &Archive,
        new: Frontier,
        gap: Option<String>,
    ) -> Result<(), Error> {
        let (timeline, to) = (new.timeline, new.end);
        let first = Log {
            from: to.position,
            to,
            bytes: 0,
        };
        let name = first.name(&timeline.to_string());
        // The call may fail and still take effect, so the gap is reported first.
        if let Some(why) = gap {
            let known = self
                .shared
                .state
                .lock()
                .gap
                .replace((timeline, why.clone()));
            if known.is_none_or(|(_, known)| known != why) {
                mark!("backup: a gap");
                self.shared.metrics.backup.gaps.inc();
                tracing::error!(%timeline, why, "the backup has a gap; starting a new timeline");
            }
        }
        archive.put(&name, archive.seal(&name, &[], &self.shared.rng))?;
        tracing::info!(%timeline, revision = to.revision, "started a backup timeline");
        self.base_ms = 0;
        self.publish(new);
        Ok(())
    }

    /// Uploads what is durable. Without new entries, it uploads an empty log if a heartbeat is due
    /// or a caller waits. Returns false if this member cannot continue the timeline.
    fn upload(&mut self, archive: &Archive, log: &LogReader) -> Result<bool, Error> {
        let idle_ms = if self.is_hurried {
            1
        } else {
            self.shared.tuning.heartbeat_ms
        };
        let goal = log.durable().0.applied.index.0;
        while let Some(mut frontier) = self.frontier {
            self.shared.check_running()?;
            let end = frontier.end;
            let Some(mut cut) = cut(log, end, self.place, self.shared.tuning.log_bytes)? else {
                return Ok(false);
            };
            let to = &mut cut.log.to;
            if let Some((_, unix_ms)) = self.covered.filter(|(at, _)| *at <= to.position.index) {
                to.unix_ms = to.unix_ms.max(unix_ms);
            }
            if to.position != end.position || to.unix_ms >= end.unix_ms + idle_ms {
                let name = cut.log.name(&frontier.timeline.to_string());
                let sealed = archive.seal(&name, &cut.records, &self.shared.rng);
                drop(cut.records);
                archive.put(&name, sealed)?;
                frontier.advance(&cut.log);
                // Catching up after an outage can take a long time.
                self.note_success();
            }
            self.place = Some(cut.next);
            self.publish(frontier);
            if !cut.is_full || frontier.end.position.index >= goal {
                break;
            }
        }
        Ok(true)
    }

    fn publish(&mut self, frontier: Frontier) {
        self.frontier = Some(frontier);
        self.shared
            .hold
            .set_archived(LogIndex(frontier.end.position.index));
        self.shared.state.lock().frontier = Some(Some(frontier));
    }

    /// Uploads what this member has applied, when it stops or is no longer the leader. There may be
    /// no other leader for a long time.
    fn hand_over(&mut self) {
        self.is_hurried = true;
        if let Err(error) = self.extend() {
            tracing::warn!(%error, "failed to back up the last changes; the next leader will");
        }
    }

    /// Uploads from a follower on which a client waits, since the leader may take a whole interval.
    fn assist(&mut self) -> Result<(), Error> {
        if let Some((_, log)) = self.source.clone() {
            self.pass_barrier(&log)?;
        }
        let extended = self.extend();
        self.frontier = None;
        if extended? { Ok(()) } else { self.follow() }
    }

    /// Continues the newest timeline, and returns whether it could. It needs no quorum, because it
    /// never starts one.
    fn extend(&mut self) -> Result<bool, Error> {
        let Some((writer, log)) = self.source.clone() else {
            return Ok(false);
        };
        let archive = self.shared.open()?;
        self.shared.await_durable(&log)?;
        if self.frontier.is_none() {
            let is_encrypted = archive.keys.writing().is_some();
            let listed = survey(&archive, writer, None)?.frontier;
            self.frontier = listed.filter(|it| it.timeline.is_encrypted == is_encrypted);
            self.place = None;
        }
        Ok(self.upload(&archive, &log)? && self.frontier.is_some())
    }

    fn start_base(&mut self, archive: Archive, now_ms: u64) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let quota_bytes = (shared.quota)().unwrap_or(QUOTA_BYTES_DEFAULT);
        let key = archive.keys.writing_id();
        let due = self
            .frontier
            .filter(|it| it.needs_base(key, quota_bytes, &shared.tuning));
        let Some(Frontier { timeline, .. }) = due else {
            shared.state.lock().base_problem = None;
            return Ok(());
        };
        if self.base.is_some() || now_ms < self.base_ms {
            return Ok(());
        }
        let (done, result) = oneshot::channel();
        spawn("backup-base", move || {
            let uploaded = base::upload_base(&shared, &archive, timeline);
            if uploaded.is_ok() {
                base::expire(&shared, &archive, timeline);
            }
            // The uploader may have ended.
            let _ = done.send(uploaded);
        })?;
        self.base = Some(result);
        Ok(())
    }

    /// Takes the result of the base thread, if it has ended. Returns whether there is a new base.
    fn collect_base(&mut self, now_ms: u64) -> bool {
        let result = match self.base.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return false,
            Some(result) => result.unwrap_or(Err(Error::Interrupted)),
        };
        self.base = None;
        let mut state = self.shared.state.lock();
        match &result {
            Ok(Base { at, bytes, .. }) => {
                tracing::info!(revision = at.revision, bytes, "uploaded a backup base");
                (state.base_problem, self.survey_ms) = (None, now_ms);
            }
            Err(error) => {
                tracing::warn!(%error, "failed to upload a backup base; will retry");
                let problem = Problem::after(state.base_problem.as_ref(), error);
                self.base_ms = now_ms + (1000 << problem.times.min(16)).min(BASE_RETRY_MS_MAX);
                state.base_problem = Some(problem);
            }
        }
        result.is_ok()
    }
}
