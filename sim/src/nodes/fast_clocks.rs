//! Sets a majority's clocks ahead in the healed cluster, and corrects them while clients wait for a
//! backup.
//!
//! The cluster trusts that majority, so its backup timeline ends in the future. A write that is
//! appended to that timeline has no usable time. After the correction, only the last upload of a
//! member may append one.

use super::backups::{Backups, await_backup, check_target, request_backup};
use super::clients::write_key;
use super::last_upload;
use super::machine::Machine;
use super::world::{World, sleep_ms};
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_backup::{Target, TimelineName};
use quorate_base::env::sim::Tape;
use quorate_kv::CLOCK_TOLERANCE_MS;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Five minutes, an hour and a year. A restore treats errors of over ten minutes differently.
const AHEAD_MS: [u64; 3] = [300_000, 3_600_000, 31_536_000_000];
/// How long members may take to follow their clocks. Without a peer's confirmation, they need a
/// minute.
const FOLLOW_MS_MAX: u64 = 70_000;
/// The time in which every member has compared its clock with each peer's.
const COMPARE_MS: u64 = 1000;
/// The pause around a restored moment. A time that comes from a peer is only this accurate.
const MARGIN_MS: u64 = 100;

pub fn drill(world: &Arc<World>, backups: &Backups) -> Result<(), Violation> {
    let tape = &mut Tape::new(world.random());
    let machines = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
    let any = |tape: &mut Tape| Arc::clone(tape.pick(&machines).expect("the cluster has voters"));
    run_ahead(world, &machines, tape)?;
    let through = any(tape);
    write_key(world, &through)?;
    await_backup(world, &through)?;
    let misdated = misdated_timeline(world, backups)?;

    if tape.chance(700) {
        let waiting = any(tape);
        world.spawn(move |_, _| drop(request_backup(&waiting)));
        sleep_ms(tape.below(2 * MARGIN_MS));
    }
    let restarts = tape.chance(250);
    let term = highest_term(&machines) + u64::from(restarts);
    correct(world, &machines, restarts)?;
    let revision = write_key(world, &through)?;
    if machines.len() > 1 && tape.chance(200) {
        return last_upload::shut_down(world, backups, &through, misdated, revision);
    }
    await_backup(world, &through)?;
    // A leader that steps down also makes a last upload.
    if highest_term(&machines) == term {
        check_closed(backups, misdated, revision)?;
    }
    check_times_work(world, backups, &any(tape))
}

/// Sets the clocks of a majority ahead, and waits until all members use that time.
fn run_ahead(world: &World, machines: &[Arc<Machine>], tape: &mut Tape) -> Result<(), Violation> {
    // Reset all connections: a corrupted frame length can stall an idle one for a minute.
    world.network.reset();
    let ahead_ms = one_of(tape, &AHEAD_MS);
    let voters = machines.len() as u64;
    let first = tape.below(voters) as usize;
    let count = tape.between(voters / 2 + 1, voters) as usize;
    for machine in machines.iter().cycle().skip(first).take(count) {
        set_clock(machine, ahead_ms);
    }
    await_time(world, machines, ahead_ms, false)?;
    world.run_for(COMPARE_MS)
}

/// Corrects all clocks, and returns as soon as every member relies on the true time.
fn correct(world: &World, machines: &[Arc<Machine>], restarts: bool) -> Result<(), Violation> {
    for machine in machines {
        set_clock(machine, 0);
        if restarts {
            machine.kill();
        }
    }
    machines.iter().for_each(Machine::start);
    await_time(world, machines, 0, true)
}

fn set_clock(machine: &Machine, ahead_ms: u64) {
    machine.note(&format!("has a clock that is {ahead_ms} ms ahead"));
    let offset_ms = ahead_ms.cast_signed();
    machine.clock.ahead_ms.store(offset_ms, Ordering::Relaxed);
}

/// Waits until the time of every member is `ahead_ms` ahead of the true time.
fn await_time(
    world: &World,
    machines: &[Arc<Machine>],
    ahead_ms: u64,
    needs_settled: bool,
) -> Result<(), Violation> {
    let began_ms = world.now_ms();
    let follows = |machine: &Machine| {
        machine.time().is_some_and(|time| {
            time.unix_ms.abs_diff(world.unix_ms() + ahead_ms) <= CLOCK_TOLERANCE_MS
                && (time.is_settled || !needs_settled)
        })
    };
    while let Some(late) = machines.iter().find(|machine| !follows(machine)) {
        let waited_ms = world.now_ms() - began_ms;
        ensure(waited_ms < FOLLOW_MS_MAX, "follows-clocks", || {
            let time = late.time();
            format!("{} is not {ahead_ms} ms ahead: {time:?}", late.name)
        })?;
        // Poll often at first, so that the next write can race with an upload.
        world.run_for(1 + waited_ms / 20)?;
    }
    Ok(())
}

fn highest_term(machines: &[Arc<Machine>]) -> u64 {
    let statuses = machines.iter().filter_map(|machine| machine.status());
    statuses.map(|status| status.term).max().unwrap_or(0)
}

/// Returns the cluster's timeline, which must end in the future by now.
fn misdated_timeline(world: &World, backups: &Backups) -> Result<TimelineName, Violation> {
    let timeline = backups.newest_timeline()?;
    let (_, end_ms) = timeline.extent();
    let is_ahead = end_ms > world.unix_ms() + CLOCK_TOLERANCE_MS;
    ensure(is_ahead, "follows-clocks", || {
        format!("{} ends at {end_ms}, which is not ahead", timeline.name)
    })?;
    Ok(timeline.name)
}

/// Checks that `revision`, which was written after the correction, is only in a new timeline.
fn check_closed(backups: &Backups, misdated: TimelineName, revision: u64) -> Result<(), Violation> {
    let catalog = backups.catalog()?;
    let mut logs = catalog.get(misdated).into_iter().flat_map(|old| &old.logs);
    let is_closed = logs.all(|log| log.to.revision < revision);
    ensure(is_closed, "archive-dated", || {
        format!("revision {revision} was appended to {misdated}, which ends in the future")
    })
}

/// Checks that a moment between two new writes can be restored.
fn check_times_work(world: &World, backups: &Backups, through: &Machine) -> Result<(), Violation> {
    write_key(world, through)?;
    sleep_ms(MARGIN_MS);
    let target = Target::Time(world.unix_ms());
    sleep_ms(MARGIN_MS);
    write_key(world, through)?;
    await_backup(world, through)?;
    let restored = backups.restore_copy(world, target)?;
    check_target(world, target, restored.point.revision)
}
