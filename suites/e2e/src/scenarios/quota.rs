//! Fills the quota of the store under a running Kubernetes, which must then recover.
//!
//! The API server compacts at its default interval of five minutes, and nothing else compacts.

use super::rewind::{start, stop};
use super::store::{leader, metric, quorate};
use super::{Kube, now, seconds_since};
use crate::processes::MEMBERS;
use crate::traces::processes_of;
use anyhow::{Result, ensure};
use quorate_support::wait;
use serde_json::{Value, json};
use std::time::Duration;

const QUOTA_BYTES: u64 = 8 << 20;
const FULL_MIN: Duration = Duration::from_secs(600);
/// The quota stays full for at least one more compaction interval after the objects are deleted.
const DELETED_AFTER: Duration = Duration::from_secs(330);
const STEP_MAX: Duration = Duration::from_secs(180);
/// A deletion is compacted after two intervals at the latest.
const COMPACTED_MAX: Duration = Duration::from_secs(660);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const PORT: u16 = MEMBERS[0].1;
const MANAGER: &str = "kube-controller-manager";

pub fn leadership_survives(kube: &Kube) -> Result<()> {
    restart(kube, "kube-apiserver", "--etcd-compaction-interval=5m")?;
    wait::until("the API server is ready", STEP_MAX, || {
        kube.kubectl(&["get", "--raw=/readyz"]).is_ok()
    })?;
    kube.kubectl(&["create", "namespace", "ballast"])?;
    // The ballast alone exceeds the quota, so that no compaction of the history can make room.
    for number in 0..=QUOTA_BYTES / 500_000 {
        ensure!(create_map(kube, number, 500_000)?, "the store is full");
    }
    restart(kube, MANAGER, "--leader-elect=true")?;
    wait::until("the Lease exists", STEP_MAX, || lease(kube).is_ok())?;
    let elected = lease(kube)?;
    for (name, _) in MEMBERS {
        stop(kube, name)?;
        start(
            kube,
            name,
            &[&format!("--quota-backend-bytes={QUOTA_BYTES}")],
        )?;
        leader(kube)?;
    }

    let began = now();
    while now() - began < DELETED_AFTER {
        ensure!(!create_map(kube, 100, 1)?, "a full store creates an object");
        wait_for_renewal(kube, &elected)?;
    }
    let alarms = quorate(kube, PORT, &["alarm", "list"])?;
    ensure!(alarms.contains("NOSPACE"), "the alarms are {alarms:?}");

    kube.kubectl(&["delete", "configmaps", "--all", "--namespace=ballast"])?;
    wait::try_until("the API server has freed the space", COMPACTED_MAX, || {
        wait_for_renewal(kube, &elected)?;
        Ok(largest_use_bytes(kube)? < QUOTA_BYTES / 2)
    })?;
    println!(
        "  led with a full quota until a compaction after {:.0} s",
        seconds_since(began)
    );
    ensure!(now() - began >= FULL_MIN, "the space was freed too early");
    quorate(kube, PORT, &["alarm", "disarm"])?;
    ensure!(create_map(kube, 100, 1)?, "the store is still full");
    Ok(())
}

/// Restarts a process of the control plane with a changed flag.
pub fn restart(kube: &Kube, name: &str, flag: &str) -> Result<()> {
    let processes = || processes_of(&format!("={}", kube.run().shown()));
    let is_it = |command: &String| command.contains(&format!("/{name} "));
    std::fs::write(kube.run().stopped(name), "")?;
    wait::try_until(&format!("{name} has stopped"), STEP_MAX, || {
        Ok(!processes()?.iter().any(is_it))
    })?;
    start(kube, name, &[flag])
}

/// Creates a ConfigMap. Returns false if the store has no space for it.
fn create_map(kube: &Kube, number: u64, bytes: usize) -> Result<bool> {
    let map = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "b".repeat(bytes)},
        "metadata": {"name": format!("map-{number}"), "namespace": "ballast"},
    });
    let args = ["create", "--validate=false", "--filename=-"];
    let output = kube.try_kubectl(&args, &map.to_string())?;
    let error = String::from_utf8_lossy(&output.stderr);
    let is_created = output.status.success();
    ensure!(is_created || error.contains("space exceeded"), "{error}");
    Ok(is_created)
}

fn lease(kube: &Kube) -> Result<Value> {
    Ok(kube.json(&["get", "lease", MANAGER, "--namespace=kube-system"])?["spec"].take())
}

/// Waits until the elected process renews its Lease. A restarted process has another identity.
fn wait_for_renewal(kube: &Kube, elected: &Value) -> Result<()> {
    let before = lease(kube)?;
    wait::try_until("the Lease is renewed", 6 * POLL_INTERVAL, || {
        std::thread::sleep(POLL_INTERVAL); // poll interval
        let current = lease(kube)?;
        ensure!(
            current["holderIdentity"] == elected["holderIdentity"],
            "the leadership has changed from {elected} to {current}"
        );
        Ok(current["renewTime"] != before["renewTime"])
    })
}

fn largest_use_bytes(kube: &Kube) -> Result<u64> {
    MEMBERS.iter().try_fold(0, |largest: u64, (_, port)| {
        let bytes = metric(kube, *port, "etcd_mvcc_db_total_size_in_use_in_bytes")?;
        Ok(largest.max(bytes.parse()?))
    })
}
