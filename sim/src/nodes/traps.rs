//! Faults that are triggered by file access.
//!
//! A disk fails or loses power just after a node starts an operation on a particular file. Faults
//! at random times would almost always hit an append to the WAL.

use super::machine::Machine;
use super::world::{POLL_MS, World, sleep_ms};
use crate::mixture::one_of;
use quorate_base::env::sim::{Fault, Tape};
use std::sync::Arc;

/// The path substrings of the files whose access can trigger an injected disk fault.
const TARGETS: [&str; 6] = ["identity", "peers", ".wal", ".rev", "MANIFEST", "incoming"];

#[derive(Debug)]
pub struct Trap {
    target: &'static str,
    /// The number of opens, renames, links or removals of matching files before the fault occurs.
    spared: u64,
    effect: Effect,
}

#[derive(Clone, Copy, Debug)]
enum Effect {
    Error(Fault),
    /// The machine loses power after this many more disk operations.
    Stop(u64),
}

/// Fails a read of the next file of the WAL that is opened.
const LOG_READ: Trap = Trap {
    target: ".wal",
    spared: 0,
    effect: Effect::Error(Fault::ReadFails(0)),
};

fn draw(tape: &mut Tape) -> Trap {
    let effect = match tape.below(6) {
        0 => Effect::Error(Fault::SyncFails),
        1 => Effect::Error(Fault::WriteFails),
        2 => Effect::Error(Fault::ReadFails(tape.below(3))),
        _ => Effect::Stop(tape.below(10)),
    };
    Trap {
        target: one_of(tape, &TARGETS),
        spared: tape.below(6),
        effect,
    }
}

/// Repeatedly arms a disk fault that triggers when the machine accesses a certain file.
pub fn set(world: &World, machine: &Arc<Machine>, tape: &mut Tape) {
    while world.has_faults() {
        let trap = match world.options.traps_log_reads {
            true => LOG_READ,
            false => draw(tape),
        };
        let effect = trap.effect;
        *machine.trap.lock() = Some(trap);
        let until_ms = world.now_ms() + 10_000;
        while machine.trap.lock().is_some() && world.now_ms() < until_ms && world.has_faults() {
            sleep_ms(POLL_MS);
        }
        if machine.trap.lock().take().is_none() {
            world.summary.lock().faults += 1;
            world.pause(tape, 1000);
            if let Effect::Stop(_) = effect {
                machine.lose_power();
            }
        }
    }
    machine.disk.forget_faults();
}

/// Triggers the armed disk fault if it is due. Called before a node accesses the file at `path`.
pub fn touch(machine: &Machine, path: &str) {
    let sprung = machine.trap.lock().take_if(|trap| {
        // Injecting a fault must not reactivate the disk of a machine that has lost power.
        let is_target = path.contains(trap.target) && machine.runs() && !machine.disk.has_failed();
        let springs = is_target && trap.spared == 0;
        trap.spared = trap.spared.saturating_sub(u64::from(is_target));
        springs
    });
    let Some(Trap { effect, .. }) = sprung else {
        return;
    };
    machine.note(&format!("accesses {path}, which triggers {effect:?}"));
    match effect {
        // Inject one error at a time, because two consecutive failures count as damage.
        Effect::Error(_) if machine.disk.has_fault() => {}
        Effect::Error(fault) => machine.disk.inject(fault),
        Effect::Stop(operations) => machine.disk.stop_after(operations),
    }
}
