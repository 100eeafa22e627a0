//! The watermark: a position up to which the log is known to be durable.
//!
//! It is stored outside the segments and updated lazily. This module must not know how it is used:
//! `recover.rs` needs it to distinguish a torn write from damage.

use crate::error::Error;
use crate::twin::{Claim, Found, Small};
use quorate_base::codec::codec;
use quorate_base::env::{Disk, OpenMode};

/// The watermark's content: the segment with this `nonce` is durable up to offset `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Durable {
    pub nonce: u64,
    pub end: u64,
}

codec! {
    struct Durable { nonce, end }
}

impl Small for Durable {
    const MAGIC: [u8; 7] = *b"QRT-HMK";
}

impl Durable {
    /// Returns the durable length of the segment `nonce`, or 0 unless `found` names that segment.
    pub fn proved(found: &Found<Self>, nonce: u64) -> u64 {
        let claim = found.newest().map(|record| record.content);
        claim.map_or(0, |claim| if claim.nonce == nonce { claim.end } else { 0 })
    }
}

/// The watermark needs no owner ID, because its nonce identifies the segment.
const ANY_OWNER: [u8; 16] = [0; 16];

fn name(dir: &str) -> String {
    format!("{dir}/WATERMARK")
}

/// Removes the watermark from a log whose active segment is known to be shorter, such as a copy of
/// a log that was being written.
pub fn forget_watermark(disk: &dyn Disk, dir: &str) -> Result<(), Error> {
    for file in disk.list(dir).map_err(Error::read(dir))? {
        let path = format!("{dir}/{file}");
        if path.starts_with(&name(dir)) {
            disk.remove(&path).map_err(Error::write("remove", &path))?;
        }
    }
    Ok(())
}

/// Reads the watermark files, without changing them.
pub(super) fn read(disk: &dyn Disk, dir: &str, mode: OpenMode) -> Result<Found<Durable>, Error> {
    Found::read(disk, &name(dir), None, mode)
}

/// Opens or creates the watermark files, whose content is `found`.
pub(super) fn open(
    disk: &dyn Disk,
    dir: &str,
    found: &Found<Durable>,
) -> Result<Claim<Durable>, Error> {
    Claim::open(disk, &name(dir), ANY_OWNER, found)
}
