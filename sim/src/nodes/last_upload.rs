//! Shuts the healed cluster down, and checks the last upload of the member that stops last.
//!
//! That member has no quorum, and no later leader can upload for it. The archive must still have
//! every write that it has acknowledged.

use super::backups::{Backups, await_backup};
use super::clients::write_key;
use super::machine::Machine;
use super::world::World;
use crate::violation::{Violation, ensure};
use quorate_backup::{Target, TimelineName};
use quorate_base::env::sim::Tape;

/// How long a member needs to apply the messages that were in flight when its peers were killed.
const IN_FLIGHT_MS: u64 = 300;

pub fn drill(world: &World, backups: &Backups) -> Result<(), Violation> {
    let voters = world.voters();
    let tape = &mut Tape::new(world.random());
    let (_, last) = tape.pick(&voters).expect("the cluster has voters");
    await_backup(world, last)?;
    let timeline = backups.newest_timeline()?.name;
    let revision = write_key(world, last)?;
    shut_down(world, backups, last, timeline, revision)
}

/// Kills the other members, stops `last` gracefully, and checks that the archive has `revision`.
/// The members then restart.
pub fn shut_down(
    world: &World,
    backups: &Backups,
    last: &Machine,
    timeline: TimelineName,
    revision: u64,
) -> Result<(), Violation> {
    // Without a program, a machine's supervisor starts nothing.
    let machines = world.machines.iter();
    let programs = Vec::from_iter(machines.map(|machine| machine.program.lock().take()));
    let mut has_peers = false;
    for (_, other) in world.members() {
        if other.number != last.number {
            other.kill();
            has_peers = true;
        }
    }
    if has_peers {
        world.run_for(IN_FLIGHT_MS)?;
    }
    let handle = last.handle();
    last.terminate();
    // The last upload only continues a timeline. It cannot complete one that has just been started.
    // The record is read after the stop, because a slow disk can commit that start during the stop.
    let record = handle.and_then(|handle| handle.backup_record());
    let is_replaced = record.is_some_and(|text| !text.contains(&format!("timeline={timeline}")));
    if !is_replaced {
        let restored = backups.restore_copy(world, Target::End)?.point;
        ensure(restored.revision >= revision, "last-upload", || {
            format!(
                "{} has stopped after revision {revision}, but the archive ends at {restored}",
                last.name
            )
        })?;
    }
    for (machine, program) in world.machines.iter().zip(programs) {
        *machine.program.lock() = program;
    }
    Ok(())
}
