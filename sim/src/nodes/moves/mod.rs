//! Two clusters whose keyspaces move between them or change their routes, under all faults.
//!
//! Each cluster is a [`World`] with its own machines, faults and administrator. `administrators`
//! runs the production mover and route planner, `writers` checks what tenants observe, and
//! `passwords` checks their credentials.

mod administrators;
mod passwords;
mod writers;

use super::machine::Machine;
use super::permissions::{self, caller};
use super::world::{Stage, World};
use super::{CALM_MS, HEALING_MS_MAX, Summary, admin, faults, upgrades};
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_kv::{Compact, Revision};
use quorate_node::client::Terms;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The keyspaces that move between clusters. Their key ranges are adjacent, to test the boundary.
const MOVED: [&str; 2] = ["t", "t0"];
/// The keyspace with a partition in each cluster.
const ROUTED: &str = "r";

type Pair = [Arc<World>; 2];

pub fn history(worlds: &Pair) -> Result<Summary, Violation> {
    for world in worlds {
        upgrades::start(world);
        admin::start(world);
        for machine in &world.machines {
            *machine.caller.lock() = caller("root");
        }
        world.spawn(|world, tape| _ = permissions::enable(world, tape));
        world.spawn(compact);
        faults::start(world);
    }
    administrators::start(worlds);
    passwords::start(worlds);
    let writers = writers::start(worlds);
    let first = &worlds[0];
    first.run_for(10 * first.options.ticks)?;
    worlds.iter().for_each(|it| it.enter(Stage::Healing));
    first.run_for(CALM_MS)?;
    worlds.iter().for_each(|it| it.enter(Stage::Quiet));
    first.observer.skip_repeats();
    first.eventually(HEALING_MS_MAX, || {
        worlds.iter().try_for_each(|it| has_healed(it))
    })?;
    for name in MOVED {
        first.eventually(HEALING_MS_MAX, || administrators::settle(worlds, name))?;
    }
    first.eventually(HEALING_MS_MAX, || administrators::settle_routes(worlds))?;
    for writer in &writers {
        let writer = RefCell::new(writer.lock().take().expect("every writer has ended"));
        first.eventually(HEALING_MS_MAX, || writer.borrow_mut().finish(worlds))?;
    }
    if first.options.has_abandon_drill {
        administrators::abandon(worlds, MOVED[0])?;
        first.eventually(HEALING_MS_MAX, || administrators::settle(worlds, MOVED[0]))?;
    }
    let mut summary = *first.summary.lock();
    summary.faults += worlds[1].summary.lock().faults;
    Ok(Summary {
        hash: first.threads.hash(),
        seconds: first.now_ms() / 1000,
        ..summary
    })
}

fn has_healed(world: &World) -> Result<(), Violation> {
    let is_idle = world.actors.load(Ordering::Relaxed) == 0;
    ensure(is_idle, "requests-end", || {
        "a request is still pending".into()
    })?;
    admin::has_settled(world)
}

/// Compacts close to the latest revision, which can remove revisions that a keyspace move needs.
fn compact(world: &World, tape: &mut Tape) {
    while world.pause(tape, 4000) {
        let machine = world.any_machine(tape);
        let Some(reader) = machine
            .reader()
            .filter(|_| tape.chance(world.options.compactions))
        else {
            continue;
        };
        let compact = Compact {
            revision: Revision(reader.revision().0 - tape.below(5).cast_signed()),
            physical: false,
        };
        drop(reader);
        machine.ask(move |client| async move {
            client.call(Terms::default()).compact(compact).await.is_ok()
        });
    }
}

/// Picks a machine that knows a leader, so that few calls wait for their timeout.
fn any_serving(world: &World, tape: &mut Tape) -> Option<Arc<Machine>> {
    let serves = |machine: &&Arc<Machine>| machine.status().is_some_and(|it| it.leader != 0);
    tape.pick(&Vec::from_iter(
        world.machines.iter().filter(serves).cloned(),
    ))
    .cloned()
}
