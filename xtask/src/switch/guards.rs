//! Makes the mistakes that could give clients two stores, or hold them forever.

use super::load::{Load, Process};
use super::pair::{Pair, Tools, await_log, retry};
use anyhow::{Context, Result, ensure};
use quorate_support::http;
use std::process::Stdio;

pub fn run(tools: &Tools) -> Result<()> {
    type Case = fn(&mut Pair<'_>) -> Result<()>;
    let cases: [(&str, Case); 4] = [
        ("a second mirror", second_mirror),
        ("a wrong CA after the takeover", wrong_ca),
        ("a leader without the flags", leader_without_flags),
        ("a fence that cannot be lifted", stuck_abort),
    ];
    for (name, case) in cases {
        let mut pair = Pair::new(tools, tools.start_etcd(&tools.sources[0])?)?;
        pair.mirror()?;
        case(&mut pair).context(name)?;
        println!("switch: {name}: ok");
    }
    Ok(())
}

fn expect_error(result: Result<String>, text: &str) -> Result<()> {
    ensure!(
        result
            .as_ref()
            .is_err_and(|error| error.to_string().contains(text)),
        "expected {text:?}: {result:?}"
    );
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
    let _finish = Process(
        pair.command("switch finish")
            .stderr(Stdio::null())
            .spawn()?,
    );
    await_log(&pair.ours, 0, 0, "Holding")?;
    pair.tools.control(&pair.etcd, "user delete client")?;
    retry(|| pair.tools.control(&pair.ours, "put a b --user=root:secret")).map(drop)
}
