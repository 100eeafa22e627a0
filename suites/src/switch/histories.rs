//! Checks that Quorate takes over with etcd's revisions, leases and users.

use super::pair::{Pair, Tools, expect_error, output, retry};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Server;
use std::process::Command;

pub const AUTH: [&str; 7] = [
    "user add root:secret",
    "user add client --no-password",
    "user add ada:old",
    "user grant-role root root",
    "user grant-role client root",
    "user grant-role ada root",
    "auth enable",
];

pub fn compare(tools: &Tools) -> Result<()> {
    for source in &tools.sources {
        for has_gap in [false, true] {
            let name = format!(
                "{}{}",
                source.name,
                if has_gap { ", with a gap" } else { "" }
            );
            let lines = compare_one(tools, source, has_gap).context(name.clone())?;
            println!("switch: {name}: {lines} revisions, events and leases are equal");
        }
    }
    Ok(())
}

pub fn compare_one(tools: &Tools, source: &Server, has_gap: bool) -> Result<usize> {
    let mut pair = Pair::new(tools, tools.start_etcd(source)?)?;
    let direct = pair.etcd.endpoints();
    let passed = pair.ours.endpoints();
    output(tools.client(&direct, "history", 1))?;
    pair.use_password()?;
    pair.mirror()?;
    for line in AUTH {
        tools.control(&pair.ours, line)?;
    }
    output(tools.client(&passed, "history", 2))?;
    let mut oldest = 1;
    if has_gap {
        pair.ours.kill_all();
        output(tools.client(&direct, "history", 3))?;
        oldest = tools.compact(&pair.etcd)?;
        output(tools.client(&direct, "history", 4))?;
        (0..3).try_for_each(|slot| pair.spawn(slot))?;
    }
    pair.await_ready()?;
    for line in [
        "user delete ada",
        "user add ada:new",
        "user grant-role ada root",
    ] {
        tools.control(&pair.ours, line)?;
    }
    let theirs = output(tools.client(&direct, "digest", oldest))?;
    // This checks the data, and must not depend on the speed of the machine.
    pair.admin("switch finish --deadline=15s")?;
    ensure!(pair.is_fenced()?, "etcd accepts writes after the takeover");
    reject_copies(&pair)?;
    // The leader raises a lifted fence again.
    tools.control(&pair.etcd, "alarm disarm")?;
    retry(|| {
        pair.is_fenced()?
            .then_some(())
            .context("etcd stays unfenced")
    })?;
    ensure!(
        pair.admin("switch done").is_err(),
        "a running etcd was forgotten"
    );
    pair.etcd.kill_all();
    pair.admin("switch done")?;

    let ours = output(tools.client(&passed, "digest", oldest))?;
    let difference = theirs
        .lines()
        .zip(ours.lines())
        .find(|(theirs, ours)| theirs != ours);
    ensure!(theirs == ours, "etcd and Quorate differ: {difference:?}");
    tools.control(&pair.ours, "put a b --user=ada:new")?;
    ensure!(
        tools.control(&pair.ours, "put a b --user=ada:old").is_err(),
        "the old password works"
    );
    Ok(ours.lines().count())
}

/// Checks that no command takes the fenced etcd for a current source.
fn reject_copies(pair: &Pair<'_>) -> Result<()> {
    let tools = pair.tools;
    let old = format!("https://{}", pair.etcd.endpoint(0));
    let quorate = |line: &str| {
        let mut command = Command::new(&tools.quorate.program);
        let tls = "--cacert=ca.crt --cert=client.crt --key=client.key";
        command.args(line.split(' ')).args(tls.split(' '));
        command.arg("--endpoints").arg(&old).current_dir(&tools.dir);
        command
    };

    std::fs::write(tools.path("kept.db"), "kept")?;
    let from = "--from-cacert=ca.crt --from-cert=client.crt --from-key=client.key";
    for line in [
        "snapshot save new.db",
        "snapshot export --format=etcd kept.db",
        "export",
        "sync :key/ synced",
        &format!("migrate --finish --from={old} {from}"),
    ] {
        expect_error(output(quorate(line)), "has a CORRUPT alarm")?;
    }
    let kept = std::fs::read(tools.path("kept.db"))?;
    ensure!(kept == b"kept", "an outdated snapshot has replaced a file");

    output(quorate("snapshot save --allow-stale kept.db"))?;
    let warnings = quorate("snapshot status kept.db").output()?.stderr;
    let warnings = String::from_utf8_lossy(&warnings);
    ensure!(warnings.contains("CORRUPT"), "no warning: {warnings}");
    Ok(())
}
