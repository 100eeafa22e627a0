//! The state that the upload threads publish, and what is reported from it.

use super::frontier::Frontier;
use crate::error::Error;
use crate::names::{Base, Point, TimelineName};
use quorate_base::env::BucketError;

/// A change is late when it has waited this much longer than the interval.
const LATE_MS: u64 = 60_000;
/// A bucket counts as unreachable after this many failures in a row.
const FAILURES_MIN: u32 = 2;

/// Whether the archive is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The member has not read the archive yet.
    Unknown,
    /// Everything up to the last interval can be restored.
    Ok,
    /// The timeline has no complete base yet.
    NoBase,
    /// The uploads are late.
    Lagging,
    /// The bucket rejects the credentials.
    Denied,
    /// The bucket fails for another reason.
    Unreachable,
    /// The credentials, the CA or the keys are missing or invalid.
    Misconfigured,
}

/// The state of continuous backup, as one member knows it.
#[derive(Clone, Debug)]
pub struct Report {
    /// Whether this member is the leader, which uploads.
    pub uploads: bool,
    /// The summary.
    pub health: Health,
    /// What is wrong, unless the health is [`Health::Ok`] or [`Health::Unknown`].
    pub problem: Option<String>,
    /// Whether the problem is a failure, and not just work that is still in progress.
    pub is_failing: bool,
    /// The cluster's timeline and its end.
    pub end: Option<(TimelineName, Point)>,
    /// The oldest and the newest base of that timeline.
    pub bases: Option<(Base, Base)>,
    /// The age of the oldest change that is not archived.
    pub lag_ms: u64,
    /// Why this member started the timeline, if it could not continue the one before.
    pub gap: Option<String>,
    /// Why expired objects could not be deleted.
    pub prune_problem: Option<String>,
}

/// A failure that has not been followed by a success yet.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    health: Health,
    text: String,
    pub times: u32,
}

impl Problem {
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
    /// The result of the last listing or upload. It is `Some(None)` if there is no timeline yet.
    pub frontier: Option<Option<Frontier>>,
    /// The monotonic time up to which every change is archived.
    pub caught_up_ms: u64,
    pub held_bytes: u64,
    pub log_problem: Option<Problem>,
    pub base_problem: Option<Problem>,
    pub prune_problem: Option<String>,
    pub gap: Option<(TimelineName, String)>,
}

impl State {
    /// `digest` is that of the member's newest state, and `now_ms` is the monotonic time.
    pub fn report(&self, digest: Option<u64>, now_ms: u64, interval_ms: u64) -> Report {
        let frontier = self.frontier.flatten();
        let is_behind = frontier.is_none_or(|it| Some(it.end.position.digest) != digest);
        let lag_ms = match self.uploads && is_behind {
            true => now_ms.saturating_sub(self.caught_up_ms),
            false => 0,
        };
        let bases = frontier.and_then(|it| it.bases);
        let base_problem = self.base_problem.iter().filter(|_| self.uploads);
        let mut failures = self.log_problem.iter().chain(base_problem);
        let failure = failures.find(|it| it.is_confirmed());
        let (health, problem) = match failure {
            Some(failure) => (failure.health, Some(failure.text.clone())),
            None if lag_ms > interval_ms + LATE_MS => {
                let text = format!("a change has waited {} s for its upload", lag_ms / 1000);
                (Health::Lagging, Some(text))
            }
            None if self.frontier.is_none() => (Health::Unknown, None),
            None if bases.is_none() => {
                let text = "the first base of the timeline is not complete yet";
                (Health::NoBase, Some(text.to_owned()))
            }
            None => (Health::Ok, None),
        };
        let timeline = frontier.map(|it| it.timeline);
        let gap = self.gap.clone().filter(|(name, _)| Some(*name) == timeline);
        Report {
            uploads: self.uploads,
            health,
            problem,
            is_failing: failure.is_some(),
            end: frontier.map(|it| (it.timeline, it.end)),
            bases,
            lag_ms,
            gap: gap.map(|(_, why)| why),
            prune_problem: self.prune_problem.clone(),
        }
    }
}
