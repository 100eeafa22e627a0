//! The thread that uploads logs on the leader, and follows the archive's end on other members.
//!
//! Once per interval, the leader does this:
//!
//! 1. If it does not know the archive's end, or a check is due, it lists the bucket.
//! 2. It passes a read barrier and waits until that state is durable. It then has every record that
//!    any earlier leader can have uploaded before the listing.
//! 3. It uploads the records after the end. If it cannot, `joining` starts a new timeline.
//! 4. If a base is due, `base_schedule` starts a second thread for that.

use super::cut::{Relation, cut, relation};
use super::frontier::{Frontier, Writer};
use super::gate;
use super::joining::{Survey, conflict};
use super::report::Problem;
use super::{Shared, Signals};
use crate::archive::Archive;
use crate::catalog::{Catalog, Timeline};
use crate::error::Error;
use crate::names::{Base, Point, Position, TimelineName};
use crate::record::Settings;
use quorate_base::codec::encoded;
use quorate_base::env::threads::wait_for;
use quorate_kv::CLOCK_TOLERANCE_MS;
use quorate_member::Role;
use quorate_raft::LogIndex;
use quorate_storage::revision_log::{LogReader, Place};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How often the thread checks the member's role.
const POLL: Duration = Duration::from_millis(250);
pub(super) const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the member reads its key file, to report its settings to the leader.
const DECLARE_MS: u64 = 1_000;
/// The longest pause before a failed upload is retried, even if the upload interval is longer.
const RETRY_MS: u64 = 5_000;

pub(super) struct Uploader {
    pub shared: Arc<Shared>,
    /// The member's identity and revision log, kept for the last upload after it has stopped.
    source: Option<(Writer, LogReader)>,
    /// The timeline in the replicated backup record, cached for the final upload at shutdown.
    recorded: Option<TimelineName>,
    pub leads: bool,
    /// Whether a client or a base upload is waiting for the log upload in progress.
    pub is_hurried: bool,
    /// Whether the upload in progress may be the last one for a long time.
    is_handing_over: bool,
    /// The timeline and position to which the leader appends. `None` makes it list the bucket.
    pub frontier: Option<Frontier>,
    pub place: Option<Place>,
    /// The end positions of archived branches that were already checked against this member's log.
    pub verified_tips: BTreeSet<Position>,
    /// An index and a time, such that no entry after the index had been acknowledged by that time.
    pub covered: Option<(u64, u64)>,
    pub base_upload: Option<oneshot::Receiver<Result<Base, Error>>>,
    /// The monotonic times at which the next log, listing, required base and optional base are due.
    next_round_ms: u64,
    next_survey_ms: u64,
    pub next_base_ms: u64,
    pub next_optional_base_ms: u64,
    next_declare_ms: u64,
    /// The leader's ID, and the monotonic time at which this member has learned it.
    leader: (u64, u64),
}

impl Uploader {
    pub fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            source: None,
            recorded: None,
            leads: false,
            is_hurried: false,
            is_handing_over: false,
            frontier: None,
            place: None,
            verified_tips: BTreeSet::new(),
            covered: None,
            base_upload: None,
            next_round_ms: 0,
            next_survey_ms: 0,
            next_base_ms: 0,
            next_optional_base_ms: 0,
            next_declare_ms: 0,
            leader: (0, 0),
        }
    }

    pub fn run(mut self) {
        loop {
            let signals = self.shared.wait_for_signals(POLL);
            if signals.is_dropped {
                return;
            }
            self.observe_member();
            if signals.is_closing {
                return self.upload_last_changes();
            }
            self.declare_settings();
            self.step(signals);
        }
    }

    /// Reads the member's identity and quota, which can change at any time.
    fn observe_member(&mut self) {
        let shared = &self.shared;
        let status = self.shared.handle.status();
        if status.leader == 0 || status.leader != self.leader.0 {
            self.leader = (status.leader, shared.now_ms());
        }

        let (Some(reader), Some(uuid)) = (shared.handle.reader(), status.cluster_uuid) else {
            return;
        };
        let cluster = u128::from_be_bytes(uuid);
        let epoch = status.epoch;
        let is_trusted = shared.trusted_reader().is_ok();
        let log = reader.log();

        // A snapshot replaces the log, and a new segment can have the ID and nonce of an old one.
        if !self.source.as_ref().is_some_and(|(_, it)| it.is_same(&log)) {
            self.place = None;
        }
        self.source = is_trusted.then_some((Writer { cluster, epoch }, log));
        self.recorded = shared.record().timeline;

        shared
            .hold
            .set_quota((shared.quota)(), reader.sizes().in_use);
        let held_bytes = reader.log().held_bytes(shared.hold.archived());
        shared.state.lock().held_bytes = held_bytes;
    }

    fn declare_settings(&mut self) {
        let shared = &self.shared;
        if shared.now_ms() >= self.next_declare_ms {
            self.next_declare_ms = shared.now_ms() + DECLARE_MS;
            // The gate keeps the error for the report.
            drop(shared.gate.reload());
        }

        if let Some(declared) = shared.declared() {
            shared.handle.set_backup_settings(encoded(&declared).into());
        }
    }

    /// Returns whether this leader should record `own` as the cluster's settings.
    fn adopts(&self, own: &Settings) -> bool {
        let shared = &self.shared;
        gate::adopts(&shared.record(), own, &shared.declaring(), shared.voters())
    }

    fn adopt_settings(&mut self) -> Result<(), Error> {
        let own = self.shared.gate.reload()?;
        // Check again after the barrier, because an earlier leader may have changed the record.
        if self.adopts(&own) && self.has_passed_barrier() && self.adopts(&own) {
            let key = format!("{:016x}", own.key);
            let url = own.url.clone();
            let seen = self.shared.record();
            self.shared
                .change_record(&seen, |record| record.adopt(own))?;
            tracing::info!(url, key, "recorded the backup settings of the cluster");
            self.next_survey_ms = 0;
            self.shared.state.lock().log_problem = None;
        }
        Ok(())
    }

    fn has_passed_barrier(&self) -> bool {
        let barrier = self.shared.handle.read_barrier();
        wait_for(&mut pin!(barrier), BARRIER_TIMEOUT) == Some(Ok(()))
    }

    /// Runs one round if it is due. The leader uploads. A follower uploads if a client or a base
    /// upload is waiting, and otherwise finds the archive's end.
    fn step(&mut self, signals: Signals) {
        let leads = self.shared.handle.status().role == Role::Leader;
        let now_ms = self.shared.now_ms();
        if leads != self.leads {
            self.change_role(leads, now_ms);
        }

        // A new base and a client's request both need a fresh listing of the archive.
        let base_uploaded = self.collect_base(now_ms);
        let check_requested = leads && self.shared.handle.take_backup_request();
        let check_requested = check_requested && self.shared.state.lock().is_check_allowed(now_ms);
        if base_uploaded || check_requested || signals.is_awaited {
            self.next_survey_ms = 0;
        }

        let is_round_due = match leads {
            true => now_ms >= self.next_round_ms || base_uploaded || check_requested,
            false => now_ms >= self.next_round_ms && self.shared.state.lock().held_bytes > 0,
        };
        // Consent is valid only for a moment, so it does not wait for the next attempt.
        let is_adopting = leads
            && self
                .shared
                .gate
                .settings()
                .is_some_and(|own| self.adopts(&own));
        self.is_hurried = signals.is_hurried || signals.is_awaited;

        // After an election, give the voters time to agree on the first settings.
        let awaits_settings = !is_adopting && self.shared.expects_settings(self.leader.1);
        if awaits_settings || !(is_round_due || is_adopting || self.is_hurried) {
            return;
        }

        let result = match leads {
            true => self.lead(signals, now_ms),
            false if self.is_hurried => self.upload_as_follower(signals, now_ms),
            false => self.follow_archive(),
        };

        // A leader that still needs a listing runs its next round at the next poll.
        let interval_ms = self.shared.settings.interval_ms;
        self.next_round_ms = now_ms
            + match result {
                Ok(()) if leads && self.next_survey_ms == 0 => 0,
                Ok(()) => interval_ms,
                Err(_) => interval_ms.min(RETRY_MS),
            };
        match result {
            Ok(()) => self.note_success(),
            Err(error) => self.note_failure(&error),
        }
    }

    fn note_success(&self) {
        if self.shared.state.lock().log_problem.take().is_some() {
            tracing::info!("the backup archive is available again");
        }
    }

    fn note_failure(&mut self, error: &Error) {
        // List again: the upload may have succeeded, and a write-once bucket rejects a repeat.
        self.next_survey_ms = 0;

        let mut state = self.shared.state.lock();
        let problem = Problem::after(state.log_problem.as_ref(), error);
        if problem.times.is_power_of_two() {
            tracing::warn!(%error, attempts = problem.times, "backup failed; will retry");
        }
        state.log_problem = Some(problem);
        drop(state);

        // Replicate the time at which the archive fell behind, so that a later leader knows it too.
        let lag_ms = self.shared.own_report().lag_ms;
        if lag_ms > 0 && self.shared.record().behind_ms.is_none() {
            let since_ms = self.shared.handle.time().unix_ms.saturating_sub(lag_ms);
            // If recording the lag fails, it is retried after the next failed upload.
            drop(self.shared.change_record(&self.shared.record(), |record| {
                record.behind_ms = record.behind_ms.or(Some(since_ms))
            }));
        }
    }

    fn change_role(&mut self, leads: bool, now_ms: u64) {
        let inherited_lag_ms = self
            .shared
            .last_report()
            .map_or(0, |(_, report)| report.lag_ms);
        self.shared
            .state
            .lock()
            .change_role(leads, now_ms.saturating_sub(inherited_lag_ms));

        if !leads {
            self.upload_last_changes();
        }

        self.leads = leads;
        self.frontier = None;
        self.next_round_ms = now_ms;
        self.next_base_ms = now_ms;
    }

    /// Lists the timeline in the replicated backup record. Without one, lists the cluster's newest.
    fn list_own(
        &self,
        archive: &Archive,
        writer: Writer,
        known: Option<Frontier>,
    ) -> Result<Option<Frontier>, Error> {
        let name = match self.recorded {
            Some(name) => Some(name).filter(|name| writer.wrote(*name)),
            None => archive
                .timelines()?
                .into_iter()
                .rfind(|name| writer.wrote(*name)),
        };

        let is_encrypted = archive.keys.writing().is_some();
        let Some(name) = name.filter(|name| name.is_encrypted == is_encrypted) else {
            return Ok(None);
        };

        let known = known
            .filter(|frontier| frontier.timeline == name)
            .map(|frontier| frontier.end);
        Ok(Frontier::of(
            &Timeline::list_end(archive, name, known)?,
            known,
        ))
    }

    /// Finds the last archived index, so that this follower can release the segments before it.
    fn follow_archive(&mut self) -> Result<(), Error> {
        let Some((writer, log)) = &self.source else {
            return Ok(());
        };
        let (known, (durable, _)) = (self.shared.state.lock().frontier, log.durable());
        let frontier = self.list_own(&self.shared.open()?, *writer, known)?;

        // Without a timeline, release all durable entries: a new timeline starts after them.
        let archived = frontier.map_or(durable.applied.index, |frontier| {
            LogIndex(frontier.end.position.index)
        });
        self.shared.hold.set_archived(archived);
        self.shared.state.lock().frontier = frontier;
        Ok(())
    }

    /// Runs one round on the leader: uploads logs, and lists the archive and starts a base if they
    /// are due. It also returns `Ok` if it leaves the work to a later round.
    fn lead(&mut self, signals: Signals, now_ms: u64) -> Result<(), Error> {
        self.shared.trusted_reader()?;
        let Some((writer, log)) = self.source.clone() else {
            return Ok(());
        };
        self.adopt_settings()?;
        let archive = self.shared.open()?;

        let mut needs_survey = now_ms >= self.next_survey_ms || self.frontier.is_none();
        // A client waits for a listing that shows its writes, so the upload comes first.
        let is_healthy = self.shared.state.lock().log_problem.is_none();
        if !needs_survey || signals.is_awaited && is_healthy && self.frontier.is_some() {
            self.pass_barrier(&log)?;
            // Another leader may have uploaded the records that this one lacks.
            needs_survey |= !self.upload(&archive, &log, false)?;
            self.is_hurried = false;
        }
        if needs_survey && !self.survey(&archive, &log, writer, now_ms)? {
            return Ok(());
        }

        self.shared.state.lock().caught_up_ms = now_ms;
        if self.shared.record().behind_ms.is_some() {
            self.shared
                .change_record(&self.shared.record(), |record| record.behind_ms = None)?;
        }

        // A leader that was paused may have started its timeline after its successor did. Its base
        // would then precede the successor's logs, so the base waits for the next listing.
        if self.next_survey_ms == 0 {
            return Ok(());
        }
        self.start_base(archive, self.frontier, signals, now_ms)
    }

    /// Lists the archive, which shows lost objects and other writers, and uploads what it lacks.
    /// It may start a new timeline. Returns whether the archive has caught up. With either result,
    /// `next_survey_ms` is 0 if another listing is needed.
    fn survey(
        &mut self,
        archive: &Archive,
        log: &LogReader,
        writer: Writer,
        now_ms: u64,
    ) -> Result<bool, Error> {
        let recorded = self.shared.record().timeline;
        let is_own = |name| Some(name) == recorded || writer.wrote(name) && Some(name) > recorded;
        let listed_ms = self.shared.unix_ms();
        let catalog = Catalog::read_ends(archive, Some(&is_own))?;
        self.next_survey_ms = 0;
        if !self.pass_barrier(log)? || self.shared.record().timeline != recorded {
            return Ok(false);
        }
        // The clocks were corrected after the listing began. It may lack a log from the future.
        if listed_ms > self.shared.unix_ms() + CLOCK_TOLERANCE_MS {
            return Ok(false);
        }

        let survey = Survey {
            archive,
            catalog,
            log,
            writer,
        };
        if let (true, Some(own)) = (self.join(&survey)?, self.frontier) {
            self.next_survey_ms = now_ms + self.shared.tuning.survey_ms;
            let new_conflict = conflict(&survey.catalog, own.timeline);
            let mut state = self.shared.state.lock();
            if let Some(why) = new_conflict.as_ref().filter(|_| state.conflict.is_none()) {
                tracing::error!(why, "another cluster has written to the backup archive");
            }
            state.conflict = new_conflict;
            state.checked_ms = Some(now_ms);
        }
        Ok(self.frontier.is_some())
    }

    /// Performs a read barrier. Returns whether `log` has everything committed before the call.
    pub fn pass_barrier(&mut self, log: &LogReader) -> Result<bool, Error> {
        let unix_ms = self.shared.unix_ms();
        let passed = self.has_passed_barrier();
        let index = self.shared.await_durable(log)?;

        // A Raft snapshot from another leader may have replaced the revision log behind `log`.
        let current = self.shared.handle.reader().map(|reader| reader.log());
        let has_passed = passed && current.is_some_and(|current| current.is_same(log));
        if has_passed {
            self.covered = Some((index, unix_ms));
        }
        Ok(has_passed)
    }

    /// Uploads the durable records. If there are none, uploads an empty log when a heartbeat is due
    /// or a caller waits. Returns false if this member cannot continue the timeline.
    ///
    /// Another member may have archived a record from the future, and so misdated the timeline.
    /// Such a record is uploaded only if `is_listed` states that no further listing is needed.
    pub fn upload(
        &mut self,
        archive: &Archive,
        log: &LogReader,
        is_listed: bool,
    ) -> Result<bool, Error> {
        let tuning = self.shared.tuning;
        let idle_ms = if self.is_hurried {
            1
        } else {
            tuning.heartbeat_ms
        };
        let durable_index = log.durable().0.applied.index.0;

        while let Some(mut frontier) = self.frontier {
            self.shared.check_running()?;
            let end = frontier.end;
            let now_ms = self.shared.unix_ms();
            let cut = cut(log, end, self.place, tuning.log_bytes, now_ms)?;
            // The cut may have records from after a change of the key.
            self.shared
                .gate
                .check(&self.shared.known_record()?, archive)?;

            // Stop once a newer timeline exists: more uploads would make the old one look active.
            self.recorded = self.shared.record().timeline.or(self.recorded);
            let is_current = self.recorded.is_none_or(|it| it == frontier.timeline);
            // Writes lose their times in a misdated timeline, but that is better than losing them.
            let is_usable = is_current && (self.is_handing_over || !self.is_misdated(end));
            let Some(mut cut) =
                cut.filter(|cut| is_usable && (is_listed || !cut.has_future_record))
            else {
                return Ok(false);
            };

            // A log that reaches the last barrier's index is complete up to that barrier's time.
            let to = &mut cut.log.to;
            if let Some((_, unix_ms)) = self.covered.filter(|(at, _)| *at <= to.position.index) {
                to.unix_ms = to.unix_ms.max(unix_ms.min(now_ms));
            }
            if to.position != end.position || to.unix_ms >= end.unix_ms + idle_ms {
                let name = cut.log.name(&frontier.timeline.to_string());
                let sealed = archive.seal(&name, &cut.records, &self.shared.rng);
                drop(cut.records);
                archive.put(&name, sealed)?;
                frontier.advance(&cut.log);
                // Report success after each log, because catching up after an outage can take long.
                self.note_success();
            }

            // Publishing the frontier also releases the archived segments for compaction.
            self.place = Some(cut.next);
            self.publish(frontier);
            if !cut.is_full || frontier.end.position.index >= durable_index {
                break;
            }
        }
        Ok(true)
    }

    /// Returns whether a timeline ends in the future. Only a leader with a settled clock replaces
    /// such a timeline. A follower that is in doubt leaves the upload to the leader.
    pub fn is_misdated(&self, end: Point) -> bool {
        let now = self.shared.handle.time();
        (now.is_settled || !self.leads) && end.unix_ms > now.unix_ms + CLOCK_TOLERANCE_MS
    }

    pub fn publish(&mut self, frontier: Frontier) {
        self.frontier = Some(frontier);
        self.shared
            .hold
            .set_archived(LogIndex(frontier.end.position.index));
        self.shared.state.lock().frontier = Some(frontier);
    }

    /// Uploads what this member has applied, when it stops or is no longer the leader. There may be
    /// no other leader for a long time.
    fn upload_last_changes(&mut self) {
        self.is_hurried = true;
        self.is_handing_over = true;
        if let Err(error) = self.extend_timeline() {
            tracing::warn!(%error, "failed to back up the last changes; the next leader will");
        }
        self.is_handing_over = false;
    }

    /// Uploads from a follower whose client is waiting, since the leader may take a full interval.
    fn upload_as_follower(&mut self, signals: Signals, now_ms: u64) -> Result<(), Error> {
        let Some((writer, log)) = self.source.clone() else {
            return Ok(());
        };

        self.pass_barrier(&log)?;
        let extended = self.extend_timeline();
        // The leader may append at any time, so the frontier is not kept.
        self.frontier = None;
        extended?;
        if !signals.is_awaited {
            return Ok(());
        }

        let archive = self.shared.open()?;
        let listed = self.list_own(&archive, writer, None)?;
        match listed {
            Some(frontier) if relation(&log, frontier.end.position)? == Relation::Contains => {
                self.shared.state.lock().listed = listed;
                self.start_base(archive, listed, signals, now_ms)
            }
            _ => Ok(()),
        }
    }

    /// Appends to the cluster's timeline if possible. It starts no timeline, so needs no quorum.
    fn extend_timeline(&mut self) -> Result<(), Error> {
        let Some((writer, log)) = self.source.clone() else {
            return Ok(());
        };
        let archive = self.shared.open()?;
        self.shared.await_durable(&log)?;

        if self.frontier.is_none() {
            self.frontier = self.list_own(&archive, writer, None)?;
            self.place = None;
        }
        self.upload(&archive, &log, true).map(drop)
    }
}
