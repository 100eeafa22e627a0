//! Restarts a process that has exited, but only on its own volume.
//!
//! This rule never waits for an operation, because the operation may be waiting for the dead voter.
//! A member whose volume is missing or has another owner is left to `replace`.

use super::{Decision, Facts, Reason, Step, Verdict, note};
use crate::ids::Slot;
use crate::observed::{Death, InstanceView, LifeState, Seen};

/// The restart delay after two consecutive failures, in milliseconds. It doubles with each failure.
const PAUSE_MS: i64 = 1_000;
/// The longest delay before a restart, in milliseconds. A rejected data directory always gets it.
const PAUSE_MS_MAX: i64 = 30_000;

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let Seen::Known(slots) = &facts.observed.slots else {
        return Decision::Pass;
    };

    let count = slots.count.unwrap_or(0);
    let mut waiting = None;
    for (slot, life) in slots.lives.range(..Slot(count)) {
        let LifeState::Dead(death) = &life.state else {
            continue;
        };
        if !has_own_volume(facts, *slot) {
            continue;
        }

        if facts.observed.now >= death.since.plus(pause_ms(death)) {
            return Decision::Act(Step::RestartSlot {
                slot: *slot,
                uid: life.uid.clone(),
            });
        }
        // The backoff of one process must not delay the restart of another.
        waiting.get_or_insert_with(|| await_backoff(life, death));
    }

    waiting.unwrap_or(Decision::Pass)
}

fn await_backoff(life: &InstanceView, death: &Death) -> Decision {
    let times = death.failures;
    Decision::Wait(note(
        Reason::CrashLooping,
        format!(
            "{} exited with {}, {times} times in a row. Check its log. It will be restarted \
             after a backoff.",
            life.label, death.exit
        ),
    ))
}

/// Returns the delay before a restart. The first restart has no delay.
fn pause_ms(death: &Death) -> i64 {
    match death.failures {
        _ if death.data_refused => PAUSE_MS_MAX,
        0 | 1 => 0,
        failures => PAUSE_MS
            .saturating_mul(1 << (failures - 2).min(10))
            .min(PAUSE_MS_MAX),
    }
}

/// Returns whether the volume at this ordinal belongs to a current or joining member there.
///
/// A volume without a recorded owner also qualifies. Only its node can report whether it is empty,
/// and a node that starts on foreign data does not change it.
fn has_own_volume(facts: &Facts, slot: Slot) -> bool {
    let Ok(Some(volume)) = facts.volume(slot) else {
        return false;
    };
    let Some(stamp) = &volume.stamp else {
        return !volume.deleting;
    };

    let newcomer = facts.operation().and_then(|operation| operation.newcomer());
    let ours = Some(stamp.cluster_uuid) == facts.cluster() && stamp.slot == slot;
    let is_joining = newcomer.is_some_and(|newcomer| newcomer.member == stamp.member);
    let belongs = facts.membership.is_none() || facts.member(stamp.member).is_some() || is_joining;
    ours && belongs && !volume.deleting
}
