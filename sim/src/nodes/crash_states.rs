//! Tests recovery from crashes at consecutive syncs.
//!
//! It records a disk before each sync in a series. It then recovers, on machines outside the
//! cluster, the states that a power loss could have left at those moments.

use super::machine::Machine;
use super::world::{POLL_MS, World, sleep_ms};
use quorate_base::env::Rng;
use quorate_base::env::sim::Tape;
use quorate_member::Phase;
use std::sync::Arc;

/// The number of consecutive syncs that are recorded.
const SYNCS: usize = 16;
/// The most crash states tested per sync. If there are more, a random sample is used.
const STATES_MAX: u64 = 18;
/// The time allowed for startup on a disk without latency, in milliseconds.
const START_MS: u64 = 30;

#[derive(Default)]
pub struct Recording {
    syncs_left: usize,
    /// A copy of the machine before each sync, with the last committed index that was durable on
    /// it.
    moments: Vec<(Arc<Machine>, u64)>,
}

/// Called when the disk of a machine is about to sync something.
pub fn record(machine: &Machine) {
    let mut recording = machine.recording.lock();
    if recording.syncs_left == 0 || machine.may_be_damaged() || !machine.runs() {
        return;
    }
    recording.syncs_left -= 1;
    let seed = machine.threads.now_ns();
    let status = machine.status();
    let promised = status.map_or(0, |status| status.commit.min(status.durable));
    let fork = machine.fork(machine.disk.fork(seed), seed);
    recording.moments.push((fork, promised));
}

/// Records a series of syncs on one machine, and checks recovery from their crash states.
pub fn enumerate(world: &World, tape: &mut Tape) {
    let machine = world.any_machine(tape);
    world.pause(tape, 8 * world.options.ticks);
    if tape.chance(500) {
        // Restart the machine first, so that the recorded syncs are from recovery or catch-up.
        machine.lose_power();
        while world.has_faults() && !machine.runs() {
            sleep_ms(1);
        }
        world.pause(tape, 100 + world.options.sync_us / 30);
    }
    machine.recording.lock().syncs_left = SYNCS;
    while world.has_faults() && machine.recording.lock().syncs_left > 0 {
        sleep_ms(POLL_MS);
    }
    let recording = std::mem::take(&mut *machine.recording.lock());
    for (moment, promised) in recording.moments {
        moment.restore_device(&world.options);
        for disk in moment.disk.crash_states(STATES_MAX) {
            world.summary.lock().crash_states += 1;
            recover(world, &moment.fork(disk, tape.next_u64()), promised, tape);
        }
    }
}

fn recover(world: &World, machine: &Arc<Machine>, promised: u64, tape: &mut Tape) {
    // Recovery may be interrupted too, any number of times.
    while tape.chance(200) {
        machine.disk.stop_after(tape.below(30));
        machine.start();
        sleep_ms(START_MS);
        machine.lose_power();
    }
    machine.start();
    sleep_ms(START_MS);
    super::faults::check_damage(world, machine);
    if let Some(status) = machine.status() {
        let has_left = matches!(status.phase, Phase::Removed | Phase::Fenced);
        let name = &machine.name;
        let last = status.last;
        let is_kept = last >= promised || has_left;
        world.observer.ensure(is_kept, "nothing-lost", || {
            format!("{name} had synced entry {promised}, but recovers only {last} entries")
        });
    }
    machine.kill();
}
