//! Measures the latency of writes between zones and regions, and the peak rate of puts.

use super::Zones;
use crate::bench::compare::{Comparison, Latency, Sample};
use crate::bench::control::leader;
use crate::bench::load::{ETCD, Measured, QUORATE, Stage, above};
use crate::bench::report::{Report, Table};
use crate::bench::stats::median;
use anyhow::{Context, Result};
use quorate_support::cluster::Cluster;
use quorate_support::relay::{Link, Relay};
use quorate_support::{etcd, http, wait};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// The round trip in ms, the writes per second, and whether they all go to the leader.
const ROWS: [(u32, u32, bool); 5] = [
    (2, 200, true),
    (2, 1000, true),
    (2, 1000, false),
    (5, 200, true),
    (60, 1000, true),
];
const SECONDS: u32 = 5;
/// At the leader, the median write may take this many times one round trip and one sync.
const LATENCY_GOAL: f64 = 1.2;

const PEAK: &str = "realistic: peak rate of puts, on loopback";
const PEAK_PUTS: u32 = 300_000;
/// Quorate must complete this many times as many puts as etcd.
const PEAK_GOAL: f64 = 5.0;

pub fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (round_trip_ms, rate, is_at_leader) in ROWS {
        let place = if is_at_leader { "the leader" } else { "all" };
        let title = format!("realistic: {round_trip_ms} ms, {rate} writes/s to {place}");
        let round_trip = Duration::from_millis(round_trip_ms.into());
        let mut floors_ms = Vec::new();
        let Some(samples) = compare(stage, &title, report, |which| {
            let zones = Zones::start(stage, which, round_trip)?;
            let cluster = &zones.cluster;

            let endpoints = match is_at_leader {
                true => cluster.endpoint(leader(&stage.tools.etcdctl, cluster)?),
                false => cluster.endpoints(),
            };
            let count = stage.scaled(rate * SECONDS, 100);
            let args = format!("--endpoints={endpoints} --rate={rate} --count={count} writes");
            let measured = Measured::run(&etcd::client("realistic")?, cluster, &args)?;

            if which == QUORATE {
                floors_ms.push(relayed_round_trip_ms(round_trip)? + mean_sync_ms(cluster)?);
            }
            Ok(measured)
        })?
        else {
            continue;
        };

        let p50_ms = median_of(&samples, QUORATE, |it| it.p50_ms);
        let floor_ms = median(&floors_ms);
        println!("  one round trip and one sync take {floor_ms:.2} ms");
        let goal_ms = LATENCY_GOAL * floor_ms;
        let missed = above("the median in ms", p50_ms, goal_ms).filter(|_| is_at_leader);
        report
            .missed
            .extend(missed.map(|it| format!("{title}: {it}")));
    }
    peak(stage, report)
}

/// Returns the median round trip through a relay, whose sleeps last longer than it asks for.
fn relayed_round_trip_ms(round_trip: Duration) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let relay = Relay::start(
        0,
        listener.local_addr()?.port(),
        Link::Distant(round_trip / 2),
    )?;
    let near = TcpStream::connect(relay.endpoint())?;
    let (far, _) = listener.accept()?;

    let mut times_ms = Vec::new();
    for _ in 0..21 {
        let start = wait::now();
        for (mut from, mut to) in [(&near, &far), (&far, &near)] {
            from.write_all(b"!")?;
            to.read_exact(&mut [0])?;
        }
        times_ms.push(start.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(&times_ms))
}

fn mean_sync_ms(cluster: &Cluster) -> Result<f64> {
    let (_, metrics) = http::request(cluster.health_port(0), "GET", "/metrics", "")?;
    let total = |suffix: &str| {
        let name = format!("etcd_disk_wal_fsync_duration_seconds_{suffix} ");
        let value = |line: &str| line.strip_prefix(&name)?.parse::<f64>().ok();
        metrics
            .lines()
            .find_map(value)
            .with_context(|| format!("no metric {name}"))
    };
    Ok(total("sum")? / total("count")? * 1e3)
}

fn peak(stage: &Stage, report: &mut Report) -> Result<()> {
    let args = format!("--count={} peak", stage.scaled(PEAK_PUTS, 1000));
    let round = |which| Measured::run(&etcd::client("realistic")?, &stage.start(which)?, &args);
    let Some(samples) = compare(stage, PEAK, report, round)? else {
        return Ok(());
    };

    let [ours, theirs] =
        [QUORATE, ETCD].map(|which| median_of(&samples, which, |it| it.per_second));
    if ours < PEAK_GOAL * theirs {
        let times = ours / theirs;
        let missed = format!("{PEAK}: it is {times:.1} times etcd's; the goal is {PEAK_GOAL}");
        report.missed.push(missed);
    }
    Ok(())
}

/// Records a row and returns its samples, if it is selected.
fn compare(
    stage: &Stage,
    title: &str,
    report: &mut Report,
    mut round: impl FnMut(u16) -> Result<Measured>,
) -> Result<Option<Vec<Vec<Sample>>>> {
    if !stage.selects(title) {
        return Ok(None);
    }

    let sample = |which| Ok(Sample::new(&round(which)?, 0.0));
    let samples = stage.interleave(stage.options.rounds, sample);
    let samples = samples.with_context(|| title.to_owned())?;

    let comparison = Comparison {
        title,
        table: Table::Realistic,
        latency: Latency::Both,
        memory: None,
    };
    comparison.record(stage, &samples, report);
    Ok(Some(samples))
}

fn median_of(samples: &[Vec<Sample>], which: u16, figure: fn(&Sample) -> f64) -> f64 {
    median(&Vec::from_iter(
        samples[usize::from(which)].iter().map(figure),
    ))
}
