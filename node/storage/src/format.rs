//! The version of a data directory's format. The identity file determines it.

use crate::error::Error;
use crate::identity::{self, Copies};
use crate::twin::{self, Small};
use quorate_base::env::{Disk, OpenMode};
use std::ops::RangeInclusive;

/// The latest format. A directory gets it when its cluster reaches the latest feature level.
pub const CURRENT: u32 = 6;

/// The formats that this version opens without a migration.
pub const SUPPORTED: RangeInclusive<u32> = 2..=CURRENT;

/// The first bytes of an identity file of format 1.
const FORMAT_1_MAGIC: &[u8] = b"QRT-IDEN";

/// Returns the format of a data directory without changing it. Returns `None` if the directory is
/// empty or its identity cannot be read; opening it then reports the cause.
pub fn detect(disk: &dyn Disk) -> Option<u32> {
    match Copies::of(&identity::read(disk, OpenMode::ReadOnly).ok()?) {
        Copies::Good(record, _) => Some(of_identity_version(record.content.version())),
        Copies::Mixed => Some(CURRENT),
        Copies::Newer(version) => Some(of_identity_version(version)),
        Copies::None => None,
        Copies::Bad => {
            let read = |name| twin::read(disk, name, OpenMode::ReadOnly).ok().flatten();
            let mut copies = identity::FILES.into_iter().filter_map(read);
            copies
                .any(|bytes| bytes.starts_with(FORMAT_1_MAGIC))
                .then_some(1)
        }
    }
}

/// Returns the data directory format that an identity record of this `version` implies.
pub(crate) const fn of_identity_version(version: u8) -> u32 {
    version as u32 + 1
}

/// Returns the error for a directory whose format is not [`SUPPORTED`].
pub fn mismatch(disk: &dyn Disk, format: u32) -> Error {
    Error::Foreign {
        path: disk.display(""),
        found: format!(
            "has on-disk format {format}, and this version of Quorate uses format {CURRENT}"
        ),
        remedy: if format > CURRENT {
            "Use the version that wrote it, or a later one."
        } else {
            "To migrate it, stop all members and start them with this version (docs/upgrades.md). \
             The old version cannot open a migrated directory."
        },
    }
}
