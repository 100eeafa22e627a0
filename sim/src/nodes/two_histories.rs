//! The drill that returns a quorum to old images, while the other voters keep the later history.
//!
//! The writes in between are lost, which nothing can prevent. But once the two sides are in
//! contact, the members that serve must agree, and the quorum must continue.

use super::clients;
use super::history::{Answer, Request};
use super::machine::Machine;
use super::old_image::isolate;
use super::rot::{is_intact, write};
use super::world::World;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_member::Phase;
use quorate_raft::mark;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How long the members may take to find their difference and to settle it.
const SETTLE_MS_MAX: u64 = 60_000;

/// Creates two histories. The cluster is unusable for other checks afterward.
pub fn drill(world: &World) -> Result<(), Violation> {
    let tape = &mut Tape::new(world.random());
    let voters = Vec::from_iter(world.voters().into_iter().map(|(_, machine)| machine));
    if voters.len() < 3 || voters.iter().any(|machine| machine.may_be_damaged()) {
        return Ok(());
    }
    let (quorum, rest) = voters.split_at(voters.len() / 2 + 1);
    world.is_admin_paused.store(true, Ordering::Relaxed);
    world.observer.allow_divergence();
    world.observer.show_repeats();

    is_intact(world)?;
    let images = Vec::from_iter(quorum.iter().map(|machine| machine.disk.image()));
    // The quorum reuses the terms of any elections in the lost history.
    for _ in 0..tape.below(4) {
        let at = tape.below(voters.len() as u64) as usize;
        isolate(world, &voters[at]);
        write(world, &voters[(at + 1) % voters.len()], 0)?;
        world.network.heal();
    }
    write_some(world, &rest[0], tape)?;
    is_intact(world)?;

    for machine in &voters {
        machine.harm.lock().is_damaged = true;
    }
    for machine in rest {
        isolate(world, machine);
        if tape.chance(500) {
            machine.kill();
        }
    }
    for (machine, image) in quorum.iter().zip(&images) {
        machine.kill();
        machine.note("has its disk restored from an old image");
        machine.disk.restore(image);
    }
    write_some(world, &quorum[0], tape)?;
    quorum
        .iter()
        .try_for_each(|it| write(world, it, 0).map(drop))?;

    world.network.heal();
    world.eventually(SETTLE_MS_MAX, || has_one_history(world, &voters))?;
    for machine in &voters {
        machine.lose_power();
    }
    world.eventually(SETTLE_MS_MAX, || has_one_history(world, &voters))
}

fn write_some(world: &World, machine: &Machine, tape: &mut Tape) -> Result<(), Violation> {
    (0..tape.between(1, 30)).try_for_each(|_| write(world, machine, 0).map(drop))
}

/// Checks that a quorum serves the same values, and that every other member has stopped for good.
fn has_one_history(world: &World, voters: &[Arc<Machine>]) -> Result<(), Violation> {
    let has_stopped = |machine: &&Arc<Machine>| {
        machine.phase() == Some(Phase::Stale) && machine.damage().is_some()
    };
    let (stopped, serving): (Vec<_>, Vec<_>) = voters.iter().partition(has_stopped);
    mark!(
        "image: a member with another history stops",
        !stopped.is_empty()
    );

    let read = |machine: &Machine, is_serializable| {
        clients::call(world, machine, Request::read_all(0, is_serializable))
    };
    let digest = |machine: &Machine| {
        let reader = machine
            .reader()
            .filter(|_| read(machine, false).is_success())?;
        Some(reader.hash_kv(quorate_kv::Revision(0)).ok()?.hash)
    };
    let hashes = Vec::from_iter(serving.iter().map(|machine| digest(machine)));
    let agree = hashes
        .iter()
        .all(|hash| hash.is_some() && *hash == hashes[0]);
    ensure(
        agree && 2 * serving.len() > voters.len(),
        "one-history",
        || {
            format!(
                "{} members have stopped, and the others serve {hashes:?}",
                stopped.len()
            )
        },
    )?;

    let answers = |machine: &&Arc<Machine>| matches!(read(machine, true), Answer::Read { .. });
    ensure(!stopped.iter().any(answers), "one-history", || {
        "a member serves although it has stopped".to_owned()
    })
}
