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

/// The length of a run.
const SYNCS: usize = 16;
/// Of a moment with more states than this, so many are drawn.
const STATES_MAX: u64 = 18;
/// Time enough for a start on a disk that takes none.
const START_MS: u64 = 30;

#[derive(Default)]
pub struct Recording {
    syncs_left: usize,
    /// The machine at each moment, and the last committed entry that it had promised to keep.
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

/// Records one run on one machine, and checks it.
pub fn enumerate(world: &World, tape: &mut Tape) {
    let machine = world.any_machine(tape);
    world.pause(tape, 8 * world.options.ticks);
    if tape.chance(500) {
        // The run is then one of recovery, or of catching up.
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
    // Recovery may be cut off as well, any number of times.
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
        let (name, last) = (&machine.name, status.last);
        let is_kept = last >= promised || has_left;
        world.observer.ensure(is_kept, "nothing-lost", || {
            format!("{name} had synced entry {promised}, but recovers only {last} entries")
        });
    }
    machine.kill();
}
