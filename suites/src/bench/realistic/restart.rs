//! Measures how long kube-apiserver waits after a restart: for its watchers and its first list.

use super::{ROUND_TRIP, Zones};
use crate::bench::compare::BELOW_ETCD;
use crate::bench::control::evict;
use crate::bench::load::{ETCD, Measured, QUORATE, Stage};
use crate::bench::publish::pair;
use crate::bench::report::{Report, Table};
use crate::bench::stats::{Ratio, median};
use anyhow::{Context, Result, ensure};
use quorate_support::cluster::{Cluster, Layout};
use quorate_support::{etcd, packages};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Runs one round on a server, and returns its seconds.
type Round = fn(&Stage, u16) -> Result<f64>;

const ROWS: [(&str, Round); 2] = [
    (
        "realistic: 60 resumed watchers are current",
        resumed_watchers,
    ),
    ("realistic: a cold start and the first list", cold_list),
];
/// Five minutes of a cluster with 5,000 nodes.
const REVISIONS: u32 = 180_000;
const PODS: u32 = 20_000;

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (title, round) in ROWS.into_iter().filter(|row| stage.selects(row.0)) {
        let seconds = stage.interleave(stage.options.rounds, |which| round(stage, which));
        let seconds = seconds.context(title)?;

        report.print_heading(Table::Restart, "after a restart");
        for (server, seconds) in stage.servers.iter().zip(&seconds) {
            println!("{title:<44} {:<8} {:>7.3} s", server.name, median(seconds));
        }

        let [ours, theirs] = [QUORATE, ETCD].map(|which| &seconds[usize::from(which)]);
        let ratio = Ratio::of(ours, theirs);
        let cells = vec![pair(median(ours), median(theirs), 2), ratio.to_string()];
        report.judge(title, "the time", ratio, BELOW_ETCD);
        report.add(Table::Restart, title, cells);
    }
    Ok(())
}

fn resumed_watchers(stage: &Stage, which: u16) -> Result<f64> {
    let zones = Zones::start(stage, which, ROUND_TRIP)?;
    let args = format!("--count={} resume", stage.scaled(REVISIONS, 1000));
    Ok(Measured::run(&etcd::client("realistic")?, &zones.cluster, &args)?.seconds)
}

/// Restarts one member with an empty page cache, and lists its pods as soon as it is healthy.
fn cold_list(stage: &Stage, which: u16) -> Result<f64> {
    let mount = stage.dir.join("cold");
    let _disk = ColdDisk::mount(&mount)?;

    let server = &stage.servers[usize::from(which)];
    let layout = Layout {
        members: 1,
        ..stage.layout(true)?
    };
    let dir = mount.join(server.name);
    let mut cluster = Cluster::start_as(server, &dir, stage.port(which), "", layout)?;

    let generator = etcd::client("realistic")?;
    let count = format!("--count={}", stage.scaled(PODS, 100));
    Measured::run(&generator, &cluster, &format!("{count} fill"))?;
    cluster.terminate(0)?;
    evict(&cluster)?;

    let start_seconds = cluster.restart(0)?;
    let list = Measured::run(&generator, &cluster, &format!("{count} list"))?;
    Ok(start_seconds + list.seconds)
}

/// A file system on which a read that misses the page cache takes 0.5 ms, at 125 MB/s.
struct ColdDisk(Child);

impl ColdDisk {
    fn mount(dir: &Path) -> Result<Self> {
        packages::need("mkfs.ext4", "e2fsprogs")?;
        let mut command = Command::new(etcd::client("colddisk")?);
        command
            .arg(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut disk = Self(command.spawn().context("cannot start the modeled disk")?);

        let output = disk.0.stdout.take().context("no output")?;
        let is_ready = BufReader::new(output).lines().next().is_some();
        ensure!(
            is_ready,
            "cannot mount the modeled disk: it needs root, FUSE and a loop device"
        );
        Ok(disk)
    }
}

impl Drop for ColdDisk {
    fn drop(&mut self) {
        // Waiting closes the program's input, so it unmounts the disk. It reports its own errors.
        let _ = self.0.wait();
    }
}
