//! Transfers leadership away from a member that is about to be removed.

use super::{Decision, Facts, Step};
use crate::ids::MemberId;
use crate::record::{Operation, TransferAttempt};

/// How long one attempt to move leadership may take before the removal goes on without it.
const TRANSFER_MS: i64 = 2_000;
/// Where the transfer is required, from when on it is tried again in the same term.
const TRANSFER_AGAIN_MS: i64 = 10_000;

/// Leadership leaves a member that is to go: one attempt per term, best effort, except that going
/// from two to one needs it (H24, H25). The attempt is written down before it is made.
pub(super) fn hand_over(
    facts: &Facts,
    from: MemberId,
    to: MemberId,
    last: Option<TransferAttempt>,
    written: impl FnOnce(TransferAttempt) -> Operation,
) -> Option<Decision> {
    let term = facts.membership?.term;
    let now = facts.observed.now;
    let required = facts.voters.len() == 2;
    let attempt = last.filter(|attempt| attempt.term == term);
    match attempt {
        Some(attempt) if now < attempt.at.plus(TRANSFER_MS) => {
            Some(Decision::Act(Step::TransferLeader { from, to }))
        }
        Some(attempt) if !required || now < attempt.at.plus(TRANSFER_AGAIN_MS) => None,
        _ => {
            let attempt = TransferAttempt { term, at: now };
            Some(Decision::Act(Step::WriteIntent(written(attempt))))
        }
    }
}
