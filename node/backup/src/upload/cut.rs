//! Reads the next log from the member's revision log.
//!
//! The archive may end in the middle of one of this member's batches, because another leader cut
//! it. The reader then starts at an earlier mark, and folds records into the digest until that
//! matches the archive's end. A match proves that this member has the same history.

use crate::error::Error;
use crate::names::{Log, Point, Position};
use quorate_kv::{Digest, changed_at_ms};
use quorate_raft::{LogIndex, mark};
use quorate_storage::revision_log::{Fed, LogReader, Place};
use std::ops::ControlFlow;

/// The records that follow the archive's end.
pub(super) struct Cut {
    /// Its time is the latest that the records themselves prove.
    pub log: Log,
    pub records: Vec<u8>,
    /// Where the next log starts.
    pub next: Place,
    /// Whether it was cut for its size, so that more records may be waiting.
    pub is_full: bool,
}

/// Reads the durable records after `end`, and stops at the first mark after `bytes_max`. `place`
/// is a hint from the previous cut. Returns `None` if this member does not have those records.
pub(super) fn cut(
    log: &LogReader,
    end: Point,
    place: Option<Place>,
    bytes_max: usize,
) -> Result<Option<Cut>, Error> {
    if let Some(place) = place
        && let Some(cut) = read(log, end, place, bytes_max)?
    {
        return Ok(Some(cut));
    }
    match log.seek(LogIndex(end.position.index))? {
        Some(place) => read(log, end, place, bytes_max),
        None => Ok(None),
    }
}

fn read(log: &LogReader, end: Point, from: Place, bytes_max: usize) -> Result<Option<Cut>, Error> {
    let mut digest = Digest(from.mark.digest);
    let mut has_joined = digest.0 == end.position.digest;
    let (mut to, mut next, mut records, mut is_intact) = (end, from, Vec::new(), true);
    let is_there = log.feed(from, &mut |fed| {
        match fed {
            Fed::Record(record, packed) => {
                digest.add(&record);
                if has_joined {
                    packed.write(&mut records);
                    to.revision = to.revision.max(record.revision());
                    // The next change can have the same timestamp, but no earlier one.
                    let covered_ms = changed_at_ms(&record).unwrap_or(0).saturating_sub(1);
                    to.unix_ms = to.unix_ms.max(covered_ms);
                } else {
                    has_joined = digest.0 == end.position.digest;
                    mark!("backup: joins inside a batch", has_joined);
                }
            }
            Fed::Mark(place) => {
                let index = place.mark.applied.index.0;
                is_intact = digest.0 == place.mark.digest
                    && (has_joined || index < end.position.index)
                    && (records.is_empty() || index > end.position.index);
                next = place;
                if !is_intact || records.len() >= bytes_max {
                    return ControlFlow::Break(());
                }
            }
        }
        ControlFlow::Continue(())
    })?;
    to.position = Position::from(next.mark);
    let follows = is_there && is_intact && has_joined && to.position.index >= end.position.index;
    Ok(follows.then_some(Cut {
        log: Log {
            from: end.position,
            to,
            bytes: records.len() as u64,
        },
        is_full: records.len() >= bytes_max,
        records,
        next,
    }))
}
