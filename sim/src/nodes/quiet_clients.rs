//! Checks that a partition does not harm the clients that are rarely active, or that have left.
//!
//! Each drill holds one such client through one partition of the healed cluster.

use super::clients::{call, call_within, write_key};
use super::failover;
use super::guarantees::{QUIET_KEY, Watched};
use super::history::{Answer, Request};
use super::machine::Machine;
use super::revisions::compact;
use super::watchers::session;
use super::world::World;
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_kv::LeaseId;
use quorate_node::client::Terms;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long the drill waits for links and followers to recover from earlier faults.
const SETTLE_MS: u64 = 3000;
/// How long a member keeps a request.
const REQUEST_MS: u64 = 7000;
const LEASE_TTL_MS: u64 = 12_000;
const WATCH_MS: u64 = 15_000;

type Drill = fn(&Arc<World>, &Arc<Machine>, &mut Tape) -> Result<(), Violation>;

pub fn drill(world: &Arc<World>) -> Result<(), Violation> {
    world.run_for(SETTLE_MS)?;
    // A repair can take a member out of service.
    let voters = world.voters();
    let is_intact = voters.len() >= 3 && !voters.iter().any(|(_, it)| it.may_be_damaged());
    let Some(leader) = failover::leader(world).filter(|_| is_intact) else {
        return Ok(());
    };

    let tape = &mut Tape::new(world.random());
    let drills: [Drill; 3] = [abandoned_write, slow_renewal, quiet_watch];
    let checked = one_of(tape, &drills)(world, &leader, tape);
    world.network.heal();
    checked
}

fn isolate(world: &World, machine: &Machine) {
    machine.note("is isolated");
    for other in world
        .machines
        .iter()
        .filter(|it| it.number != machine.number)
    {
        world.network.cut(machine.address, other.address);
        world.network.cut(other.address, machine.address);
    }
}

fn any_follower(world: &World, leader: &Machine, tape: &mut Tape) -> Arc<Machine> {
    let voters = world.voters().into_iter().map(|(_, machine)| machine);
    let followers = Vec::from_iter(voters.filter(|it| it.number != leader.number));
    Arc::clone(tape.pick(&followers).expect("there are three voters"))
}

/// A client gives up a put on an isolated leader, and writes a newer value through another member.
fn abandoned_write(
    world: &Arc<World>,
    leader: &Arc<Machine>,
    tape: &mut Tape,
) -> Result<(), Violation> {
    let other = any_follower(world, leader, tape);
    let term = |machine: &Machine| machine.status().map(|status| status.term);
    isolate(world, leader);

    let value = "abandoned+0".to_owned();
    let put = Request::Put {
        keys: vec!["k0".to_owned()],
        value: value.clone(),
        reading: 0,
    };
    let timeout = Duration::from_millis(tape.between(1, 1000));
    call_within(world, leader, put, Some(timeout));
    write_key(world, &other)?;
    // Within the same term, the put may still be on its way.
    let is_lost = term(&other) > term(leader);

    world.network.heal();
    world.run_for(REQUEST_MS)?;
    let answer = call(world, &other, Request::read_all(0, false));
    let has_returned = matches!(&answer, Answer::Read { state, .. }
        if state.get("k0").is_some_and(|entry| entry.value == value));
    ensure(!is_lost || !has_returned, "abandoned-write", || {
        format!("{} has repeated a put that its client gave up", leader.name)
    })
}

/// The quorum is lost late between two renewals, for longer than the TTL.
fn slow_renewal(
    world: &Arc<World>,
    leader: &Arc<Machine>,
    tape: &mut Tape,
) -> Result<(), Violation> {
    let granted = leader.ask(|client| async move {
        let call = client.call(Terms::default());
        let ttl = (LEASE_TTL_MS / 1000).cast_signed();
        let (_, lease, _) = call.grant(LeaseId(0), ttl).await.ok()?;
        call.keep_alive(lease).await.ok().map(|_| lease)
    });
    let Some(lease) = granted.flatten() else {
        return Ok(());
    };

    world.run_for(tape.between(1, LEASE_TTL_MS * 2 / 3))?;
    world.machines.iter().for_each(|it| isolate(world, it));
    world.run_for(LEASE_TTL_MS)?;
    world.network.heal();
    world.run_for(LEASE_TTL_MS * 2 / 3)?;

    let follower = any_follower(world, leader, tape);
    let renewed = follower
        .ask(move |client| async move { client.call(Terms::default()).keep_alive(lease).await });
    let has_expired = matches!(renewed, Some(Ok((_, None))));
    ensure(!has_expired, "lease-outlasts-outage", || {
        format!("lease {lease} has expired because the quorum was lost")
    })
}

/// A watcher gets no event during a compaction and a partition of its member. Its stream must stay
/// open, and it must be able to resume once that ends.
fn quiet_watch(
    world: &Arc<World>,
    leader: &Arc<Machine>,
    tape: &mut Tape,
) -> Result<(), Violation> {
    let member = any_follower(world, leader, tape);
    let began_ms = world.now_ms();
    let result = Arc::new(OnceLock::new());
    let watching = Arc::clone(&member);
    let ended = Arc::clone(&result);
    world.spawn(move |world, _| {
        let key = Some(QUIET_KEY.to_owned());
        let watched = vec![Watched {
            key,
            ..Watched::default()
        }];
        let watched = session(world, &watching, None, watched, WATCH_MS, 0);
        ended.get_or_init(|| (world.now_ms() - began_ms, watched));
    });

    world.run_for(1000)?;
    write_key(world, &member)?;
    let revision = write_key(world, &member)?.cast_signed();
    world.run_for(1000)?;
    compact(world, &member, revision);
    isolate(world, &member);
    world.run_for(tape.between(2000, 6000))?;
    world.network.heal();
    world.eventually(2 * WATCH_MS, || {
        ensure(result.get().is_some(), "requests-end", || {
            "a watch does not end".to_owned()
        })
    })?;

    let (lasted_ms, watched) = result.get().expect("the session has ended");
    ensure(*lasted_ms >= WATCH_MS, "watch-stays", || {
        format!("{} has ended a watch after {lasted_ms} ms", member.name)
    })?;
    let next = watched[0].next_after(watched[0].heard.len());
    ensure(next >= revision, "watch-resumable", || {
        format!("a quiet watcher would resume at {next}, before the compaction at {revision}")
    })
}
