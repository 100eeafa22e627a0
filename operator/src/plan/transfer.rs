//! Transfers leadership away from a member that is about to be removed.

use super::{Decision, Facts, Step};
use crate::ids::MemberId;
use crate::record::{Operation, TransferAttempt};

/// How long a leadership transfer may take before the removal continues, in milliseconds.
const TRANSFER_MS: i64 = 2_000;
/// The delay before a required transfer is retried in the same term, in milliseconds.
const TRANSFER_AGAIN_MS: i64 = 10_000;

/// Transfers leadership away from a departing member, with one best-effort attempt per term. Going
/// from two voters to one requires the transfer (H24, H25). Each attempt is recorded first.
/// Returns `None` after an attempt has timed out, although `from` is still the leader.
pub(super) fn hand_over(
    facts: &Facts,
    from: MemberId,
    to: MemberId,
    last: Option<TransferAttempt>,
    with_attempt: impl FnOnce(TransferAttempt) -> Operation,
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
            Some(Decision::Act(Step::WriteIntent(with_attempt(attempt))))
        }
    }
}
