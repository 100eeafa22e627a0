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
    /// The row that applies; `None` for a sealed segment without a flaw.
    pub row: Option<&'static Row>,
}

impl Judged {
    pub(crate) fn verdict(&self) -> Verdict {
        self.row.map_or(Verdict::CleanEnd, |row| row.verdict)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    /// Its segments, oldest first, without holes: a missing one is there as [`Scan::missing`].
    pub segments: Vec<Judged>,
    /// Files of segments released earlier.
    pub leftovers: Vec<u32>,
    /// An empty last segment whose predecessor was never sealed: a roll was interrupted (W8).
    pub void: Option<u32>,
    /// X: everything before it is known to have been synced.
    pub watermark: Position,
    pub incarnation: u64,
    /// The number of the next segment: above every one that there is proof of.
    pub next_id: u32,
}

/// Surveys scans in ascending order of their numbers. `copy` is the watermark from outside the
/// segments; `log_expected` says that there must be a log even when no segment is left.
pub(crate) fn survey(mut scans: Vec<Scan>, copy: Option<Position>, log_expected: bool) -> Survey {
    let mut survey = Survey::default();
    for scan in &scans {
        survey.watermark = survey.watermark.max(scan.synced);
        survey.incarnation = survey.incarnation.max(scan.incarnation);
    }
    survey.watermark = survey.watermark.max(copy.unwrap_or_default());
    if is_void(&scans, survey.watermark) {
        mark!("log: a roll was interrupted");
        survey.void = scans.pop().map(|scan| scan.id);
    }
    let oldest = oldest(&scans, survey.watermark);
    survey.leftovers = scans
        .iter()
        .map(|scan| scan.id)
        .filter(|id| *id < oldest)
        .collect();
    scans.retain(|scan| scan.id >= oldest);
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

/// The oldest segment that is still part of the log, by headers and release records. A release
/// counts also behind damage: its files are touched only after it was synced. Not so in a torn end:
/// that is about to be cut off, and must not take files along whose release it would forget.
fn oldest(scans: &[Scan], watermark: Position) -> u32 {
    let headers = scans
        .iter()
        .filter_map(|scan| scan.header.as_ref())
        .map(|header| header.oldest);
    let last = scans.last().map_or(0, |scan| scan.id);
    let records = scans.iter().flat_map(|scan| {
        let stays = scan.id != last || scan.end_position() < watermark;
        scan.items
            .iter()
            .chain(scan.later.iter().filter(move |_| stays))
    });
    let released = records.filter_map(|item| match item {
        Item::Release { oldest } => Some(*oldest),
        _ => None,
    });
    let named = headers.chain(released).max();
    // Without any evidence the log begins with the first file there is.
    named.unwrap_or_else(|| scans.first().map_or(0, |scan| scan.id))
}

fn is_void(scans: &[Scan], watermark: Position) -> bool {
    let [.., before, last] = scans else {
        return false;
    };
    let unused = last.items.is_empty()
        && last.later.is_empty()
        && matches!(last.flaw, Some(Flaw::Zeros | Flaw::Unreadable));
    // A watermark at its start would say that the seal had been synced.
    unused && !before.is_sealed() && before.id + 1 == last.id && watermark < last.end_position()
}

fn fill_holes(scans: &mut Vec<Scan>, first: u32, last: u32) {
    let mut whole = Vec::with_capacity(scans.len());
    let mut expected = first;
    for scan in scans.drain(..) {
        push_missing(&mut whole, expected, scan.id);
        expected = scan.id + 1;
        whole.push(scan);
    }
    push_missing(&mut whole, expected, last + 1);
    *scans = whole;
}

/// One entry stands for all that is missing in a row: a number read from a damaged file must not
/// decide how much is allocated.
fn push_missing(whole: &mut Vec<Scan>, from: u32, to: u32) {
    if from < to {
        mark!("log: a segment is missing");
        whole.push(Scan::missing(from));
    }
}

/// A segment continues its predecessor only if its header names the last record there.
fn mark_gaps(scans: &mut [Scan]) {
    for number in 1..scans.len() {
        let (before, rest) = scans.split_at_mut(number);
        let (before, scan) = (&before[number - 1], &mut rest[0]);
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
