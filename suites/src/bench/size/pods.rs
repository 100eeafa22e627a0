//! Measures one member with 3 GB and with 30 GB of pods, within a memory limit of 2 GiB. Its files
//! are evicted from the page cache before the restart and before the compaction.

use super::GROWTH_GOAL;
use crate::bench::cgroup::Cgroup;
use crate::bench::control::{call, evict, integer};
use crate::bench::load::{QUORATE, Stage, above};
use crate::bench::publish::{number, pair};
use crate::bench::report::{Report, Table};
use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_support::cluster::{Cluster, Layout};
use quorate_support::wait;
use serde_json::{Value, json};
use std::time::Duration;

const TITLE: &str = "size: pods on one member";
const POD_BYTES: u32 = 15_000;
/// The number of pods at the smaller size.
const PODS: u32 = 200_000;
const BATCH: u32 = 50;
const MEMORY_BYTES: u64 = 2 << 30;
const TIMEOUT: Duration = Duration::from_secs(3600);

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    if !stage.selects(TITLE) {
        return Ok(());
    }
    let few = stage.scaled(PODS / 1_000, 1) * 1_000;
    let small = measure(stage, few)?;
    let large = measure(stage, 10 * few)?;
    for (at, name) in ["restart (s)", "compaction (s)", "peak memory (MiB)"]
        .iter()
        .enumerate()
    {
        let growth = large[at] / small[at];
        let cells = vec![pair(small[at], large[at], 1), number(growth, 1)];
        report.add(Table::Pods, name, cells);
        report.missed.extend(above(
            &format!("{TITLE}: the growth of the {name}"),
            growth,
            GROWTH_GOAL,
        ));
    }
    Ok(())
}

/// Returns the seconds of a restart and of a compaction, and the peak resident memory in MiB.
fn measure(stage: &Stage, pods: u32) -> Result<[f64; 3]> {
    // The cgroups are declared first, so that they are removed after the member has been killed.
    let mut limits = Vec::new();
    let flags = format!("--quota-backend-bytes=1000000000000 --memory-limit={MEMORY_BYTES}");
    let layout = Layout {
        members: 1,
        ..Layout::default()
    };
    let mut cluster = stage.start_as(QUORATE, &flags, layout)?;
    limits.push(Cgroup::limiting_memory(cluster.pid(0), MEMORY_BYTES)?);
    let fill = |cluster: &Cluster, keys: u32, stride: u32| {
        let sizes = format!("--value-bytes={POD_BYTES} --batch={BATCH} --stride={stride}");
        stage.load(cluster, &format!("--clients=6 --keys={keys} {sizes} fill"))
    };
    let load_s = fill(&cluster, pods, 1)?.seconds;
    // Half of the first fifth of the pods becomes obsolete, so a fifth of the files is rewritten.
    fill(&cluster, pods / 5, 2)?;
    let peak_bytes = cluster.process(0).peak_resident_bytes()?;

    cluster.kill(0);
    evict(&cluster)?;
    let start = wait::now();
    cluster.spawn(0, &[])?;
    limits.push(Cgroup::limiting_memory(cluster.pid(0), MEMORY_BYTES)?);
    cluster.wait_for(0, TIMEOUT)?;
    let [key, end] = ["k/", "k0"].map(|key| BASE64_STANDARD.encode(key));
    let all = json!({"key": key, "range_end": end, "count_only": true});
    let found = integer(&call(&cluster, 0, "kv/range", &all)?["count"]);
    let restart_s = start.elapsed().as_secs_f64();
    ensure!(found == u64::from(pods), "{found} of {pods} pods are left");

    evict(&cluster)?;
    let start = wait::now();
    let before = status(&cluster)?;
    let request = json!({"revision": before["header"]["revision"], "physical": true});
    call(&cluster, 0, "kv/compaction", &request)?;
    let obsolete = u64::from(pods / 10) * u64::from(POD_BYTES);
    // The file at each end of the overwritten part may have too little obsolete data for a rewrite.
    let size_max =
        integer(&before["dbSize"]) + (2 * super::store::RESIDUE_BYTES).min(obsolete) - obsolete;
    wait::try_until("the compacted space to be reclaimed", TIMEOUT, || {
        Ok(integer(&status(&cluster)?["dbSize"]) <= size_max)
    })?;
    let compaction_s = start.elapsed().as_secs_f64();
    let peak_mib =
        cluster.process(0).peak_resident_bytes()?.max(peak_bytes) as f64 / f64::from(1 << 20);
    println!(
        "{TITLE}: {pods} pods load in {load_s:.0} s, restart in {restart_s:.2} s and compact in \
         {compaction_s:.1} s, with at most {peak_mib:.0} MiB resident"
    );
    Ok([restart_s, compaction_s, peak_mib])
}

fn status(cluster: &Cluster) -> Result<Value> {
    call(cluster, 0, "maintenance/status", &json!({}))
}
