//! Finds the end of the timeline that a cluster writes, and decides when it needs a new base.

use super::Tuning;
use crate::catalog::{self, Timeline};
use crate::names::{Base, Log, Point, TimelineName};

/// The cluster that a member belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Writer {
    pub cluster: u128,
    pub epoch: u64,
}

impl Writer {
    pub fn wrote(self, timeline: TimelineName) -> bool {
        (timeline.cluster, timeline.epoch) == (self.cluster, self.epoch)
    }
}

/// How far the cluster's backup timeline extends, as far as this member knows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frontier {
    pub timeline: TimelineName,
    pub end: Point,
    /// The oldest and the newest base.
    pub bases: Option<(Base, Base)>,
    /// The number and the uncompressed size of the logs after the newest base.
    pub logs: u64,
    pub log_bytes: u64,
}

impl Frontier {
    pub fn new(timeline: TimelineName, end: Point) -> Self {
        Self {
            timeline,
            end,
            bases: None,
            logs: 0,
            log_bytes: 0,
        }
    }

    /// Finds a timeline's end by following its logs from the newest base, or from `known` if later.
    pub fn of(timeline: &Timeline, known: Option<Point>) -> Option<Self> {
        let bases = &timeline.bases;
        let logs = &timeline.logs;
        let starts = [bases.last().map(|base| base.at), known]
            .into_iter()
            .flatten();
        let start = starts.max_by_key(|point| point.position.index);
        let start = start.or(logs.first().map(|log| log.to))?;

        // The chain of logs stops before a lost log, so the leader uploads those records again.
        let route = catalog::route_after(start, logs);
        Some(Self {
            timeline: timeline.name,
            end: catalog::end(start, &route),
            bases: bases.first().copied().zip(bases.last().copied()),
            logs: route.len() as u64,
            log_bytes: route.iter().map(|log| log.bytes).sum(),
        })
    }

    pub fn advance(&mut self, log: &Log) {
        self.end = log.to;
        self.logs += 1;
        self.log_bytes += log.bytes;
    }

    /// Returns whether the newest base snapshot uses encryption key `key` and includes `index`.
    pub fn has_base(&self, key: u64, index: u64) -> bool {
        self.bases
            .is_some_and(|(_, base)| base.key == key && base.at.position.index >= index)
    }

    /// Returns whether the newest base is old, or the logs after it would make a restore slow. Logs
    /// may always reach a quarter of the quota, so that a small store is not uploaded often.
    pub fn is_base_outdated(&self, now_ms: u64, quota_bytes: u64, tuning: &Tuning) -> bool {
        self.bases.is_some_and(|(_, base)| {
            self.end.unix_ms.min(now_ms) >= base.at.unix_ms + tuning.base_age_ms
                || self.logs >= tuning.base_logs
                || self.log_bytes > base.bytes.max(quota_bytes / 4)
        })
    }
}
