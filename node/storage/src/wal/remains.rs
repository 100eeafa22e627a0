//! Collects what a damaged log still says about its entries, and about where it ended.
//!
//! A gap can hide any records, including a truncation. The end is therefore known only if a record
//! after the last gap names the last entry: that entry itself, a `Mark` or a segment header.

use super::record::{Item, Position};
use super::scan::{Piece, Scan};
use super::segment::Start;
use super::survey::Survey;
use crate::recovery::Flaw;
use quorate_raft::{EntryId, Payload, Remnant};

/// What is left of a damaged log. Raft restores the log from it ([`quorate_raft::Repair`]).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remains {
    /// The last entry before the repair began, if it is known.
    pub end: Option<EntryId>,
    /// Every entry with a valid header, including those that were truncated later.
    pub remnants: Vec<Remnant>,
}

/// Whether the log was under repair at some position.
#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Intact,
    /// The repair of a log that ended at this entry. Later records were never acknowledged.
    Repairing(EntryId),
    /// The repair of a log with an unknown end, or lost records may have begun or ended a repair.
    Unknown,
}

#[derive(Default)]
struct Reader {
    remnants: Vec<Remnant>,
    /// The last entries of the log at the current position, as far as they are known.
    tail: Vec<EntryId>,
    phase: Phase,
}

/// Reads all segments of `survey` in order, and returns their remnants and the end of the log.
pub(crate) fn collect(survey: &Survey) -> Remains {
    let scans = Vec::from_iter(survey.segments.iter().map(|judged| &judged.scan));
    let mut reader = Reader::default();
    for (number, scan) in scans.iter().enumerate() {
        // A segment can have a torn end if it is the last one, or was when a repair began.
        let watermark = match scans.get(number + 1).map(|next| next.header.as_ref()) {
            None => Some(survey.watermark),
            Some(next) => next
                .filter(|header| header.start == Start::Resume)
                .map(|header| header.synced),
        };

        // A segment that begins a repair never has the number 1, and no seal names it.
        let follows_seal = number > 0 && scans[number - 1].next == Some(scan.id);
        reader.header(scan, follows_seal || scan.id == 1);
        reader.records(scan, watermark.and_then(|synced| torn_from(scan, synced)));
    }
    Remains {
        end: reader.end(),
        remnants: reader.remnants,
    }
}

/// Returns the watermark for a segment that begins a repair. It covers everything that [`collect`]
/// has relied on, so that later damage there cannot pass for a torn end and shorten the log.
pub(crate) fn watermark_for_repair(survey: &Survey) -> Position {
    let last = survey.segments.last();
    let torn = last.and_then(|judged| torn_from(&judged.scan, survey.watermark));
    torn.unwrap_or(Position {
        segment: survey.next_id,
        offset: 0,
    })
}

/// Returns the first flaw that a crash can explain.
fn torn_from(scan: &Scan, watermark: Position) -> Option<Position> {
    // A crash never shortens a file.
    if scan.flaw == Some(Flaw::Short) {
        return None;
    }

    let mut flaws = scan.pieces.iter().filter_map(|piece| match *piece {
        Piece::Gap { offset } | Piece::Header { offset, .. } => Some(Position {
            segment: scan.id,
            offset,
        }),
        Piece::Item(_) => None,
    });
    flaws.find(|flaw| *flaw >= watermark)
}

impl Reader {
    fn end(&self) -> Option<EntryId> {
        match self.phase {
            Phase::Intact => self.tail.last().copied(),
            Phase::Repairing(end) => Some(end),
            Phase::Unknown => None,
        }
    }

    /// Reads a segment's header. With `is_ordinary`, the segment cannot have begun a repair.
    fn header(&mut self, scan: &Scan, is_ordinary: bool) {
        let Some(header) = &scan.header else {
            if !is_ordinary || scan.flaw == Some(Flaw::Missing) {
                self.phase = Phase::Unknown;
            }
            return self.gap();
        };

        self.phase = match (header.whole, header.start, self.phase) {
            (true, ..) => Phase::Intact,
            (false, Start::Resume, _) => self.end().map_or(Phase::Unknown, Phase::Repairing),
            // The log was under repair, but the header that began the repair is lost or released.
            (false, Start::Continues | Start::Reset, Phase::Intact) => Phase::Unknown,
            (false, Start::Continues | Start::Reset, phase) => phase,
        };
        self.ends_at(header.base.last);
    }

    /// Reads a segment's records up to `torn`, the first flaw that a crash can explain.
    fn records(&mut self, scan: &Scan, torn: Option<Position>) {
        scan.items.iter().for_each(|item| self.item(item));

        let is_torn = |offset| torn.is_some_and(|torn| torn.offset == offset);
        for piece in &scan.pieces {
            match *piece {
                Piece::Item(ref item) => self.item(item),
                Piece::Gap { offset } | Piece::Header { offset, .. } if is_torn(offset) => return,
                Piece::Gap { .. } => self.gap(),
                Piece::Header { entry, .. } => {
                    entry.into_iter().for_each(|id| self.entry(id, None))
                }
            }
        }
    }

    fn item(&mut self, item: &Item) {
        match item {
            Item::Entry(entry) => self.entry(entry.id, Some(entry.payload.clone())),
            Item::Cut(from) => {
                let kept = self.tail.partition_point(|id| id.index < *from);
                self.tail.truncate(kept);
            }
            Item::Mark {
                last: Some(last), ..
            } => self.ends_at(*last),
            // Nothing is released during a repair.
            Item::Repaired | Item::Release { .. } => self.phase = Phase::Intact,
            Item::Mark { last: None, .. } | Item::Seal { .. } | Item::Pad => {}
        }
    }

    fn entry(&mut self, id: EntryId, payload: Option<Payload>) {
        let before = self
            .tail
            .last()
            .filter(|last| last.index.next() == id.index);
        let previous = before.map(|before| before.term);
        if previous.is_none() {
            self.tail.clear();
        }

        self.tail.push(id);
        self.remnants.push(Remnant {
            id,
            previous,
            payload,
        });
    }

    fn ends_at(&mut self, last: EntryId) {
        if self.tail.last() != Some(&last) {
            self.tail.clear();
            self.entry(last, None);
        }
    }

    fn gap(&mut self) {
        self.tail.clear();
        if self.phase != Phase::Intact {
            self.phase = Phase::Unknown;
        }
    }
}
