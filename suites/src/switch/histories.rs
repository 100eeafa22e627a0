//! Checks that Quorate takes over with etcd's revisions, leases and users.

use super::pair::{Pair, Tools, output, retry};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Server;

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
    std::fs::write(tools.path("password"), "secret\r\n")?;
    pair.flags.push("--switch-user=root".to_owned());
    pair.flags
        .push(format!("--switch-password-file={}", tools.path("password")));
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
