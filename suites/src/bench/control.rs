//! Queries and controls a cluster with etcdctl and the HTTP API.

use anyhow::{Context, Result, bail, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::{http, shell};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Returns the leader's index among the cluster's members.
pub fn leader(etcdctl: &Path, cluster: &Cluster) -> Result<usize> {
    for slot in 0..cluster.size() {
        let status = status(etcdctl, cluster, slot)?;
        if status["leader"] == status["header"]["member_id"] {
            return Ok(slot);
        }
    }
    bail!("the cluster has no leader")
}

/// Returns a member's status response.
pub fn status(etcdctl: &Path, cluster: &Cluster, slot: usize) -> Result<Value> {
    let args = ["endpoint", "status", "--write-out=json"];
    let printed: Value = serde_json::from_str(&control(etcdctl, cluster, slot, &args)?)?;
    Ok(printed[0]["Status"].clone())
}

/// Runs etcdctl against one member, and returns its output.
pub fn control(etcdctl: &Path, cluster: &Cluster, slot: usize, args: &[&str]) -> Result<String> {
    let endpoint = cluster.endpoint(slot);
    let files = [
        ("cacert", "ca.crt"),
        ("cert", "client.crt"),
        ("key", "client.key"),
    ];
    let tls = cluster
        .certificates()
        .into_iter()
        .flat_map(|dir| files.map(|(flag, file)| format!("--{flag}={}", dir.join(file).display())));
    let output = Command::new(etcdctl)
        .args(["--command-timeout=60s", "--endpoints", &endpoint])
        .args(tls)
        .args(args)
        .output()
        .context("cannot start etcdctl")?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("etcdctl {}: {errors}", args.join(" "));
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Calls a method of a member's HTTP API, such as `kv/range`. This is cheap enough for polling.
pub fn call(cluster: &Cluster, slot: usize, method: &str, request: &Value) -> Result<Value> {
    const TIMEOUT: Duration = Duration::from_secs(600);
    let url = format!("http://{}/v3/{method}", cluster.endpoint(slot));
    let post = http::agent()
        .post(&url)
        .config()
        .timeout_global(Some(TIMEOUT))
        .build();
    let post = post.content_type("application/json");
    let mut response = post
        .send(request.to_string())
        .with_context(|| url.clone())?;
    let body = response.body_mut().read_to_string()?;
    ensure!(response.status() == 200, "{url}: {body}");
    Ok(serde_json::from_str(&body)?)
}

/// Reads an integer of the HTTP API, which encodes it as a string and omits it if it is zero.
pub fn integer(field: &Value) -> u64 {
    field.as_str().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Removes the first member's files from the page cache, and leaves the rest of the cache alone.
pub fn evict(cluster: &Cluster) -> Result<()> {
    let data = cluster.data(0).to_string_lossy().into_owned();
    shell::output("sync", &["--file-system", &data])?;
    let dd = [
        "dd",
        "if={}",
        "iflag=nocache",
        "count=0",
        "status=none",
        ";",
    ];
    shell::output(
        "find",
        &[&[&*data, "-type", "f", "-exec"], &dd[..]].concat(),
    )
    .map(drop)
}
