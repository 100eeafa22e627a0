//! The simulated operator process.
//!
//! It runs reconcile passes with injected faults: crashes before and after each effect, lost or
//! late responses, and stale reads.

use super::Kubernetes;
use crate::mixture::one_of;
use crate::nodes::machine::Machine;
use crate::nodes::world::{POLL_MS, World, sleep_ms};
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::wait;
use quorate_base::env::{Clock, Timer, within};
use quorate_node::client::Caller;
use quorate_node::flags::check_command;
use quorate_node::sim::admin_server;
use quorate_operator::sim::api::FAULTS;
use quorate_operator::sim::{Connection, Io, Operator, Pass, Requeue};
use quorate_raft::mark;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;

/// An operator that requests this many immediate passes in a row is in a busy loop. Such a run
/// would otherwise take many minutes to reach its timeout.
const BUSY_PASSES_MAX: u32 = 300;

pub fn run(kubernetes: &Kubernetes, tape: &mut Tape) {
    loop {
        let runtime = Builder::new_current_thread().build();
        run_until_crash(kubernetes, &runtime.expect("it needs nothing"), tape);
        kubernetes
            .world
            .observer
            .note(|| "operator: crashes".into());
        sleep_ms(tape.between(1, 1000));
    }
}

fn run_until_crash(kubernetes: &Kubernetes, runtime: &Runtime, tape: &mut Tape) {
    let world = &kubernetes.world;
    let api = &kubernetes.api;
    let mut operator = block_on(runtime, async {
        Operator::new(api, |args, env| {
            check_command(args, env).map_err(|error| error.message)
        })
    });
    let mut busy_passes = 0;
    loop {
        let mut happens = |rate| world.has_faults() && tape.chance(rate);
        let rate = world.options.operator_faults;
        let fails = happens(rate);
        let dies = happens(rate / 4);
        let is_stale = happens(world.options.stale_reads);
        let mut store = api.store();
        let write = store.writes + tape.below(2) as usize;
        store.fault = fails.then(|| (write, one_of(tape, &FAULTS)));
        store.lag = usize::from(is_stale) * tape.between(1, 4) as usize;
        let version = store.version;
        drop(store);
        let life = Duration::from_millis(if dies { tape.below(50) } else { 3_600_000 });
        let Some(pass) = block_on(runtime, within(&kubernetes.clock, life, operator.pass())) else {
            mark!("operator: crashes during a call to a member");
            return;
        };
        note(world, &pass, is_stale);
        kubernetes.state.lock().idle_at = (pass.requeue == Requeue::Idle).then_some(version);
        if pass.failure.is_some() && world.has_faults() && rate > 0 && tape.chance(300) {
            return;
        }
        busy_passes = match pass.requeue {
            Requeue::Now => busy_passes + 1,
            Requeue::Soon | Requeue::Refused | Requeue::Idle => 0,
        };
        let has_paused = busy_passes < BUSY_PASSES_MAX;
        world.observer.ensure(has_paused, "operator-rests", || {
            format!("the operator has run {busy_passes} passes without a pause")
        });
        let pause_ms = match pass.requeue {
            Requeue::Now => 0,
            Requeue::Soon => 2_000,
            Requeue::Refused => 15_000,
            Requeue::Idle => 60_000,
        };
        // A change to any object ends the pause early, as the operator's watches would.
        let until_ms = world.now_ms() + if is_stale { 0 } else { pause_ms };
        sleep_ms(if pause_ms == 0 { 10 } else { 5 * POLL_MS });
        while world.now_ms() < until_ms && api.store().version == version {
            sleep_ms(POLL_MS);
        }
    }
}

/// Blocks the simulated thread on a future. The Tokio runtime only drives the Kubernetes client's
/// request queue. It has no clock, and never blocks.
fn block_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    wait(poll_fn(|context| {
        let _inside = runtime.enter();
        let polled = future.as_mut().poll(context);
        runtime.block_on(tokio::task::yield_now());
        polled
    }))
}

fn note(world: &World, pass: &Pass, is_stale: bool) {
    world.summary.lock().passes += 1;
    if let Some((name, step)) = &pass.step {
        let read = if is_stale { " (stale read)" } else { "" };
        world.observer.note(|| format!("operator{read}: {step}"));
        let failed = |step| *name == step && pass.failure.is_some();
        mark!("operator: acts on a stale read", is_stale);
        mark!("operator: restarts a member", *name == "stop-slot");
        mark!("operator: deletes a volume", *name == "delete-volume");
        mark!("operator: grows a volume", *name == "resize-volume");
        mark!("operator: moves the leader", *name == "transfer-leader");
        mark!("operator: a bootstrap fails", failed("bootstrap"));
        mark!("operator: an addition fails", failed("member-add"));
        mark!("operator: a join fails", failed("join"));
        mark!("operator: a promotion fails", failed("promote"));
        mark!("operator: a removal fails", failed("member-remove"));
    }
    if let Some(failure) = &pass.failure {
        world.observer.note(|| format!("operator: {failure}"));
    }
}

impl Io for Kubernetes {
    fn unix_ms(&self) -> i64 {
        self.clock.unix_ms().cast_signed()
    }

    fn timer(&self, duration: Duration) -> Timer {
        self.clock.timer(duration)
    }

    fn random(&self) -> u64 {
        self.world.random()
    }

    fn connect(&self, url: &str) -> Connection {
        let world = Arc::clone(&self.world);
        let machine = Arc::clone(world.machine_at(url));
        Connection::new(tower::service_fn(move |request| {
            let machine = Arc::clone(&machine);
            let (answer, answered) = oneshot::channel();
            // A call is delivered even if the operator has stopped waiting for it.
            world.spawn_daemon(move |world, tape| {
                let _ = answer.send(deliver(world, &machine, request, tape));
            });
            async {
                let answer = answered.await.ok().flatten();
                answer.ok_or_else(|| Status::unavailable("the connection was lost"))
            }
        }))
    }
}

/// Delivers a gRPC call to a node's admin service, and returns the response.
fn deliver(
    world: &World,
    machine: &Machine,
    mut request: http::Request<Body>,
    tape: &mut Tape,
) -> Option<http::Response<Body>> {
    let is_read = ["Identity", "Membership"].map(|call| request.uri().path().ends_with(call));
    // Reads fail less often, because most calls are reads and a pass that cannot read does nothing.
    let rate = match is_read.contains(&true) {
        true => world.options.operator_faults / 20,
        false => (world.options.operator_faults / 2).max(world.options.lost_changes),
    };
    let mut travel = || {
        sleep_ms(tape.between(0, world.options.latency_us / 1000));
        if !world.has_faults() || !tape.chance(rate) {
            return Some(());
        }
        tape.chance(300).then(|| _ = world.pause(tape, 15_000))
    };
    travel()?;
    let name = super::pod(machine.number);
    let Ok(answer) = machine.serve(|service| {
        request
            .extensions_mut()
            .insert(service.client(Caller::UNKNOWN));
        admin_server(service, name, Default::default()).oneshot(request)
    })?;
    // The checkers must see every membership that is reported to the operator.
    world.members();
    travel()?;
    Some(answer)
}
