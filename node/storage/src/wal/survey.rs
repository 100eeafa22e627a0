//! Orders the scanned segments and collects the evidence about each one.
//!
//! This module does no I/O. Recovery acts on its result, and `quorate wal inspect` prints it.

use super::record::{Item, Position};
use super::scan::Scan;
use super::segment::Start;
use crate::recovery::{self, Evidence, Flaw, Place, Row, Verdict};
use quorate_raft::mark;

#[derive(Clone, Debug)]
pub(crate) struct Judged {
    pub scan: Scan,
    pub place: Place,
    /// The recovery rule that matched, or `None` for an intact, sealed segment.
    pub row: Option<&'static Row>,
}

impl Judged {
    pub(crate) fn verdict(&self) -> Verdict {
        self.row.map_or(Verdict::CleanEnd, |row| row.verdict)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    /// The log's segments, oldest first. A [`Scan::missing`] stands in for each gap.
    pub segments: Vec<Judged>,
    /// The numbers of released segments whose files still exist.
    pub leftovers: Vec<u32>,
    /// The number of an empty last segment, left by a crash before its predecessor was sealed (W8).
    pub void: Option<u32>,
    /// The position before which all data is known to have been synced.
    pub watermark: Position,
    pub incarnation: u64,
    /// The number of the next segment, which is above that of every segment known to have existed.
    pub next_id: u32,
}

/// Surveys `scans`, which must be sorted by segment number. `stored_watermark` comes from the
/// watermark files. If `log_expected` is set, a log without any segment counts as damaged.
pub(crate) fn survey(
    mut scans: Vec<Scan>,
    stored_watermark: Option<Position>,
    log_expected: bool,
) -> Survey {
    let mut survey = Survey::default();

    // Every stored watermark is a true statement about the log, so the highest one counts.
    for scan in &scans {
        survey.watermark = survey.watermark.max(scan.synced);
        survey.incarnation = survey.incarnation.max(scan.incarnation);
    }
    survey.watermark = survey.watermark.max(stored_watermark.unwrap_or_default());

    if ends_in_unused_segment(&scans, survey.watermark) {
        mark!("log: a roll was interrupted");
        survey.void = scans.pop().map(|scan| scan.id);
    }

    let oldest = oldest_segment(&scans, survey.watermark);
    survey.leftovers = scans
        .iter()
        .map(|scan| scan.id)
        .filter(|id| *id < oldest)
        .collect();
    scans.retain(|scan| scan.id >= oldest);

    // The last files may be lost. A seal or the watermark can still prove that they existed.
    let last = scans.last().map_or(0, |scan| scan.next.unwrap_or(scan.id));
    let last = last
        .max(survey.watermark.segment)
        .max(u32::from(log_expected));
    if last > 0 {
        fill_holes(&mut scans, oldest.max(1).min(last), last);
    }
    survey.next_id = last + 1;

    mark_gaps(&mut scans);

    let count = scans.len();
    for (number, scan) in scans.into_iter().enumerate() {
        let place = if number + 1 == count {
            Place::Last
        } else {
            Place::Earlier
        };
        let row = row_of(&scan, place, survey.watermark);
        mark!(
            "log: an earlier segment is damaged",
            row.is_some() && place == Place::Earlier
        );
        survey.segments.push(Judged { scan, place, row });
    }
    survey
}

/// Returns the log's oldest segment, according to headers and `Release` records. Such a record
/// counts even after damage, because files are recycled only after it is synced. It is ignored in a
/// torn tail: recovery truncates the record, and the released files would then seem to be missing.
fn oldest_segment(scans: &[Scan], watermark: Position) -> u32 {
    let headers = scans
        .iter()
        .filter_map(|scan| scan.header.as_ref())
        .map(|header| header.oldest);

    let last = scans.last().map_or(0, |scan| scan.id);
    let records = scans.iter().flat_map(|scan| {
        let is_flaw_damage = scan.id != last || scan.end_position() < watermark;
        scan.items
            .iter()
            .chain(scan.later.iter().filter(move |_| is_flaw_damage))
    });
    let released = records.filter_map(|item| match item {
        Item::Release { oldest } => Some(*oldest),
        _ => None,
    });

    let named = headers.chain(released).max();
    // If no header or record names the oldest segment, use the first existing file.
    named.unwrap_or_else(|| scans.first().map_or(0, |scan| scan.id))
}

/// Returns whether the last segment is left from a roll that was interrupted before the seal (W8).
fn ends_in_unused_segment(scans: &[Scan], watermark: Position) -> bool {
    let [.., before, last] = scans else {
        return false;
    };
    let unused = last.items.is_empty()
        && last.later.is_empty()
        && matches!(last.flaw, Some(Flaw::Zeros | Flaw::Unreadable));

    // Damage can hide a seal. The last segment must then stay, because its header may be the only
    // record of where the log ends.
    let is_damaged = before.end_position() < watermark || before.flaw == Some(Flaw::Short);
    unused && before.next.is_none() && !is_damaged && before.id + 1 == last.id
}

/// Inserts placeholders for the segments from `first` to `last`, inclusive, that have no file.
fn fill_holes(scans: &mut Vec<Scan>, first: u32, last: u32) {
    let mut filled = Vec::with_capacity(scans.len());
    let mut expected = first;
    for scan in scans.drain(..) {
        push_missing(&mut filled, expected, scan.id);
        expected = scan.id + 1;
        filled.push(scan);
    }
    push_missing(&mut filled, expected, last + 1);
    *scans = filled;
}

/// Adds one placeholder for a run of missing segments, so that a number read from a damaged file
/// cannot determine how much memory is allocated.
fn push_missing(filled: &mut Vec<Scan>, from: u32, to: u32) {
    if from < to {
        mark!("log: a segment is missing");
        filled.push(Scan::missing(from));
    }
}

/// Flags each segment whose header does not name the last record of its sealed predecessor.
fn mark_gaps(scans: &mut [Scan]) {
    for number in 1..scans.len() {
        let (before, rest) = scans.split_at_mut(number);
        let before = &before[number - 1];
        let scan = &mut rest[0];
        let Some(header) = &scan.header else { continue };
        let continues = header.start == Start::Continues;
        if continues && before.is_sealed() && header.previous != before.chain {
            scan.flaw = Some(Flaw::Gap);
        }
    }
}

fn row_of(scan: &Scan, place: Place, watermark: Position) -> Option<&'static Row> {
    let flaw = scan.flaw?;
    mark!("log: a bad segment header", flaw == Flaw::BadHeader);
    mark!("log: a bad payload", flaw == Flaw::BadPayload);
    mark!("log: records behind a bad one", !scan.later.is_empty());
    Some(recovery::judge(&Evidence {
        place,
        flaw,
        later_record: !scan.later.is_empty(),
        was_synced: scan.end_position() < watermark,
    }))
}
