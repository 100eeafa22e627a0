//! Reads the next log from the member's revision log.
//!
//! The archive may end in the middle of one of this member's batches, because another leader wrote
//! it. The reader then starts at an earlier batch boundary, and adds records to the digest until it
//! matches the archive's end. A match proves that this member has the same history.

use crate::error::Error;
use crate::names::{Log, Point, Position};
use quorate_kv::{CLOCK_TOLERANCE_MS, Digest, dated_at_ms};
use quorate_raft::{LogIndex, mark};
use quorate_storage::revision_log::{Fed, LogReader, Place};
use std::ops::ControlFlow;

/// The next log object to upload: the records that follow the last archived one.
pub(super) struct Cut {
    /// The log object's bounds. Its end time is the latest that its records prove is fully covered.
    pub log: Log,
    pub records: Vec<u8>,
    /// The place in the member's revision log at which the next archive log starts.
    pub next: Place,
    /// Whether the log ended at its size limit, so that more records may be waiting.
    pub is_full: bool,
    /// Whether a record has a timestamp in the future, which the log's end time ignores.
    pub has_future_record: bool,
}

/// Reads the durable records after `end`, up to the first batch boundary after `bytes_max`. `place`
/// is a hint from the previous call. Timestamps far ahead of `now_ms` are ignored. Returns `None`
/// if this member does not have those records.
pub(super) fn cut(
    log: &LogReader,
    end: Point,
    place: Option<Place>,
    bytes_max: usize,
    now_ms: u64,
) -> Result<Option<Cut>, Error> {
    if let Some(place) = place
        && let Some(cut) = read(log, end, place, bytes_max, now_ms)?
    {
        return Ok(Some(cut));
    }

    // The hint is missing or no longer fits, so search for a batch boundary.
    match log.seek(LogIndex(end.position.index))? {
        Some(place) => read(log, end, place, bytes_max, now_ms),
        None => Ok(None),
    }
}

/// Reads from the batch boundary `from`, and collects the records after `end`. Returns `None`
/// unless the digests prove that they continue the archive.
fn read(
    log: &LogReader,
    end: Point,
    from: Place,
    bytes_max: usize,
    now_ms: u64,
) -> Result<Option<Cut>, Error> {
    let mut digest = Digest(from.mark.digest);
    let mut has_joined = digest.0 == end.position.digest;
    let mut to = end;
    let mut next = from;
    let mut records = Vec::new();
    let mut is_intact = true;
    let mut has_future_record = false;

    let is_readable = log.feed(from, &mut |fed| {
        match fed {
            Fed::Record(record, packed) => {
                digest.add(&record);
                if has_joined {
                    packed.write(&mut records);
                    to.revision = to.revision.max(record.revision());
                    // A later change may have the same timestamp, so the log covers 1 ms less.
                    match dated_at_ms(&record).unwrap_or(0) {
                        dated if dated > now_ms + CLOCK_TOLERANCE_MS => has_future_record = true,
                        dated => to.unix_ms = to.unix_ms.max(dated.saturating_sub(1)),
                    }
                } else {
                    // The archive has this record already. Skip records until the digests match.
                    has_joined = digest.0 == end.position.digest;
                    mark!("backup: joins inside a batch", has_joined);
                }
            }
            Fed::Mark(place) => {
                let index = place.mark.applied.index.0;
                // The records must add up to each boundary's digest. The digest of `end` must have
                // matched by the time its index is reached. New records need a later index.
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
    let follows = is_readable && is_intact && has_joined && to.position.index >= end.position.index;
    Ok(follows.then_some(Cut {
        log: Log {
            from: end.position,
            to,
            bytes: records.len() as u64,
        },
        is_full: records.len() >= bytes_max,
        has_future_record,
        records,
        next,
    }))
}

/// How a position in the archive relates to the history of a member that is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Contains,
    /// The position cannot be checked, because compaction has rewritten the segment that had it.
    Unknown,
    Differs,
}

/// Checks whether this member's revision log has the digest of `position` at its index. A position
/// after the durable end of the log counts as `Differs`.
pub(super) fn relation(log: &LogReader, position: Position) -> Result<Relation, Error> {
    if log.durable().0.applied.index.0 < position.index {
        return Ok(Relation::Differs);
    }
    let Some(from) = log.seek(LogIndex(position.index))? else {
        return Ok(Relation::Unknown);
    };

    let mut digest = Digest(from.mark.digest);
    let mut found = Relation::Unknown;
    if digest.0 == position.digest {
        return Ok(Relation::Contains);
    } else if from.mark.applied.index.0 == position.index {
        return Ok(Relation::Differs);
    }

    // The position may be inside a batch, so compare the digest after each record.
    log.feed(from, &mut |fed| {
        match fed {
            Fed::Record(record, _) => digest.add(&record),
            // The records do not add up to this boundary's digest, so they prove nothing.
            Fed::Mark(place) if digest.0 != place.mark.digest => return ControlFlow::Break(()),
            Fed::Mark(place) if place.mark.applied.index.0 >= position.index => {
                found = Relation::Differs;
            }
            Fed::Mark(_) => {}
        }
        if digest.0 == position.digest {
            found = Relation::Contains;
        }
        match found {
            Relation::Unknown => ControlFlow::Continue(()),
            Relation::Contains | Relation::Differs => ControlFlow::Break(()),
        }
    })?;
    Ok(found)
}
