//! `cargo xtask upgrade`: a rolling upgrade from a release, and a rolling rollback.
//!
//! Clients write, watch and renew a lease throughout. The first member stays down until it
//! needs a snapshot, so that snapshots are sent from old to new and from new to old. A second
//! upgrade follows. If this version has a higher feature level, that upgrade raises it, and the old
//! binary must then be rejected.
//!
//! A release with format 1 has no peer protocol in common with this version. See `together.rs`.

mod load;
mod together;

use anyhow::{Context, Result, ensure};
use load::Load;
use quorate_support::client::Client;
use quorate_support::cluster::{self, Cluster, Server};
use quorate_support::releases::Release;
use quorate_support::{shell, wait};
use std::path::Path;
use std::time::Duration;

const BASE_PORT: u16 = 24_590;
const FLAGS: &[&str] = &[
    "--log-level=info",
    "--snapshot-catchup-entries=10",
    "--feature-gates=InitialCorruptCheck=true",
];
/// A leader keeps the entries that a member lacks until that member has been silent for an election
/// timeout. This is twice the default timeout.
const SILENCE: Duration = Duration::from_secs(2);
/// The number of writes that a stopped member must miss to need a snapshot from the leader.
const MISSED_WRITES: usize = 700;
/// What version 0.1.0 and later versions log for a data directory that is too new.
const TOO_NEW: &[&str] = &["newer version", "has on-disk format"];
const TIMEOUT: Duration = Duration::from_secs(120);

/// Upgrades a cluster of this release, and rolls it back.
pub fn run(release: Release) -> Result<()> {
    let old = release.program()?;
    let new = cluster::quorate()?;
    let dir = shell::target().join("upgrade");
    if release.format == 1 {
        return together::run(&old, &new, &dir);
    }
    let server = Server {
        program: old.clone(),
        more: FLAGS,
        ..new.clone()
    };
    let archive = shell::target().join("upgrade-archive");
    drop(std::fs::remove_dir_all(&archive));
    // Version 0.1.0 has no backup.
    let url = (release.version != "0.1.0").then(|| format!("file://{}", archive.display()));
    let flags = url.as_ref().map(|it| format!("--backup-url={it}"));
    let mut cluster = Cluster::start_with(&server, &dir, BASE_PORT, &flags.unwrap_or_default())?;
    let load = Load::new([0, 1, 2].map(|slot| cluster.endpoint(slot)));
    let mut has_risen = false;
    let rolled = load.during(|| {
        // Up to 0.3.0, a leader can log an error if it is stopped while it starts the backup.
        url.iter()
            .try_for_each(|url| check_backup(&cluster, url, [&old, &new.program]))?;

        for (program, what) in [(&new.program, "upgraded"), (&old, "rolled back")] {
            for slot in 0..3 {
                // Force a snapshot only for m0, whose leader is certain to run the other version.
                replace(&mut cluster, &load, slot, program, slot == 0)
                    .with_context(|| format!("m{slot}:\n{}\n", cluster.log_tail(slot)))?;
                println!(
                    "upgrade: m{slot} is {what}, after {} writes",
                    load.acknowledged()
                );
            }
            load.compare_hashes()?;
            url.iter()
                .try_for_each(|url| check_backup(&cluster, url, [&old, &new.program]))?;
        }
        has_risen = upgrade_and_raise(&mut cluster, &load, &new.program, release)?;
        Ok(())
    });
    check_no_error_is_logged(&cluster)?;
    rolled?;
    if has_risen {
        check_old_binary_is_rejected(&mut cluster, &old, &new.program, TOO_NEW)?;
    }
    load.compare_hashes()?;
    println!(
        "upgrade: from {} and back: {} writes kept, no watch gaps, lease alive, hashes equal",
        release.version,
        load.acknowledged()
    );
    Ok(())
}

fn check_no_error_is_logged(cluster: &Cluster) -> Result<()> {
    for slot in 0..3 {
        let log = cluster.log(slot);
        let error = log.lines().find(|line| line.contains("ERROR"));
        ensure!(
            error.is_none(),
            "m{slot} has logged {}",
            error.unwrap_or_default()
        );
    }
    Ok(())
}

/// Checks that the backup is current and unbroken, and that both versions can restore it.
fn check_backup(cluster: &Cluster, url: &str, programs: [&Path; 2]) -> Result<()> {
    for program in programs {
        let client = Client {
            program: program.to_path_buf(),
            endpoint: cluster.endpoint(0),
        };
        let archived = client.json("backup wait")?["to"]["revision"].as_u64();
        let listed = client.json(&format!("backup list {url}"))?;
        let verified = client.json(&format!("backup verify {url}"))?;
        ensure!(
            listed["timelines"][1].is_null() && verified["revision"].as_u64() >= archived,
            "revision {archived:?} is archived, but {verified} is verified, in {listed}"
        );
    }
    Ok(())
}

/// Checks that the feature level can rise only once all members are upgraded, and raises it.
/// Returns whether this version supports a higher feature level than the old release.
fn upgrade_and_raise(cluster: &mut Cluster, load: &Load, new: &Path, old: Release) -> Result<bool> {
    let client = Client {
        program: new.to_path_buf(),
        endpoint: cluster.endpoint(0),
    };
    for slot in 0..3 {
        if slot > 0 {
            let raised = client.json("feature-level raise");
            let level = client.json("feature-level")?["feature_level"].take();
            ensure!(
                level == old.feature_level,
                "the feature level rose although a member is old: {raised:?}"
            );
        }
        replace(cluster, load, slot, new, false)?;
    }
    let levels = client.json("feature-level")?;
    let members = levels["members"].as_array().into_iter().flatten();
    let highest = members
        .filter_map(|member| member["max_feature_level"].as_u64())
        .max();
    if highest.with_context(|| format!("no level in {levels}"))? == old.feature_level {
        return Ok(false);
    }
    wait::try_until("the rollback window to start", TIMEOUT, || {
        Ok(client.json("feature-level")?["rises_in_seconds"].is_u64())
    })?;
    let raised = client.json("feature-level raise")?;
    let levels = (
        raised["previous_level"].as_u64(),
        raised["feature_level"].as_u64(),
    );
    ensure!(
        levels.0 < levels.1,
        "the feature level did not rise: {raised}"
    );
    println!(
        "upgrade: the feature level rose to {}",
        raised["feature_level"]
    );
    Ok(true)
}

/// Checks that the old binary exits with code 4, and logs one of the `messages`.
fn check_old_binary_is_rejected(
    cluster: &mut Cluster,
    old: &Path,
    new: &Path,
    messages: &[&str],
) -> Result<()> {
    cluster.stop(0)?;
    let logged = cluster.log(0).len();
    cluster.set_program(old);
    cluster.spawn(0, &[])?;
    wait::until("the old binary to exit", TIMEOUT, || {
        cluster.exit_status(0).is_some()
    })?;
    let code = cluster.exit_status(0).and_then(|it| it.code());
    let log = cluster.log(0);
    let log = &log[logged..];
    let has_message = messages.iter().any(|message| log.contains(message));
    ensure!(
        code == Some(4) && has_message,
        "the old binary exited with {code:?}:\n{log}"
    );
    println!(
        "upgrade: the old binary is rejected: {}",
        log.lines().last().unwrap_or_default()
    );
    cluster.set_program(new);
    cluster.restart(0).map(drop)
}

fn replace(
    cluster: &mut Cluster,
    load: &Load,
    slot: usize,
    program: &Path,
    needs_snapshot: bool,
) -> Result<()> {
    cluster.stop(slot)?;
    if needs_snapshot {
        std::thread::sleep(SILENCE);
        wait_for_writes(load, MISSED_WRITES)?;
    } else {
        wait_for_writes(load, 20)?;
    }
    let logged = cluster.log(slot).len();
    cluster.set_program(program);
    cluster.spawn(slot, &[])?;
    cluster.wait_healthy()?;
    let has_installed = cluster.log(slot)[logged..].contains("snapshot installed");
    ensure!(
        has_installed || !needs_snapshot,
        "the member caught up without a snapshot"
    );
    wait_for_writes(load, 100)
}

fn wait_for_writes(load: &Load, count: usize) -> Result<()> {
    let goal = load.acknowledged() + count;
    wait::until("more writes", TIMEOUT, || load.acknowledged() >= goal)
}
