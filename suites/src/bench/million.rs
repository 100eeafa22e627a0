//! Measures restart time, memory and a range delete with a million keys.

use super::control::control;
use super::requests::number;
use anyhow::{Context, Result, bail};
use quorate_support::cluster::{Cluster, Server};
use quorate_support::etcd;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Loads a million keys with 256-byte values, and measures restart time and memory per key.
pub fn run(
    quorate: &Server,
    tools: &etcd::Tools,
    dir: &Path,
    base_port: u16,
) -> Result<Vec<String>> {
    const KEYS: u32 = 1_000_000;
    const KEY_BYTES: f64 = 16.0;
    let mut cluster = Cluster::start(quorate, &dir.join("million"), base_port)?;
    let empty = cluster.process(0).resident_bytes()?;
    let status = Command::new(&tools.benchmark)
        .arg(format!("--endpoints={}", cluster.endpoints()))
        .args([
            "--clients=512",
            "--conns=32",
            "put",
            "--key-size=16",
            "--val-size=256",
        ])
        .args([
            "--sequential-keys",
            &format!("--key-space-size={KEYS}"),
            &format!("--total={KEYS}"),
        ])
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .status()?;
    if !status.success() {
        bail!("loading a million keys failed: {status}");
    }
    let loaded = cluster.process(0).resident_bytes()?;
    let seconds = cluster.restart(0)?;
    let resident = cluster.process(0).resident_bytes()?;
    let per_key = resident.saturating_sub(empty) as f64 / f64::from(KEYS) - KEY_BYTES;
    println!(
        "a million keys: restart {seconds:.2} s; resident {} MiB after load, {} MiB after restart, \
         {per_key:.0} bytes per key, excluding the key",
        loaded >> 20,
        resident >> 20
    );
    let mut found = Vec::new();
    if seconds > 3.0 {
        found.push(format!(
            "restart with a million keys takes {seconds:.2} s; the goal is 3 s"
        ));
    }
    if per_key > 250.0 {
        found.push(format!(
            "a key costs {per_key:.0} bytes of overhead; the goal is 250"
        ));
    }
    found.extend(delete_all(tools, &cluster)?);
    Ok(found)
}

/// Deletes a million keys in one request under writes, compacts, and checks the members' memory.
fn delete_all(tools: &etcd::Tools, cluster: &Cluster) -> Result<Vec<String>> {
    const PUT_MS_MAX: f64 = 100.0;
    const RESIDENT_MIB_MAX: u64 = 150;
    /// How long a member may take to return unused memory to the system.
    const SETTLED: Duration = Duration::from_secs(30);
    let mut puts = Command::new(&tools.benchmark);
    puts.arg(format!("--endpoints={}", cluster.endpoints()))
        .args(["--clients=8", "--conns=8", "--precise"])
        .args([
            "put",
            "--rate=2000",
            "--total=20000",
            "--key-size=16",
            "--val-size=256",
        ])
        .stderr(std::process::Stdio::null())
        .stdout(std::process::Stdio::piped());
    let puts = puts.spawn().context("cannot start etcd's load tool")?;
    std::thread::sleep(Duration::from_secs(1));
    let etcdctl = &tools.etcdctl;
    control(etcdctl, cluster, 0, &["del", "", "--prefix"])?;
    let output = puts.wait_with_output()?;
    let slowest_ms = number(&String::from_utf8_lossy(&output.stdout), "Slowest:")? * 1e3;
    let status = control(
        etcdctl,
        cluster,
        0,
        &["endpoint", "status", "--write-out=json"],
    )?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let revision = status[0]["Status"]["header"]["revision"].to_string();
    control(
        etcdctl,
        cluster,
        0,
        &["compaction", "--physical", &revision],
    )?;
    let mut resident = u64::MAX;
    let mut waited = Duration::ZERO;
    while resident > RESIDENT_MIB_MAX && waited < SETTLED {
        std::thread::sleep(Duration::from_secs(1));
        waited += Duration::from_secs(1);
        resident = (0..3)
            .map(|slot| cluster.process(slot).resident_bytes())
            .try_fold(0, |most, bytes| bytes.map(|bytes| most.max(bytes >> 20)))?;
    }
    println!(
        "a million keys deleted at once: the slowest concurrent put took {slowest_ms:.0} ms; \
         after a compaction no member holds more than {resident} MiB"
    );
    let mut found = Vec::new();
    if slowest_ms > PUT_MS_MAX {
        found.push(format!(
            "a put waits {slowest_ms:.0} ms for a large delete; the goal is {PUT_MS_MAX} ms"
        ));
    }
    if resident > RESIDENT_MIB_MAX {
        found.push(format!(
            "{resident} MiB stay resident after a large delete; the goal is {RESIDENT_MIB_MAX} MiB"
        ));
    }
    Ok(found)
}
