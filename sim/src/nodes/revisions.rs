//! Copies every revision of the store before allowing it to be compacted.

use super::clients::answer;
use super::history::{Answer, Request};
use super::machine::Machine;
use super::world::World;
use quorate_base::env::sim::Tape;
use quorate_kv::{Compact, Revision};
use quorate_node::client::Terms;

/// Copies a member's revisions after the last copied one, and returns the new last revision.
pub fn copy_from(world: &World, machine: &Machine) -> i64 {
    let last = || world.revisions.lock().len() as i64;
    let first = last() + 1;
    let new = machine.ask(move |client| async move {
        let mut new = Vec::new();
        for at in first.. {
            match answer(&client, Request::read_all(at, true)).await {
                Ok(Answer::Read { state, .. }) => new.push((at, state)),
                _ => break,
            }
        }
        new
    });
    world.revisions.lock().extend(new.into_iter().flatten());
    last()
}

/// Copies and compacts revisions until the fault phase ends.
pub fn follow(world: &World, tape: &mut Tape) {
    while world.pause(tape, 1000) {
        let machine = world.any_machine(tape);
        let last = copy_from(world, machine);
        if last > 1 && tape.chance(world.options.compactions) {
            let revision = tape.between(1, 2 * last.cast_unsigned()).cast_signed();
            compact(world, machine, revision.min(last));
        }
    }
}

/// Requests a compaction at a revision that has been copied.
pub fn compact(world: &World, machine: &Machine, revision: i64) {
    let compact = Compact {
        revision: Revision(revision),
        physical: false,
    };
    world.compactions.lock().insert(revision);

    // The compaction may fail if the revision is already compacted or there is no leader.
    machine.ask(move |client| async move {
        client.call(Terms::default()).compact(compact).await.is_ok()
    });
}
