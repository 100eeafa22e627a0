//! Keeps the last minutes of a few metrics, so that the console's charts are drawn when it opens.

use super::call::Service;
use super::timers::Buckets;
use serde::Serialize;
use std::collections::VecDeque;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
/// The number of chart points that cover five minutes.
const POINTS_MAX: usize = 151;

/// The metric counters at one moment, from which a chart point's rates are computed.
struct Reading {
    monotonic_ms: u64,
    /// `None` while the state is not open.
    revision: Option<i64>,
    reads: Buckets,
    writes: Buckets,
}

/// One point of the charts. Rates and latencies cover the time since the previous point.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    watchers: usize,
    leader_changes: u64,
    reads: f32,
    writes: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    revisions: Option<f32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    read_ms: Option<f32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_ms: Option<f32>,
}

pub(super) type Points = VecDeque<Point>;

/// The response of `GET /console/samples`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Samples {
    /// Whether `points` extend the points that the client already has, instead of replacing them.
    is_continued: bool,
    points: Vec<Point>,
    /// The keyspaces that a limit has recently affected on this member, with that limit.
    limited: Vec<(String, &'static str)>,
}

impl Service {
    /// Records a point at every interval. It never returns.
    pub(crate) async fn record_samples(&self) {
        let mut before = self.reading();
        loop {
            self.clock.timer(INTERVAL).await;

            let now = self.reading();
            let seconds = (now.monotonic_ms - before.monotonic_ms).max(1) as f32 / 1000.0;
            let reads = requests_between(&before.reads, &now.reads);
            let writes = requests_between(&before.writes, &now.writes);
            let revisions = now.revision.zip(before.revision);
            let [_, watchers, ..] = self.hub.lock().counts();
            let point = Point {
                at_ms: self.unix_ms(),
                bytes: self
                    .handle
                    .reader_for_status()
                    .map(|reader| reader.sizes().in_use),
                watchers,
                leader_changes: self.metrics.member.leader_changes.get(),
                reads: total(&reads) as f32 / seconds,
                writes: total(&writes) as f32 / seconds,
                revisions: revisions.map(|(now, before)| (now - before).max(0) as f32 / seconds),
                read_ms: p99_ms(&reads),
                write_ms: p99_ms(&writes),
            };
            before = now;

            let mut points = self.points.lock();
            // If the clock was set back, drop the chart points that now lie in the future.
            points.retain(|earlier| earlier.at_ms < point.at_ms);
            if points.len() == POINTS_MAX {
                points.pop_front();
            }
            points.push_back(point);
        }
    }

    /// Returns the points after the one at `after_ms`, or all points if none has that time.
    pub(crate) fn samples(&self, after_ms: u64) -> Samples {
        let limited = self.limited_keyspaces();
        let points = self.points.lock();
        let known = points.iter().position(|point| point.at_ms == after_ms);
        Samples {
            is_continued: known.is_some(),
            points: Vec::from_iter(points.range(known.map_or(0, |at| at + 1)..).cloned()),
            limited,
        }
    }

    fn reading(&self) -> Reading {
        let [reads, writes] = self.timers.reads_and_writes();
        Reading {
            monotonic_ms: self.now_ms(),
            revision: self
                .handle
                .reader_for_status()
                .map(|reader| reader.revision().0),
            reads,
            writes,
        }
    }
}

fn requests_between(before: &Buckets, now: &Buckets) -> Buckets {
    let pairs = before.iter().zip(now);
    Vec::from_iter(pairs.map(|(before, now)| (now.0, now.1.saturating_sub(before.1))))
}

fn total(buckets: &Buckets) -> u64 {
    buckets.last().map_or(0, |(_, requests)| *requests)
}

/// Estimates the 99th percentile of a histogram, interpolating only between finite bucket bounds.
fn p99_ms(buckets: &Buckets) -> Option<f32> {
    let rank = Some(total(buckets) as f64 * 0.99).filter(|rank| *rank > 0.0)?;
    let at = buckets
        .iter()
        .position(|(_, count)| *count as f64 >= rank)?;
    let (upper, within) = buckets[at];
    let seconds = match at.checked_sub(1).map(|at| buckets[at]) {
        None => upper,
        Some((lower, _)) if upper.is_infinite() => lower,
        Some((lower, below)) => {
            lower + (upper - lower) * (rank - below as f64) / (within - below) as f64
        }
    };
    Some((seconds * 1000.0) as f32)
}

#[cfg(test)]
mod tests {
    use super::p99_ms;

    #[test]
    fn the_percentile_is_interpolated_between_finite_bounds() {
        let p99 = |counts: [u64; 3]| {
            let bounds = [0.001, 0.002, f64::INFINITY];
            p99_ms(&Vec::from_iter(bounds.into_iter().zip(counts)))
        };
        assert_eq!(p99([0, 0, 0]), None);
        assert_eq!(p99([100, 100, 100]), Some(1.0));
        assert_eq!(p99([98, 100, 100]), Some(1.5));
        assert_eq!(p99([0, 50, 100]), Some(2.0));
    }
}
