//! A live switch under faults. A second cluster stands in for etcd.
//!
//! The usual clients, watchers and lease holders connect to the new cluster, whose port passes them
//! through. Their usual checks therefore span the takeover. An administrator starts and aborts
//! attempts in both directions. A return to etcd is always aborted, because it needs a third
//! cluster.

pub mod source;

use super::machine::Machine;
use super::world::{World, sleep_ms};
use super::{CALM_MS, HEALING_MS_MAX, admin, faults, holders, upgrades};
use crate::mixture::one_of;
use crate::violation::{Violation, ensure};
use quorate_base::env::Rng as _;
use quorate_base::env::sim::Tape;
use quorate_kv::switch::{Plan, Stage, Switch};
use quorate_kv::{DeleteRange, Interval, LeaseId};
use quorate_member::Bootstrap;
use quorate_node::client::{Caller, Terms};
use quorate_node::config::Start;
use quorate_node::sim::errors;
use quorate_node::sim::switch::Route;
use quorate_raft::mark;
use source::Source;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
enum Command {
    Finish { deadline_ms: u64 },
    Abort,
    Leave,
}

/// Starts etcd, and makes the machines of `world` switch from it.
pub fn start(world: &Arc<World>, etcd: &Arc<World>) {
    upgrades::start(etcd);
    admin::start(etcd);
    faults::start(etcd);
    for machine in &world.machines {
        if let Some(program) = &mut *machine.program.lock() {
            program.config.start = Start::Managed;
            program.source = Some(Source::new(world, etcd));
        }
    }
    let source = Arc::clone(etcd);
    world.spawn_daemon(move |world, tape| seed(world, &source, tape));
    world.spawn(administer);
    world.spawn_daemon(watch_routes);
}

/// Returns the record of the running member that has applied the most.
fn latest(world: &World) -> Option<Arc<Switch>> {
    let readers = world.machines.iter().filter_map(|machine| machine.reader());
    readers.max_by_key(|reader| reader.batch_end())?.switch()
}

fn has_taken_over(world: &World) -> bool {
    latest(world).is_some_and(|switch| !switch.stage.mirrors())
}

/// Creates the cluster. Its seed has a lease that stays alive only in etcd.
fn seed(world: &World, etcd: &World, tape: &mut Tape) {
    let mut lease = None;
    let mut is_seeded = false;
    while !has_taken_over(world) {
        sleep_ms(tape.between(100, 500));
        let granted = etcd.any_machine(tape).serve(move |service| async move {
            let client = service.client(Caller::NODE);
            match lease {
                None => client
                    .call(Terms::default())
                    .grant(LeaseId(0), 4)
                    .await
                    .ok()
                    .map(|granted| granted.1),
                Some(id) => client
                    .call(Terms::default())
                    .keep_alive(id)
                    .await
                    .ok()
                    .and(None),
            }
        });
        if let Some(id) = granted.flatten() {
            lease = Some(id);
            holders::attach(etcd, id, tape);
            world.calls.lock().append(&mut etcd.calls.lock());
        }
        is_seeded |= latest(world).is_some();
        if lease.is_some() && !is_seeded {
            let bootstrap = Bootstrap {
                cluster_uuid: [7; 16],
                member_id: 1,
                peer_urls: Vec::new(),
            };
            world.machines[0].ask_admin(|client| async move {
                client.call(Terms::default()).bootstrap(bootstrap).await
            });
        }
    }
}

fn send(machine: &Machine, command: Command, request: u64) {
    machine.note(&format!("receives the command {command:?}"));
    machine.serve_admin(move |service| async move {
        let switcher = service.switcher()?;
        let sent = match command {
            Command::Finish { deadline_ms } => {
                let request = request.to_string();
                switcher
                    .finish(Plan {
                        request,
                        deadline_ms,
                        ignores_direct_clients: true,
                        fence_base: 0,
                    })
                    .await
            }
            Command::Abort => switcher.abort().await,
            Command::Leave => switcher.leave().await,
        };
        sent.ok()
    });
}

/// Makes attempts, and often disturbs a member at a random moment of one.
fn administer(world: &World, tape: &mut Tape) {
    while world.pause(tape, 3000) {
        if admin::has_settled(world).is_err() && tape.chance(900) {
            continue;
        }
        let command = match latest(world).map(|switch| switch.stage) {
            Some(Stage::Mirroring) => Command::Finish {
                deadline_ms: one_of(tape, &[100, 150, 300, 1000]),
            },
            Some(Stage::Active) if tape.chance(300) => Command::Leave,
            _ => Command::Abort,
        };
        send(world.any_machine(tape), command, tape.next_u64());
        let is_checking = || latest(world).is_some_and(|switch| switch.stage == Stage::Checking);
        while is_checking() && world.pause(tape, 2) {}
        let delay_ms_max = one_of(tape, &[1, 50, 300]);
        sleep_ms(tape.below(delay_ms_max));
        let machine = world.any_machine(tape);
        match tape.below(8) {
            0 => send(machine, Command::Abort, 0),
            1 => machine.kill(),
            2 => machine.suspend(|| _ = world.pause(tape, 3000)),
            3 | 4 => {
                machine.lose_power();
                machine.start();
            }
            _ => {}
        }
    }
}

/// Checks that the copy never differs, and that no client can reach etcd after the takeover.
fn watch_routes(world: &World, _: &mut Tape) {
    let mut is_final = false;
    loop {
        sleep_ms(10);
        let Some(switch) = latest(world) else {
            continue;
        };
        mark!("switch: a hold is aborted", switch.stage == Stage::Aborting);
        mark!(
            "switch: takes over under faults",
            world.has_faults() && switch.stage == Stage::Active
        );
        mark!("switch: leaves", switch.stage == Stage::Leaving);
        let divergence = &switch.divergence;
        world
            .observer
            .ensure(divergence.is_none(), "switch-equal", || {
                format!("{divergence:?}")
            });
        is_final |= !switch.stage.mirrors();
        for machine in world.machines.iter().filter(|_| is_final) {
            let passes = matches!(machine.route(), Some(Route::Pass(_)));
            world.observer.ensure(!passes, "switch-one-store", || {
                format!(
                    "{} passes clients through to etcd after the takeover",
                    machine.name
                )
            });
        }
    }
}

/// Checks that an abort ends without a fence, and that the switch can then be finished.
pub fn settle(world: &World, etcd: &World) -> Result<(), Violation> {
    let command = |command| {
        send(
            world.any_machine(&mut Tape::new(world.random())),
            command,
            world.random(),
        );
        latest(world).unwrap_or_default()
    };
    world.eventually(HEALING_MS_MAX, || {
        admin::has_settled(world)?;
        let switch = command(Command::Abort);
        let has_ended = switch.stage == Stage::Active
            || switch.stage == Stage::Mirroring && is_fenced(etcd) == Some(false);
        ensure(has_ended, "switch-aborts", || {
            format!("etcd does not serve again: {switch:?}")
        })
    })?;
    world.eventually(HEALING_MS_MAX, || {
        let is_leaving = latest(world).is_some_and(|switch| switch.stage == Stage::Leaving);
        let mut switch = command(if is_leaving {
            Command::Abort
        } else {
            Command::Finish { deadline_ms: 1000 }
        });
        // An earlier command whose outcome is unknown can still start the way back.
        if switch.stage == Stage::Active {
            sleep_ms(CALM_MS);
            switch = latest(world).unwrap_or_default();
        }
        ensure(switch.stage == Stage::Active, "switch-finishes", || {
            format!("{switch:?}")
        })
    })?;
    world.eventually(HEALING_MS_MAX, || {
        ensure(is_fenced(etcd) == Some(true), "switch-fenced", || {
            "etcd accepts a deletion after the takeover".into()
        })
    })
}

/// Returns whether etcd rejects a deletion, or `None` if it does not respond.
fn is_fenced(etcd: &World) -> Option<bool> {
    let deleted = etcd.machines[0].serve(|service| async move {
        let delete = DeleteRange {
            interval: Interval::Key("absent".into()),
            prev_kv: false,
        };
        service
            .client(Caller::NODE)
            .call(Terms::default())
            .delete_range(delete)
            .await
            .map(drop)
    })?;
    deleted.map_or_else(
        |error| (error == errors::CORRUPT).then_some(true),
        |()| Some(false),
    )
}
