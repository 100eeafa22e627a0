//! Benchmarks watchers, leases and mixed transactions at scale. Each trial uses a new cluster.

use super::load::{ETCD, Measured, QUORATE, Stage, Trial, above};
use anyhow::Result;

pub const ALL: &[Trial] = &[
    ("watch: 100,000 watchers, one key each", many_keys),
    ("watch: 1,000 watchers of one key", one_key),
    ("watch: 1,000 watchers on ten streams", ten_streams),
    ("watch: ten streams at the peak write rate", at_peak),
    ("watch: a watcher stalled for a minute", stalled),
    ("watch: a million events replayed", replay),
    ("lease: keep-alives of 256 clients", keep_alive),
    ("lease: 200,000 expire in the same second", expiry),
    ("txn: read, then compare and set", mixed),
];

const CPU_SHARE_MAX: f64 = 0.33;

fn many_keys(stage: &Stage) -> Result<Vec<String>> {
    let args = "--connections=100 --clients=1000 --watchers=100000 --keys=100000 --rate=1000 watch";
    watching(stage, args, 100_000.0)
}

fn one_key(stage: &Stage) -> Result<Vec<String>> {
    let args = "--connections=100 --clients=1000 --watchers=1000 --rate=20 watch";
    watching(stage, args, 1_000.0)
}

fn ten_streams(stage: &Stage) -> Result<Vec<String>> {
    let args = "--connections=10 --clients=10 --watchers=1000 --rate=100 watch";
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, None))
}

/// Clients cannot take events as fast as these are written, so latency is their backlog.
fn at_peak(stage: &Stage) -> Result<Vec<String>> {
    let args = "--connections=10 --clients=10 --watchers=1000 --writes=3000 watch";
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, None))
}

fn watching(stage: &Stage, args: &str, watchers: f64) -> Result<Vec<String>> {
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    let bytes = |it: &Measured| it.setup_bytes / watchers;
    Ok(compare(&both, Some(("bytes per watcher", &bytes))))
}

/// Latency is that of another watcher, which reads.
fn stalled(stage: &Stage) -> Result<Vec<String>> {
    let args = "--value-bytes=1024 --rate=1000 --for=60s stalled";
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, Some(("growth, MiB", &grown_mib))))
}

fn replay(stage: &Stage) -> Result<Vec<String>> {
    let args = "--clients=8 --keys=1000000 --value-bytes=64 replay";
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, Some(("growth, MiB", &grown_mib))))
}

/// At the rate that the slower one sustains, less a tenth: a backlog would pass for latency.
fn keep_alive(stage: &Stage) -> Result<Vec<String>> {
    let mut rate = f64::MAX;
    for which in [ETCD, QUORATE] {
        let peak = measure(stage, which, "--clients=256 --for=5s keep-alive")?;
        rate = rate.min(0.9 * peak.per_second());
    }
    let args = &format!("--clients=256 --rate={rate} keep-alive");
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, None))
}

fn expiry(stage: &Stage) -> Result<Vec<String>> {
    let args = "--clients=512 --keys=200000 --for=45s --rate=500 expire";
    let Measured {
        seconds, p99_ms, ..
    } = stage.load(&stage.start(QUORATE)?, args)?;
    println!("  all leases were revoked in {seconds:.2} s; p99 of concurrent puts {p99_ms:.1} ms");
    let found = [
        above("the time in seconds", seconds, 5.0),
        above("p99 in ms", p99_ms, 100.0),
    ];
    Ok(found.into_iter().flatten().collect())
}

fn mixed(stage: &Stage) -> Result<Vec<String>> {
    let args = "--clients=256 --keys=10000 mixed";
    let both = [measure(stage, ETCD, args)?, measure(stage, QUORATE, args)?];
    Ok(compare(&both, None))
}

fn grown_mib(measured: &Measured) -> f64 {
    measured.run_bytes.max(0.0) / f64::from(1 << 20)
}

fn measure(stage: &Stage, which: u16, args: &str) -> Result<Measured> {
    let it = stage.load(&stage.start(which)?, args)?;
    println!(
        "  {:<8} {:>9.0} per second  p50 {:>8.2} ms  p99 {:>8.2} ms  CPU {:>7.2} us each",
        stage.servers[usize::from(which)].name,
        it.per_second(),
        it.p50_ms,
        it.p99_ms,
        it.cpu_us
    );
    Ok(it)
}

/// What memory is measured in, and how.
type Memory<'a> = (&'a str, &'a dyn Fn(&Measured) -> f64);

fn compare([theirs, ours]: &[Measured; 2], memory: Option<Memory>) -> Vec<String> {
    let share = ours.cpu_us / theirs.cpu_us;
    println!("  share of etcd's CPU: {share:.2}");
    let mut found = vec![
        above("the share of etcd's CPU", share, CPU_SHARE_MAX),
        above("p99 in ms", ours.p99_ms, theirs.p99_ms),
    ];
    if let Some((unit, of)) = memory {
        let (theirs, ours) = (of(theirs), of(ours));
        println!("  {unit}: etcd {theirs:.0}, quorate {ours:.0}");
        found.push(above(unit, ours, theirs));
    }
    found.into_iter().flatten().collect()
}
