//! Checks that neither store gets clients whose requests it would reject.

use super::histories::AUTH;
use super::pair::{Pair, Tools, expect_error, retry};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Server;

/// Flags with which a store accepts less than the other one, and a part of the blocker for each.
const STRICTER: [(&str, &str); 3] = [
    ("--max-request-bytes=1572863", "Raise that to 1572864"),
    ("--max-txn-ops=127", "Raise that to 128"),
    ("--client-cert-auth=false", "does not take the user"),
];

pub fn run(tools: &Tools) -> Result<()> {
    for source in &tools.sources {
        let mut pair = Pair::new(tools, tools.start_etcd(source)?)?;
        for line in AUTH {
            tools.control(&pair.etcd, line)?;
        }
        pair.use_password()?;
        pair.mirror()?;

        way_in(&mut pair).context(source.name)?;
        way_back(&mut pair, source).context(source.name)?;
        println!("switch: {}: both directions check the limits", source.name);
    }
    Ok(())
}

fn way_in(pair: &mut Pair<'_>) -> Result<()> {
    let usual = pair.flags.clone();
    pair.flags.extend(STRICTER.map(|(flag, _)| flag.to_owned()));
    pair.spawn(2)?;
    pair.ours.wait_healthy()?;
    for (_, blocker) in STRICTER {
        retry(|| pair.expect_abort("--deadline=15s", blocker))?;
    }

    pair.flags = usual;
    pair.spawn(2)?;
    pair.await_ready()?;
    pair.admin("switch finish --deadline=15s").map(drop)
}

fn way_back(pair: &mut Pair<'_>, source: &Server) -> Result<()> {
    let tools = pair.tools;

    // Without a login for the new etcd, the clients are never held.
    std::fs::write(tools.path("password"), "wrong")?;
    let back = format!("switch back {}", tools.path("final.db"));
    expect_error(pair.admin(&back), "--switch-user")?;
    ensure!(pair.status()?["stage"] == "Active", "the clients are held");
    std::fs::write(tools.path("password"), "secret")?;

    // A write makes the new etcd differ from the old one.
    tools.control(&pair.ours, "put after takeover")?;
    pair.leave(source)?;
    let mut flags = Vec::from(STRICTER.map(|(flag, _)| flag.to_owned()));
    flags.push("--quota-backend-bytes=1".to_owned());
    pair.etcd.kill(2);
    pair.etcd.spawn(2, &flags)?;
    for blocker in STRICTER.map(|it| it.1).into_iter().chain(["% full"]) {
        retry(|| expect_error(pair.hand_back(), blocker))?;
    }

    // The new etcd has the old one's URLs and cluster ID, but has not diverged.
    pair.admin("switch abort")?;
    retry(|| {
        let warnings = pair.status()?["warnings"].to_string();
        let is_right = warnings.contains("is not fenced") && !warnings.contains("Diverged");
        ensure!(is_right, "the warnings are {warnings}");
        Ok(())
    })
}
