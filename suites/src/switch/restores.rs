//! Runs Kubernetes' documented recovery, which uses etcd's tools, on a Quorate cluster.

use super::pair::{Tools, await_log, output};
use anyhow::{Result, ensure};
use quorate_support::cluster::Cluster;
use std::process::Command;

const BUMP: i64 = 1_000_000_000;
/// The first starts are killed when they log these texts.
const MOMENTS: [&str; 2] = ["importing the directory", "imported the restored data"];

pub fn run(tools: &Tools) -> Result<()> {
    for members in [1, 3] {
        let mut cluster = tools.stopped_quorate(members)?;
        (0..members).try_for_each(|slot| cluster.spawn(slot, &[]))?;
        cluster.wait_healthy()?;
        output(tools.client(&cluster.endpoints(), "history", 1))?;
        for kills in [&[][..], &MOMENTS] {
            restore(tools, &mut cluster, kills)?;
            println!(
                "switch: etcdutl has restored a cluster of {members}, with {} kills per member",
                kills.len()
            );
        }
    }
    let mut etcd = tools.start_etcd(&tools.sources[0])?;
    tools.control(&etcd, &format!("snapshot save {}", tools.path("saved.db")))?;
    etcd.restore_as(
        &tools.sources[0],
        &tools.etcdutl,
        &[&tools.path("saved.db")],
    )?;
    etcd.kill(0);
    let mut ours = tools.stopped_quorate(1)?;
    std::fs::rename(etcd.data(0), ours.data(0))?;
    ours.spawn(0, &[])?;
    let is_rejected = ours.wait_healthy().is_err() && ours.data(0).join("member/snap/db").exists();
    ensure!(is_rejected, "a directory that etcd has run on was imported");
    Ok(())
}

fn restore(tools: &Tools, cluster: &mut Cluster, kills: &[&str]) -> Result<()> {
    let file = tools.path("saved.db");
    let revision = tools.revision(cluster)?;
    let before = output(tools.client(&cluster.endpoints(), "digest", revision))?;
    tools.control(cluster, &format!("snapshot save {file}"))?;
    tools.control(cluster, "put later lost")?;
    cluster.kill_all();
    for slot in 0..cluster.size() {
        std::fs::remove_dir_all(cluster.data(slot))?;
        let mut etcdutl = Command::new(&tools.etcdutl);
        etcdutl.args(["snapshot", "restore", &file, "--mark-compacted"]);
        etcdutl
            .arg(format!("--bump-revision={BUMP}"))
            .args(cluster.identity(slot));
        output(etcdutl)?;
        for moment in kills {
            // The last kill can have come after the import was committed.
            if !cluster.data(slot).join("member").is_dir() {
                break;
            }
            let skipped = cluster.log(slot).len();
            cluster.spawn(slot, &[])?;
            await_log(cluster, slot, skipped, moment)?;
            cluster.kill(slot);
        }
        cluster.spawn(slot, &[])?;
    }
    cluster.wait_healthy()?;
    let bumped = revision + BUMP;
    let expected = before.replace(&format!("keys {revision} "), &format!("keys {bumped} "));
    for slot in 0..cluster.size() {
        let after = output(tools.client(&cluster.endpoint(slot), "digest", bumped))?;
        ensure!(
            after == expected,
            "m{slot} has\n{after}instead of\n{expected}"
        );
    }
    let old = tools.control(cluster, &format!("get any --rev={revision}"));
    ensure!(
        old.is_err(),
        "the revisions before the bump are not compacted"
    );
    tools.control(cluster, "put after restore").map(drop)
}
