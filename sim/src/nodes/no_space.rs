//! Raises the `NOSPACE` alarm in the healed cluster, and writes through every voter.
//!
//! Each member decides on its own whether to apply a write under the alarm, and all must agree.

use super::clients::{call, write_key};
use super::history::{Answer, Request};
use super::machine::Machine;
use super::revisions::copy_from;
use super::world::World;
use crate::violation::{Violation, ensure};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::{Alarm, AlarmKind};
use quorate_node::client::Terms;
use quorate_node::sim::errors;

/// How long a request is repeated, because an election may still be running.
const RETRIES_MS_MAX: u64 = 30_000;

/// Checks that plain puts fail, and that guarded updates succeed if the feature level allows them.
pub fn drill(world: &World) -> Result<(), Violation> {
    let voters = world.voters();
    // A repair can take a member out of service.
    let is_intact = !voters.iter().any(|(_, machine)| machine.may_be_damaged());
    let Some((_, first)) = voters.first().filter(|_| is_intact) else {
        return Ok(());
    };
    write_key(world, first)?;
    set_alarm(world, first, true)?;
    for (_, machine) in &voters {
        world.eventually(RETRIES_MS_MAX, || write(world, machine))?;
    }
    set_alarm(world, first, false)
}

fn set_alarm(world: &World, machine: &Machine, raised: bool) -> Result<(), Violation> {
    let alarm = Some(Alarm {
        kind: AlarmKind::NoSpace,
        member: 0,
    });
    world.eventually(RETRIES_MS_MAX, || {
        let result = machine.ask(move |client| async move {
            client.call(Terms::default()).set_alarm(alarm, raised).await
        });
        ensure(matches!(result, Some(Ok(_))), "serves", || {
            format!("{} responds to an alarm with {result:?}", machine.name)
        })
    })
}

fn write(world: &World, machine: &Machine) -> Result<(), Violation> {
    let key = "k0".to_owned();
    let value = || format!("full-{}+0", world.calls.lock().len());
    let modified = match call(world, machine, Request::read_all(0, false)) {
        Answer::Read { state, .. } => state.get(&key).map_or(0, |entry| entry.modified),
        _ => 0,
    };
    let put = Request::Put {
        keys: vec![key.clone()],
        value: value(),
        reading: 0,
    };
    let put = call(world, machine, put);
    let swap = Request::Swap {
        key,
        modified,
        value: value(),
    };
    let swap = call(world, machine, swap);
    copy_from(world, machine);
    let is_rejected = |answer: &Answer| matches!(answer, Answer::Refused(why) if *why == errors::NO_SPACE.message);
    let level = machine.reader().map(|it| it.members().feature_level);
    let is_swap_right = match level >= Some(FeatureLevel::GUARDED_UPDATES) {
        true => matches!(
            swap,
            Answer::Swapped {
                succeeded: true,
                ..
            }
        ),
        false => is_rejected(&swap),
    };
    ensure(is_rejected(&put) && is_swap_right, "serves", || {
        format!(
            "under NOSPACE, {} responds with {put:?} and {swap:?}",
            machine.name
        )
    })
}
