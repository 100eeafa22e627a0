//! The state that the upload threads publish, and the backup status report that is built from it.

use super::frontier::Frontier;
use crate::error::Error;
use crate::names::{Base, Point, Position, TimelineName};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_base::env::BucketError;

/// A change is late when it has waited this much longer than the interval.
const LATE_MS: u64 = 60_000;
/// A bucket counts as unreachable after this many failures in a row.
const FAILURES_MIN: u32 = 2;
/// The minimum time between two archive checks that clients request.
const CHECK_PAUSE_MS: u64 = 500;

/// Whether the archive is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The leader has not checked the archive yet, or this member has no report from it.
    Unknown,
    /// Every change that is older than the upload interval can be restored.
    Ok,
    /// The timeline has no complete base yet.
    NoBase,
    /// The uploads are late.
    Lagging,
    /// The bucket rejects the credentials.
    Denied,
    /// The bucket fails for another reason.
    Unreachable,
    /// The credentials, the CA or the keys are missing or invalid, a member has other settings
    /// than the cluster, or another cluster uses the URL.
    Misconfigured,
}

/// The state of continuous backup, as the leader knows it.
#[derive(Clone, Debug)]
pub struct Report {
    /// Whether this member is the leader, which uploads.
    pub uploads: bool,
    /// The overall health of the backup.
    pub health: Health,
    /// What is wrong, unless the health is [`Health::Ok`].
    pub problem: Option<String>,
    /// Whether `problem` is a failed bucket request, which suspends on-demand archive checks.
    pub is_failing: bool,
    /// The leader's backup URL, and whether the leader has encryption keys.
    pub(super) settings: (String, bool),
    /// The time since the leader last checked the archive, in milliseconds.
    pub checked_ms: Option<u64>,
    /// The backup timeline that the cluster writes, and the latest point archived in it.
    pub end: Option<(TimelineName, Point)>,
    /// The oldest and the newest base of the cluster's timeline.
    pub bases: Option<(Base, Base)>,
    /// The age of the oldest change that is not archived.
    pub lag_ms: u64,
    /// Why this member started a new backup timeline, if it could not continue the previous one.
    pub gap: Option<String>,
    /// Why expired objects could not be deleted.
    pub prune_problem: Option<String>,
}

codec! {
    enum Health {
        0 = Unknown,
        1 = Ok,
        2 = NoBase,
        3 = Lagging,
        4 = Denied,
        5 = Unreachable,
        6 = Misconfigured,
    }

    struct Report { uploads, health, problem, is_failing, settings, checked_ms, end, bases, lag_ms, gap, prune_problem }
    struct Base { at, bytes, key, id }
    struct Point { position, revision, unix_ms }
    struct Position { index, digest }
}

impl Codec for TimelineName {
    fn write(&self, out: &mut Vec<u8>) {
        self.to_string().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let what = "timeline name";
        let number = 0;
        let at = from.position();
        Self::parse(&from.read::<String>()?).ok_or(DecodeError::Unknown { what, number, at })
    }
}

impl Report {
    /// Returns the report that a follower gives when it has received none from `leader`.
    pub(super) fn unknown(leader: u64) -> Self {
        let why = match leader {
            0 => "the cluster has no leader, so nothing is uploaded".to_owned(),
            _ => format!(
                "the leader, member {leader:x}, does not report on the backup. Check that it has \
                 the backup flags. If it runs version 0.1.1, ask it directly"
            ),
        };
        Self {
            uploads: false,
            problem: Some(why),
            ..State::default().report(None, (0, 0, 0))
        }
    }

    /// Adapts the leader's report for a follower with `settings`, `age_ms` after it arrived.
    pub(super) fn relayed(mut self, age_ms: u64, settings: &(String, bool)) -> Self {
        if self.settings != *settings && self.health != Health::Misconfigured {
            let [theirs, ours] = [&self.settings, settings].map(|(url, is_encrypted)| {
                format!(
                    "{url} {} encryption",
                    if *is_encrypted { "with" } else { "without" }
                )
            });
            self.health = Health::Misconfigured;
            self.is_failing = true;
            self.problem = Some(format!(
                "the leader backs up to {theirs}, but this member would back up to {ours}. Give \
                 every member the same backup settings"
            ));
        }

        Self {
            uploads: false,
            checked_ms: self.checked_ms.map(|ms| ms.saturating_add(age_ms)),
            ..self
        }
    }

    /// Updates the report with the end point and base snapshots from this member's own listing.
    pub(super) fn with_listing(mut self, listed: &Frontier) -> Self {
        self.end = Some((listed.timeline, listed.end));
        self.bases = listed.bases;
        if self.health == Health::NoBase {
            self.health = Health::Ok;
            self.problem = None;
        }
        self
    }

    /// Returns whether the report shows a failure, or is based on a check at most `age_ms` old.
    pub fn is_recent(&self, age_ms: u64) -> bool {
        let is_checked = self.checked_ms.is_some_and(|ms| ms <= age_ms);
        is_checked || self.is_failing || self.health == Health::Lagging
    }
}

/// A failure that has not been followed by a success yet.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    health: Health,
    pub text: String,
    pub times: u32,
}

impl Problem {
    /// Describes `error` as the failure that follows `last`, and counts the failures in a row.
    pub fn after(last: Option<&Self>, error: &Error) -> Self {
        let health = match error {
            Error::Setting(_) => Health::Misconfigured,
            Error::Bucket {
                source: BucketError::Denied(_),
                ..
            } => Health::Denied,
            Error::Bucket { .. } => Health::Unreachable,
            _ => Health::Lagging,
        };
        Self {
            health,
            text: error.to_string(),
            times: last.map_or(0, |last| last.times).saturating_add(1),
        }
    }

    fn is_confirmed(&self) -> bool {
        self.times >= FAILURES_MIN || matches!(self.health, Health::Denied | Health::Misconfigured)
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub uploads: bool,
    /// How far the cluster's backup extends, according to the last listing or upload.
    pub frontier: Option<Frontier>,
    /// How far the backup extended in the last listing that matched this member's history.
    pub listed: Option<Frontier>,
    /// The monotonic time of the leader's last complete check of the archive.
    pub checked_ms: Option<u64>,
    /// A description of the competing timelines that the last check found.
    pub conflict: Option<String>,
    /// The monotonic time up to which every change is archived.
    pub caught_up_ms: u64,
    pub held_bytes: u64,
    pub log_problem: Option<Problem>,
    pub base_problem: Option<Problem>,
    pub prune_problem: Option<String>,
    pub gap: Option<(TimelineName, String)>,
}

impl State {
    /// Resets the state when the member gains or loses leadership. Changes have been waiting for
    /// upload since `caught_up_ms`.
    pub fn change_role(&mut self, uploads: bool, caught_up_ms: u64) {
        *self = Self {
            uploads,
            caught_up_ms,
            held_bytes: self.held_bytes,
            gap: self.gap.take(),
            ..Self::default()
        };
    }

    pub fn is_check_allowed(&self, now_ms: u64) -> bool {
        let is_failing = self.log_problem.as_ref().is_some_and(Problem::is_confirmed);
        !is_failing
            && self
                .checked_ms
                .is_none_or(|checked_ms| now_ms >= checked_ms + CHECK_PAUSE_MS)
    }

    pub fn failure(&self) -> Option<&Problem> {
        let mut failures = self.log_problem.iter().chain(&self.base_problem);
        failures.find(|it| it.is_confirmed())
    }

    /// Builds the report. `digest` is that of the member's latest state. `times` holds the
    /// monotonic time, the upload interval and the lag recorded in the replicated state, in
    /// milliseconds.
    pub fn report(&self, digest: Option<u64>, times: (u64, u64, u64)) -> Report {
        let (now_ms, interval_ms, recorded_lag_ms) = times;
        let frontier = self.frontier;

        // A member whose digest equals the archive's has no lag, however old the last upload is.
        let is_behind =
            frontier.is_none_or(|frontier| Some(frontier.end.position.digest) != digest);
        let lag_ms = match self.uploads && is_behind {
            true => now_ms
                .saturating_sub(self.caught_up_ms)
                .max(recorded_lag_ms),
            false => 0,
        };

        // The first condition that holds decides the health.
        let bases = frontier.and_then(|it| it.bases);
        let (health, problem) = match (self.failure(), &self.conflict) {
            (Some(failure), _) => (failure.health, failure.text.clone()),
            _ if lag_ms > interval_ms + LATE_MS => {
                let text = format!("a change has waited {} s for its upload", lag_ms / 1000);
                (Health::Lagging, text)
            }
            _ if self.checked_ms.is_none() => {
                let text = "the leader has not checked the archive yet. Try again";
                (Health::Unknown, text.to_owned())
            }
            (_, Some(conflict)) => (Health::Misconfigured, conflict.clone()),
            _ if bases.is_none() => {
                let text = "the timeline has no complete base yet";
                (Health::NoBase, text.to_owned())
            }
            _ => (Health::Ok, String::new()),
        };

        // A gap is reported only while the timeline that it caused is the current one.
        let timeline = frontier.map(|it| it.timeline);
        let gap = self.gap.clone().filter(|(name, _)| Some(*name) == timeline);

        Report {
            uploads: true,
            health,
            problem: Some(problem).filter(|it| !it.is_empty()),
            is_failing: self.failure().is_some(),
            settings: Default::default(),
            checked_ms: self.checked_ms.map(|at_ms| now_ms.saturating_sub(at_ms)),
            end: frontier.map(|frontier| (frontier.timeline, frontier.end)),
            bases,
            lag_ms,
            gap: gap.map(|(_, why)| why),
            prune_problem: self.prune_problem.clone(),
        }
    }
}
