//! Simulated lease holders.
//!
//! Each one attaches a key to a lease, sends keep-alives to any member on time or too late, and
//! eventually abandons the lease. No member may expire the lease before the time that was
//! guaranteed to the holder.

use super::clients::{failure, put};
use super::history::{Answer, Call, Request};
use super::world::{World, sleep_ms};
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_base::env::sim::Tape;
use quorate_kv::{Interval, LeaseId, Put, RangeRequest};
use quorate_node::client::Terms;

/// The prefix of the keys that have a lease.
const PREFIX: &str = "kl";

pub fn run(world: &World, tape: &mut Tape) {
    while world.pause(tape, 500) {
        hold(world, tape);
    }
}

fn hold(world: &World, tape: &mut Tape) -> Option<()> {
    let mut machine = world.any_machine(tape);
    let mut asked_ms = world.now_ms();
    let ttl = one_of(tape, &[0, 3, 6]);
    let (_, id, ttl) = machine.ask(move |client| async move {
        client
            .call(Terms::default())
            .grant(LeaseId(0), ttl)
            .await
            .ok()
    })??;
    let attached = attach(world, id, tape)?;
    let ttl_ms = 1000 * ttl;
    loop {
        world.summary.lock().lease_promises += 1;
        let promised_ms = asked_ms + ttl_ms;
        machine.note(&format!("guarantees lease {id} until {promised_ms} ms"));
        loop {
            // Renew the lease early, at half of its TTL, or just before it expires.
            let last_ms = promised_ms.saturating_sub(world.now_ms() + 1);
            let early_ms = tape.below(ttl_ms / 2);
            sleep_ms(one_of(tape, &[early_ms, early_ms, ttl_ms / 2, last_ms]).min(last_ms));
            check_alive(world, id, attached, promised_ms);
            sleep_ms(tape.between(1, 150));
            if !world.has_faults() || tape.chance(50) {
                return None;
            }
            if tape.chance(400) {
                machine = world.any_machine(tape);
            }
            asked_ms = world.now_ms();
            let renewed = machine.ask(move |client| async move {
                client.call(Terms::default()).keep_alive(id).await
            });
            if let Some(Ok((_, ttl))) = renewed {
                let is_early = ttl.is_none() && world.now_ms() < promised_ms;
                let what = || format!("{} reports that lease {id} has expired", machine.name);
                world.observer.ensure(!is_early, "lease-never-early", what);
                ttl?;
                break;
            }
        }
    }
}

/// Puts a key with the lease, and tells the checker that it may be deleted. Returns the revision.
pub fn attach(world: &World, lease: LeaseId, tape: &mut Tape) -> Option<i64> {
    let key = format!("{PREFIX}{lease}");
    let value = "leased+0".to_owned();
    let began_ns = world.threads.now_ns();
    let leased = Put {
        lease,
        ..put(key.clone(), &value)
    };
    let machine = world.any_machine(tape);
    let (answer, revision) = match machine
        .ask(|client| async move { client.call(Terms::default()).put(leased).await })
    {
        Some(Ok((revision, _))) => (
            Answer::Put {
                revision: revision.0,
            },
            Some(revision.0),
        ),
        Some(Err(error)) => (failure(&error), None),
        None => (Answer::Unknown("no response".to_owned()), None),
    };
    let calls = [
        (
            Request::Put {
                keys: vec![key.clone()],
                value,
                reading: 0,
            },
            answer,
        ),
        (
            Request::Delete { key: Some(key) },
            Answer::Unknown("the lease expires".to_owned()),
        ),
    ];
    let ended_ns = world.threads.now_ns();
    world
        .calls
        .lock()
        .extend(calls.map(|(request, answer)| Call {
            began_ns,
            ended_ns,
            request,
            answer,
        }));
    revision
}

fn check_alive(world: &World, id: LeaseId, attached: i64, promised_ms: u64) {
    for machine in &world.machines {
        let has_ended = machine
            .reader()
            // A mirror learns of a lease only when it takes over.
            .filter(|reader| reader.is_open())
            .is_some_and(|reader| reader.revision().0 >= attached && reader.lease(id).is_none());
        world.observer.ensure(
            !has_ended || world.now_ms() >= promised_ms,
            "lease-never-early",
            || {
                format!(
                    "lease {id} expired on {} before {promised_ms} ms",
                    machine.name
                )
            },
        );
    }
}

/// Checks that all leases have expired, and that their keys are deleted.
pub fn have_ended(world: &World) -> Result<(), Violation> {
    let leased = RangeRequest {
        count_only: true,
        ..RangeRequest::new(Interval::prefix(PREFIX.into()))
    };
    let has_leases =
        world.options.holders > 0 || world.options.has_keyspaces || world.options.has_switch;
    for (_, machine) in world.members().iter().filter(|_| has_leases) {
        let left = machine
            .reader()
            .map(|reader| (reader.leases(), reader.range(&leased).map(|it| it.count)));
        ensure(left == Some((Vec::new(), Ok(0))), "lease-expires", || {
            format!(
                "{} still has leases or leased keys (leases, key count): {left:?}",
                machine.name
            )
        })?;
    }
    Ok(())
}
