//! Runs the large cluster on Quorate for ten minutes, with compactions, a backup and a new member.
//!
//! The data does not fit into memory, so all members share this machine's disk.

use super::STEP_SECONDS;
use super::generator::{Load, Step};
use crate::bench::control::control;
use crate::bench::load::{ETCD, QUORATE, Stage, above};
use crate::bench::publish::number;
use crate::bench::realistic::{ROUND_TRIP, Zones};
use crate::bench::report::{Report, Table};
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;
use quorate_support::wait;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const TITLE: &str = "large cluster for ten minutes";
const PHASE_SECONDS: u32 = 100;
/// The p99 may be this long, or this share of etcd's at the same rate.
const P99_GOAL_MS: f64 = 50.0;
const P99_GOAL_SHARE: f64 = 0.25;
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Nothing,
    Backup,
    Compaction,
    NewMember,
}

/// The compactions are five minutes apart, like those of kube-apiserver.
const PHASES: [(&str, Work); 6] = [
    ("no other work", Work::Nothing),
    ("a compaction", Work::Compaction),
    ("a backup", Work::Backup),
    ("a new member", Work::NewMember),
    ("the next compaction", Work::Compaction),
    ("after that compaction", Work::Nothing),
];

pub fn run(stage: &Stage, rate: f64, report: &mut Report) -> Result<()> {
    if !stage.selects(TITLE) {
        return Ok(());
    }

    println!("\n{TITLE}");
    let dir = stage.dir.join("sustained");
    let theirs = step_of_etcd(stage, rate, &dir)?;
    let goal_ms = P99_GOAL_MS.max(P99_GOAL_SHARE * theirs.p99_ms);
    add_row("for comparison, etcd for ten seconds", theirs, report);

    let mut zones = Zones::start_in(stage, QUORATE, ROUND_TRIP, &dir)?;
    let cluster = &mut zones.cluster;
    let mut load = Load::start(stage, cluster)?;
    let seconds = stage.scaled(PHASE_SECONDS, 5).into();
    for (_, work) in PHASES {
        load.offer(rate, seconds, work == Work::Compaction)?;
    }

    for (name, work) in PHASES {
        let start = wait::now();
        match work {
            Work::Backup => back_up(stage, cluster)?,
            Work::NewMember => add_member(stage, cluster)?,
            Work::Nothing | Work::Compaction => {}
        }
        if matches!(work, Work::Backup | Work::NewMember) {
            println!("  {name} took {:.0} s", start.elapsed().as_secs_f64());
        }

        let step = load.next_step(cluster)?;
        check(name, step, goal_ms, report);
        add_row(name, step, report);
    }
    Ok(())
}

/// etcd cannot keep up with this rate, so a longer step would only give it a longer p99.
fn step_of_etcd(stage: &Stage, rate: f64, dir: &Path) -> Result<Step> {
    let zones = Zones::start_in(stage, ETCD, ROUND_TRIP, dir)?;
    let mut load = Load::start(stage, &zones.cluster)?;
    load.offer(rate, STEP_SECONDS, true)?;
    load.next_step(&zones.cluster)
}

fn check(name: &str, step: Step, goal_ms: f64, report: &mut Report) {
    let missed = [
        above("the p99 in ms", step.p99_ms, goal_ms),
        above("the number of failures", step.failures + step.expired, 0.0),
    ];
    let missed = missed.into_iter().flatten();
    report
        .missed
        .extend(missed.map(|it| format!("{TITLE}, {name}: {it}")));
}

fn add_row(name: &str, step: Step, report: &mut Report) {
    let cells = [step.completed, step.p99_ms, step.failures + step.expired];
    report.add(Table::Sustained, name, cells.map(|it| number(it, 0)).into());
}

fn back_up(stage: &Stage, cluster: &Cluster) -> Result<()> {
    let file = cluster.dir().join("snapshot");
    let args = [
        "--command-timeout=10m",
        "snapshot",
        "save",
        &file.to_string_lossy(),
    ];
    control(&stage.tools.etcdctl, cluster, 0, &args)?;
    Ok(std::fs::remove_file(file)?)
}

/// Adds a learner, promotes it once it has caught up, and removes it again.
fn add_member(stage: &Stage, cluster: &mut Cluster) -> Result<()> {
    let etcdctl = &stage.tools.etcdctl;
    let slot = cluster.size();
    let url = format!("--peer-urls={}", cluster.peer_url(slot));
    let add = ["member", "add", "m3", "--learner", &url, "--write-out=json"];
    let added: Value = serde_json::from_str(&control(etcdctl, cluster, 0, &add)?)?;
    let id = format!("{:x}", added["member"]["ID"].as_u64().context("no ID")?);

    let members = (0..=slot).map(|slot| format!("m{slot}={}", cluster.peer_url(slot)));
    let flags = [
        format!("--initial-cluster={}", Vec::from_iter(members).join(",")),
        "--initial-cluster-state=existing".to_owned(),
        cluster.relayed_flag(slot),
    ];
    cluster.spawn(slot, &flags)?;
    cluster.wait_for(slot, CATCH_UP_TIMEOUT)?;

    let promote = || control(etcdctl, cluster, 0, &["member", "promote", &id]).is_ok();
    wait::until("the learner to catch up", CATCH_UP_TIMEOUT, promote)?;
    control(etcdctl, cluster, 0, &["member", "remove", &id])?;
    cluster.kill(slot);
    Ok(())
}
