//! Quorum calculations for elections, commits, reads and check-quorum.
//!
//! All counting happens here, so a joint membership always requires both majorities (thesis §4.3).
//!
//! Nothing here allocates. Voter sets are small, so counting once per candidate value is cheaper
//! than sorting a copy. `tests/quorum.rs` compares the results with a slow, obviously correct
//! version.

use crate::membership::Membership;
use crate::types::MemberId;
use alloc::collections::BTreeSet;

/// The state of an election or pre-vote, given the responses received so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tally {
    /// A quorum has granted its vote.
    Won,
    /// A quorum can no longer be reached.
    Lost,
    /// The result depends on responses that have not arrived yet.
    Open,
}

/// Returns the smallest number of voters that is more than half of `size`.
pub const fn majority(size: usize) -> usize {
    size / 2 + 1
}

/// Returns the highest value that a quorum has reached, or 0 for an empty membership. For match
/// indexes, this is the index that can be committed. For heartbeat rounds, it is the confirmed
/// round.
pub fn reached(membership: &Membership, value: impl Fn(MemberId) -> u64) -> u64 {
    let incoming = reached_by_majority(&membership.voters, &value);
    if membership.is_joint() {
        incoming.min(reached_by_majority(&membership.outgoing, &value))
    } else {
        incoming
    }
}

fn reached_by_majority(voters: &BTreeSet<MemberId>, value: impl Fn(MemberId) -> u64) -> u64 {
    let mut best = 0;
    for candidate in voters.iter().map(|id| value(*id)) {
        if candidate > best {
            let supporters = voters.iter().filter(|id| value(**id) >= candidate).count();
            if supporters >= majority(voters.len()) {
                best = candidate;
            }
        }
    }
    best
}

/// Returns whether `yes` holds for a majority of the voters, in both sets if the membership is
/// joint.
pub fn agrees(membership: &Membership, yes: impl Fn(MemberId) -> bool) -> bool {
    let by_majority = |voters: &BTreeSet<MemberId>| {
        voters.iter().filter(|id| yes(**id)).count() >= majority(voters.len())
    };
    by_majority(&membership.voters) && (!membership.is_joint() || by_majority(&membership.outgoing))
}

/// Counts the votes in an election. `vote` returns `None` for a voter that has not responded.
pub fn tally(membership: &Membership, vote: impl Fn(MemberId) -> Option<bool>) -> Tally {
    if agrees(membership, |id| vote(id) == Some(true)) {
        Tally::Won
    } else if agrees(membership, |id| vote(id) != Some(false)) {
        Tally::Open
    } else {
        Tally::Lost
    }
}
