//! Decides which records of a log a restore appends. It is a pure function.

use crate::names::{Log, Point, Position};
use crate::plan::Target;
use quorate_api::moment::shown;
use quorate_kv::{CLOCK_TOLERANCE_MS, Digest, changed_at_ms, dated_at_ms};
use quorate_storage::revision_log::{MetaKind, Record};
use std::ops::Range;

const TIMES_SHOWN_MAX: usize = 5;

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
    /// The target revision lies between these two consecutive ones.
    Skipped(Point, Point),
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
        _ => (appended.iter().rev().find_map(dated_at_ms)).unwrap_or(at.unix_ms),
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
    if let Target::Revision(revision) = target
        && is_final
        && reached.revision < revision
        && let Some(next) = records[end..].iter().find(|record| is_change(record))
    {
        let after = Point {
            revision: next.revision(),
            unix_ms: changed_at_ms(next).unwrap_or(0),
            ..reached
        };
        return Err(Unusable::Skipped(reached, after));
    }
    Ok(Slice {
        records: start..end,
        reached,
        is_last: count.is_some(),
    })
}

fn is_change(record: &Record<'_>) -> bool {
    changed_at_ms(record).is_some()
}

fn grants_access(record: &Record<'_>) -> bool {
    matches!(
        record,
        Record::Meta {
            kind: MetaKind::Auth | MetaKind::Keyspace,
            ..
        }
    )
}

/// Returns whether the first record, which has a time, belongs to a command that changes users,
/// roles or keyspaces. From feature level 4 on, such a command ends with a record of that time.
fn starts_dated_access_change(records: &[Record<'_>]) -> bool {
    let unix_ms = records.first().and_then(dated_at_ms);
    let mut rows = records.iter().filter(|it| !is_change(it));
    unix_ms.is_some() && rows.any(|it| dated_at_ms(it) == unix_ms)
}

/// Returns the number of records in the last state in which `revision` was current. That state
/// ends before the command that makes the next revision, which can start with other records.
fn until_revision(records: &[Record<'_>], revision: u64) -> usize {
    let is_later = |record: &Record<'_>| is_change(record) && record.revision() > revision;
    let Some(next) = records.iter().position(is_later) else {
        return records.len();
    };
    let dated = records[..next]
        .iter()
        .rposition(|record| dated_at_ms(record).is_some());
    let mut undated = dated.map_or(0, |at| at + 1)..next;
    if starts_dated_access_change(&records[next..]) {
        return undated
            .find(|at| grants_access(&records[*at]))
            .unwrap_or(next);
    }
    // Below that level, the removal of a keyspace is the only command that changes access first.
    let is_deletion = !matches!(records[next], Record::Put { .. });
    let is_author =
        |at: &usize| matches!(records[*at], Record::Meta { kind, .. } if kind == MetaKind::Author);
    let is_removal = |at: &usize| {
        matches!(
            records[*at],
            Record::Meta {
                kind: MetaKind::Keyspace,
                bytes: [],
                ..
            }
        )
    };
    let last = undated.rfind(|at| !is_author(at));
    last.filter(|at| is_deletion && is_removal(at))
        .unwrap_or(next)
}

/// Keeps the times at which users, roles or keyspaces have changed since the last change of a key.
pub(crate) fn note_access_change(times: &mut Vec<u64>, record: &Record<'_>) {
    match dated_at_ms(record) {
        Some(_) if is_change(record) => times.clear(),
        unix_ms => times.extend(unix_ms),
    }
}

/// Returns the warning about the changes that [`note_access_change`] has kept.
pub(crate) fn describe(times: &[u64]) -> String {
    let latest = &times[times.len().saturating_sub(TIMES_SHOWN_MAX)..];
    format!(
        "users, roles or keyspaces changed while this revision was current, most recently at {}. \
         The data has those changes. To leave one out, choose a time before it",
        Vec::from_iter(latest.iter().map(|it| shown(*it))).join(", ")
    )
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
    let are_dated = later.is_some_and(|at| starts_dated_access_change(&records[at..]));
    if !are_dated && records[count..wanted.len()].iter().any(grants_access) {
        return Err(Unusable::Undated(
            "users, roles or keyspaces changed, and have no timestamps below feature level 4",
        ));
    }
    Ok(Some(count))
}
