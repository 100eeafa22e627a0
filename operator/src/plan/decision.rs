//! The result of a rule: a step, or a note with the reason for waiting or for rejecting a change.
//!
//! Must not know: the rules.

use super::facts::Facts;
use super::step::{Outcome, Step};
use crate::condition::Reason;
use crate::record::Operation;

pub(super) enum Decision {
    Pass,
    Act(Step),
    /// Reports a note without blocking other rules.
    Mention(Note),
    /// The rule is waiting or blocked. Later rules run only if their `RunWhen` allows that.
    Wait(Note),
    /// Reports a note and stops planning, so that no later rule acts.
    Halt(Note),
    /// Reports foreign data. Of the later rules, only `clients` and `restart` may act.
    Conflict(Note),
}

/// Ends the current operation, and lets the next one start without a backoff.
pub(super) fn end(operation: &Operation, outcome: Outcome) -> Decision {
    Decision::Act(Step::ClearIntent {
        id: operation.id.clone(),
        outcome,
        backoff: None,
    })
}

/// Explains a wait or a refusal, for users and for conditions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Note {
    pub reason: Reason,
    /// Full sentences that state the problem, the affected object and the remedy.
    pub message: String,
}

pub(super) fn note(reason: Reason, message: impl Into<String>) -> Note {
    Note {
        reason,
        message: message.into(),
    }
}

/// Returns the reason to report when a rule must wait because the membership is unknown or stale.
pub(super) fn unread(facts: &Facts) -> Note {
    note(Reason::Unreachable, facts.unread())
}
