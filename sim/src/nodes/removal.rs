//! Removes a member from the healed cluster with etcd's plain call, which must succeed.
//!
//! The call usually goes through the member that is removed. The others close their connections to
//! that member, so it may never receive the leader's response or the commit of its removal.

use super::admin::Change;
use super::machine::Machine;
use super::plain_calls::{is_in_effect, send};
use super::world::{World, sleep_ms};
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_node::sim::errors;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How long the drill waits for new connections, which etcd's rules ignore for five seconds.
const SETTLE_MS: u64 = 7000;
/// The longest time for which the leader's messages are held up. It is longer than an election
/// timeout, and much shorter than a call's timeout.
const DELAY_MS_MAX: u64 = 3000;

/// Removes one voter. The administrator then adds a new one.
pub fn drill(world: &Arc<World>) -> Result<(), Violation> {
    let voters = world.voters();
    // A repair can change the leader, or make the cluster too unhealthy for a removal.
    if voters.len() < 2 || voters.iter().any(|(_, machine)| machine.may_be_damaged()) {
        return Ok(());
    }
    // The administrator would otherwise wipe the removed member before it has responded.
    world.is_admin_paused.store(true, Ordering::Relaxed);
    // Reset all connections: a corrupted frame length can stall an idle one for a minute.
    world.network.reset();
    world.run_for(SETTLE_MS)?;
    let tape = &mut Tape::new(world.random());
    let (member, removed) = tape.pick(&voters).expect("there are two voters");
    let (_, other) = tape.pick(&voters).expect("there are two voters");
    let through = if tape.chance(700) { removed } else { other };
    let leader_id = removed.status().map(|status| status.leader);
    let leader = voters
        .iter()
        .find(|(voter, _)| Some(voter.id) == leader_id && voter.id != member.id);
    let delayed = leader.filter(|_| tape.chance(500));
    if let Some((_, leader)) = delayed {
        let leader = Arc::clone(leader);
        let removed = Arc::clone(removed);
        world.spawn(move |world, tape| delay(world, &leader, &removed, tape));
    }
    let change = Change::Remove(member.id);
    let result = send(through, change.clone());
    world.is_admin_paused.store(false, Ordering::Relaxed);
    let is_removed = matches!(&result, Some(Ok(view)) if is_in_effect(&change, view));
    // With two voters, the delay takes the quorum away. If it starts during the drain, the leader
    // steps down before it has proposed anything, and the call must say so. If the call reaches the
    // next leader, that one has only a new connection, and rejects the removal as etcd does.
    let has_lost_quorum = delayed.is_some() && voters.len() == 2;
    let rejections = [errors::LEADER_CHANGED, errors::UNHEALTHY];
    let was_never_started = matches!(&result, Some(Err(error)) if rejections.contains(error))
        && world.voters().iter().any(|(it, _)| it.id == member.id);
    let holds = is_removed || has_lost_quorum && was_never_started;
    ensure(holds, "removal-succeeds", || {
        format!(
            "the removal of {} through {} returned {result:?}",
            removed.name, through.name
        )
    })
}

/// Holds up the leader's messages to a member, from some point during its removal.
fn delay(world: &World, leader: &Machine, removed: &Machine, tape: &mut Tape) {
    let step_ms = 1 + (world.options.latency_us + world.options.sync_us) / 1000;
    sleep_ms(tape.between(1, 4 * step_ms));
    let note = || format!("network: cut [ {}->{} ]", leader.name, removed.name);
    world.observer.note(note);
    world.network.cut(leader.address, removed.address);
    sleep_ms(tape.between(1, DELAY_MS_MAX));
    world.network.heal();
}
