//! Benchmarks a snapshot of a large store and a migration from a large etcd, both under writes.

use super::control::control;
use super::load::{ETCD, QUORATE, Stage, Trial, above};
use super::stats::median;
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::shell;
use serde_json::Value;
use std::process::{Command, Stdio};
use std::time::Instant;

pub const ALL: &[Trial] = &[
    ("backup: save 2 GiB under writes", save),
    ("backup: export 0.1 GB and 1 GB for etcd", export),
    ("backup: migrate a million keys under writes", migrate),
];

pub fn program(stage: &Stage) -> String {
    let program = &stage.servers[usize::from(QUORATE)].program;
    program.to_string_lossy().into_owned()
}

pub fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    #[expect(clippy::disallowed_methods, reason = "a measurement")]
    let start = Instant::now();
    Ok((work()?, start.elapsed().as_secs_f64()))
}

fn save(stage: &Stage) -> Result<Vec<String>> {
    let mut cluster = stage.start(QUORATE)?;
    stage.load(
        &cluster,
        "--clients=4 --keys=262200 --value-bytes=8192 fill",
    )?;
    let puts = |more: &str| stage.load(&cluster, &format!("--prefix=p/ --keys=9999 {more} put"));
    let quorate = program(stage);
    let endpoint = cluster.endpoint(0);
    let file = stage.dir.join("snapshot").to_string_lossy().into_owned();
    let args = ["snapshot", "save", &file, "--endpoints", &endpoint];
    let rate = puts("--for=5s")?.per_second() / 2.0;
    let (busy, saved) = std::thread::scope(|scope| {
        let saved = scope.spawn(|| timed(|| shell::output(&quorate, &args)));
        // The snapshot file is renamed into place last, so the load runs until it is complete.
        let busy = puts(&format!("--rate={rate} --for=10m --until={file}"));
        (busy, saved.join().expect("the thread does not panic"))
    });
    let busy = busy?;
    let (_, seconds) = saved?;
    let quiet = puts(&format!("--rate={rate} --for={seconds}s"))?;
    println!(
        "  {} MiB in {seconds:.1} s at {rate:.0} puts/s; their p99 is {:.1} ms during the \
         backup and {:.1} ms without it",
        std::fs::metadata(&file)?.len() >> 20,
        busy.p99_ms,
        quiet.p99_ms
    );
    let status = shell::output(&quorate, &["snapshot", "status", &file, "--output=json"])?;
    let revision = serde_json::from_str::<Value>(&status)?["revision"].to_string();
    let before = hash(stage, &cluster, &revision)?;
    cluster.restore(&file, "elsewhere")?;
    let after = hash(stage, &cluster, &revision)?;
    ensure!(before == after, "the hash changed from {before} to {after}");
    println!("  after the restore, the hash at revision {revision} is unchanged: {after}");
    Ok(Vec::from_iter(above(
        "p99 in ms",
        busy.p99_ms,
        2.0 * quiet.p99_ms,
    )))
}

/// Returns the median seconds of a native snapshot and of an export, and the MiB of memory that
/// exports add. All keys predate the compacted revision, which makes the export sort them.
fn export_figures(stage: &Stage, keys: u32) -> Result<[f64; 3]> {
    let cluster = stage.start(QUORATE)?;
    let fill = format!("--clients=8 --keys={keys} --value-bytes=1000 fill");
    stage.load(&cluster, &fill)?;
    let quorate = |line: &str| {
        let line = format!("{line} --output=json --endpoints={}", cluster.endpoint(0));
        shell::output(&program(stage), &Vec::from_iter(line.split(' ')))
    };
    let last: Value = serde_json::from_str(&quorate("put last x")?)?;
    quorate(&format!("compact {}", last["header"]["revision"]))?;
    std::fs::write(format!("/proc/{}/clear_refs", cluster.pid(0)), "5")?;
    let before = cluster.process(0).resident_bytes()?;
    let file = stage.dir.join("snapshot");
    let mut seconds = [Vec::new(), Vec::new()];
    for (at, verb) in ["save", "export"].into_iter().enumerate().cycle().take(6) {
        seconds[at].push(timed(|| quorate(&format!("snapshot {verb} {}", file.display())))?.1);
        std::fs::remove_file(&file)?;
    }
    let added = cluster
        .process(0)
        .peak_resident_bytes()?
        .saturating_sub(before)
        >> 20;
    Ok([median(&seconds[0]), median(&seconds[1]), added as f64])
}

fn export(stage: &Stage) -> Result<Vec<String>> {
    let [_, small, _] = export_figures(stage, 100_000)?;
    let [native, large, added] = export_figures(stage, 1_000_000)?;
    println!(
        "  0.1 GB takes {small:.2} s and 1 GB takes {large:.2} s, with {added} MiB of additional \
         memory; a native snapshot of 1 GB takes {native:.2} s"
    );
    let misses = [
        above("the ratio to a native snapshot", large / native, 2.0),
        above("the ratio to a tenth", large / small, 12.0),
        above("added MiB", added, 64.0),
    ];
    Ok(misses.into_iter().flatten().collect())
}

fn hash(stage: &Stage, cluster: &Cluster, revision: &str) -> Result<u64> {
    let args = ["endpoint", "hashkv", "--write-out=json", "--rev", revision];
    let printed: Value = serde_json::from_str(&control(&stage.tools.etcdctl, cluster, 0, &args)?)?;
    printed[0]["HashKV"]["hash"].as_u64().context("no hash")
}

fn migrate(stage: &Stage) -> Result<Vec<String>> {
    let old = stage.start(ETCD)?;
    let new = stage.start(QUORATE)?;
    stage.load(&old, "--clients=8 --keys=1000000 --value-bytes=64 fill")?;
    let quorate = program(stage);
    let from = old.endpoints();
    let to = new.endpoints();
    let args = ["migrate", "--from", &from, "--endpoints", &to];
    let mut following = Command::new(&quorate)
        .args(args)
        .stdout(Stdio::null())
        .spawn()?;
    let written = stage.load(&old, "--keys=1000000 --rate=1000 --for=30s put");
    let ended = following.try_wait()?;
    following.kill()?;
    following.wait()?;
    ensure!(ended.is_none(), "the migration exited early");
    let finish = [&args[..], &["--finish"]].concat();
    let (_, seconds) = timed(|| shell::output(&quorate, &finish))?;
    // Compare the keys in ten parts, with etcdctl instead of the binary under test.
    let mut keys = 0;
    for tenth in 0..10 {
        let prefix = format!("k/000000{tenth}");
        let args = ["get", "--prefix", &prefix, "--hex"];
        let read = |cluster| control(&stage.tools.etcdctl, cluster, 0, &args);
        let theirs = read(&old)?;
        ensure!(theirs == read(&new)?, "keys under {prefix} differ");
        keys += theirs.lines().count() / 2;
    }
    ensure!(keys == 1_000_000, "{keys} keys were compared");
    println!(
        "  {keys} keys are equal after {} concurrent puts; finishing took {seconds:.1} s",
        written?.count
    );
    Ok(Vec::new())
}
