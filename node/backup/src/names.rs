//! The names of timelines and objects, which say everything that a restore needs for its plan.
//!
//! ```text
//! TIMELINE = STARTED-UUID-EPOCH-RANDOM-plain|encrypted
//! TIMELINE/log/INDEX-DIGEST-FROM_INDEX-FROM_DIGEST-REVISION-TIME-BYTES
//! TIMELINE/base/INDEX-DIGEST-REVISION-TIME-BYTES-KEY-ID
//! TIMELINE/parts/ID/NUMBER, TIMELINE/parts/ID/count-NUMBER
//! kept/NAME/base/..., kept/NAME/parts/...
//! ```
//!
//! The index has a fixed width, so names sort by position. Every name has exactly one spelling.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use quorate_api::moment::shown;
use quorate_api::text::excerpt;
use quorate_storage::revision_log::AppliedMark;
use std::fmt;

/// The folder of the snapshots that retention never deletes.
pub(crate) const KEPT: &str = "kept";
const KEPT_NAME_BYTES_MAX: usize = 100;
const STARTED: &str = "%Y%m%dT%H%M%SZ";

/// A state of a cluster: an applied index, and the digest of all records up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The index of the last applied entry.
    pub index: u64,
    /// The state machine's digest after that entry.
    pub digest: u64,
}

impl From<AppliedMark> for Position {
    fn from(mark: AppliedMark) -> Self {
        Self {
            index: mark.applied.index.0,
            digest: mark.digest,
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}", self.index, self.digest)
    }
}

impl Position {
    /// Returns a listing bound that sorts just before all object names with this index.
    pub(crate) fn bound(self) -> String {
        format!("{:016x}", self.index)
    }
}

/// A position, with the revision and time by which users know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Point {
    /// The applied index and its digest.
    pub position: Position,
    /// The store's revision at `position`.
    pub revision: u64,
    /// The time in milliseconds since 1970.
    pub unix_ms: u64,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (revision {})", shown(self.unix_ms), self.revision)
    }
}

/// The name of one unbroken history. Names sort by their start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineName {
    /// When the timeline started, in seconds since 1970.
    pub started_s: u64,
    /// The UUID of the cluster that writes the timeline.
    pub cluster: u128,
    /// The epoch of the writing cluster, which increases with each recovery from quorum loss.
    pub epoch: u64,
    /// Distinguishes timelines that start in the same second.
    pub random: u32,
    /// Whether the timeline's objects are encrypted.
    pub is_encrypted: bool,
}

impl fmt::Display for TimelineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let started = Timestamp::from_second(self.started_s.cast_signed());
        let started = started.unwrap_or(Timestamp::MAX).strftime(STARTED);
        let kind = if self.is_encrypted {
            "encrypted"
        } else {
            "plain"
        };
        let cluster = self.cluster;
        let epoch = self.epoch;
        let random = self.random;
        write!(f, "{started}-{cluster:032x}-{epoch}-{random:08x}-{kind}")
    }
}

impl TimelineName {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [started, cluster, epoch, random, kind] = fields(text)?;
        let started = DateTime::strptime(STARTED, started).ok()?;
        let name = Self {
            started_s: u64::try_from(TimeZone::UTC.to_timestamp(started).ok()?.as_second()).ok()?,
            cluster: u128::from_str_radix(cluster, 16).ok()?,
            epoch: epoch.parse().ok()?,
            random: u32::from_str_radix(random, 16).ok()?,
            is_encrypted: kind == "encrypted",
        };
        (name.to_string() == text).then_some(name)
    }

    /// Returns whether both timelines were written by the same cluster in the same epoch.
    pub fn has_same_writer(&self, other: &Self) -> bool {
        (self.cluster, self.epoch) == (other.cluster, other.epoch)
    }
}

/// An object with the records between two positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// The position before the log's first record. The previous log, if any, ends there.
    pub from: Position,
    /// Where the log ends. Every write acknowledged by `to.unix_ms` is in this or an earlier log.
    pub to: Point,
    /// The size of the log's records before compression.
    pub bytes: u64,
}

impl Log {
    pub(crate) fn name(&self, folder: &str) -> String {
        let from = self.from;
        let to = self.to;
        let position = to.position;
        let revision = to.revision;
        let unix_ms = to.unix_ms;
        format!(
            "{folder}/log/{position}-{from}-{revision}-{unix_ms:013}-{}",
            self.bytes
        )
    }

    pub(crate) fn parse(folder: &str, name: &str) -> Option<Self> {
        let [
            index,
            digest,
            from_index,
            from_digest,
            revision,
            unix_ms,
            bytes,
        ] = fields(name.rsplit('/').next()?)?;
        let log = Self {
            from: position(from_index, from_digest)?,
            to: point(position(index, digest)?, revision, unix_ms)?,
            bytes: bytes.parse().ok()?,
        };
        (log.name(folder) == name && log.from.index <= log.to.position.index).then_some(log)
    }

    /// Returns a sort key that places each log after those that can precede it in a restore.
    pub(crate) fn order(&self) -> (u64, bool, u64) {
        let only_moves_time = self.from == self.to.position;
        (self.to.position.index, only_moves_time, self.to.unix_ms)
    }
}

/// A full snapshot in the archive. Its marker object is written after its parts, and completes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    /// The snapshot's position and revision, and a time no earlier than its last change.
    pub at: Point,
    /// The size of the snapshot file.
    pub bytes: u64,
    /// The ID of the key that encrypts the snapshot, or 0 if it is not encrypted.
    pub key: u64,
    /// A random number that names the directory of the snapshot's parts.
    pub id: u64,
}

impl Base {
    pub(crate) fn name(&self, folder: &str) -> String {
        let Self { at, bytes, key, id } = self;
        let position = at.position;
        let revision = at.revision;
        let unix_ms = at.unix_ms;
        format!("{folder}/base/{position}-{revision}-{unix_ms:013}-{bytes}-{key:016x}-{id:016x}")
    }

    pub(crate) fn parse(folder: &str, name: &str) -> Option<Self> {
        let [index, digest, revision, unix_ms, bytes, key, id] = fields(name.rsplit('/').next()?)?;
        let base = Self {
            at: point(position(index, digest)?, revision, unix_ms)?,
            bytes: bytes.parse().ok()?,
            key: hex(key)?,
            id: hex(id)?,
        };
        (base.name(folder) == name).then_some(base)
    }

    pub(crate) fn part(&self, folder: &str, number: u32) -> String {
        format!("{folder}/parts/{:016x}/{number:06}", self.id)
    }

    /// Returns the name of an empty object that holds the part count, so that a listing reveals a
    /// missing last part.
    pub(crate) fn count(&self, folder: &str, parts: u32) -> String {
        format!("{folder}/parts/{:016x}/count-{parts}", self.id)
    }
}

/// Returns the ID of the base that a part belongs to.
pub(crate) fn base_of_part(folder: &str, name: &str) -> Option<u64> {
    let rest = name.strip_prefix(folder)?.strip_prefix("/parts/")?;
    hex(rest.split_once('/')?.0)
}

/// Checks the name of a kept snapshot, which becomes part of object names and URLs.
pub fn check_kept_name(name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    let is_valid = name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.len() <= KEPT_NAME_BYTES_MAX
        && name.chars().all(is_allowed);
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "{:?} is not a valid name for a snapshot. Use 1 to {KEPT_NAME_BYTES_MAX} letters, \
             digits, '.', '-' and '_', and start with a letter or digit",
            excerpt(name)
        )
    })
}

pub(crate) fn fields<const N: usize>(text: &str) -> Option<[&str; N]> {
    Vec::from_iter(text.splitn(N, '-')).try_into().ok()
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

fn position(index: &str, digest: &str) -> Option<Position> {
    Some(Position {
        index: hex(index)?,
        digest: hex(digest)?,
    })
}

fn point(position: Position, revision: &str, unix_ms: &str) -> Option<Point> {
    Some(Point {
        position,
        revision: u64::try_from(revision.parse::<i64>().ok()?).ok()?,
        unix_ms: unix_ms.parse().ok()?,
    })
}
