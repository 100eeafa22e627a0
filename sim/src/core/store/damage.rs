//! Chooses the location and kind of damage to WAL files, and determines whether it is detectable.
//!
//! No log can detect one double fault: power is lost before the record that confirms a sync reaches
//! the disk, and the synced data is then corrupted. The result looks like a torn write. To
//! recognize that case, this module trusts one output of the WAL: the last position recorded as
//! synced.

use super::wal::DIR;
use quorate_base::env::sim::{SECTOR_BYTES, SimDisk, Tape};
use quorate_base::env::{Disk, OpenMode};
use quorate_storage::Position;
use quorate_storage::inspect::inspect;
use std::fmt;

/// The size of the block that a read error affects, which is also that of a segment header.
const BLOCK_BYTES: usize = 4096;

#[derive(Clone, Copy)]
enum Kind {
    WrongBit(u64),
    Zeros(usize),
    Unreadable(usize),
}

/// A planned damage to one file, which has not been applied yet.
pub(super) struct Harm {
    file: String,
    kind: Kind,
    /// The first byte that will read differently.
    first: usize,
}

impl Harm {
    /// Chooses a location and a kind of damage. Returns `None` if it would change nothing.
    pub(super) fn draw(disk: &SimDisk, tape: &mut Tape) -> Option<Self> {
        let file = pick_file(disk, tape)?;
        let bytes = disk.durable(&path(&file))?;
        let last = bytes.iter().rposition(|byte| *byte != 0)?;
        // Headers are a small part of the data that is read, so usually damage a record.
        let behind_header = last > BLOCK_BYTES && tape.chance(900);
        let from = if behind_header { BLOCK_BYTES } else { 0 };
        let place = from + tape.below((last + 1 - from) as u64) as usize;
        let sector = place / SECTOR_BYTES;
        let (kind, first) = match tape.below(4) {
            0 => {
                let start = sector * SECTOR_BYTES;
                let skipped = bytes[start..].iter().position(|byte| *byte != 0)?;
                (Kind::Zeros(sector), start + skipped)
            }
            1 => (Kind::Unreadable(sector), place / BLOCK_BYTES * BLOCK_BYTES),
            _ => (Kind::WrongBit(place as u64 * 8 + tape.below(8)), place),
        };
        Some(Self { file, kind, first })
    }

    pub(super) fn inflict(&self, disk: &SimDisk) {
        let path = path(&self.file);
        match self.kind {
            Kind::WrongBit(bit) => disk.flip_bit(&path, bit),
            Kind::Zeros(sector) => disk.zero_sector(&path, sector),
            Kind::Unreadable(sector) => disk.make_unreadable(&path, sector),
        }
    }

    /// Returns whether the damage would look like a torn write: it hits bytes before `synced`, but
    /// no record on the damaged disk shows that they were synced.
    pub(super) fn is_undecidable(&self, damaged: &SimDisk, synced: Position) -> bool {
        let Some(segment) = segment_number(&self.file) else {
            return false;
        };
        let offset = u32::try_from(self.first).unwrap_or(u32::MAX);
        let place = Position { segment, offset };
        read_from_device(damaged);
        let report = inspect(damaged, DIR).ok();
        let proved = report.and_then(|report| parse_position(&report.watermark));
        place < synced && proved.is_none_or(|proved| place >= proved)
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            Kind::WrongBit(_) => "has a flipped bit",
            Kind::Zeros(_) => "is zeroed",
            Kind::Unreadable(_) => "cannot be read",
        };
        write!(f, "{} {what} at byte {}", self.file, self.first)
    }
}

/// Picks a file of the log, usually a segment and most often the latest one.
fn pick_file(disk: &SimDisk, tape: &mut Tape) -> Option<String> {
    let files = disk.list(DIR).ok()?;
    let segments: Vec<&String> = files
        .iter()
        .filter(|file| segment_number(file).is_some())
        .collect();
    let (last, earlier) = segments.split_last()?;
    match tape.below(8) {
        0 => tape.pick(&files).cloned(),
        1..4 if !earlier.is_empty() => tape.pick(earlier).copied().cloned(),
        _ => Some((*last).clone()),
    }
}

/// Syncs each file and drops its page cache, as startup does. A killed process can leave data
/// there.
pub(super) fn read_from_device(disk: &SimDisk) {
    for file in disk.list(DIR).unwrap_or_default() {
        if let Ok(file) = disk.open(&path(&file), OpenMode::Existing) {
            // Neither call can fail, because no faults are injected while the member is down.
            let _ = file.sync().and_then(|()| file.drop_cache(0, 0));
        }
    }
}

fn path(file: &str) -> String {
    format!("{DIR}/{file}")
}

/// Parses a segment number from its file name.
fn segment_number(file: &str) -> Option<u32> {
    u32::from_str_radix(file.strip_suffix(".wal")?, 16).ok()
}

/// Parses the text that [`Position`] prints.
fn parse_position(text: &str) -> Option<Position> {
    let (segment, offset) = text.split_once("+0x")?;
    Some(Position {
        segment: u32::from_str_radix(segment, 16).ok()?,
        offset: u32::from_str_radix(offset, 16).ok()?,
    })
}
