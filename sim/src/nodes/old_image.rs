//! The drill that returns one voter to an old image of its disk.
//!
//! Often the voter is needed for the only quorum that has the later writes. Once the leader has
//! reached it, that leader is cut off. The check of all responses then shows any lost write.

use super::machine::Machine;
use super::rot::{compare_values, write};
use super::world::World;
use crate::violation::{Violation, ensure};
use quorate_base::env::Rng;
use quorate_base::env::sim::{SimDisk, Tape};
use quorate_member::{Phase, Role};
use quorate_raft::mark;
use std::sync::Arc;

/// How long an election, or the leader's first contact with a member, may take.
const CONTACT_MS_MAX: u64 = 60_000;
/// Members that can elect a leader have done so after this time.
const ELECTION_MS: u64 = 5000;

/// Returns a voter to an image. The caller waits until the cluster has healed.
pub fn drill(world: &World) -> Result<(), Violation> {
    let tape = &mut Tape::new(world.random());
    let mut others = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
    if others.len() < 3 || others.iter().any(|machine| machine.may_be_damaged()) {
        return Ok(());
    }
    let victim = others.swap_remove(tape.below(others.len() as u64) as usize);

    // A leader that is cut off keeps entries in its image which its successor replaces.
    isolate(world, &victim);
    compare_values(&victim);
    write(world, &others[0], 0)?;
    let image = victim.disk.fork(tape.next_u64());
    world.network.heal();

    let leader = await_follower(world, &victim, &others)?;
    others.retain(|machine| machine.number != leader.number);
    if tape.chance(700) {
        let minority = others.len().div_ceil(2);
        others[..minority].iter().for_each(|it| isolate(world, it));
    }
    for _ in 0..tape.between(1, 10) {
        write(world, &victim, tape.below(3000))?;
    }
    let acknowledged = victim.status().map_or(0, |status| status.applied);

    victim.kill();
    victim.harm.lock().is_damaged = true;
    revert(&victim, &image, tape.chance(300));
    victim.start();
    await_notice(world, &victim, acknowledged)?;

    world.network.heal();
    isolate(world, &leader);
    if tape.chance(500) {
        victim.lose_power();
    }
    world.run_for(ELECTION_MS)?;
    world.network.heal();
    Ok(())
}

/// Cuts every link of a machine.
pub fn isolate(world: &World, machine: &Machine) {
    machine.note("is cut off");
    for other in world
        .machines
        .iter()
        .filter(|it| it.number != machine.number)
    {
        world.network.cut(machine.address, other.address);
        world.network.cut(other.address, machine.address);
    }
}

/// Waits until `follower` has caught up with one of the `others`, and returns that leader.
fn await_follower(
    world: &World,
    follower: &Machine,
    others: &[Arc<Machine>],
) -> Result<Arc<Machine>, Violation> {
    write(world, follower, 0)?;

    let leads =
        |machine: &&Arc<Machine>| machine.status().is_some_and(|it| it.role == Role::Leader);
    Ok(Arc::clone(others.iter().find(leads).unwrap_or(&others[0])))
}

/// Restores the image, or only its write-ahead log, as if that had a volume of its own.
fn revert(machine: &Machine, image: &SimDisk, is_only_wal: bool) {
    let wal_of = |disk: &SimDisk| {
        let files = disk.files().into_iter();
        Vec::from_iter(files.filter(|file| file.starts_with("wal/")))
    };

    if is_only_wal && wal_of(image) == wal_of(&machine.disk) {
        mark!("image: only the write-ahead log returns");
        machine.note("has its write-ahead log restored from an old image");
        for file in wal_of(image) {
            machine.disk.overwrite(&file, image.bytes(&file));
        }
    } else {
        mark!("image: the whole disk returns");
        machine.note("has its disk restored from an old image");
        machine.disk.restore(&image.image());
    }
}

/// Waits until a member knows of its loss, or has the entries up to `acknowledged` on disk again.
fn await_notice(world: &World, machine: &Machine, acknowledged: u64) -> Result<(), Violation> {
    world.eventually(CONTACT_MS_MAX, || {
        let status = machine.status();
        let is_safe = status.as_ref().is_some_and(|status| {
            status.phase == Phase::Repairing || status.applied.min(status.durable) >= acknowledged
        });
        ensure(is_safe, "notices-loss", || {
            format!("{} neither repairs its log nor catches up", machine.name)
        })
    })
}
