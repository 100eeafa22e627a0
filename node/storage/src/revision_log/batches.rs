//! Finds the complete apply batches of an unsealed segment, and tells a torn end from damage.
//!
//! `recover.rs` has the table of decisions. This module changes no file.

use super::frame::{self, Kind, Mark};
use super::record::{AppliedMark, Location, Recovered};
use super::scan::{Opened, Scanner, Step};
use super::seal;
use super::segment::HEADER_BYTES;
use crate::error::Error;
use quorate_base::checksum::crc32c_append;
use quorate_raft::mark;

/// Passes an unsealed segment's records up to `end`, as found by `examine_tail`, to `visit`.
pub(super) fn visit_tail(
    segment: &Opened<'_>,
    end: u64,
    visit: &mut dyn FnMut(Recovered<'_>, Location),
) -> Result<(), Error> {
    let mut scanner = segment.scan(HEADER_BYTES, end);
    while let Some(frame) = scanner.frame()? {
        if frame.header.kind != Kind::Mark {
            let frame_len = u32::try_from(frame.bytes.len()).expect("frames are below 4 GiB");
            let location = Location::new(segment.id, frame.offset, frame_len);
            let record = seal::recovered(&frame.header, frame.body(), location);
            let corrupt = || segment.corrupt(frame.offset, "invalid record body");
            visit(record.ok_or_else(corrupt)?, location);
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IntactTail {
    pub mark: Option<AppliedMark>,
    pub end: u64,
    pub records: u64,
    pub marks: u64,
    /// The offset of the first invalid frame, if there is one.
    pub torn_at: Option<u64>,
}

impl IntactTail {
    const EMPTY: Self = Self {
        mark: None,
        end: HEADER_BYTES,
        records: 0,
        marks: 0,
        torn_at: None,
    };
}

/// Finds the last complete batch of an unsealed segment. Fails if synced data is damaged. The first
/// `proved` bytes are known to be synced, and later batch markers or a footer can prove more.
pub(super) fn examine_tail(
    segment: &Opened<'_>,
    len: u64,
    proved: u64,
) -> Result<IntactTail, Error> {
    let mut tail = IntactTail::EMPTY;
    read_batches(segment, len, proved, &mut tail)?;
    Ok(tail)
}

/// Finds the last complete batch before any damage in an unsealed segment.
pub(super) fn intact_batches(segment: &Opened<'_>, len: u64) -> IntactTail {
    let mut tail = IntactTail::EMPTY;
    // An error concerns only what follows the batches in `tail`.
    _ = read_batches(segment, len.max(HEADER_BYTES), 0, &mut tail);
    tail
}

/// Adds each complete batch to `tail`, and then checks that no synced data follows.
fn read_batches(
    segment: &Opened<'_>,
    len: u64,
    mut proved: u64,
    tail: &mut IntactTail,
) -> Result<(), Error> {
    let mut batch = Batch::default();
    let mut scanner = segment.scan_unsynced(HEADER_BYTES, len);

    let defect = loop {
        match scanner.next()? {
            Step::End => break None,
            Step::Bad { what } => break Some(what),
            Step::Frame(frame) => match frame.header.kind {
                Kind::Index | Kind::Chunks => {
                    mark!("history: a seal was interrupted");
                    // A footer is written only after all records before it are durable.
                    proved = proved.max(frame.offset);
                    break None;
                }
                Kind::Mark => {
                    let mark = frame::decode_mark(frame.body());
                    let Some(mark) = mark.filter(|mark| batch.is_ended_by(mark)) else {
                        return Err(segment.corrupt(frame.offset, "apply batch checksum mismatch"));
                    };

                    proved = proved.max(mark.synced);
                    tail.mark = Some(mark.state);
                    tail.end = frame.offset + frame.bytes.len() as u64;
                    tail.records += u64::from(batch.records);
                    tail.marks += 1;
                    batch = Batch::default();
                }
                _ => batch.add(frame.header.body_crc),
            },
        }
    };

    // The frames after an invalid one may prove that it was synced, which rules out a torn write.
    let position = scanner.position();
    if defect.is_some() {
        tail.torn_at = Some(position);
        proved = proved.max(proof_beyond(&mut scanner)?);
    }

    // Syncs always end at a batch boundary. If the last complete batch ends before the offset known
    // to be durable, synced data is damaged or missing.
    if tail.end < proved {
        mark!("history: synced bytes are damaged");
        let what = defect.unwrap_or("previously written data is missing");
        return Err(segment.corrupt(position, what));
    }
    Ok(())
}

/// Scans past an invalid frame (W3), and returns the offset that later batch markers and footers
/// prove was durable. A later record proves nothing, because a disk may reorder unsynced writes.
fn proof_beyond(scanner: &mut Scanner<'_>) -> Result<u64, Error> {
    let mut proved = 0;
    while scanner.resume()? {
        while let Step::Frame(frame) = scanner.next()? {
            let body = frame.body();
            match frame.header.kind {
                Kind::Mark => {
                    proved =
                        frame::decode_mark(body).map_or(proved, |mark| proved.max(mark.synced));
                }
                Kind::Index | Kind::Chunks => {
                    proved = seal::data_end(body).map_or(proved, |end| proved.max(end));
                }
                _ => {}
            }
        }
    }
    Ok(proved)
}

/// The record count and checksum of an apply batch, computed on both writing and reading.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Batch {
    pub records: u32,
    /// The checksum over the records' body checksums.
    pub crc: u32,
}

impl Batch {
    pub fn add(&mut self, body_crc: u32) {
        self.records += 1;
        self.crc = crc32c_append(self.crc, &body_crc.to_le_bytes());
    }

    fn is_ended_by(&self, mark: &Mark) -> bool {
        self.records == mark.records && self.crc == mark.batch_crc
    }
}
