//! The value types of the revision log: records, their locations, and the results of `open`.
//!
//! This module must not know how a record is encoded (see `frame.rs`) or what a key means.

use super::frame::{self, Header};
use bytes::Bytes;
use quorate_raft::{EntryId, LogIndex};
use std::fmt;

/// The position of a change in the history: etcd's revision, and the order within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// The store revision that clients see. All changes of one transaction share it.
    pub main: u64,
    /// Order within one transaction, from 0.
    pub sub: u32,
}

/// Formats the revision as `main.sub`.
impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}

/// The position of a record. It has only 12 bytes, because the key index holds one per version.
///
/// Compaction moves records, so a location is valid only under a [`super::Pin`] that was acquired
/// before the lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    segment: u32,
    /// Offset in the segment, in units of [`frame::ALIGN_BYTES`].
    slot: u32,
    /// Bytes of the whole frame: header, body, padding.
    len: u32,
}

impl Location {
    /// A placeholder location for each key of a range deletion. The real one is stored only once.
    pub const SHARED: Self = Self {
        segment: 0,
        slot: 0,
        len: 0,
    };

    /// Creates a location. `offset` must be aligned, as all frames are.
    pub fn new(segment: u32, offset: u64, len: u32) -> Self {
        assert!(
            offset.is_multiple_of(frame::ALIGN_BYTES),
            "offset {offset} of a record is not aligned"
        );
        let slot = u32::try_from(offset / frame::ALIGN_BYTES)
            .expect("a segment is sealed long before 32 GiB: no command appends that much");
        Self { segment, slot, len }
    }

    /// Returns the number of the segment that holds the record.
    #[must_use]
    pub const fn segment(self) -> u32 {
        self.segment
    }

    /// Returns the record's offset in bytes from the start of its segment file.
    #[must_use]
    pub const fn offset(self) -> u64 {
        self.slot as u64 * frame::ALIGN_BYTES
    }

    /// Returns the record's size on disk, including its header and padding.
    #[must_use]
    pub const fn disk_bytes(self) -> u32 {
        self.len
    }

    pub(super) const fn end(self) -> u64 {
        self.offset() + self.len as u64
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.segment, self.offset())
    }
}

/// The state machine table of an opaque record. The numbers are stored on disk and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum MetaKind {
    /// Members: names, addresses, tombstones.
    Membership = 1,
    /// Cluster-wide values, such as the time of the last change of a user or role.
    Cluster = 2,
    /// Granted leases, with one row per lease ID.
    Lease = 3,
    /// Users, roles, and whether auth is on.
    Auth = 4,
    /// Active alarms such as `NOSPACE`, with one row per alarm type and member.
    Alarm = 5,
    /// The callers that made changes. Records refer to them by a 16-bit ID.
    Author = 6,
    /// Keyspaces, with one row per name.
    Keyspace = 7,
}

impl MetaKind {
    pub(super) const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Membership),
            2 => Some(Self::Cluster),
            3 => Some(Self::Lease),
            4 => Some(Self::Auth),
            5 => Some(Self::Alarm),
            6 => Some(Self::Author),
            7 => Some(Self::Keyspace),
            _ => None,
        }
    }
}

/// The state machine's progress. It is stored after each apply batch, and restored by recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppliedMark {
    /// The last entry whose effects are fully included.
    pub applied: EntryId,
    /// The index of the entry that introduced the membership in effect at `applied`.
    pub membership_index: LogIndex,
    /// A digest of the state machine's contents, or 0 if the state machine does not compute one.
    pub digest: u64,
}

/// A change to the state machine, as appended to the revision log or read back from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// A new version of a key, written by a put.
    Put {
        /// The key that was written, as the client sent it.
        key: &'a [u8],
        /// The complete value of this version, which may be empty.
        value: &'a [u8],
        /// The revision at which the key was last created: etcd's `create_revision`.
        create: u64,
        /// The revision of this put. Its main part is etcd's `mod_revision`.
        mod_rev: Revision,
        /// The number of puts since the key was last created, starting at 1: etcd's `version`.
        version: u64,
        /// The ID of the lease attached to the key, or 0 for none.
        lease: i64,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
    },
    /// A tombstone that records the deletion of a single key.
    Delete {
        /// The key that no longer exists as of `mod_rev`.
        key: &'a [u8],
        /// The revision at which the key was deleted.
        mod_rev: Revision,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
    },
    /// The deletion of all keys that existed in a range.
    DeleteRange {
        /// The first key of the range, inclusive.
        start: &'a [u8],
        /// The end of the range, exclusive. Empty if the range is unbounded.
        end: &'a [u8],
        /// The number of keys deleted.
        keys: u64,
        /// The revision at which the keys were deleted.
        mod_rev: Revision,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
    },
    /// A compaction of the key history, as requested through etcd's `Compact` call.
    Compaction {
        /// The compaction revision. Earlier revisions can no longer be read.
        revision: u64,
        /// The time (Unix milliseconds, upper 48 bits) and caller's ID (lower 16), or 0 if unknown.
        made: u64,
    },
    /// A metadata row, such as a lease. Compaction keeps the latest record for each kind and key.
    Meta {
        /// The table that the row belongs to.
        kind: MetaKind,
        /// The key that identifies the row within its table.
        key: &'a [u8],
        /// The encoded row. Empty content deletes the row.
        bytes: &'a [u8],
    },
}

impl Record<'_> {
    /// Returns a lower bound for the store's revision after this record, or 0 for metadata.
    pub const fn revision(&self) -> u64 {
        match *self {
            Self::Put { mod_rev, .. }
            | Self::Delete { mod_rev, .. }
            | Self::DeleteRange { mod_rev, .. } => mod_rev.main,
            Self::Compaction { revision, .. } => revision,
            Self::Meta { .. } => 0,
        }
    }
}

/// A record that `open` found, without its value. Records are reported in revision order.
///
/// Every record on disk is reported, including versions that a later [`Recovered::Compaction`]
/// makes obsolete. Segments are rewritten only later, and a tombstone outlives the puts that it
/// hides. The visitor must apply the last compaction after the visit ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovered<'a> {
    /// A version of a key, without its value; see [`Record::Put`].
    Put {
        /// The key that was written, as the client sent it.
        key: &'a [u8],
        /// The revision at which the key was last created: etcd's `create_revision`.
        create: u64,
        /// The revision of this put. Its main part is etcd's `mod_revision`.
        mod_rev: Revision,
        /// The number of puts since the key was last created, starting at 1: etcd's `version`.
        version: u64,
        /// The ID of the lease attached to the key, or 0 for none.
        lease: i64,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
        /// The length of the value in bytes.
        value_len: u32,
        /// The location from which the full record, including the value, can be read.
        location: Location,
    },
    /// A tombstone for a single key; see [`Record::Delete`].
    Delete {
        /// The key that no longer exists as of `mod_rev`.
        key: &'a [u8],
        /// The revision at which the key was deleted.
        mod_rev: Revision,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
        /// The location of the tombstone in the log.
        location: Location,
    },
    /// The deletion of all keys that existed in a range; see [`Record::DeleteRange`].
    DeleteRange {
        /// The first key of the range, inclusive.
        start: &'a [u8],
        /// The end of the range, exclusive. Empty if the range is unbounded.
        end: &'a [u8],
        /// The revision at which the keys were deleted.
        mod_rev: Revision,
        /// The change's time (Unix milliseconds, upper 48 bits) and its caller's ID (lower 16).
        made: u64,
        /// The location of the one record that covers all of the deleted keys.
        location: Location,
    },
    /// A compaction of the key history; see [`Record::Compaction`].
    Compaction {
        /// The compaction revision. Earlier revisions can no longer be read.
        revision: u64,
        /// The time (Unix milliseconds, upper 48 bits) and caller's ID (lower 16), or 0 if unknown.
        made: u64,
    },
    /// A metadata row, such as a lease. The last record for each kind and key is the current one.
    Meta {
        /// The table that the row belongs to.
        kind: MetaKind,
        /// The key that identifies the row within its table.
        key: &'a [u8],
        /// The encoded row. Empty content means that the row was deleted.
        bytes: &'a [u8],
    },
}

/// A record that was read and verified. Clones share its buffer.
#[derive(Clone, Debug)]
pub struct Stored {
    frame: Bytes,
    header: Header,
}

impl Stored {
    pub(super) fn new(frame: Bytes, header: Header) -> Self {
        Self { frame, header }
    }

    /// Decodes the record, borrowing its key and value from this buffer.
    pub fn record(&self) -> Record<'_> {
        frame::decode_record(&self.header, self.body())
            .expect("Stored is made only from frames whose body was decoded before")
    }

    /// Returns the key, which is empty for a record without one.
    pub fn key(&self) -> Bytes {
        match self.record() {
            Record::Put { key, .. } | Record::Delete { key, .. } | Record::Meta { key, .. } => {
                self.frame.slice_ref(key)
            }
            Record::DeleteRange { .. } | Record::Compaction { .. } => Bytes::new(),
        }
    }

    /// Returns a put's value or a row's content without copying it. Empty for other records.
    pub fn value(&self) -> Bytes {
        match self.record() {
            Record::Put { value, .. } => self.frame.slice_ref(value),
            Record::Meta { bytes, .. } => self.frame.slice_ref(bytes),
            Record::Delete { .. } | Record::DeleteRange { .. } | Record::Compaction { .. } => {
                Bytes::new()
            }
        }
    }

    pub(super) fn body(&self) -> &[u8] {
        &self.frame[frame::HEADER_BYTES..frame::HEADER_BYTES + self.header.body_len as usize]
    }
}
