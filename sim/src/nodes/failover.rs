//! Tests fast failover: makes followers falsely suspect their leader, and kills leaders.
//!
//! During the faults, links flap, and some reject new connections as a firewall would. After
//! healing, a drill checks the two promises that need an otherwise healthy cluster.

use super::clients;
use super::history::Request;
use super::machine::Machine;
use super::world::{World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use std::sync::Arc;

/// The longest allowed write outage after the leader is killed. It is below the election timeout of
/// 1,000 ms, so only fast failover can meet it.
const GAP_MS_MAX: u64 = 850;
/// The longest disk sync with which even a split vote resolves within `GAP_MS_MAX`.
const SYNC_US_MAX: u64 = 10_000;
const DRILL_FLAPS: usize = 10;
/// How long the failover test waits for links and followers to recover from earlier faults.
const SETTLE_MS: u64 = 3000;

/// Resets the connections of one machine again and again, until the faults end.
pub fn flap(world: &World, tape: &mut Tape) {
    while world.pause(tape, world.options.flaps_ms) {
        world.summary.lock().faults += 1;
        let leader = leader(world).filter(|_| tape.chance(700));
        let victim = leader.unwrap_or_else(|| Arc::clone(world.any_machine(tape)));
        let side = tape.below(1 << world.machines.len());
        let rejects = tape.chance(600);
        // Never cut a machine off from itself.
        let side = side & !(1 << victim.number);
        let is_inside = |machine: &&Arc<Machine>| (side >> machine.number) & 1 == 1;
        for _ in 0..tape.between(1, 10) {
            for other in world.machines.iter().filter(is_inside) {
                break_link(world, other, &victim, rejects);
            }
            world.pause(tape, 300);
            world.network.accept_all();
            if !world.pause(tape, 100) {
                break;
            }
        }
    }
}

fn break_link(world: &World, from: &Machine, to: &Machine, rejects: bool) {
    let how = if rejects { " and rejected" } else { "" };
    let note = || format!("network: {}->{} is reset{how}", from.name, to.name);
    world.observer.note(note);
    if rejects {
        world.network.reject(from.address, to.address);
    }
    world.network.reset_between(from.address, to.address);
}

pub fn leader(world: &World) -> Option<Arc<Machine>> {
    let leads = |machine: &&Arc<Machine>| {
        let status = machine.status();
        status.is_some_and(|status| status.leader != 0 && status.leader == status.member_id)
    };
    world.machines.iter().find(leads).cloned()
}

/// Breaks the link to one follower, which must not depose the leader. Then kills the leader, which
/// must be replaced before the election timeout.
pub fn drill(world: &Arc<World>) -> Result<(), Violation> {
    // Reset all connections: a corrupted frame length can stall an idle one for a minute.
    world.network.reset();
    world.run_for(SETTLE_MS)?;
    let voters = world.voters();
    // Skip the test if a disk is damaged, because a repair can change the leader or block a vote.
    let is_intact = voters.iter().all(|(_, machine)| !machine.may_be_damaged());
    let Some(leader) = leader(world).filter(|_| voters.len() >= 3 && is_intact) else {
        return Ok(());
    };
    let mut followers = Vec::from_iter(voters.into_iter().map(|(_, machine)| machine));
    followers.retain(|it| it.number != leader.number);
    let mut tape = Tape::new(world.random());
    let follower = tape.pick(&followers).expect("there are three voters");
    let term = || leader.status().map(|status| (status.term, status.leader));
    let before = term();
    for _ in 0..DRILL_FLAPS {
        break_link(world, follower, &leader, tape.chance(700));
        put(world, &leader);
        sleep_ms(tape.between(1, 300));
        world.network.accept_all();
        sleep_ms(tape.between(1, 300));
    }
    world.run_for(SETTLE_MS)?;
    ensure(term() == before, "leader-stays", || {
        format!("a broken link to {} deposed the leader", follower.name)
    })?;
    if world.options.sync_us > SYNC_US_MAX {
        return Ok(());
    }
    // Kill the leader during a write, so that the followers' logs can differ.
    let value = format!("killed-{}+0", world.calls.lock().len());
    let through = Arc::clone(tape.pick(&followers).expect("there are three voters"));
    world.spawn(move |world, _| {
        let answer = clients::call(world, &through, put_of(value));
        let what = || format!("a write in flight was not retried at the new leader: {answer:?}");
        (world.observer).ensure(answer.is_success(), "fails-over", what);
    });
    sleep_ms(tape.below(3 * world.options.latency_us / 1000 + 2));
    leader.kill();
    let killed_ms = world.now_ms();
    let is_written = put(world, follower);
    let gap_ms = world.now_ms() - killed_ms;
    ensure(is_written && gap_ms <= GAP_MS_MAX, "fails-over", || {
        format!("a write took {gap_ms} ms after the leader was killed; succeeded: {is_written}")
    })
}

fn put_of(value: String) -> Request {
    Request::Put {
        keys: vec!["k0".to_owned()],
        value,
        reading: 0,
    }
}

fn put(world: &World, machine: &Machine) -> bool {
    let value = format!("drill-{}+0", world.calls.lock().len());
    clients::call(world, machine, put_of(value)).is_success()
}
