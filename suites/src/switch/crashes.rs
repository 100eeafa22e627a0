//! Checks that a failed or interrupted attempt leaves exactly one store that accepts writes.

use super::load::{Load, RATE};
use super::pair::{Pair, TIMEOUT, Tools, await_log, retry};
use crate::bench::control::leader;
use anyhow::{Context, Result, ensure};
use quorate_support::http;
use quorate_support::process::Process;
use std::process::Stdio;

#[derive(Clone, Copy, Debug)]
enum Victim {
    Command,
    OwnLeader,
    EtcdLeader,
}

pub fn blockers(tools: &Tools) -> Result<()> {
    for source in &tools.sources {
        let mut pair = Pair::new(tools, tools.start_etcd(source)?)?;
        pair.mirror()?;
        let load = Load::start(tools.client(&pair.ours.endpoint(0), "load", RATE))?;
        pair.ours.kill(2);
        pair.expect_abort("--deadline=2s", "Start it")?;
        pair.flags
            .push(format!("--trusted-ca-file={}", tools.path("peer-ca.crt")));
        pair.spawn(2)?;
        pair.ours.wait_healthy()?;
        pair.expect_abort("--deadline=2s", "--trusted-ca-file")?;
        pair.flags.clear();
        pair.spawn(2)?;
        pair.await_ready()?;
        let direct = Load::start(tools.client(&pair.etcd.endpoint(1), "load", 1))?;
        pair.expect_abort("--deadline=2s", "directly")?;
        direct.finish(3)?;
        pair.admin("switch finish")?;
        let counts = load.finish(7)?;
        ensure!(counts["IsLockLost"] == false, "{}: {counts}", source.name);
        println!(
            "switch: {}: three aborts and a takeover: {counts}",
            source.name
        );
    }
    Ok(())
}

pub fn in_every_stage(tools: &Tools) -> Result<()> {
    for stage in [
        "Checking", "Holding", "Aborting", "Active", "Draining", "Leaving",
    ] {
        for victim in [Victim::Command, Victim::OwnLeader, Victim::EtcdLeader] {
            let name = format!("{victim:?} killed in {stage}");
            println!(
                "switch: {name}: {}",
                crash(tools, stage, victim).context(name.clone())?
            );
        }
    }
    Ok(())
}

fn own_leader(pair: &Pair<'_>) -> Result<usize> {
    let leads = |slot: &usize| {
        let metrics = http::request(pair.ours.health_port(*slot), "GET", "/metrics", "");
        metrics.is_ok_and(|(_, text)| text.contains("\netcd_server_is_leader 1"))
    };
    retry(|| (0..3).find(leads).context("Quorate has no leader"))
}

fn restart(pair: &mut Pair<'_>, victim: Victim, [own, theirs]: [usize; 2]) -> Result<()> {
    match victim {
        Victim::Command => Ok(()),
        Victim::OwnLeader => pair.spawn(own),
        Victim::EtcdLeader => {
            pair.etcd.kill(theirs);
            pair.etcd.spawn(theirs, &[])
        }
    }
}

/// Also kills the victim during the seeding and the mirroring.
fn crash(tools: &Tools, stage: &str, victim: Victim) -> Result<String> {
    let mut pair = Pair::new(tools, tools.start_etcd(&tools.sources[0])?)?;
    let etcd_leader = |pair: &Pair<'_>| retry(|| leader(&tools.etcdctl, &pair.etcd));
    let leaders = [0, etcd_leader(&pair)?];
    pair.spawn(0)?;
    await_log(&pair.ours, 0, 0, "importing a snapshot")?;
    restart(&mut pair, victim, leaders)?;
    pair.ours.wait_for(0, TIMEOUT)?;
    pair.mirror()?;
    let load = Load::start(tools.client(&pair.ours.endpoints(), "load", RATE))?;
    let leaders = [own_leader(&pair)?, etcd_leader(&pair)?];
    restart(&mut pair, victim, leaders)?;
    pair.await_ready()?;

    let leaders = [own_leader(&pair)?, etcd_leader(&pair)?];
    let mut line = "switch finish".to_owned();
    if matches!(stage, "Draining" | "Leaving") {
        pair.admin(&line)?;
        line = format!("switch back {}", tools.path("final.db"));
    }
    let direct =
        (stage == "Aborting").then(|| Load::start(tools.client(&pair.etcd.endpoints(), "load", 1)));
    let direct = direct.transpose()?;
    let mut command = Process::spawn(
        pair.command(&line)
            .stdout(Stdio::null())
            .stderr(Stdio::null()),
    )?;
    await_log(&pair.ours, leaders[0], 0, &format!("\"stage\":\"{stage}\""))?;
    match victim {
        Victim::Command => command.kill()?,
        _ => restart(&mut pair, victim, leaders)?,
    }
    let has_succeeded = command.wait()?.success();
    drop(direct);

    let ended = retry(|| {
        let stage = pair.status()?["stage"].clone();
        ensure!(
            ["Mirroring", "Active", "Leaving"]
                .iter()
                .any(|end| stage == *end),
            "the stage is {stage}"
        );
        Ok(stage)
    })?;
    if ended == "Mirroring" {
        ensure!(
            !has_succeeded,
            "the command has succeeded without a takeover"
        );
        retry(|| tools.control(&pair.etcd, "put open yes"))?;
        retry(|| pair.admin("switch finish"))?;
    }
    ensure!(pair.is_fenced()?, "both stores accept writes");
    if ended == "Leaving" && stage == "Leaving" {
        pair.switch_back()?;
    } else if ended == "Leaving" {
        retry(|| pair.admin("switch abort"))?;
    }
    Ok(format!("continued from {ended}: {}", load.finish(1)?))
}
