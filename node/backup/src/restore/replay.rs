//! Decides which records of a log a restore appends. It is a pure function.

use crate::names::{Log, Point, Position};
use crate::plan::Target;
use quorate_kv::{CLOCK_TOLERANCE_MS, Digest, changed_at_ms, dated_at_ms};
use quorate_storage::revision_log::{MetaKind, Record};
use std::ops::Range;

/// The part of a log that a restore appends.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    pub records: Range<usize>,
    /// The point that the restore reaches with `records`.
    pub reached: Point,
    /// Whether the restore ends at `reached`.
    pub is_last: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unusable {
    Damaged(&'static str),
    /// The log's timestamps do not determine which of its records precede the target time.
    Undated(&'static str),
}

/// Returns the digest at the start of a log, and after each of its records.
pub(crate) fn digests(log: &Log, records: &[Record<'_>]) -> Vec<u64> {
    let mut digest = Digest(log.from.digest);
    let mut digests = vec![digest.0];
    digests.extend(records.iter().map(|record| {
        digest.add(record);
        digest.0
    }));
    digests
}

/// Checks the records against the log's name, and selects those between `at` and the target.
/// `is_final` is set for the last log of the plan.
pub(crate) fn slice(
    log: &Log,
    records: &[Record<'_>],
    at: Point,
    target: Target,
    is_final: bool,
) -> Result<Slice, Unusable> {
    let digests = digests(log, records);
    if digests.last() != Some(&log.to.position.digest) {
        return Err(Unusable::Damaged(
            "its records do not match the digest in its name",
        ));
    }
    let find = |position: Position, why| {
        let found = digests.iter().position(|it| *it == position.digest);
        found.ok_or(Unusable::Damaged(why))
    };
    let start = find(
        at.position,
        "it belongs to another history than the data before it",
    )?;
    let rest = &records[start..];
    let count = match target {
        Target::Time(unix_ms) => until_time(log, rest, at, unix_ms, is_final)?,
        Target::Revision(revision) if is_final => Some(until_revision(rest, revision)),
        Target::Position(position) if is_final => {
            let why = "it belongs to another history than the next base";
            let count = find(position, why)?.checked_sub(start);
            Some(count.ok_or(Unusable::Damaged(why))?)
        }
        _ => None,
    };
    let appended = &rest[..count.unwrap_or(rest.len())];
    let unix_ms = match (target, count) {
        (_, None) if log.to.position == at.position => at.unix_ms.max(log.to.unix_ms),
        (_, None) => log.to.unix_ms,
        (Target::Time(unix_ms), _) => unix_ms,
        _ => (appended.iter().rev().find_map(changed_at_ms)).unwrap_or(at.unix_ms),
    };
    let end = start + appended.len();
    let reached = Point {
        position: Position {
            index: log.to.position.index,
            digest: digests[end],
        },
        revision: appended
            .iter()
            .map(Record::revision)
            .fold(at.revision, u64::max),
        unix_ms,
    };
    Ok(Slice {
        records: start..end,
        reached,
        is_last: count.is_some(),
    })
}

/// Returns the number of records up to and including the last change at or before `revision`.
fn until_revision(records: &[Record<'_>], revision: u64) -> usize {
    let is_wanted = |it: &Record<'_>| changed_at_ms(it).is_some() && it.revision() <= revision;
    records.iter().rposition(is_wanted).map_or(0, |at| at + 1)
}

/// Returns the number of records up to a time, or `None` if the restore continues after this log.
///
/// Lease records have no timestamp, so those after the last included timestamp are left out.
fn until_time(
    log: &Log,
    records: &[Record<'_>],
    at: Point,
    limit_ms: u64,
    is_final: bool,
) -> Result<Option<usize>, Unusable> {
    if at.unix_ms < log.to.unix_ms && log.to.unix_ms < limit_ms {
        return Ok(None);
    }
    let times = Vec::from_iter(records.iter().map(dated_at_ms));
    let later = times.iter().position(|it| *it > Some(limit_ms));
    if later.is_none() && !is_final {
        return Ok(None);
    }
    let (wanted, unwanted) = times.split_at(later.unwrap_or(times.len()));
    let plausible =
        limit_ms.saturating_sub(CLOCK_TOLERANCE_MS)..=log.to.unix_ms + CLOCK_TOLERANCE_MS;
    if !unwanted.iter().flatten().all(|it| plausible.contains(it)) {
        return Err(Unusable::Undated("the leader's clock was wrong"));
    }
    if later.is_none() && log.to.unix_ms <= limit_ms {
        return Ok(Some(records.len()));
    }
    let count = wanted
        .iter()
        .rposition(Option::is_some)
        .map_or(0, |at| at + 1);
    // From feature level 4 on, a command that changes auth or keyspaces ends with a timestamp
    // record. Any keys that it changes, as when a keyspace is removed, come before that record.
    let are_dated = later.is_some_and(|at| {
        let rest = records[at..].iter();
        rest.filter(|it| changed_at_ms(it).is_none())
            .any(|it| dated_at_ms(it) == times[at])
    });
    let grants_access = |record: &Record<'_>| {
        matches!(
            record,
            Record::Meta {
                kind: MetaKind::Auth | MetaKind::Keyspace,
                ..
            }
        )
    };
    if !are_dated && records[count..wanted.len()].iter().any(grants_access) {
        return Err(Unusable::Undated(
            "users, roles or keyspaces changed, and have no timestamps below feature level 4",
        ));
    }
    Ok(Some(count))
}
