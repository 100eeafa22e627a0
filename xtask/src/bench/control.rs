//! Queries and controls a cluster with etcdctl.

use anyhow::{Context, Result, bail};
use quorate_support::cluster::Cluster;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Returns the slot of the leader.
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
    let output = Command::new(etcdctl)
        .args(["--command-timeout=60s", "--endpoints", &endpoint])
        .args(args)
        .output()
        .context("cannot start etcdctl")?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("etcdctl {}: {errors}", args.join(" "));
    }
    Ok(String::from_utf8(output.stdout)?)
}
