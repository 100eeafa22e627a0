//! The `memory:` rows check that no flood takes a nearly full member past its memory limit.

use super::full_member::{FullMember, LIMIT_MIB};
use super::generator::{Generator, Totals};
use super::{BUSY, Flood};
use crate::bench::load::{Stage, above};
use crate::bench::publish::number;
use crate::bench::report::Report;
use anyhow::{Context, Result, bail};
use quorate_support::cluster::Cluster;
use quorate_support::{packages, shell};
use std::time::Duration;

const CORES: [u32; 2] = [2, 128];
const OTHERS: [Flood; 6] = [
    Flood::Connections,
    Flood::WatchStreams,
    Flood::KeepAliveStreams,
    Flood::CanceledBursts,
    Flood::StalledWatchers,
    Flood::StalledGateway,
];
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
const MIB: f64 = 1024.0 * 1024.0;

struct Usage {
    before_bytes: f64,
    peak_bytes: f64,
    threads: usize,
    flood: Totals,
}

pub fn run(stage: &Stage, generator: &Generator, report: &mut Report) -> Result<()> {
    for cores in CORES {
        let name = |flood: Flood| format!("memory: {}, {cores} cores", flood.title());
        let floods = BUSY.into_iter().chain(OTHERS);
        let floods = Vec::from_iter(floods.filter(|flood| stage.selects(&name(*flood))));
        if floods.is_empty() {
            continue;
        }
        println!("\none nearly full member with {LIMIT_MIB} MiB and {cores} visible cores");
        packages::need("ss", "iproute2")?;
        let mut member = FullMember::create(stage, generator, cores)?;
        for flood in floods {
            let name = name(flood);
            let percent = 100.0 * member.reset().with_context(|| name.clone())?;
            let missed = match measure(generator, &mut member.cluster, flood) {
                Ok(usage) => {
                    println!("{name:<38} state {percent:.0}%; {}", usage.describe());
                    usage.missed()
                }
                Err(error) => Some(format!("{error:#}")),
            };
            report
                .missed
                .extend(missed.map(|it| format!("{name}: {it}")));
        }
    }
    Ok(())
}

fn measure(generator: &Generator, cluster: &mut Cluster, flood: Flood) -> Result<Usage> {
    let usage = sample(generator, cluster, flood);
    if let Some(status) = cluster.exit_status(0) {
        bail!("the member exited with {status}:\n{}", cluster.log_tail(0));
    }
    // The flood has stopped, so the member must serve again.
    cluster.wait_healthy()?;
    usage
}

fn sample(generator: &Generator, cluster: &Cluster, flood: Flood) -> Result<Usage> {
    // Many connections reach all of the member's threads. Few keep their own cost out of a leak's.
    let connections = if BUSY.contains(&flood) { 128 } else { 40 };
    let args = format!("--for=3s --connections={connections} {}", flood.command());
    let before_bytes = charged_bytes(cluster)?;
    let mut peak_bytes = before_bytes;
    let mut flooder = generator.start(cluster, &args)?;
    let totals = std::thread::scope(|scope| {
        let waiter = scope.spawn(|| flooder.totals());
        while !waiter.is_finished() {
            std::thread::sleep(SAMPLE_INTERVAL);
            peak_bytes = peak_bytes.max(charged_bytes(cluster)?);
        }
        waiter.join().expect("reading a result does not panic")
    })?;
    Ok(Usage {
        before_bytes: before_bytes as f64,
        peak_bytes: peak_bytes as f64,
        threads: std::fs::read_dir(format!("/proc/{}/task", cluster.pid(0)))?.count(),
        flood: totals,
    })
}

/// Returns the heap and the client sockets' buffers, which cgroup v2 charges together.
fn charged_bytes(cluster: &Cluster) -> Result<u64> {
    let port = format!(":{}", cluster.port(0));
    let sockets = shell::output("ss", &["-Htnm", "sport", "=", &port])?;

    // Each socket has `skmem:(r0,rb131072,t0,tb87040,f0,w0,…)`, with its received and queued bytes.
    let fields = sockets.split(['(', ',']);
    let buffers = fields.filter_map(|field| field.strip_prefix(['r', 'w'])?.parse::<u64>().ok());
    Ok(cluster.process(0).anonymous_bytes()? + buffers.sum::<u64>())
}

impl Usage {
    fn describe(&self) -> String {
        let mut text = format!(
            "{:>3.0} MiB before, {:>3.0} at the peak; {} threads; {} completed, {} errors",
            self.before_bytes / MIB,
            self.peak_bytes / MIB,
            self.threads,
            number(self.flood.completed, 0),
            number(self.flood.errors, 0)
        );
        if self.flood.held > 0.0 {
            let held = number(self.flood.held, 0);
            let each = number((self.peak_bytes - self.before_bytes) / self.flood.held, 0);
            text += &format!("; {held} held, {each} bytes each");
        }
        text
    }

    fn missed(&self) -> Option<String> {
        let is_idle = self.flood.completed == 0.0;
        above("the peak in MiB", self.peak_bytes / MIB, LIMIT_MIB.into())
            .or_else(|| is_idle.then(|| "the flood completed nothing".to_owned()))
    }
}
