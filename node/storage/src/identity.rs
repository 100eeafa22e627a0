//! The identity of a data directory: its cluster, member and incarnation (W7).
//!
//! The identity is stored in two copies (see [`super::twin`]), so losing one is always safe. The
//! incarnation counts the starts of the directory, and is incremented before anything else happens
//! at startup. A directory without a member is *unjoined*. This module never decides to bootstrap
//! or join a cluster.

use super::error::{Error, IoContext, misplaced};
use super::format;
use super::lock::Lock;
use super::twin::{self, Flaw, Found, Record, Small, Twin};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_base::env::locks::Mutex;
use quorate_base::env::{Disk, OpenMode, Rng};
use quorate_base::feature_level::FeatureLevel;
use quorate_base::incarnation::OwnIncarnation;
use quorate_raft::MemberId;
use std::io;
use std::sync::Arc;

const IDENTITY_FILE: &str = "identity";
/// The names of the two copies of the identity file.
pub const FILES: [&str; 2] = [IDENTITY_FILE, "identity.copy"];
/// The WAL directory. It must not exist without an identity file.
const LOG_DIR: &str = "wal";
/// The name prefix of the directory into which a removed member's data is moved.
const DISPLACED_PREFIX: &str = "displaced-";

/// The cluster and member that a data directory belongs to, as recorded in its identity file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The 128-bit identifier that all members of the cluster share.
    pub cluster_uuid: [u8; 16],
    /// The 64-bit cluster ID that the etcd API reports.
    pub cluster_id: u64,
    /// The member's ID, which is never reused.
    pub member_id: MemberId,
    /// The random ID chosen when the data directory was created. It also identifies the WAL.
    pub directory_id: [u8; 16],
    /// The directory's start counter. It increases at every start.
    pub incarnation: u64,
    /// Whether the member was removed from the cluster. Removal is permanent.
    pub removed: bool,
    /// Whether a peer has seen a later incarnation or another directory under this member ID. This
    /// directory may then have lost votes or acknowledged entries, and must not rejoin (W7, C12).
    pub stale: bool,
    /// The cluster's epoch. It increases only when a lost quorum is recovered manually.
    pub epoch: u64,
    /// Whether a recovery from quorum loss is in progress. If so, the log may still lack the new
    /// membership, which contains only this member.
    pub recovering: bool,
    /// The highest feature level recorded here. A binary that lacks this level must not start.
    pub feature_level: FeatureLevel,
}

/// The membership state in which [`DataDir::open`] found a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opened {
    /// The directory has not bootstrapped or joined a cluster yet.
    Unjoined,
    /// The directory belongs to this member, which may since have been removed or become stale.
    Member(Identity),
}

/// The content of the identity file. The directory ID is stored with it, as the record's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IdentityRecord {
    /// A random value, chosen with the directory's ID and never sent. The IDs by which peers
    /// recognize the directory are derived from it.
    secret: [u8; 16],
    pub incarnation: u64,
    member: Option<MemberRecord>,
    feature_level: FeatureLevel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberRecord {
    cluster_uuid: [u8; 16],
    cluster_id: u64,
    member_id: MemberId,
    removed: bool,
    stale: bool,
    epoch: u64,
    recovering: bool,
}

codec! {
    struct MemberRecord {
        cluster_uuid,
        cluster_id,
        member_id,
        removed,
        stale,
        epoch,
        recovering,
    }
}

/// Each feature level is written with its own record version, so older binaries can open only the
/// directories that they support. Version 2 adds the `feature_level` field; 3 to 5 add no fields.
impl Small for IdentityRecord {
    const MAGIC: [u8; 7] = *b"QRT-IDN";
    const VERSION: u8 = 5;

    fn version(&self) -> u8 {
        match self.feature_level {
            FeatureLevel::FIRST => 1,
            FeatureLevel::BOUNDED_AUTH => 2,
            FeatureLevel::KEYSPACES => 3,
            FeatureLevel::TIMESTAMPS => 4,
            _ => Self::VERSION,
        }
    }
}

impl Codec for IdentityRecord {
    fn write(&self, to: &mut Vec<u8>) {
        self.secret.write(to);
        self.incarnation.write(to);
        self.member.write(to);
        if self.version() > 1 {
            self.feature_level.write(to);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            secret: from.read()?,
            incarnation: from.read()?,
            member: from.read()?,
            feature_level: match from.rest() {
                [] => FeatureLevel::FIRST,
                _ => from.read()?,
            },
        })
    }
}

/// Records the feature level in a member's identity file, from any thread.
#[derive(Clone)]
pub struct FeatureLevelWriter {
    file: Arc<Mutex<Twin<IdentityRecord>>>,
}

impl FeatureLevelWriter {
    /// Rewrites a damaged copy of the identity file.
    pub fn scrub(&self) -> Result<(), Error> {
        self.file.lock().scrub()
    }

    /// Durably records `level`, unless the recorded feature level is already at least as high.
    pub fn raise(&self, level: FeatureLevel) -> Result<(), Error> {
        let mut file = self.file.lock();
        let record = file.current().content;
        if level <= record.feature_level {
            return Ok(());
        }
        file.write(IdentityRecord {
            feature_level: level,
            ..record
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    None,
    /// At least one copy is valid. Contains the newest record, and whether both copies are equal.
    Good(Record<IdentityRecord>, bool),
    /// An identity file exists, but neither of its two copies is valid.
    Bad,
    /// Both copies of the identity file are valid, but belong to different data directories.
    Mixed,
    Newer(u8),
}

/// An open data directory. It holds the directory's exclusive lock until it is dropped.
pub struct DataDir {
    disk: Arc<dyn Disk>,
    file: Arc<Mutex<Twin<IdentityRecord>>>,
    boot_nonce: u64,
    _lock: Lock,
}

impl DataDir {
    /// Opens the root of `disk` as a data directory, creating it (mode 0700) if needed. Locks it,
    /// validates it, and durably increments the incarnation. `holder` is this process's PID, which
    /// a second process reports in its error message.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::Foreign`] or [`Error::LostPromise`] if the directory is
    /// rejected, before any change. [`Error::Io`] if the device fails.
    pub fn open(
        disk: Arc<dyn Disk>,
        rng: &mut dyn Rng,
        holder: u32,
    ) -> Result<(Self, Opened), Error> {
        Self::open_up_to(FeatureLevel::LATEST, disk, rng, holder)
    }

    /// Like [`DataDir::open`], but rejects a directory whose feature level is above `max_level`.
    pub fn open_up_to(
        max_level: FeatureLevel,
        disk: Arc<dyn Disk>,
        rng: &mut dyn Rng,
        holder: u32,
    ) -> Result<(Self, Opened), Error> {
        let root = || disk.display("");
        if disk.exists("").context("look for", root)? {
            // Detect a regular file first, so that the error does not blame its permissions.
            match disk.list("") {
                Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                    return Err(Error::Foreign {
                        path: root(),
                        found: "is a file, not a directory".to_owned(),
                        remedy: "Specify another directory, or move the file.",
                    });
                }
                listed => listed.map(drop).context("list", root)?,
            }
        } else {
            disk.create_dir("").context("create", root)?;
        }

        // Lock before reading, because a running member may be writing the identity.
        let lock = Lock::take(&*disk, holder).map_err(misplaced)?;
        let found = read(&*disk, OpenMode::Existing)?;
        check_copies(&*disk, &found, max_level)?;
        let mut file = match Twin::adopt(Arc::clone(&disk), IDENTITY_FILE, &found) {
            Some(file) => file,
            None => new_identity(&disk, rng)?,
        };

        // The new incarnation is durable before a peer or a WAL record can see it (W7).
        let record = file.current().content;
        file.write(IdentityRecord {
            incarnation: record.incarnation + 1,
            ..record
        })?;

        let dir = Self {
            disk,
            file: Arc::new(Mutex::new(file)),
            boot_nonce: rng.next_u64(),
            _lock: lock,
        };
        let opened = dir.identity().map_or(Opened::Unjoined, Opened::Member);
        Ok((dir, opened))
    }

    /// Durably writes the identity files into `dir` when a data directory is converted from another
    /// format. The directory keeps its ID and incarnation, and gets a new secret.
    pub fn write_converted(
        disk: Arc<dyn Disk>,
        dir: &str,
        rng: &mut dyn Rng,
        directory_id: [u8; 16],
        incarnation: u64,
        member: Option<Identity>,
    ) -> Result<(), Error> {
        let member = member.map(|member| MemberRecord {
            cluster_uuid: member.cluster_uuid,
            cluster_id: member.cluster_id,
            member_id: member.member_id,
            removed: member.removed,
            stale: member.stale,
            epoch: member.epoch,
            recovering: member.recovering,
        });
        let record = IdentityRecord {
            secret: random_id(rng),
            incarnation,
            member,
            feature_level: FeatureLevel::FIRST,
        };

        Twin::new(
            disk,
            &format!("{dir}/{IDENTITY_FILE}"),
            directory_id,
            record,
        )
        .repair()
    }

    /// Returns the member's identity, or `None` if the directory is not part of a cluster yet.
    pub fn identity(&self) -> Option<Identity> {
        member_identity(self.file.lock().current())
    }

    /// Returns whether a write of the identity failed partway. Only the next start can determine
    /// which member the directory belongs to.
    pub fn is_in_doubt(&self) -> bool {
        self.file.lock().is_in_doubt()
    }

    /// Returns the directory's ID, which is also the WAL's ID. An unjoined directory has one too.
    pub fn directory_id(&self) -> [u8; 16] {
        self.file.lock().current().owner
    }

    /// Returns the directory's start counter, which increases each time it is opened.
    pub fn incarnation(&self) -> u64 {
        self.record().incarnation
    }

    /// Returns a random number chosen at this start. Two copies of a directory have the same
    /// incarnation, but different nonces.
    pub const fn boot_nonce(&self) -> u64 {
        self.boot_nonce
    }

    /// Returns the secret, counter and nonce with which this start identifies itself to peers.
    pub fn life(&self) -> OwnIncarnation {
        let record = self.record();
        OwnIncarnation::new(record.secret, record.incarnation, self.boot_nonce)
    }

    /// Returns a handle that records the feature level.
    pub fn feature_level_writer(&self) -> FeatureLevelWriter {
        let file = Arc::clone(&self.file);
        FeatureLevelWriter { file }
    }

    fn record(&self) -> IdentityRecord {
        self.file.lock().current().content
    }

    fn write(&mut self, record: IdentityRecord) -> Result<(), Error> {
        self.file.lock().write(record)
    }

    /// Assigns the directory to a member. Durable on return. Create the WAL first, because a member
    /// without a WAL is rejected with [`Error::LostPromise`].
    ///
    /// # Errors
    /// [`Error::Foreign`] when it belongs to another member or cluster already; nothing was
    /// changed. [`Error::Io`] from the device.
    pub fn become_member(
        &mut self,
        cluster_uuid: [u8; 16],
        cluster_id: u64,
        member_id: MemberId,
        epoch: u64,
    ) -> Result<Identity, Error> {
        let member = MemberRecord {
            cluster_uuid,
            cluster_id,
            member_id,
            removed: false,
            stale: false,
            epoch,
            recovering: false,
        };

        // Repeating the call for the same member changes nothing.
        if let Some(old) = self.record().member {
            if (old.cluster_uuid, old.member_id) != (cluster_uuid, member_id) {
                return Err(Error::Foreign {
                    path: self.disk.display(""),
                    found: format!(
                        "belongs to member {} of cluster {:x}, not to member {member_id} of \
                         cluster {cluster_id:x}",
                        old.member_id, old.cluster_id
                    ),
                    remedy: "Use an empty directory to join as a new member.",
                });
            }
        } else {
            self.write(IdentityRecord {
                member: Some(member),
                ..self.record()
            })?;
        }

        Ok(self
            .identity()
            .expect("the member was there or has just been saved"))
    }

    /// Changes the member record, or does nothing if the directory is unjoined. Durable on return.
    fn amend(&mut self, change: impl FnOnce(&mut MemberRecord)) -> Result<(), Error> {
        let Some(mut member) = self.record().member else {
            return Ok(());
        };
        change(&mut member);
        self.write(IdentityRecord {
            member: Some(member),
            ..self.record()
        })
    }

    /// Records that the member was permanently removed from its cluster. Durable on return.
    pub fn mark_removed(&mut self) -> Result<(), Error> {
        self.amend(|member| member.removed = true)
    }

    /// Records that this directory must never rejoin, because a peer has seen a later incarnation
    /// of the member, or another directory. Durable on return. Without this flag, repeated restarts
    /// would raise the incarnation until it caught up with the one that the peers have seen.
    pub fn mark_stale(&mut self) -> Result<(), Error> {
        self.amend(|member| member.stale = true)
    }

    /// Starts a later epoch with only this member, to recover manually from a lost quorum. Durable
    /// on return, and irreversible: every start resumes the recovery until
    /// [`DataDir::end_recovery`].
    ///
    /// # Panics
    /// If the directory is unjoined, or `epoch` is not later than the current one.
    pub fn begin_recovery(&mut self, epoch: u64) -> Result<(), Error> {
        let old = self.record().member.expect("only a member's epoch can end");
        assert!(
            epoch > old.epoch,
            "epoch {epoch} is not after epoch {}",
            old.epoch
        );
        self.amend(|member| {
            member.epoch = epoch;
            member.recovering = true;
        })
    }

    /// Durably ends a recovery from quorum loss. The new membership must be synced to the log.
    pub fn end_recovery(&mut self) -> Result<(), Error> {
        self.amend(|member| member.recovering = false)
    }

    /// Returns whether the directory holds data that [`DataDir::displace`] moved aside.
    pub fn has_displaced(&self) -> Result<bool, Error> {
        let names = self
            .disk
            .list("")
            .context("list", || self.disk.display(""))?;
        Ok(names.iter().any(|name| name.starts_with(DISPLACED_PREFIX)))
    }

    /// Resets a removed member's directory to unjoined, with a new incarnation. The subdirectories
    /// `parts` are moved aside with a copy of the identity, and never deleted. A crash leaves
    /// either an unjoined directory or the removed member, whose data is not opened. Calling this
    /// again completes the move. Returns the name of the directory that holds the moved data.
    ///
    /// # Errors
    /// [`Error::Foreign`] when the directory is not that of `member`, or `member` was not removed;
    /// nothing was changed. [`Error::Io`] from the device.
    pub fn displace(&mut self, member: MemberId, parts: &[&str]) -> Result<String, Error> {
        let displaced = self.record().member.filter(|old| old.removed);
        if displaced.map(|old| old.member_id) != Some(member) {
            return Err(Error::Foreign {
                path: self.disk.display(""),
                found: format!("does not belong to a removed member with ID {member}"),
                remedy: "Specify the ID of the removed member that used this directory.",
            });
        }

        let disk = &*self.disk;
        let aside = format!("{DISPLACED_PREFIX}{:016x}", member.0);
        let shown = || disk.display(&aside);
        disk.create_dir(&aside).context("create", shown)?;
        let identity = format!("{aside}/{IDENTITY_FILE}");
        let copy = self.file.lock().current().encode();
        twin::create(disk, &identity, &copy)?;

        // A part may be missing because an interrupted call has already moved it.
        for part in parts {
            let shown = || disk.display(part);
            if disk.exists(part).context("look for", shown)? {
                let to = format!("{aside}/{part}");
                disk.rename(part, &to).context("move", shown)?;
            }
        }
        disk.sync_dir(&aside).context("sync", shown)?;
        disk.sync_dir("").context("sync", || disk.display(""))?;

        // The identity changes last, so that an unjoined directory never has the old data.
        self.write(IdentityRecord {
            incarnation: self.record().incarnation + 1,
            member: None,
            feature_level: FeatureLevel::FIRST,
            ..self.record()
        })?;
        Ok(aside)
    }
}

/// Rejects identity files that are damaged, mixed up or too new.
fn check_copies(
    disk: &dyn Disk,
    found: &Found<IdentityRecord>,
    max_level: FeatureLevel,
) -> Result<(), Error> {
    let path = || disk.display(IDENTITY_FILE);
    match Copies::of(found) {
        Copies::Good(record, _) if record.content.feature_level > max_level => {
            return Err(Error::Foreign {
                path: disk.display(""),
                found: format!(
                    "is at feature level {}, and this member supports levels up to {max_level}",
                    record.content.feature_level
                ),
                remedy: "A feature level cannot be lowered. Use a version that supports it, \
                             and do not set --max-feature-level below it.",
            });
        }
        Copies::None | Copies::Good(..) => {}
        Copies::Bad => {
            return Err(Error::LostPromise {
                path: path(),
                why: "both copies of the identity file are damaged".to_owned(),
            });
        }
        Copies::Mixed => {
            return Err(Error::Foreign {
                path: disk.display(""),
                found: "contains identity files from two different data directories".to_owned(),
                remedy: "Keep the file that belongs to this directory, \"identity\" or \
                         \"identity.copy\", and remove the other one.",
            });
        }
        Copies::Newer(version) => {
            return Err(format::mismatch(disk, format::of_identity_version(version)));
        }
    }
    Ok(())
}

/// Creates the identity of a new directory, in memory only. Fails if a WAL shows that the directory
/// has lost its identity.
fn new_identity(disk: &Arc<dyn Disk>, rng: &mut dyn Rng) -> Result<Twin<IdentityRecord>, Error> {
    let exists = |name: &str| disk.exists(name).context("look for", || disk.display(name));
    if exists(LOG_DIR)? {
        return Err(Error::LostPromise {
            path: disk.display(""),
            why: format!(
                "the write-ahead log {:?} exists, but the identity file is missing",
                disk.display(LOG_DIR)
            ),
        });
    }

    let directory_id = random_id(rng);
    let record = IdentityRecord {
        secret: random_id(rng),
        incarnation: 0,
        member: None,
        feature_level: FeatureLevel::FIRST,
    };
    let disk = Arc::clone(disk);
    Ok(Twin::new(disk, IDENTITY_FILE, directory_id, record))
}

pub(crate) fn read(disk: &dyn Disk, mode: OpenMode) -> Result<Found<IdentityRecord>, Error> {
    Found::read(disk, IDENTITY_FILE, None, mode).map_err(misplaced)
}

fn random_id(rng: &mut dyn Rng) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&rng.next_u64().to_le_bytes());
    bytes[8..].copy_from_slice(&rng.next_u64().to_le_bytes());
    bytes
}

impl Copies {
    pub(crate) fn of(found: &Found<IdentityRecord>) -> Self {
        let newer = found.0.iter().find_map(|copy| match copy {
            Err(Flaw::Newer(version)) => Some(*version),
            Ok(_) | Err(Flaw::Missing | Flaw::Damaged) => None,
        });
        if let Some(version) = newer {
            return Self::Newer(version);
        }

        match (&found.0, found.newest()) {
            ([Ok(one), Ok(other)], _) if one.owner != other.owner => Self::Mixed,
            (_, Some(record)) => Self::Good(*record, found.is_whole()),
            (_, None) if found.is_missing() => Self::None,
            (_, None) => Self::Bad,
        }
    }
}

pub(crate) fn member_identity(record: &Record<IdentityRecord>) -> Option<Identity> {
    let member = record.content.member?;
    Some(Identity {
        cluster_uuid: member.cluster_uuid,
        cluster_id: member.cluster_id,
        member_id: member.member_id,
        directory_id: record.owner,
        incarnation: record.content.incarnation,
        removed: member.removed,
        stale: member.stale,
        epoch: member.epoch,
        recovering: member.recovering,
        feature_level: record.content.feature_level,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::checksum::{crc32c, crc32c_append};
    use quorate_base::env::real::RealDisk;

    struct Counter(u64);

    impl Rng for Counter {
        fn next_u64(&mut self) -> u64 {
            self.0 += 1;
            self.0
        }
    }

    fn open(root: &std::path::Path) -> Result<(DataDir, Opened), Error> {
        DataDir::open(Arc::new(RealDisk::new(root)), &mut Counter(7), 4242)
    }

    fn directory() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        std::fs::remove_dir(root.path()).unwrap();
        root
    }

    #[test]
    fn new_directory_has_no_identity_until_assigned_to_a_member() {
        let root = directory();
        let (mut dir, opened) = open(root.path()).unwrap();
        assert_eq!(opened, Opened::Unjoined);
        let id = dir.directory_id();
        dir.become_member([5; 16], 55, MemberId(0x2f), 1).unwrap();
        drop(dir);
        let (mut dir, opened) = open(root.path()).unwrap();
        let identity = Identity {
            cluster_uuid: [5; 16],
            cluster_id: 55,
            member_id: MemberId(0x2f),
            directory_id: id,
            incarnation: 2,
            removed: false,
            stale: false,
            epoch: 1,
            recovering: false,
            feature_level: FeatureLevel::FIRST,
        };
        assert_eq!(opened, Opened::Member(identity));
        let refused = dir
            .become_member([5; 16], 55, MemberId(0x30), 1)
            .unwrap_err();
        assert!(refused.is_refusal(), "{refused}");
    }

    #[test]
    fn a_removed_member_stays_removed() {
        let root = directory();
        let (mut dir, _) = open(root.path()).unwrap();
        dir.become_member([5; 16], 55, MemberId(1), 1).unwrap();
        dir.mark_removed().unwrap();
        drop(dir);
        let (dir, _) = open(root.path()).unwrap();
        assert!(dir.identity().unwrap().removed);
    }

    #[test]
    fn w7_a_stale_directory_stays_stale_however_often_it_is_started() {
        let root = directory();
        let (mut dir, _) = open(root.path()).unwrap();
        dir.become_member([5; 16], 55, MemberId(1), 1).unwrap();
        dir.mark_stale().unwrap();
        drop(dir);
        for _ in 0..3 {
            let (dir, _) = open(root.path()).unwrap();
            let identity = dir.identity().unwrap();
            assert!(identity.stale && !identity.removed);
        }
    }

    #[test]
    fn quorum_recovery_flag_survives_restarts_until_it_is_cleared() {
        let root = directory();
        let (mut dir, _) = open(root.path()).unwrap();
        dir.become_member([5; 16], 55, MemberId(1), 1).unwrap();
        dir.begin_recovery(2).unwrap();
        drop(dir);
        for recovering in [true, false] {
            let (mut dir, _) = open(root.path()).unwrap();
            let identity = dir.identity().unwrap();
            assert_eq!((identity.epoch, identity.recovering), (2, recovering));
            dir.end_recovery().unwrap();
        }
    }

    #[test]
    fn a_second_process_is_told_which_process_holds_the_directory() {
        let root = directory();
        let (_dir, _) = open(root.path()).unwrap();
        let refused = open(root.path()).err().unwrap();
        assert!(
            matches!(
                refused,
                Error::Locked {
                    holder: Some(4242),
                    ..
                }
            ),
            "{refused}"
        );
        assert!(refused.to_string().contains("process 4242"), "{refused}");
    }

    #[test]
    fn identity_survives_one_damaged_copy_but_not_two() {
        let root = directory();
        drop(open(root.path()).unwrap());
        std::fs::write(root.path().join("identity"), b"garbage").unwrap();
        let (dir, _) = open(root.path()).unwrap();
        assert_eq!(dir.incarnation(), 2);
        drop(dir);
        for name in ["identity", "identity.copy"] {
            std::fs::write(root.path().join(name), b"garbage").unwrap();
        }
        let refused = open(root.path()).err().unwrap();
        assert!(matches!(refused, Error::LostPromise { .. }), "{refused}");
    }

    #[test]
    fn directory_with_a_wal_but_no_identity_file_is_rejected() {
        let root = directory();
        RealDisk::new(root.path()).create_dir("").unwrap();
        std::fs::create_dir(root.path().join("wal")).unwrap();
        let refused = open(root.path()).err().unwrap().to_string();
        assert!(refused.contains("identity file is missing"), "{refused}");
    }

    #[test]
    fn newer_identity_file_format_is_rejected_with_a_clear_error() {
        let root = directory();
        drop(open(root.path()).unwrap());
        let path = root.path().join("identity.copy");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[7] = 6;
        let length = 16 + bytes[12] as usize;
        let crc = crc32c_append(crc32c(&bytes[..8]), &bytes[12..length]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        std::fs::write(&path, bytes).unwrap();
        let refused = open(root.path()).err().unwrap();
        assert!(
            refused
                .to_string()
                .contains("has on-disk format 7, and this version of Quorate uses format 6"),
            "{refused}"
        );
    }

    #[test]
    fn resetting_a_removed_members_directory_moves_its_data_aside() {
        let root = directory();
        let (mut dir, _) = open(root.path()).unwrap();
        dir.become_member([5; 16], 55, MemberId(0xab), 1).unwrap();
        let disk = RealDisk::new(root.path());
        for part in ["wal", "history"] {
            disk.create_dir(part).unwrap();
            std::fs::write(root.path().join(part).join("file"), part).unwrap();
        }
        let parts = ["wal", "history"];
        let refused = dir.displace(MemberId(0xab), &parts).unwrap_err();
        assert!(refused.is_refusal(), "it was not removed: {refused}");
        dir.mark_removed().unwrap();
        let refused = dir.displace(MemberId(0xac), &parts).unwrap_err();
        assert!(refused.is_refusal(), "another member's: {refused}");
        assert!(root.path().join("wal/file").exists());
        // Simulate a crash after `wal` was moved aside, but before `history` was.
        let aside = root.path().join("displaced-00000000000000ab");
        disk.create_dir("displaced-00000000000000ab").unwrap();
        disk.rename("wal", "displaced-00000000000000ab/wal")
            .unwrap();
        let before = dir.incarnation();
        dir.displace(MemberId(0xab), &parts).unwrap();
        assert_eq!(dir.identity(), None);
        assert!(dir.incarnation() > before, "a new start");
        for part in parts {
            assert!(!root.path().join(part).exists());
            let kept = std::fs::read(aside.join(part).join("file")).unwrap();
            assert_eq!(kept, part.as_bytes());
        }
        dir.become_member([5; 16], 55, MemberId(0xcd), 1).unwrap();
        drop(dir);
        let (dir, _) = open(root.path()).unwrap();
        assert_eq!(dir.identity().unwrap().member_id, MemberId(0xcd));
        let kept = RealDisk::new(&aside);
        let found = read(&kept, OpenMode::ReadOnly).unwrap();
        let record = found.newest().expect("the identity is kept with the data");
        let identity = member_identity(record).unwrap();
        assert_eq!(identity.member_id, MemberId(0xab));
    }
}
