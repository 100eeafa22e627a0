//! The workloads from which the compiler learns which code of the release binary is hot.
//!
//! Code that they never run is optimized for size. They therefore include a compaction, a backup, a
//! restart and a restore as well as requests.

use super::control::{call, control, integer};
use super::load::Measured;
use super::{control_plane, requests};
use anyhow::Result;
use quorate_support::cluster::{Cluster, Layout, Server};
use quorate_support::etcd::Tools;
use quorate_support::{certificates, shell};
use serde_json::json;
use std::path::Path;

const BASE_PORT: u16 = 24790;
/// The share of each benchmark's requests that is sent.
const SCALE: f64 = 0.3;
const GATEWAY_CALLS: usize = 2000;
/// The arguments of `suites/go/load/load.go`. The replay needs an empty store.
const LOADS: [&str; 5] = [
    "--clients=8 --keys=100000 --value-bytes=64 replay",
    "--connections=10 --clients=100 --watchers=1000 --keys=1000 --rate=1000 --for=3s watch",
    "--clients=64 --keys=1000 --for=3s mixed",
    "--clients=64 --for=3s keep-alive",
    "--prefix=leased/ --clients=64 --keys=5000 --for=10s --rate=100 expire",
];

/// Runs the workloads on three members of `program`. A member writes its counts when it exits.
pub fn train(program: &Path, tools: &Tools, dir: &Path) -> Result<()> {
    let server = Server::quorate(program.to_path_buf());
    let kubernetes = |cluster: &Cluster| {
        let run = |load| {
            Measured::run(
                &tools.kubernetes,
                cluster,
                &format!("--objects=5000 {load}"),
            )
        };
        run("update").and_then(|_| run("list"))
    };

    let certificates = dir.join("certificates");
    certificates::create(&certificates)?;
    let layout = Layout {
        certificates: Some(certificates),
        ..Layout::default()
    };
    let mut cluster = Cluster::start_as(&server, &dir.join("tls"), BASE_PORT, "", layout)?;
    kubernetes(&cluster)?;
    Measured::run(&tools.large, &cluster, &control_plane::arguments(200, 1.0))?;
    stop(&mut cluster)?;

    let backup = format!("--backup-url=file://{}", dir.join("archive").display());
    let mut cluster = Cluster::start_with(&server, &dir.join("plain"), BASE_PORT, &backup)?;
    for args in LOADS {
        Measured::run(&tools.load, &cluster, args)?;
    }
    kubernetes(&cluster)?;
    requests::send_all(tools, &cluster, SCALE)?;
    for _ in 0..GATEWAY_CALLS {
        call(
            &cluster,
            0,
            "kv/put",
            &json!({"key": "a2V5", "value": "dmFsdWU="}),
        )?;
        call(&cluster, 0, "kv/range", &json!({"key": "a2V5"}))?;
    }
    maintain(program, tools, &mut cluster, &dir.join("snapshot.db"))
}

/// Backs up, compacts, restarts and restores the cluster, and then stops it.
fn maintain(program: &Path, tools: &Tools, cluster: &mut Cluster, file: &Path) -> Result<()> {
    let program = program.to_string_lossy();
    let file = file.to_string_lossy();
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    shell::output(&program, &["backup", "wait", &endpoints])?;
    let status = call(cluster, 0, "maintenance/status", &json!({}))?;
    let revision = integer(&status["header"]["revision"]).to_string();
    for args in [
        &["compact", "--physical", &revision][..],
        &["defrag"],
        &["endpoint", "hashkv"],
        &["snapshot", "save", &file],
    ] {
        control(&tools.etcdctl, cluster, 0, args)?;
    }
    stop(cluster)?;
    (0..cluster.size()).try_for_each(|slot| cluster.spawn(slot, &[]))?;
    cluster.wait_healthy()?;
    stop(cluster)?;
    cluster.restore(&file, "restored")?;
    stop(cluster)
}

fn stop(cluster: &mut Cluster) -> Result<()> {
    (0..cluster.size()).try_for_each(|slot| cluster.stop(slot))
}
