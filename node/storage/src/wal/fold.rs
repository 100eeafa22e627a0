//! Replays the records of a surveyed log to find its entries, and which of them are in doubt.
//!
//! Everything before the first damage is intact. Valid records after the damage are kept separately
//! (*salvaged*). They were written at some point, but the lost bytes may have truncated or replaced
//! them.
//!
//! The doubt is resolved by a `Repaired` record, which is written once the log is complete
//! again. It is also resolved when the log restarts after a snapshot outside of a repair.

use super::record::Item;
use super::segment::{SegmentHeader, Start};
use super::survey::{Judged, Survey};
use crate::recovery::{Flaw, Verdict};
use quorate_raft::{Entry, EntryId, LogIndex, SnapshotMeta, Term};

/// Log indexes whose content is in doubt: this member may have held and acknowledged them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct DamagedRange {
    /// The first log index in the range, inclusive.
    #[serde(serialize_with = "index")]
    pub from: LogIndex,
    /// The last log index in the range, inclusive, or `None` if no readable entry follows.
    #[serde(serialize_with = "maybe_index")]
    pub to: Option<LogIndex>,
}

fn index<S: serde::Serializer>(index: &LogIndex, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(index.0)
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn maybe_index<S: serde::Serializer>(index: &Option<LogIndex>, to: S) -> Result<S::Ok, S::Error> {
    match index {
        Some(index) => to.serialize_some(&index.0),
        None => to.serialize_none(),
    }
}

/// The facts about a segment that determine whether it can be released.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentState {
    pub id: u32,
    /// The log index just before the segment's first entry, as recorded in its header.
    pub base: LogIndex,
    pub highest: LogIndex,
    /// Whether the entry at `base` was later truncated, so that the log cannot start here.
    pub base_was_cut: bool,
}

impl SegmentState {
    pub(crate) fn new(header: &SegmentHeader) -> Self {
        Self {
            id: header.id,
            base: header.base.last.index,
            highest: LogIndex(0),
            base_was_cut: false,
        }
    }

    /// Records that a snapshot has replaced the log. The segment then holds no needed entry, and
    /// the log cannot start at it.
    pub(crate) const fn supersede(&mut self) {
        self.highest = LogIndex(0);
        self.base_was_cut = true;
    }
}

#[derive(Debug, Default)]
pub(crate) struct Folded {
    pub base: Option<SnapshotMeta>,
    /// The intact, contiguous entries after `base`.
    pub entries: Vec<Entry>,
    /// The valid entries found after damage, in index order. There may be gaps.
    pub salvaged: Vec<Entry>,
    /// The index ranges that may have been lost to damage. Empty unless the log is under repair.
    pub damaged: Vec<DamagedRange>,
    /// The newest entry known to be committed that is part of the log; 0/0 when none is known.
    pub commit: EntryId,
    /// Whether the log ends in damage, so that writing must resume in a new segment.
    pub needs_resume: bool,
    pub segments: Vec<SegmentState>,
    /// The highest term of any entry found, including salvaged and truncated ones.
    pub term: Term,
}

impl Folded {
    /// Returns the last entry of the intact part, or the base if that part is empty.
    pub(crate) fn last(&self) -> EntryId {
        let base = self.base.as_ref().map(|base| base.last).unwrap_or_default();
        self.entries.last().map_or(base, |entry| entry.id)
    }

    /// Returns whether `id` matches the base or an intact entry, in both index and term.
    fn holds(&self, id: EntryId) -> bool {
        let base = self.base.as_ref().map(|base| base.last).unwrap_or_default();
        let found = self
            .entries
            .binary_search_by_key(&id.index, |entry| entry.id.index);
        id == base || found.is_ok_and(|at| self.entries[at].id == id)
    }

    fn cut(&mut self, from: LogIndex) {
        let keep = self.entries.partition_point(|entry| entry.id.index < from);
        self.entries.truncate(keep);
        if self.commit.index >= from {
            self.commit = self.last();
        }
        for segment in &mut self.segments {
            segment.base_was_cut |= segment.base >= from;
        }
    }
}

struct Replay {
    log: Folded,
    /// The first index of the damaged range whose end has not been found yet.
    damaged_from: Option<LogIndex>,
    /// Whether the replay has passed damage, so that further entries are salvaged.
    is_after_damage: bool,
}

/// Replays all segments of `survey`, oldest first.
pub(crate) fn fold(survey: &Survey) -> Folded {
    let mut replay = Replay {
        log: Folded::default(),
        damaged_from: None,
        is_after_damage: false,
    };
    for judged in &survey.segments {
        replay.segment(judged);
    }
    replay.finish()
}

impl Replay {
    /// Replays one segment: its header, its chained records, and any records after damage.
    fn segment(&mut self, judged: &Judged) {
        let scan = &judged.scan;
        let corrupt = judged.verdict() == Verdict::Corrupt;

        // With these flaws, data is lost before the segment's first readable record.
        if corrupt && matches!(scan.flaw, Some(Flaw::Gap | Flaw::Missing | Flaw::BadHeader)) {
            self.note_damage();
        }

        self.log.segments.push(SegmentState {
            id: scan.id,
            base: scan
                .header
                .as_ref()
                .map_or(LogIndex(0), |header| header.base.last.index),
            highest: LogIndex(0),
            base_was_cut: false,
        });
        if let Some(header) = &scan.header {
            self.header(header, scan.flaw == Some(Flaw::Gap));
        }
        for item in &scan.items {
            self.item(item);
        }

        // Records after a torn write were never acknowledged, so only those after damage count.
        if corrupt {
            self.note_damage();
            for item in &scan.later {
                self.item(item);
            }
        }
    }

    /// Replays the header of the segment that was just added to `log.segments`. With `has_gap`, the
    /// caller has already noted that records before it are lost.
    fn header(&mut self, header: &SegmentHeader, has_gap: bool) {
        let is_first = self.log.segments.len() == 1;
        match header.start {
            Start::Reset => {
                self.end_damaged_range(None);
                self.log.entries.clear();
                self.log.base = Some(header.base.clone());
                // A snapshot contains only committed entries.
                self.log.commit = header.base.last;

                // A snapshot that is installed during a repair does not end the repair.
                if header.whole {
                    self.log.damaged.clear();
                    self.log.salvaged.clear();
                }

                let older = self.log.segments.iter_mut().rev().skip(1);
                older.for_each(SegmentState::supersede);
            }
            // A lost segment has a placeholder, so all segments before the first were released.
            // Nothing is released during a repair, so a repair that began here has finished.
            Start::Continues | Start::Resume if is_first => {
                self.log.base = Some(header.base.clone());
            }
            Start::Resume => self.resume(header),
            Start::Continues => {
                // A header that names another last entry reveals that records are lost.
                let continues_log = header.base.last == self.log.last();
                if self.damaged_from.is_none() && !has_gap && !continues_log {
                    self.note_damage();
                }
            }
        }
    }

    /// Replays the header of a segment that was started after damage, at the last intact entry.
    fn resume(&mut self, header: &SegmentHeader) {
        let last_intact = header.base.last;
        if last_intact.index == LogIndex(0) {
            self.log.base = Some(header.base.clone());
        }

        if self.log.holds(last_intact) {
            self.end_damaged_range(None);
            self.log.cut(last_intact.index.next());
        } else {
            self.note_damage();
        }
    }

    fn item(&mut self, item: &Item) {
        match item {
            Item::Entry(entry) => {
                self.log.term = self.log.term.max(entry.id.term);
                if let Some(segment) = self.log.segments.last_mut() {
                    segment.highest = segment.highest.max(entry.id.index);
                }
                self.entry(entry);
            }
            Item::Cut(from) => self.cut(*from),
            // Trust a commit mark only if both its index and term match an entry. After damage, it
            // may refer to entries that are lost.
            Item::Mark { commit, .. } if !self.is_after_damage && self.log.holds(*commit) => {
                self.log.commit = *commit;
            }
            Item::Mark { .. } => {}
            Item::Repaired if !self.is_after_damage => {
                self.log.damaged.clear();
                self.log.salvaged.clear();
            }
            // A `Repaired` record past the damage refers to an earlier repair, so ignore it.
            Item::Repaired => {}
            Item::Seal { .. } | Item::Release { .. } | Item::Pad => {}
        }
    }

    /// Adds an entry to the intact log or, after damage, to the salvaged entries.
    fn entry(&mut self, entry: &Entry) {
        if !self.is_after_damage && entry.id.index != self.log.last().index.next() {
            // Valid records with a gap in their indexes mean that records between them are lost.
            self.note_damage();
        }

        if !self.is_after_damage {
            self.log.entries.push(entry.clone());
            return;
        }

        self.end_damaged_range(Some(entry.id.index));
        // The entry replaces any salvaged ones from its index on, even if the `Cut` is lost.
        self.cut(entry.id.index);
        self.log.salvaged.push(entry.clone());
    }

    /// Replays a truncation. After damage, it affects only the salvaged entries.
    fn cut(&mut self, from: LogIndex) {
        if self.is_after_damage {
            let kept = self
                .log
                .salvaged
                .partition_point(|entry| entry.id.index < from);
            self.log.salvaged.truncate(kept);
            return;
        }

        // An intact log never truncates its base.
        let base = self
            .log
            .base
            .as_ref()
            .map_or(LogIndex(0), |base| base.last.index);
        if from <= base {
            self.note_damage()
        } else {
            self.log.cut(from)
        }
    }

    /// Records that data is lost at this point. Later entries are salvaged.
    fn note_damage(&mut self) {
        self.is_after_damage = true;

        let last_intact = self.log.last().index;
        let last_seen = self
            .log
            .salvaged
            .last()
            .map_or(last_intact, |entry| entry.id.index.max(last_intact));
        self.damaged_from.get_or_insert(last_seen.next());
    }

    /// Ends the open damaged range before `next`, the next readable index. `None` sets no end, and
    /// also stops salvaging: later entries join the intact log again.
    fn end_damaged_range(&mut self, next: Option<LogIndex>) {
        if let Some(from) = self.damaged_from.take() {
            // If the lost bytes held a truncation, `next` can be at or before the start of the
            // range. The damaged range then consists of just that index.
            let from = next.map_or(from, |next| from.min(next));
            let to = next.map(|next| next.previous().max(from));
            self.log.damaged.push(DamagedRange { from, to });
        }

        if next.is_none() {
            self.is_after_damage = false;
        }
    }

    fn finish(mut self) -> Folded {
        self.log.needs_resume = self.is_after_damage;
        if self.damaged_from.is_some() {
            self.end_damaged_range(None);
        }
        self.log
    }
}
