//! Restores the store of a running Kubernetes to an earlier time.
//!
//! The API server and the controller manager are not restarted. Their caches hold changes that the
//! restore has undone, so they converge only if the store makes them list everything again.

use super::containers::kill_store;
use super::store::{leader, quorate};
use super::{Kube, now, seconds_since};
use crate::processes::MEMBERS;
use crate::traces::processes_of;
use anyhow::{Context, Result, ensure};
use quorate_support::{shell, wait};
use serde_json::{Value, json};
use std::fmt::Debug;
use std::time::Duration;

const STEP_MAX: Duration = Duration::from_secs(180);
/// The test reads Secrets and pods, because the watch cache is disabled for ConfigMaps.
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const PODS: &str = "/api/v1/namespaces/default/pods";
const FIRST_PORT: u16 = MEMBERS[0].1;

pub fn informers_converge(kube: &Kube) -> Result<()> {
    let url = format!("file://{}", kube.run().join("archive").display());
    let backup = format!("--backup-url={url}");
    for (name, _) in MEMBERS {
        stop(kube, name)?;
        start(kube, name, &[&backup])?;
        leader(kube)?;
    }
    until_accepted(kube, &["backup", "wait"])?;
    // Only the API server, the controller manager and the kubelet have `--cert-dir`.
    let control_plane = || processes_of(&format!("--cert-dir={}", kube.run().shown()));
    let processes = control_plane()?;
    ensure!(processes.len() == 3, "the control plane is {processes:?}");

    // kube-apiserver 1.34 panics if this key disappears, so restore a time at which it exists.
    converge("compact_rev_key exists", &true, || {
        let found = quorate(kube, FIRST_PORT, &["get", "compact_rev_key"])?;
        Ok(found.contains("compact_rev_key"))
    })?;
    for name in ["changed", "deleted", "unchanged"] {
        write_secret(kube, name, "early")?;
    }
    write_replica_set(kube, 2)?;
    let secrets = settled(kube, SECRETS, 3)?;
    let pods = settled(kube, PODS, 2)?;
    let time = shell::output("date", &["--utc", "+%FT%T.%3NZ"])?;

    write_secret(kube, "changed", "late")?;
    write_secret(kube, "created", "late")?;
    write_secret(kube, "created-too", "late")?;
    kube.kubectl(&["delete", "secret", "deleted"])?;
    write_replica_set(kube, 4)?;
    settled(kube, SECRETS, 4)?;
    settled(kube, PODS, 4)?;
    until_accepted(kube, &["backup", "wait"])?;

    let began = now();
    restore(kube, &url, time.trim(), &backup)?;
    converge("the cached Secrets", &secrets, || cached(kube, SECRETS))?;
    controller_follows_the_earlier_spec(kube, &pods[0].0)?;
    println!(
        "  converged {:.0} s after the store stopped",
        seconds_since(began)
    );
    ensure!(control_plane()? == processes, "the control plane restarted");
    Ok(())
}

/// Follows "Restore without Kubernetes" in the manual.
fn restore(kube: &Kube, url: &str, time: &str, backup: &str) -> Result<()> {
    let run = kube.run();
    for (name, _) in MEMBERS {
        stop(kube, name)?;
        std::fs::remove_dir_all(run.join(name))?;
    }
    let mut members = Vec::new();
    for (name, port) in MEMBERS {
        let peer = format!("http://127.0.0.1:{}", port + 1);
        members.push(format!("{name}={peer}"));
        let cluster = format!("--initial-cluster={}", members.join(","));
        if port == FIRST_PORT {
            let data = format!("--data-dir={}", run.join(name).display());
            let command = ["snapshot", "restore", url, "--at", time, &data];
            let member = ["--name", name, "--initial-advertise-peer-urls", &peer];
            quorate(kube, port, &[&command[..], &member].concat())?;
            start(kube, name, &[backup, &cluster])?;
        } else {
            until_accepted(kube, &["member", "add", "--peer-urls", &peer])?;
            start(kube, name, &[backup, &cluster])?;
            until_accepted(kube, &["member", "promote", name])?;
        }
    }
    leader(kube).map(drop)
}

/// Checks that the ReplicaSet controller acts on the restored objects. With a stale cache, it would
/// keep four pods or fail to replace the deleted one.
fn controller_follows_the_earlier_spec(kube: &Kube, pod: &str) -> Result<()> {
    kube.kubectl(&["delete", "pod", pod, "--ignore-not-found"])?;
    // Change the spec, so that `observedGeneration` shows when the controller has caught up.
    let change = r#"--patch={"spec":{"minReadySeconds":1}}"#;
    let changed = kube.json(&["patch", "replicaset", "idle", change])?;
    ensure!(changed["spec"]["replicas"] == 2, "the store has {changed}");
    let generation = &changed["metadata"]["generation"];
    let wanted = json!({"observed": generation, "replicas": 2, "pods": 2, "has_deleted": false});
    converge("the ReplicaSet and its pods", &wanted, || {
        let status = &kube.json(&["get", "replicaset", "idle"])?["status"];
        let pods = cached(kube, PODS)?;
        Ok(json!({
            "observed": status["observedGeneration"],
            "replicas": status["replicas"],
            "pods": pods.len(),
            "has_deleted": pods.iter().any(|(name, _)| name == pod),
        }))
    })
}

/// Stops a member of the store, and keeps it stopped.
pub fn stop(kube: &Kube, name: &str) -> Result<()> {
    std::fs::write(kube.run().stopped(name), "")?;
    wait::try_until("the member has stopped", STEP_MAX, || {
        Ok(kill_store(kube, name)? == 0)
    })
}

/// Lets a stopped process start again, with these additional arguments.
pub fn start(kube: &Kube, name: &str, args: &[&str]) -> Result<()> {
    std::fs::write(kube.run().extra_args(name), args.join("\n"))?;
    Ok(std::fs::remove_file(kube.run().stopped(name))?)
}

/// Repeats a command, because a cluster rejects it while members start or catch up.
fn until_accepted(kube: &Kube, args: &[&str]) -> Result<()> {
    converge(&args.join(" "), &(), || {
        quorate(kube, FIRST_PORT, args).map(drop)
    })
}

/// Waits until `read` returns `wanted`. A timeout shows the last result.
fn converge<T: Debug + PartialEq>(
    what: &str,
    wanted: &T,
    mut read: impl FnMut() -> Result<T>,
) -> Result<()> {
    let mut last = None;
    let waited = wait::until(
        what,
        STEP_MAX,
        || matches!(last.insert(read()), Ok(found) if found == wanted),
    );
    waited.with_context(|| format!("expected {wanted:?}, but found {last:?}"))
}

/// Lists the names and contents of objects from the API server's watch cache, sorted by name.
fn cached(kube: &Kube, path: &str) -> Result<Vec<(String, Value)>> {
    let list = kube.kubectl(&["get", "--raw", &format!("{path}?resourceVersion=0")])?;
    let list: Value = serde_json::from_str(&list)?;
    let items = list["items"].as_array().context("a list without items")?;
    let mut objects = Vec::from_iter(items.iter().map(|item| {
        let name = item["metadata"]["name"].as_str().unwrap_or_default();
        (name.to_owned(), item.clone())
    }));
    objects.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(objects)
}

/// Waits until the watch cache has this many objects, and returns them.
fn settled(kube: &Kube, path: &str, count: usize) -> Result<Vec<(String, Value)>> {
    converge(path, &count, || Ok(cached(kube, path)?.len()))?;
    cached(kube, path)
}

fn write_secret(kube: &Kube, name: &str, value: &str) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name},
        "stringData": {"written": value},
    });
    kube.apply(&secret.to_string())
}

/// Applies a ReplicaSet whose pods are never scheduled, so only its controller acts on them.
fn write_replica_set(kube: &Kube, replicas: usize) -> Result<()> {
    let labels = json!({"app": "idle"});
    let container = json!({"name": "idle", "image": "localhost/pause:1"});
    let spec = json!({"schedulerName": "none", "containers": [container]});
    let pod = json!({"metadata": {"labels": labels}, "spec": spec});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "idle"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod},
    });
    kube.apply(&set.to_string())
}
