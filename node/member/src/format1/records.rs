//! Reads the small files of format 1, and the values that its other files share.
//!
//! Numbers are little-endian and have a fixed size.

use quorate_base::checksum::crc32c;
use quorate_base::codec::{Reader, u32_at, u64_at};
use quorate_base::env::{Disk, OpenMode, read_full};
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{EntryId, HardState, LogIndex, MemberId, Membership, SnapshotMeta, Term};
use quorate_storage::{Error, IDENTITY_FILES, Identity};
use std::collections::BTreeSet;
use std::io;

/// The distance in bytes between the two copies of the record in the vote and watermark files.
const SLOT_STRIDE: usize = 4096;

/// A position in the log: segment number and offset.
pub type Position = (u32, u32);

pub struct OldIdentity {
    /// The name of the file that this identity was read from. There are two copies.
    pub file: &'static str,
    pub directory_id: [u8; 16],
    pub incarnation: u64,
    pub member: Option<Identity>,
}

/// Returns the error for a directory that cannot be migrated as it is.
pub fn damaged(disk: &dyn Disk, what: impl std::fmt::Display) -> Error {
    Error::Foreign {
        path: disk.display(""),
        found: format!("has on-disk format 1 and cannot be migrated, because {what}"),
        remedy: "Run the version that wrote it until the other members have repaired it. Or upgrade \
                 the other members, and replace this one with a new member.",
    }
}

pub fn read_file(disk: &dyn Disk, path: &str) -> Result<Option<Vec<u8>>, Error> {
    let read = || {
        let file = disk.open(path, OpenMode::ReadOnly)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        let count = read_full(&*file, &mut bytes, 0)?;
        bytes.truncate(count);
        io::Result::Ok(bytes)
    };
    match read() {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Error::Read {
            path: disk.display(path),
            source,
        }),
    }
}

/// Returns the first `len` bytes if they start with `magic` and end with their checksum.
pub fn checked<'a>(bytes: &'a [u8], magic: &[u8], len: usize) -> Option<&'a [u8]> {
    let (content, crc) = bytes.get(..len)?.split_last_chunk::<4>()?;
    (content.starts_with(magic) && crc32c(content).to_le_bytes() == *crc).then_some(content)
}

pub fn identity(disk: &dyn Disk) -> Result<OldIdentity, Error> {
    let mut copies = Vec::new();
    for file in IDENTITY_FILES {
        // Skip a copy of the identity file that cannot be read, because there are two.
        let bytes = read_file(disk, file).ok().flatten().unwrap_or_default();
        let content = checked(&bytes, b"QRT-IDEN", 128);
        copies.extend(content.map(|bytes| (u64_at(bytes, 16), decode_identity(file, bytes))));
    }
    if let [(_, one), (_, other)] = &copies[..]
        && one.directory_id != other.directory_id
    {
        return Err(damaged(
            disk,
            "its two identity files are from different directories",
        ));
    }
    let newest = copies.into_iter().max_by_key(|(generation, _)| *generation);
    let newest = newest.map(|(_, identity)| identity);
    newest.ok_or_else(|| damaged(disk, "both copies of its identity file are damaged"))
}

fn decode_identity(file: &'static str, bytes: &[u8]) -> OldIdentity {
    let id_at = |at: usize| {
        bytes[at..at + 16]
            .try_into()
            .expect("the slice has 16 bytes")
    };
    let directory_id = id_at(24);
    let incarnation = u64_at(bytes, 40);
    let flags = u64_at(bytes, 88);
    let member = (u32_at(bytes, 12) == 1).then(|| Identity {
        cluster_uuid: id_at(48),
        cluster_id: u64_at(bytes, 64),
        member_id: MemberId(u64_at(bytes, 72)),
        directory_id,
        incarnation,
        removed: flags & 1 != 0,
        stale: flags & 2 != 0,
        epoch: u64_at(bytes, 80),
        recovering: flags & 4 != 0,
        feature_level: FeatureLevel::FIRST,
    });
    OldIdentity {
        file,
        directory_id,
        incarnation,
        member,
    }
}

/// Returns the intact copies of a file's record that belong to the log `log_id`.
fn slots<'a>(bytes: &'a [u8], magic: &[u8], len: usize, log_id: &[u8; 16]) -> Vec<&'a [u8]> {
    let slot = |at| checked(bytes.get(at..)?, magic, len).filter(|slot| slot[8..24] == *log_id);
    [0, SLOT_STRIDE].into_iter().filter_map(slot).collect()
}

pub fn hard_state(disk: &dyn Disk, log_id: &[u8; 16]) -> Result<HardState, Error> {
    let bytes = read_file(disk, "wal/vote")?.unwrap_or_default();
    let slots = slots(&bytes, b"QRT-VOT1", 64, log_id).into_iter();
    let newest = slots.max_by_key(|slot| u64_at(slot, 24));
    let slot = newest.ok_or_else(|| damaged(disk, "wal/vote is missing or damaged"))?;
    Ok(HardState {
        term: Term(u64_at(slot, 32)),
        vote: (slot[48] == 1).then(|| MemberId(u64_at(slot, 40))),
    })
}

/// Returns the position up to which the watermark file says that the log was synced.
pub fn watermark(disk: &dyn Disk, log_id: &[u8; 16]) -> Result<Position, Error> {
    let bytes = read_file(disk, "wal/watermark")?.unwrap_or_default();
    let slots = slots(&bytes, b"QRT-MRK1", 48, log_id).into_iter();
    let positions = slots.map(|slot| (u32_at(slot, 24), u32_at(slot, 28)));
    Ok(positions.max().unwrap_or_default())
}

pub fn entry_id(bytes: &[u8]) -> EntryId {
    EntryId {
        term: Term(u64_at(bytes, 0)),
        index: LogIndex(u64_at(bytes, 8)),
    }
}

pub fn snapshot_meta(bytes: &[u8]) -> Option<SnapshotMeta> {
    let mut from = Reader::new(bytes, 0);
    let fixed = from.take(24).ok()?;
    Some(SnapshotMeta {
        last: entry_id(fixed),
        membership_index: LogIndex(u64_at(fixed, 16)),
        membership: membership(&mut from)?,
    })
}

pub fn membership(from: &mut Reader<'_>) -> Option<Membership> {
    let counts: [u8; 8] = from.read().ok()?;
    let mut set = |at: usize| -> Option<BTreeSet<MemberId>> {
        let count = usize::from(u16::from_le_bytes([counts[at], counts[at + 1]]));
        let (ids, _) = from.take(8 * count).ok()?.as_chunks::<8>();
        Some(ids.iter().map(|id| MemberId(u64_at(id, 0))).collect())
    };
    let voters = set(0)?;
    let outgoing = set(2)?;
    let learners = set(4)?;
    let learners_next = set(6)?;
    let length = u32::from_le_bytes(from.read().ok()?);
    let leave_context = match from.take(length as usize).ok()? {
        [] => [].into(),
        context => super::commands::convert(context)?,
    };
    Some(Membership {
        voters,
        outgoing,
        learners,
        learners_next,
        leave_context,
    })
}
