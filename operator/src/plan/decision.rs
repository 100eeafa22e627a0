//! The result of a rule: a step, or a note with the reason for waiting or for rejecting a change.
//!
//! Must not know: the rules.

use super::facts::Facts;
use super::step::{Outcome, Step};
use crate::condition::Reason;
use crate::record::Operation;

pub(super) enum Decision {
    /// This rule has nothing to say.
    Pass,
    Act(Step),
    /// Something is worth saying, and keeps no other rule from acting.
    Mention(Note),
    /// Something is awaited or refused: only rules that never wait for this one may still act.
    Wait(Note),
    /// No rule below may act.
    Halt(Note),
    /// No rule below may act, except that slots whose volume is their own are kept running.
    Conflict(Note),
}

/// The operation is over, and nothing has to be waited for before the next.
pub(super) fn end(operation: &Operation, outcome: Outcome) -> Decision {
    Decision::Act(Step::ClearIntent {
        id: operation.id.clone(),
        outcome,
        backoff: None,
    })
}

/// Something that is awaited or refused, for people and for conditions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Note {
    pub reason: Reason,
    /// A sentence: what, to which, and what to do.
    pub message: String,
}

pub(super) fn note(reason: Reason, message: impl Into<String>) -> Note {
    Note {
        reason,
        message: message.into(),
    }
}

/// Without a membership that can be trusted, nothing is decided.
pub(super) fn unread(facts: &Facts) -> Note {
    note(Reason::Unreachable, facts.unread())
}
