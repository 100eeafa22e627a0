//! Benchmarks continuous backup against SeaweedFS on loopback: its cost to the members, the data
//! lost if all members are destroyed, and the time of a restore.

use super::backup::{program, timed};
use super::load::{QUORATE, Stage, Trial, above};
use super::stats::median;
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::Cluster;
use quorate_support::{s3, shell};
use serde_json::Value;
use std::time::Duration;

pub const ALL: &[Trial] = &[
    ("archive: the cost under 64 writers", cost),
    ("archive: the loss of all disks", loss),
    ("archive: restore 0.1 GiB and 1 GiB", restore),
];

const MIB: f64 = (1 << 20) as f64;
const ROUNDS: usize = 5;

/// A backup archive on a running S3 server.
struct Archive {
    _server: s3::Server,
    /// The archive's URL, followed by the command-line flags that give access to it.
    args: String,
}

impl Archive {
    fn start(stage: &Stage) -> Result<Self> {
        let dir = stage.dir.join("s3");
        let server = s3::Server::start(&dir)?;
        let key = s3::Key::random()?;
        std::fs::write(dir.join("credentials"), server.keys[0].file())?;
        std::fs::write(dir.join("keys"), key.secret.repeat(2))?;
        let bucket = s3::BUCKET;
        let endpoint = &server.endpoint;
        let dir = dir.display();
        let args = format!(
            "s3://{bucket}/bench --backup-endpoint={endpoint} \
             --backup-credentials={dir}/credentials --backup-key-file={dir}/keys"
        );
        Ok(Self {
            _server: server,
            args,
        })
    }

    /// Starts a cluster that backs up to this archive at the default interval.
    fn cluster(&self, stage: &Stage) -> Result<Cluster> {
        let cluster = stage.start_with(QUORATE, &format!("--backup-url={}", self.args))?;
        quorate(
            stage,
            &format!("backup wait --endpoints={}", cluster.endpoints()),
        )?;
        Ok(cluster)
    }
}

fn quorate(stage: &Stage, line: &str) -> Result<Value> {
    let args = Vec::from_iter(line.split(' ').chain(["--output=json"]));
    let printed = shell::output(&program(stage), &args)?;
    Ok(serde_json::from_str(
        printed.lines().next().context("no output")?,
    )?)
}

/// Returns the CPU per put and the leader's peak memory, with or without backup.
fn sample(stage: &Stage, archive: Option<&Archive>, rate: f64) -> Result<[f64; 2]> {
    let cluster = archive.map_or_else(|| stage.start(QUORATE), |archive| archive.cluster(stage))?;
    let load = stage.load(
        &cluster,
        &format!("--keys=100000 --rate={rate} --for=15s put"),
    )?;
    let status = quorate(
        stage,
        &format!("backup status --endpoints={}", cluster.endpoints()),
    );
    ensure!(
        status.is_ok() == archive.is_some(),
        "the backup status is {status:?}"
    );
    let peaks = (0..3).map(|slot| cluster.process(slot).peak_resident_bytes());
    let peak = peaks.collect::<Result<Vec<u64>>>()?.into_iter().max();
    Ok([load.cpu_us, peak.unwrap_or(0) as f64 / MIB])
}

/// Measures the cost of backup. Both runs use one put rate, because batch sizes affect CPU per put.
fn cost(stage: &Stage) -> Result<Vec<String>> {
    let rate = stage
        .load(&stage.start(QUORATE)?, "--keys=100000 --for=5s put")?
        .per_second()
        * 0.75;
    let mut off = Vec::new();
    let mut on = Vec::new();
    for _ in 0..ROUNDS {
        off.push(sample(stage, None, rate)?);
        on.push(sample(stage, Some(&Archive::start(stage)?), rate)?);
    }
    let [off, on] =
        [off, on].map(|all| [0, 1].map(|at| median(&Vec::from_iter(all.iter().map(|it| it[at])))));
    println!(
        "  at {rate:.0} puts/s: {:.1} us of CPU per put with backup and {:.1} without; the largest \
         member peaks at {:.0} MiB and {:.0} MiB",
        on[0], off[0], on[1], off[1]
    );
    let cpu = above("the ratio of CPU per put", on[0] / off[0], 1.1);
    Ok(Vec::from_iter(cpu.into_iter().chain(above(
        "added MiB",
        on[1] - off[1],
        64.0,
    ))))
}

fn loss(stage: &Stage) -> Result<Vec<String>> {
    const RATE: f64 = 1000.0;
    let archive = Archive::start(stage)?;
    let mut cluster = archive.cluster(stage)?;
    // Stop writing just before the third backup upload, when the most data is not yet archived.
    let time = Duration::from_millis(14_500);
    let endpoints = cluster.endpoints();
    stage.load(
        &cluster,
        &format!("--keys=1000 --rate={RATE} --for={time:?} put"),
    )?;
    let last = quorate(stage, &format!("put last x --endpoints={endpoints}"))?;
    cluster.kill_all();
    let restored = quorate(stage, &format!("backup verify {}", archive.args))?;
    let [last, restored] = [&last["header"], &restored].map(|output| output["revision"].as_f64());
    let seconds = (last.context("no revision")? - restored.context("no revision")?) / RATE;
    println!("  the last {seconds:.1} s of writes are lost, with an interval of 5 s");
    Ok(Vec::from_iter(above("the loss in seconds", seconds, 6.0)))
}

/// Returns the seconds to restore this many keys from the archive, and from a snapshot file.
fn restore_times(stage: &Stage, keys: u32) -> Result<[f64; 2]> {
    let archive = Archive::start(stage)?;
    let cluster = archive.cluster(stage)?;
    stage.load(
        &cluster,
        &format!("--clients=4 --keys={keys} --value-bytes=8192 fill"),
    )?;
    let file = stage.dir.join("snapshot").display().to_string();
    let dir = stage.dir.join("restored");
    for command in ["backup wait".to_owned(), format!("snapshot save {file}")] {
        quorate(
            stage,
            &format!("{command} --endpoints={}", cluster.endpoints()),
        )?;
    }
    drop(cluster);
    let mut seconds = [Vec::new(), Vec::new()];
    let mut hashes = Vec::new();
    for (at, source) in [&archive.args, &file]
        .into_iter()
        .enumerate()
        .cycle()
        .take(6)
    {
        let line = format!("snapshot restore {source} --data-dir={}", dir.display());
        let (summary, took) = timed(|| quorate(stage, &line))?;
        std::fs::remove_dir_all(&dir)?;
        seconds[at].push(took);
        hashes.push(summary["hash"].clone());
    }
    ensure!(
        hashes.iter().all(|it| *it == hashes[0]),
        "the hashes differ: {hashes:?}"
    );
    Ok(seconds.map(|all| median(&all)))
}

fn restore(stage: &Stage) -> Result<Vec<String>> {
    let [small, _] = restore_times(stage, 13_100)?;
    let [large, file] = restore_times(stage, 131_000)?;
    println!(
        "  0.1 GiB takes {small:.2} s and 1 GiB takes {large:.2} s; 1 GiB from a snapshot file \
         takes {file:.2} s"
    );
    let to_file = above("the ratio to a snapshot file", large / file, 2.0);
    Ok(Vec::from_iter(to_file.into_iter().chain(above(
        "the ratio to a tenth",
        large / small,
        12.0,
    ))))
}
