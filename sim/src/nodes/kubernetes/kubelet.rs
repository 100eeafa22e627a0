//! A simulated kubelet. It runs the pods of one ordinal on its machine, with the arguments and
//! files from the operator, and reports their status.

use super::{CLAIMS, Kubernetes, claim, pod};
use crate::nodes::machine::{Machine, Program};
use crate::nodes::world::sleep_ms;
use quorate_base::env::sim::Tape;
use quorate_node::flags::{self, CalledAs, Request};
use quorate_node::sim::{Check, Probe};
use quorate_operator::sim::api::collection;
use quorate_operator::sim::controllers::settings_of;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub fn run(kubernetes: &Kubernetes, machine: &Arc<Machine>, tape: &mut Tape) {
    let pod = pod(machine.number);
    let claim = claim(machine.number);
    let mut mounted = Value::Null;
    loop {
        sleep_ms(tape.between(1, 1000));
        if kubernetes.is_live("pods", &pod) {
            let is_mountable = kubernetes.is_live(CLAIMS, &claim);
            let Some(program) = program(kubernetes, &pod).filter(|_| is_mountable) else {
                continue;
            };
            let volume = kubernetes.field(CLAIMS, &claim, "/metadata/uid");
            if volume != mounted {
                machine.replace_disk();
                mounted = volume;
            }
            *machine.program.lock() = Some(program);
            run_pod(kubernetes, machine, &pod, tape);
        }
        let mut store = kubernetes.api.store();
        let path = format!("{}/{pod}", collection("pods"));
        store.version += u64::from(store.objects.remove(&path).is_some());
    }
}

/// Builds the node's configuration from a pod, or returns `None` while one of its files is missing.
fn program(kubernetes: &Kubernetes, name: &str) -> Option<Program> {
    let store = kubernetes.api.store();
    let pod = store.object("pods", name)?;
    let args = pod["spec"]["containers"][0]["args"].as_array()?;
    let args = args.iter().skip(1).filter_map(Value::as_str);
    let args: Vec<String> = args.map(|arg| arg.replace("$(POD_NAME)", name)).collect();
    let mut config = match flags::parse(CalledAs::QuorateNode, &args, &BTreeMap::new()) {
        Ok(Request::Run(config, _)) => *config,
        other => panic!("the arguments of {name} do not start a node: {other:?}"),
    };
    config.snapshot_catchup_entries = kubernetes.world.options.kept_entries;
    Some(Program {
        store: None,
        source: None,
        config,
        settings_file: Some(settings_of(&store, pod)?),
    })
}

/// Runs a pod until it is deleted and its process has exited.
fn run_pod(kubernetes: &Kubernetes, machine: &Arc<Machine>, name: &str, tape: &mut Tape) {
    kubernetes.state.lock().stopped.remove(&machine.number);
    machine.start();
    let scheduled_at = kubernetes.api.store().time();
    let mut reported = None;
    let mut is_ready = false;
    while kubernetes.is_live("pods", name) {
        let now = (machine.runs(), is_ready);
        if reported.replace(now) != Some(now) {
            let mut store = kubernetes.api.store();
            let status = status(machine, is_ready, &scheduled_at, &store.time());
            store.edit("pods", name, &status);
        }
        sleep_ms(tape.between(500, 1500));
        is_ready = probe(machine);
    }
    let uid = kubernetes.field("pods", name, "/metadata/uid").to_string();
    let mut state = kubernetes.state.lock();
    if reported == Some((true, true)) && is_ready && !state.evicted.contains(&uid) {
        state.stopped.insert(machine.number);
    }
    drop(state);
    *machine.program.lock() = None;
    machine.terminate();
}

fn probe(machine: &Machine) -> bool {
    let ready = machine.serve(|service| async move {
        for check in [
            Check::DataCorruption,
            Check::NonLearner,
            Check::LinearizableRead,
        ] {
            service.check(Probe::Ready, check).await?;
        }
        Ok::<(), String>(())
    });
    ready == Some(Ok(()))
}

fn status(machine: &Machine, is_ready: bool, scheduled_at: &str, now: &str) -> Value {
    let state = if machine.runs() {
        json!({"running": {}})
    } else {
        let message = machine.exit().map(|exit| exit.reason);
        json!({"terminated": {"exitCode": 1, "message": message}})
    };
    let ready = if is_ready { "True" } else { "False" };
    json!({"status": {
        "phase": "Running",
        "podIP": machine.address.to_string(),
        "conditions": [
            {"type": "PodScheduled", "status": "True", "lastTransitionTime": scheduled_at},
            {"type": "Ready", "status": ready, "lastTransitionTime": now},
        ],
        "containerStatuses": [{"name": "quorate", "image": "i", "imageID": "i",
            "ready": is_ready, "restartCount": 0, "state": state}],
    }})
}
