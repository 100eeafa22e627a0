//! Compares watchers, leases and mixed transactions at scale. Each round uses a new cluster.

use super::compare::{BELOW_ETCD, Comparison, Latency, Sample};
use super::load::{ETCD, Measured, QUORATE, Stage};
use super::publish::pair;
use super::report::{Report, Table};
use super::stats::{Ratio, median};
use anyhow::{Context, Result};

/// The unit in which a trial measures memory, and the function that computes the figure.
type Memory = (&'static str, fn(&Measured) -> f64);

const GROWTH: Memory = ("MiB of growth", |measured| {
    measured.run_bytes.max(0.0) / f64::from(1 << 20)
});

/// The name of each trial, the arguments of the load generator, and how memory is measured.
const LOADS: &[(&str, &str, Option<Memory>)] = &[
    (
        "watch: 100,000 watchers, one key each",
        "--connections=100 --clients=1000 --watchers=100000 --keys=100000 --rate=1000 watch",
        Some(("B per watcher", |sample| {
            sample.setup_bytes.max(0.0) / 100_000.0
        })),
    ),
    (
        "watch: 1,000 watchers of one key",
        "--connections=100 --clients=1000 --watchers=1000 --rate=20 watch",
        Some(("B per watcher", |sample| {
            sample.setup_bytes.max(0.0) / 1_000.0
        })),
    ),
    (
        "watch: 1,000 watchers on ten streams",
        "--connections=10 --clients=10 --watchers=1000 --rate=100 watch",
        Some(GROWTH),
    ),
    // Clients cannot keep up with the events here, so the latency measures their backlog.
    (
        "watch: ten streams at the peak write rate",
        "--connections=10 --clients=10 --watchers=1000 --writes=3000 watch",
        None,
    ),
    // The reported latency is that of a second watcher, which is not stalled.
    (
        "watch: a watcher stalled for a minute",
        "--value-bytes=1024 --rate=1000 --for=60s stalled",
        Some(GROWTH),
    ),
    (
        "watch: a million events replayed",
        "--clients=8 --keys=1000000 --value-bytes=64 replay",
        Some(GROWTH),
    ),
    // etcd's own tool starts its clock before it has connected, which decides its p99.
    (
        "put: 4,000 open connections",
        "--connections=4000 --clients=4000 --keys=100000 connected-put",
        None,
    ),
    (
        "txn: read, then compare and set",
        "--clients=256 --keys=10000 mixed",
        None,
    ),
];
const KEEP_ALIVE: &str = "lease: keep-alives of 256 clients";
const EXPIRY: &str = "lease: 200,000 expire in the same second";

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (title, args, memory) in LOADS.iter().filter(|it| stage.selects(it.0)) {
        compare(stage, title, args, *memory, report).context(*title)?;
    }
    if stage.selects(KEEP_ALIVE) {
        keep_alive(stage, report).context(KEEP_ALIVE)?;
    }
    Ok(())
}

/// Measures many leases that expire at once. That takes etcd about ten minutes.
pub fn mass_expiry(stage: &Stage, report: &mut Report) -> Result<()> {
    if stage.selects(EXPIRY) {
        expiry(stage, report).context(EXPIRY)?;
    }
    Ok(())
}

fn compare(
    stage: &Stage,
    title: &str,
    args: &str,
    memory: Option<Memory>,
    report: &mut Report,
) -> Result<()> {
    let samples = stage.interleave(stage.options.trial_rounds, |which| {
        let measured = stage.load(&stage.start(which)?, args)?;
        Ok(Sample::new(
            &measured,
            memory.map_or(0.0, |memory| memory.1(&measured)),
        ))
    })?;
    let comparison = Comparison {
        title,
        table: Table::Trials,
        latency: Latency::P99,
        memory: memory.map(|it| it.0),
    };
    comparison.record(stage, &samples, report);
    Ok(())
}

/// Measures lease keep-alives at 90% of the slower server's peak rate, so that no backlog forms.
fn keep_alive(stage: &Stage, report: &mut Report) -> Result<()> {
    let mut rate = f64::MAX;
    for which in [ETCD, QUORATE] {
        let peak = stage.load(&stage.start(which)?, "--clients=256 --for=5s keep-alive")?;
        rate = rate.min(0.9 * peak.per_second());
    }
    let args = format!("--clients=256 --rate={rate} keep-alive");
    compare(stage, KEEP_ALIVE, &args, None, report)
}

fn expiry(stage: &Stage, report: &mut Report) -> Result<()> {
    let leases = stage.scaled(200_000, 1);
    let rounds = stage.interleave(stage.options.trial_rounds, |which| {
        // Give etcd longer: it is slower to grant the leases, and none may expire before the last.
        let seconds = 5 + stage.scaled(if which == ETCD { 150 } else { 60 }, 1);
        let args = format!("--clients=512 --keys={leases} --for={seconds}s --rate=500 expire");
        stage.load(&stage.start(which)?, &args)
    })?;
    let column = |figure: fn(&Measured) -> f64| {
        Vec::from_iter(
            rounds
                .iter()
                .map(|it| Vec::from_iter(it.iter().map(figure))),
        )
    };
    let seconds = column(|sample| sample.seconds);
    let p99_ms = column(|sample| sample.p99_ms);
    report.print_heading(Table::Expiry, EXPIRY);
    for (at, server) in stage.servers.iter().enumerate() {
        println!(
            "  {:<8} revokes {leases} leases in {:.2} s; concurrent puts have a p99 of {:.1} ms",
            server.name,
            median(&seconds[at]),
            median(&p99_ms[at])
        );
    }
    let mut cells = Vec::new();
    for (what, all) in [
        ("time to revoke", seconds),
        ("p99 of concurrent puts", p99_ms),
    ] {
        let ours = &all[usize::from(QUORATE)];
        let theirs = &all[usize::from(ETCD)];
        let ratio = Ratio::of(ours, theirs);
        println!("  {what}: {ratio} of etcd's");
        report.judge(EXPIRY, what, ratio, BELOW_ETCD);
        cells.extend([pair(median(ours), median(theirs), 1), ratio.to_string()]);
    }
    report.add(Table::Expiry, EXPIRY, cells);
    Ok(())
}
