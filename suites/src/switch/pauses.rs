//! Measures what clients notice of a switch. It fails if something is lost, and only prints times.

use super::load::{Load, RATE};
use super::pair::{Pair, Tools, output, urls};
use anyhow::{Context, Result, ensure};
use quorate_support::go;
use quorate_support::process::Process;
use std::process::{Command, Stdio};

const API_PORT: u16 = 25_500;
const MEMORY_LIMIT: u64 = 256 << 20;

pub fn sizes(tools: &Tools) -> Result<()> {
    for keys in [10_000, 100_000] {
        let mut pair = Pair::new(tools, tools.start_etcd(&tools.sources[0])?)?;
        output(tools.client(&pair.etcd.endpoints(), "fill", keys))?;
        pair.flags.push(format!("--memory-limit={MEMORY_LIMIT}"));
        let seeding = pair.mirror()?;
        let load = Load::start(tools.client(&pair.ours.endpoints(), "load", RATE))?;
        pair.admin("switch finish")?;
        let counts = load.finish(7)?;
        let peak = pair.ours.process(0).peak_resident_bytes()?;
        println!(
            "switch: {keys} keys: seeded in {seeding:.2?}, with at most {} MiB: {counts}",
            peak >> 20
        );
        ensure!(counts["IsLockLost"] == false, "the lock was lost");
        ensure!(
            peak < MEMORY_LIMIT,
            "the first member has exceeded its memory limit"
        );

        let load = Load::start(tools.client(&pair.ours.endpoints(), "load", RATE))?;
        pair.switch_back()?;
        println!("switch: {keys} keys: back: {}", load.finish(3)?);
    }
    Ok(())
}

/// Each round starts from the etcd to which the last one has returned.
pub fn kubernetes(tools: &Tools) -> Result<()> {
    let mut etcd = tools.start_etcd(&tools.sources[0])?;
    let load =
        || Load::start(tools.client(&format!("https://127.0.0.1:{API_PORT}"), "kubernetes", RATE));
    for round in 1..=5 {
        let mut pair = Pair::new(tools, etcd)?;
        pair.mirror()?;
        let _server = start_api_server(&pair)?;
        let there = load()?;
        tools.control(&pair.etcd, "put newer than-any-idle-watch")?;
        tools.compact(&pair.etcd)?;
        pair.admin("switch finish")?;
        println!(
            "switch: API server, round {round}, in: {}",
            there.finish(5)?
        );
        let back = load()?;
        pair.switch_back()?;
        println!(
            "switch: API server, round {round}, back: {}",
            back.finish(5)?
        );
        etcd = pair.etcd;
    }
    Ok(())
}

fn start_api_server(pair: &Pair<'_>) -> Result<Process> {
    let flags = format!(
        "--bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={API_PORT} \
         --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 \
         --tls-cert-file=server.crt --tls-private-key-file=server.key --client-ca-file=ca.crt \
         --service-account-issuer=test --service-account-key-file=peer.crt \
         --service-account-signing-key-file=peer.key --enable-priority-and-fairness=false \
         --max-mutating-requests-inflight=0 --etcd-cafile=ca.crt --etcd-certfile=client.crt \
         --etcd-keyfile=client.key --etcd-servers={}",
        urls(&pair.ours)
    );
    let mut command = Command::new(go::cache()?.join("bin/kube-apiserver"));
    command
        .args(flags.split(' '))
        .current_dir(&pair.tools.dir)
        .stderr(Stdio::null());
    let server = command
        .spawn()
        .context("cannot start kube-apiserver. Run `cargo xtask kube build`")?;
    Ok(Process::from(server))
}
