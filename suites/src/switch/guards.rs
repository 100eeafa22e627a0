//! Makes the mistakes that could give clients two stores, or hold them forever.

use super::load::Load;
use super::pair::{Pair, Tools, await_log, expect_error, output, retry};
use crate::bench::control::control;
use anyhow::{Context, Result, ensure};
use quorate_support::http;
use quorate_support::process::Process;
use std::process::{Command, Stdio};

pub fn run(tools: &Tools) -> Result<()> {
    type Case = fn(&mut Pair<'_>) -> Result<()>;
    let cases: [(&str, Case); 7] = [
        ("a second mirror", second_mirror),
        ("a wrong CA after the takeover", wrong_ca),
        ("a leader without the flags", leader_without_flags),
        ("a fence that cannot be lifted", stuck_abort),
        ("separate restores on the way back", separate_restores),
        ("a write to the old etcd", diverged_source),
        ("a wiped member after the last step", wiped_members),
    ];
    for (name, case) in cases {
        let mut pair = Pair::new(tools, tools.start_etcd(&tools.sources[0])?)?;
        pair.mirror()?;
        case(&mut pair).context(name)?;
        println!("switch: {name}: ok");
    }
    for source in &tools.sources {
        let mut pair = Pair::new(tools, tools.start_etcd(source)?)?;
        pair.mirror()?;
        cleared_space_alarm(&pair).with_context(|| source.program.display().to_string())?;
    }
    println!("switch: a cleared NOSPACE alarm: ok");
    Ok(())
}

/// The first member is wiped, and seeds itself again. It must not serve the outdated etcd.
fn second_mirror(pair: &mut Pair<'_>) -> Result<()> {
    pair.ours.kill(0);
    retry(|| pair.admin("member remove m0"))?;
    std::fs::remove_dir_all(pair.ours.data(0))?;
    pair.spawn(0)?;
    pair.ours.wait_healthy()?;
    expect_error(pair.admin("switch finish"), "different clusters")?;
    pair.asked = 1..3;
    retry(|| pair.admin("switch finish --ignore-direct-clients"))?;
    retry(|| {
        ensure!(
            !http::is_ok(pair.ours.health_port(0), "/readyz"),
            "it stays ready"
        );
        expect_error(
            pair.tools
                .control(&pair.ours, "get any --command-timeout=2s"),
            "deadline",
        )
    })
}

fn wrong_ca(pair: &mut Pair<'_>) -> Result<()> {
    pair.admin("switch finish")?;
    pair.flags.push(format!(
        "--switch-cacert={}",
        pair.tools.path("peer-ca.crt")
    ));
    (0..3).try_for_each(|slot| pair.spawn(slot))?;
    pair.ours.wait_healthy()?;
    expect_error(pair.admin("switch done"), "etcd still runs")
}

fn leader_without_flags(pair: &mut Pair<'_>) -> Result<()> {
    pair.admin("switch finish")?;
    pair.ours.restart(0)?;
    let status = crate::bench::control::status(&pair.tools.etcdctl, &pair.ours, 0)?;
    let id = status["header"]["member_id"]
        .as_u64()
        .context("the member has no ID")?;
    let transfer = format!("move-leader {id:x} --endpoints={}", pair.ours.endpoints());
    retry(|| pair.tools.control(&pair.ours, &transfer))?;
    pair.asked = 1..3;
    let back = format!("switch back {}", pair.tools.path("final.db"));
    expect_error(pair.admin(&back), "Quorate serves the clients")
}

/// The switch's user is deleted during a hold, which a direct client keeps from fencing etcd.
fn stuck_abort(pair: &mut Pair<'_>) -> Result<()> {
    for line in super::histories::AUTH {
        pair.tools.control(&pair.etcd, line)?;
    }
    let mut direct = pair.tools.client(&pair.etcd.endpoints(), "load", 1);
    direct.stderr(Stdio::null());
    let _direct = Load::start(direct)?;
    let _finish = Process::spawn(pair.command("switch finish").stderr(Stdio::null()))?;
    await_log(&pair.ours, 0, 0, "Holding")?;
    pair.tools.control(&pair.etcd, "user delete client")?;
    retry(|| pair.tools.control(&pair.ours, "put a b --user=root:secret")).map(drop)
}

/// Without `--initial-cluster`, each restore is a cluster of its own, with the same IDs.
fn separate_restores(pair: &mut Pair<'_>) -> Result<()> {
    pair.admin("switch finish")?;
    pair.etcd.kill_all();
    let file = pair.tools.path("final.db");
    retry(|| pair.admin(&format!("switch back {file}")))?;
    for slot in 0..3 {
        let data = pair.etcd.data(slot);
        std::fs::remove_dir_all(&data)?;
        let mut etcdutl = Command::new(&pair.tools.etcdutl);
        etcdutl
            .args(["snapshot", "restore", &file, "--data-dir"])
            .arg(data);
        output(etcdutl)?;
        pair.etcd.spawn(slot, &[])?;
    }
    pair.etcd.wait_healthy()?;
    retry(|| expect_error(pair.hand_back(), "is not another voter"))
}

fn diverged_source(pair: &mut Pair<'_>) -> Result<()> {
    let await_metrics = |pair: &Pair<'_>, lines: [&str; 2]| {
        retry(|| {
            let (_, page) = http::request(pair.ours.health_port(0), "GET", "/metrics", "")?;
            ensure!(lines.iter().all(|line| page.contains(line)), "{page}");
            Ok(())
        })
    };

    pair.admin("switch finish")?;
    retry(|| {
        pair.tools.control(&pair.etcd, "alarm disarm")?;
        pair.tools.control(&pair.etcd, "put only etcd")
    })?;
    let stage = r#"quorate_switch_stage{diverged="true",stage="Active"} 1"#;
    await_metrics(pair, [stage, r#"{verdict="degraded"} 1"#])?;

    pair.etcd.kill_all();
    pair.admin("switch done")?;
    let stage = r#"quorate_switch_stage{diverged="false",stage="Done"} 1"#;
    await_metrics(pair, [stage, r#"{verdict="healthy"} 1"#])
}

/// Each member has the flags that the manual leaves it with, and loses its data.
fn wiped_members(pair: &mut Pair<'_>) -> Result<()> {
    const EXISTING: &str = "--initial-cluster-state=existing";
    pair.admin("switch finish")?;
    pair.etcd.kill_all();
    let advice = pair.admin("switch done")?;
    ensure!(advice.contains(EXISTING), "{advice}");

    for slot in 0..3 {
        let members = (0..=slot).map(|it| format!("m{it}={}", pair.ours.peer_url(it)));
        let members = format!("--initial-cluster={}", Vec::from_iter(members).join(","));
        let flags = [members, EXISTING.to_owned()];
        let data = pair.ours.data(slot);
        let kept = data.with_extension("kept");

        pair.ours.kill(slot);
        std::fs::rename(&data, &kept)?;
        pair.ours.spawn(slot, &flags)?;
        let put = control(&pair.tools.etcdctl, &pair.ours, slot, &["put", "a", "b"]);
        ensure!(put.is_err(), "m{slot} accepts a write without its data");

        pair.ours.kill(slot);
        drop(std::fs::remove_dir_all(&data));
        std::fs::rename(&kept, &data)?;
        pair.ours.spawn(slot, &flags)?;
        pair.ours.wait_healthy()?;
    }
    Ok(())
}

/// In etcd 3.5, this disables the fence, although its alarm is still listed.
fn cleared_space_alarm(pair: &Pair<'_>) -> Result<()> {
    pair.admin("switch finish")?;
    output(pair.tools.client(&pair.etcd.endpoints(), "nospace", 1))?;
    retry(|| expect_error(pair.tools.control(&pair.etcd, "put a b"), "corrupt cluster"))
}
