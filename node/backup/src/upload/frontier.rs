//! Finds the end of the timeline that a cluster writes, and decides when it needs a new base.

use super::Tuning;
use crate::archive::Archive;
use crate::catalog::{self, Timeline};
use crate::error::Error;
use crate::names::{Base, Log, Point, Position, TimelineName};

/// The cluster that a member belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Writer {
    pub cluster: u128,
    pub epoch: u64,
}

/// What a member knows about the timeline of its cluster.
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

/// The result of a listing.
pub(super) struct Survey {
    /// The newest timeline of the cluster, unless it has none.
    pub frontier: Option<Frontier>,
    /// The start of the newest folder of the cluster, which a new timeline must sort after.
    pub last_started_s: u64,
}

/// Lists the newest timeline of `writer` from its newest base on, or from where `known` ends.
pub(super) fn survey(
    archive: &Archive,
    writer: Writer,
    known: Option<&Frontier>,
) -> Result<Survey, Error> {
    let children = archive.children()?;
    let names = children.iter().filter_map(|it| TimelineName::parse(it));
    let own = Vec::from_iter(names.filter(|it| it.cluster == writer.cluster));
    let newest = own.iter().filter(|it| it.epoch == writer.epoch).max();
    let frontier = newest.map(|name| list(archive, *name, known)).transpose()?;
    Ok(Survey {
        frontier: frontier.flatten(),
        last_started_s: own.iter().map(|it| it.started_s).max().unwrap_or(0),
    })
}

fn list(
    archive: &Archive,
    timeline: TimelineName,
    known: Option<&Frontier>,
) -> Result<Option<Frontier>, Error> {
    let bases = Timeline::list_bases(archive, timeline)?;
    let known = known.filter(|it| it.timeline == timeline).map(|it| it.end);
    let start = [bases.last().map(|base| base.at), known]
        .into_iter()
        .flatten();
    let start = start.max_by_key(|point| point.position.index);
    let from = start.map_or(Position::default(), |it| it.position);
    let logs = Timeline::list_logs(archive, timeline, from)?;
    let Some(start) = start.or(logs.first().map(|log| log.to)) else {
        return Ok(None);
    };
    // If a log was lost, this ends before it, and the leader uploads the records again.
    let route = catalog::route(start.position, &logs);
    Ok(Some(Frontier {
        timeline,
        end: catalog::end(start, &route),
        bases: bases.first().copied().zip(bases.last().copied()),
        logs: route.len() as u64,
        log_bytes: route.iter().map(|log| log.bytes).sum(),
    }))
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

    pub fn advance(&mut self, log: &Log) {
        self.end = log.to;
        self.logs += 1;
        self.log_bytes += log.bytes;
    }

    /// A base is due when the last one is old, or has another key, or when the logs after it would
    /// make a restore slow. The quota keeps a small store from being uploaded again and again.
    pub fn needs_base(&self, key: u64, quota_bytes: u64, tuning: &Tuning) -> bool {
        self.bases.is_none_or(|(_, base)| {
            base.key != key
                || self.end.unix_ms >= base.at.unix_ms + tuning.base_age_ms
                || self.logs >= tuning.base_logs
                || self.log_bytes > base.bytes.max(quota_bytes / 4)
        })
    }
}
