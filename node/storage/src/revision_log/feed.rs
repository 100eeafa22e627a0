//! Reads the durable records in order, and packs them for a backup.
//!
//! A reader starts at a mark and keeps its [`Place`] between calls. Rewriting a segment drops
//! records and all marks but the last, so the reader must check what it gets against the digests in
//! the marks. `hold` keeps segments from being rewritten.
//!
//! This module must not know where the records go.

use super::frame::{self, Header, Kind};
use super::manifest::Listed;
use super::read::LogReader;
use super::record::{AppliedMark, Record};
use super::recover;
use super::scan::Opened;
use super::segment::{self, HEADER_BYTES};
use super::shared::Shared;
use crate::error::Error;
use quorate_base::codec::u32_at;
use quorate_base::env::OpenMode;
use quorate_raft::LogIndex;
use std::ops::ControlFlow;

/// A packed record starts with its kind (1) and the length of its body (4).
const PACKED_HEADER_BYTES: usize = 5;

/// A log position between two apply batches. It is valid until its segment is rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    nonce: u64,
    offset: u64,
    /// The applied state at the end of the preceding batch.
    pub mark: AppliedMark,
}

/// An item that [`LogReader::feed`] passes to its visitor.
pub enum Fed<'a> {
    /// A decoded record, and its packed form for storage elsewhere.
    Record(Record<'a>, Packed<'a>),
    /// The end of a batch.
    Mark(Place),
}

/// A record's kind and body, without the checksums that tie it to a segment.
pub struct Packed<'a> {
    header: Header,
    body: &'a [u8],
}

impl Packed<'_> {
    /// Appends the record to `out`, for [`unpack_records`].
    pub fn write(&self, out: &mut Vec<u8>) {
        out.push(self.header.kind as u8);
        out.extend_from_slice(&self.header.body_len.to_le_bytes());
        out.extend_from_slice(self.body);
    }
}

/// Appends a record to `out`, for [`unpack_records`].
pub fn pack_record(record: &Record<'_>, out: &mut Vec<u8>) {
    let mut bytes = Vec::with_capacity(64);
    frame::encode_record(&mut bytes, 0, 0, record);
    let header = frame::decode_header(&bytes, 0, 0).expect("the frame was just encoded");
    let body = &bytes[frame::HEADER_BYTES..][..header.body_len as usize];
    Packed { header, body }.write(out);
}

/// Decodes a sequence of packed records. Returns `None` if it is malformed or has an unknown kind.
pub fn unpack_records(mut bytes: &[u8]) -> Option<Vec<Record<'_>>> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let (head, rest) = bytes.split_at_checked(PACKED_HEADER_BYTES)?;
        let header = Header {
            kind: Kind::from_number(head[0])?,
            body_len: u32_at(head, 1),
            body_crc: 0,
        };
        let len = Some(header.body_len as usize).filter(|len| *len <= frame::BODY_BYTES_MAX)?;
        let (body, rest) = rest.split_at_checked(len)?;
        records.push(frame::decode_record(&header, body)?);
        bytes = rest;
    }
    Some(records)
}

impl LogReader {
    /// Returns the last durable applied state, and its highest revision (0 if there is none).
    pub fn durable(&self) -> (AppliedMark, u64) {
        let progress = self.shared.progress.lock();
        (progress.synced, progress.synced_revision)
    }

    /// Returns whether `other` reads the same log instance. Installing a snapshot replaces it.
    pub fn is_same(&self, other: &Self) -> bool {
        std::sync::Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Finds the last durable batch boundary at or before log `index`. Reads up to one segment.
    pub fn seek(&self, index: LogIndex) -> Result<Option<Place>, Error> {
        let _pin = self.pin();
        let segments = self.shared.manifest.lock().segments.clone();

        // A log starts with the empty state, unless it came from a snapshot or was rewritten.
        let mut preceding = AppliedMark::default();
        for listed in &segments {
            // Skip the sealed segments that end at or before `index`.
            let last_mark = self.shared.last_mark(listed.id);
            if let Some(mark) =
                last_mark.filter(|mark| listed.len > 0 && mark.applied.index <= index)
            {
                preceding = mark;
                continue;
            }

            // The boundary is this segment's start, or its last mark that is not after `index`.
            let mut boundary = Place {
                nonce: listed.nonce,
                offset: HEADER_BYTES,
                mark: preceding,
            };
            let _ = scan(&self.shared, listed, HEADER_BYTES, &mut |fed| {
                match fed {
                    Fed::Mark(place) if place.mark.applied.index > index => {
                        return ControlFlow::Break(());
                    }
                    Fed::Mark(place) => boundary = place,
                    Fed::Record(..) => {}
                }
                ControlFlow::Continue(())
            })?;
            return Ok(Some(boundary));
        }
        Ok(None)
    }

    /// Passes every durable record after `from` to `visit`, until `visit` breaks. The last item is
    /// always a batch boundary. Returns `false` if the segment of `from` was rewritten.
    pub fn feed(
        &self,
        from: Place,
        visit: &mut dyn FnMut(Fed<'_>) -> ControlFlow<()>,
    ) -> Result<bool, Error> {
        let _pin = self.pin();
        let segments = self.shared.manifest.lock().segments.clone();
        let Some(first) = segments.iter().position(|it| it.nonce == from.nonce) else {
            return Ok(false);
        };

        let mut offset = from.offset;
        for listed in &segments[first..] {
            if scan(&self.shared, listed, offset, visit)?.is_break() {
                break;
            }
            offset = HEADER_BYTES;
        }
        Ok(true)
    }
}

/// Visits one segment's durable frames. The caller must hold a `Pin`, which keeps the file alive.
fn scan(
    shared: &Shared,
    listed: &Listed,
    from: u64,
    visit: &mut dyn FnMut(Fed<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, Error> {
    let synced = shared.synced_bytes(listed.id);
    if from >= synced {
        return Ok(ControlFlow::Continue(()));
    }

    let mut read = || {
        let path = segment::path(&shared.dir, listed.id);
        let file = recover::open_listed(shared.disk.as_ref(), &path, listed, OpenMode::ReadOnly)?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let mut scanner = opened.scan(from, synced);
        while let Some(frame) = scanner.frame()? {
            let header = frame.header;
            let body = frame.body();
            let fed = match header.kind {
                Kind::Index | Kind::Chunks => break,
                Kind::Mark => frame::decode_mark(body).map(|mark| {
                    Fed::Mark(Place {
                        nonce: listed.nonce,
                        offset: frame.offset + frame.bytes.len() as u64,
                        mark: mark.state,
                    })
                }),
                _ => frame::decode_record(&header, body)
                    .map(|record| Fed::Record(record, Packed { header, body })),
            };
            let fed = fed.ok_or_else(|| opened.corrupt(frame.offset, "invalid record body"))?;

            if visit(fed).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    };

    read().inspect_err(|error| {
        // Do not report damage after the log has stopped: a new log may have replaced its files.
        if !shared.progress.lock().stop {
            shared.note_unreadable(error);
        }
    })
}
