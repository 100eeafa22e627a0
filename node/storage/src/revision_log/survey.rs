//! Reads a damaged sealed segment by merging what is left of its records and of its footer.
//!
//! The footer repeats every record except for a put's value. A survey therefore lists all records
//! unless both copies of one are damaged, and only values have to come from another member.

use super::frame::{self, Header, Kind};
use super::manifest::Listed;
use super::record::{AppliedMark, Location, Stored};
use super::scan::{Frame, Opened};
use super::seal;
use super::segment::{self, HEADER_BYTES, TRAILER_BYTES, Trailer};
use crate::error::Error;
use crate::unreadable::read_around;
use quorate_base::codec::u32_at;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// Receives a frame's header, body and location. Returns `None` if the body is invalid.
pub(super) type Visit<'a> = dyn FnMut(&Header, &[u8], Location) -> Option<()> + 'a;

/// Where the records of a sealed segment are.
#[derive(Default)]
pub(super) struct Survey {
    pub data_end: u64,
    pub last_mark: Option<AppliedMark>,
    /// The ranges before `data_end` that hold no valid frame.
    gaps: Vec<Range<u64>>,
    /// The records in those ranges, in order.
    pub lost: Vec<Arc<Lost>>,
}

/// How much is known about a replacement for a damaged record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It is a verified copy of the same record.
    Copy,
    /// It is probably the same record. A surviving checksum must prove that.
    Candidate,
}

/// A record that is known only from the footer.
pub(super) struct Lost {
    pub location: Location,
    pub header: Header,
    /// The body without a put's value. It is the same on every member.
    pub head: Arc<[u8]>,
    /// The complete record, once it is known.
    pub record: OnceLock<Stored>,
    /// Whether a compaction has made the value unnecessary.
    pub is_obsolete: AtomicBool,
    nonce: u64,
    /// The two checksums in the frame's header, either of which may be damaged.
    checksums: [u32; 2],
    is_header_intact: bool,
}

impl Lost {
    /// Describes a damaged record from its index entry and from its remaining bytes on disk.
    fn new(segment: &Opened<'_>, header: Header, location: Location, head: &[u8]) -> Self {
        let mut bytes = vec![0; header.frame_len()];
        read_around(segment.file, &mut bytes, location.offset());
        let intact_header = frame::decode_header(&bytes, segment.nonce, location.offset());

        let lost = Self {
            location,
            header,
            head: head.into(),
            record: OnceLock::new(),
            is_obsolete: AtomicBool::new(false),
            nonce: segment.nonce,
            checksums: [0, 4].map(|at| u32_at(&bytes, at)),
            is_header_intact: intact_header.is_some(),
        };

        // No peer is needed if the index has the entire body, or if the body on disk still matches
        // one of the checksums.
        lost.complete(head, Origin::Copy);
        lost.complete(
            &bytes[frame::HEADER_BYTES..][..header.body_len as usize],
            Origin::Candidate,
        );
        lost
    }

    pub fn is_wanted(&self) -> bool {
        self.record.get().is_none() && !self.is_obsolete.load(Ordering::Acquire)
    }

    /// Accepts `body` if it agrees with all that is left of the record. Returns whether it was new.
    pub fn complete(&self, body: &[u8], origin: Origin) -> bool {
        if body.len() != self.header.body_len as usize || !body.starts_with(&self.head) {
            return false;
        }

        let mut bytes = Vec::new();
        let offset = self.location.offset();
        let fill = |out: &mut Vec<u8>| out.extend_from_slice(body);
        let body_crc = frame::encode(&mut bytes, self.nonce, offset, self.header.kind, fill);
        let header = Header {
            body_crc,
            ..self.header
        };

        // One matching checksum proves the body. A verified copy needs no proof if the header is
        // damaged, because both checksums may then be wrong.
        let is_proved = self.checksums[0] == u32_at(&bytes, 0) || self.checksums[1] == body_crc;
        (is_proved || origin == Origin::Copy && !self.is_header_intact)
            && frame::decode_record(&header, body).is_some()
            && self.record.set(Stored::new(bytes.into(), header)).is_ok()
    }
}

impl Survey {
    pub fn of_intact(trailer: &Trailer) -> Self {
        Self {
            data_end: trailer.data_end,
            last_mark: trailer.last_mark,
            ..Self::default()
        }
    }

    /// Reads the entire segment. Fails unless it can account for every record.
    pub fn of_damaged(segment: &Opened<'_>, listed: &Listed) -> Result<Self, Error> {
        let frames_end = listed.len.saturating_sub(TRAILER_BYTES).max(HEADER_BYTES);
        let mut surveyor = Surveyor {
            end: HEADER_BYTES,
            ..Surveyor::default()
        };
        segment.visit_intact(frames_end, &mut |frame| surveyor.frame(segment, frame))?;
        surveyor.skip_to(frames_end);

        let first_gap_at = surveyor.gaps.first().map_or(frames_end, |gap| gap.start);
        surveyor.data_end = surveyor.data_end.or_else(|| surveyor.footer_start(segment));
        let trailer = segment::read_trailer(segment, listed.len).ok().flatten();
        let what = "both the records and the footer are incomplete";
        surveyor
            .finish(trailer)
            .ok_or_else(|| segment.corrupt(first_gap_at, what))
    }

    /// Visits about `budget_bytes` of frames from offset `from` on, and returns the next offset. A
    /// put whose value is unknown has a body that is shorter than its header says.
    pub fn walk(
        &self,
        segment: &Opened<'_>,
        from: u64,
        budget_bytes: u64,
        visit: &mut Visit<'_>,
    ) -> Result<u64, Error> {
        let mut visit = |header: &Header, body: &[u8], at: Location| {
            let invalid = || segment.corrupt(at.offset(), "invalid record body");
            visit(header, body, at).ok_or_else(invalid)
        };

        // In a gap, visit all of its lost records, regardless of the budget.
        let gap = self.gaps.iter().find(|gap| gap.end > from);
        if let Some(gap) = gap.filter(|gap| gap.start <= from) {
            for lost in self
                .lost
                .iter()
                .filter(|lost| gap.contains(&lost.location.offset()))
            {
                let body = lost.record.get().map_or(&*lost.head, Stored::body);
                visit(&lost.header, body, lost.location)?;
            }
            return Ok(gap.end);
        }

        // Otherwise read the valid frames up to the next gap.
        let mut scanner = segment.scan(from, gap.map_or(self.data_end, |gap| gap.start));
        while scanner.position() - from < budget_bytes
            && let Some(frame) = scanner.frame()?
        {
            let len = u32::try_from(frame.bytes.len()).expect("frames are below 4 GiB");
            visit(
                &frame.header,
                frame.body(),
                Location::new(segment.id, frame.offset, len),
            )?;
        }
        Ok(scanner.position())
    }

    pub fn lost_at(&self, location: Location) -> Option<&Arc<Lost>> {
        let found = self
            .lost
            .binary_search_by_key(&location, |record| record.location);
        found.ok().map(|at| &self.lost[at])
    }
}

/// What the valid frames of a segment have shown so far.
#[derive(Default)]
struct Surveyor {
    end: u64,
    gaps: Vec<Range<u64>>,
    lost: Vec<Arc<Lost>>,
    records: u64,
    /// The last mark, and the offset at which it ends.
    mark: Option<(AppliedMark, u64)>,
    data_end: Option<u64>,
}

impl Surveyor {
    fn skip_to(&mut self, offset: u64) {
        if self.end < offset {
            self.gaps.push(self.end..offset);
        }
    }

    /// Notes a valid frame, and the gap before it if there is one.
    fn frame(&mut self, segment: &Opened<'_>, frame: &Frame<'_>) {
        self.skip_to(frame.offset);
        self.end = frame.offset + frame.bytes.len() as u64;

        let body = frame.body();
        match frame.header.kind {
            Kind::Mark => self.mark = frame::decode_mark(body).map(|mark| (mark.state, self.end)),
            Kind::Chunks => self.data_end = seal::data_end(body),
            Kind::Index => {
                self.data_end = seal::data_end(body);

                // The index follows all records, so their gaps are known by now. A record that
                // starts in a gap is lost.
                let mut block = body.get(8..).unwrap_or_default();
                while let Some((header, at, head)) = seal::decode_entry(&mut block, segment.id) {
                    let next = self.gaps.partition_point(|gap| gap.end <= at.offset());
                    if self
                        .gaps
                        .get(next)
                        .is_some_and(|gap| gap.start <= at.offset())
                    {
                        self.lost
                            .push(Arc::new(Lost::new(segment, header, at, head)));
                    }
                }
            }
            _ => self.records += 1,
        }
    }

    /// Returns the end of the last mark, if the valid header of a footer frame follows there.
    fn footer_start(&self, segment: &Opened<'_>) -> Option<u64> {
        let (_, offset) = self.mark?;
        let mut bytes = [0; frame::HEADER_BYTES];
        read_around(segment.file, &mut bytes, offset);

        let header = frame::decode_header(&bytes, segment.nonce, offset)?;
        matches!(header.kind, Kind::Index | Kind::Chunks).then_some(offset)
    }

    /// Returns the survey, or `None` if a record may be missing from it.
    fn finish(self, trailer: Option<Trailer>) -> Option<Survey> {
        let data_end = trailer.map(|it| it.data_end).or(self.data_end)?;
        let in_data = self.gaps.iter().filter(|gap| gap.start < data_end);
        let gaps = Vec::from_iter(in_data.map(|gap| gap.start..gap.end.min(data_end)));

        let last_mark = match trailer {
            Some(trailer) => {
                let is_complete = self.records + self.lost.len() as u64 == trailer.entries;
                is_complete.then_some(trailer.last_mark)?
            }
            None => {
                // Without the trailer's count, the last mark must end the records, and either the
                // records or the footer must have no gap.
                let (mark, mark_end) = self.mark?;
                let has_footer = self.gaps.iter().all(|gap| gap.end <= data_end);
                (mark_end == data_end && (gaps.is_empty() || has_footer)).then_some(Some(mark))?
            }
        };

        Some(Survey {
            data_end,
            last_mark,
            gaps,
            lost: self.lost,
        })
    }
}
