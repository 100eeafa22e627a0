//! Gates: the preconditions for a membership change, evaluated on the facts of this pass.
//!
//! A gate is an ordered slice of named guards. The first guard that fails provides the reason, so
//! the same state always produces the same reason. Guards fail closed: an unknown fact counts as
//! false. The member repeats the quorum check when it receives the request. These guards avoid
//! futile requests and explain the delay to the user.
//!
//! Notation: `V` is the voters, `A` is the voters that respond, have caught up and are in contact
//! with the leader, and `q(n)` is a majority of n.

use super::facts::{Facts, quorum};
use super::{Note, Reason, clients, note};
use crate::ids::MemberId;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Verdict {
    pub guard: &'static str,
    pub passed: bool,
    /// Why the precondition passed or failed, with the relevant numbers.
    pub why: String,
}

/// A named precondition of a membership change or a restart, evaluated for one member.
pub(super) struct Guard {
    name: &'static str,
    reason: Reason,
    check: fn(&Facts, MemberId) -> (bool, String),
}

const MEMBERSHIP_KNOWN: Guard = Guard {
    name: "membership-known",
    reason: Reason::Unreachable,
    check: membership_known,
};
const SETTLED: Guard = Guard {
    name: "settled",
    reason: Reason::Unreachable,
    check: settled,
};
const QUORUM_PRESENT: Guard = Guard {
    name: "quorum-present",
    reason: Reason::QuorumLost,
    check: quorum_present,
};
const QUORUM_WITHOUT: Guard = Guard {
    name: "quorum-without",
    reason: Reason::WouldLoseQuorum,
    check: quorum_without,
};
const LAST_TWO_ALIVE: Guard = Guard {
    name: "last-two-alive",
    reason: Reason::WouldLoseQuorum,
    check: last_two_alive,
};
const SURVIVOR_LEADS: Guard = Guard {
    name: "survivor-leads",
    reason: Reason::ScalingDown,
    check: survivor_leads,
};
const NO_LEARNER: Guard = Guard {
    name: "no-learner",
    reason: Reason::ScalingUp,
    check: no_learner,
};
const CAUGHT_UP: Guard = Guard {
    name: "caught-up",
    reason: Reason::ScalingUp,
    check: caught_up,
};
const QUORUM_WITH: Guard = Guard {
    name: "quorum-with",
    reason: Reason::WouldLoseQuorum,
    check: quorum_with,
};

const BUDGET_RAISED: Guard = Guard {
    name: "budget-raised",
    reason: Reason::ScalingUp,
    check: budget_raised,
};
const QUORUM_WHILE_STOPPED: Guard = Guard {
    name: "quorum-while-stopped",
    reason: Reason::WouldLoseQuorum,
    check: quorum_while_stopped,
};
const LEFT_SERVICES: Guard = Guard {
    name: "left-services",
    reason: Reason::Draining,
    check: clients::has_left_services,
};

pub(super) const ADD_LEARNER: &[Guard] = &[MEMBERSHIP_KNOWN, SETTLED, QUORUM_PRESENT, NO_LEARNER];
pub(super) const PROMOTE: &[Guard] = &[
    MEMBERSHIP_KNOWN,
    SETTLED,
    QUORUM_PRESENT,
    CAUGHT_UP,
    QUORUM_WITH,
    BUDGET_RAISED,
];
/// The preconditions for choosing a voter to remove.
pub(super) const CHOOSE_VICTIM: &[Guard] = &[
    MEMBERSHIP_KNOWN,
    QUORUM_PRESENT,
    QUORUM_WITHOUT,
    LAST_TWO_ALIVE,
];
pub(super) const REMOVE_VOTER: &[Guard] = &[
    MEMBERSHIP_KNOWN,
    SETTLED,
    QUORUM_PRESENT,
    QUORUM_WITHOUT,
    LAST_TWO_ALIVE,
    SURVIVOR_LEADS,
    LEFT_SERVICES,
];
/// The preconditions for restarting a serving voter.
pub(super) const STOP: &[Guard] = &[MEMBERSHIP_KNOWN, SETTLED, QUORUM_WHILE_STOPPED];
/// The preconditions for removing a learner. It has no vote, but the change needs a quorum.
pub(super) const REMOVE_LEARNER: &[Guard] = &[MEMBERSHIP_KNOWN, SETTLED, QUORUM_PRESENT];

/// Evaluates the guards in order, records each verdict, and stops at the first failure.
pub(super) fn pass(
    gate: &[Guard],
    facts: &Facts,
    target: MemberId,
    verdicts: &mut Vec<Verdict>,
) -> Result<(), Note> {
    for guard in gate {
        let (passed, why) = (guard.check)(facts, target);
        verdicts.push(Verdict {
            guard: guard.name,
            passed,
            why: why.clone(),
        });
        if !passed {
            return Err(note(guard.reason, why));
        }
    }
    Ok(())
}

fn membership_known(facts: &Facts, _: MemberId) -> (bool, String) {
    match facts.membership {
        Some(membership) => (true, format!("config index {}", membership.config_index)),
        None => (false, facts.unread()),
    }
}

fn settled(facts: &Facts, _: MemberId) -> (bool, String) {
    match facts.membership {
        Some(membership) if !membership.changing => (true, "no change in flight".to_owned()),
        _ => (
            false,
            "Another membership change is in progress.".to_owned(),
        ),
    }
}

fn quorum_present(facts: &Facts, _: MemberId) -> (bool, String) {
    let alive = facts.healthy.len();
    let needed = quorum(facts.voters.len());
    let voters = facts.voters.len();
    if alive >= needed && voters > 0 {
        (
            true,
            format!("{alive} of {voters} voters are healthy, {needed} needed"),
        )
    } else {
        (
            false,
            format!("{alive} of {voters} voters are healthy and {needed} are needed."),
        )
    }
}

/// Checks that the healthy voters form a quorum of the configuration without `target` (H22).
fn quorum_without(facts: &Facts, target: MemberId) -> (bool, String) {
    let alive = facts.healthy.iter().filter(|id| **id != target).count();
    let voters = facts.voters.iter().filter(|id| **id != target).count();
    let needed = quorum(voters);
    if alive >= needed && voters > 0 {
        (
            true,
            format!(
                "without member {target}, {alive} of {voters} voters are healthy, {needed} needed"
            ),
        )
    } else {
        let why = format!(
            "Without member {target}, {alive} of {voters} voters would be healthy and {needed} are needed."
        );
        (false, why)
    }
}

/// Checks that the other voters keep a quorum while `target` is stopped (H36). That is impossible
/// with one or two voters. All must then be healthy, and service is interrupted.
fn quorum_while_stopped(facts: &Facts, target: MemberId) -> (bool, String) {
    let voters = facts.voters.len();
    let others = facts.healthy.iter().filter(|id| **id != target).count();
    let needed = quorum(voters);

    if voters <= 2 {
        let all_healthy = facts.healthy.len() == voters && voters > 0;
        let why = if all_healthy {
            format!("all {voters} voters are healthy; there is no redundancy")
        } else {
            let alive = facts.healthy.len();
            format!("{alive} of {voters} voters are healthy; all must be before one is stopped.")
        };
        return (all_healthy, why);
    }

    if others >= needed {
        (
            true,
            format!(
                "while member {target} is stopped, {others} of {voters} serve, {needed} needed"
            ),
        )
    } else {
        let why = format!(
            "While member {target} is stopped, {others} of {voters} voters would serve and {needed} \
             are needed."
        );
        (false, why)
    }
}

/// Checks that both voters of a two-voter cluster are healthy, or a removal may never commit (H24).
fn last_two_alive(facts: &Facts, _: MemberId) -> (bool, String) {
    let alive = facts.healthy.len();
    if facts.voters.len() != 2 {
        (true, format!("{} voters", facts.voters.len()))
    } else if alive == 2 {
        (true, "both voters are healthy".to_owned())
    } else {
        (
            false,
            format!("Scaling from 2 to 1 requires 2 healthy voters, but there is {alive}."),
        )
    }
}

fn survivor_leads(facts: &Facts, target: MemberId) -> (bool, String) {
    let leader = facts.membership.and_then(|membership| membership.leader);
    if facts.voters.len() != 2 {
        (true, format!("{} voters", facts.voters.len()))
    } else if leader.is_some_and(|leader| leader != target) {
        (true, "the survivor leads".to_owned())
    } else {
        (
            false,
            format!(
                "Scaling from 2 to 1 requires the remaining member to be the leader, not \
                member {target}."
            ),
        )
    }
}

fn no_learner(facts: &Facts, _: MemberId) -> (bool, String) {
    match facts.learners.first() {
        None => (true, "no learner".to_owned()),
        Some(learner) => (
            false,
            format!(
                "Member {learner} is still a learner, and only one learner is allowed at a time."
            ),
        ),
    }
}

fn caught_up(facts: &Facts, target: MemberId) -> (bool, String) {
    match facts.member(target) {
        Some(member) if member.caught_up && member.in_contact => {
            (true, format!("member {target} has caught up"))
        }
        Some(member) => (
            false,
            format!(
                "Member {target} is catching up; it is {} entries behind.",
                member.lag
            ),
        ),
        None => (false, format!("Member {target} is not in the membership.")),
    }
}

/// Checks that the disruption budget was raised, so that a drain cannot break the new quorum (H38).
fn budget_raised(facts: &Facts, _: MemberId) -> (bool, String) {
    match facts.observed.budget_due {
        false => (true, "the disruption budget protects the quorum".to_owned()),
        true => (
            false,
            "The PodDisruptionBudget must be raised before another voter is added.".to_owned(),
        ),
    }
}

/// Checks that the healthy voters form a quorum once `target` is promoted. It counts as healthy,
/// because `CAUGHT_UP` precedes this guard.
fn quorum_with(facts: &Facts, target: MemberId) -> (bool, String) {
    let alive = facts.healthy.len() + 1;
    let voters = facts.voters.len() + 1;
    let needed = quorum(voters);
    if alive >= needed {
        (
            true,
            format!(
                "with member {target}, {alive} of {voters} voters are healthy, {needed} needed"
            ),
        )
    } else {
        let why = format!(
            "With member {target}, {alive} of {voters} voters would be healthy and {needed} are needed."
        );
        (false, why)
    }
}
