//! Inspects Quorate and etcd snapshot files, and restores them to a data directory.
//!
//! It works offline, on files only. A member never starts from a partial restore.

mod bolt;
mod bolt_writer;
mod directory;
mod error;
mod etcd;
mod export;
pub(crate) mod restored_by_etcd;
mod spool;
mod staging;

pub use error::Error;
// The hidden exports are for the `quorate` binary, and are not part of the library's API.
pub(crate) use staging::unfinished;
#[doc(hidden)]
pub use {
    directory::{Salvaged, is_data_directory, salvage},
    etcd::Extras,
    export::write_etcd,
    quorate_kv::Store,
    spool::Spool,
    staging::{Contents, Staging},
};

use crate::config::NodeConfig;
use quorate_backup::restore::{Destination, Raise, handover};
use quorate_base::env::real::RealDisk;
use quorate_kv::switch::AccessRules;
use quorate_kv::{Import, Imported, Revision};
use quorate_member::HISTORY_DIR;
use quorate_storage::archive::{ARCHIVE_ALIGN_BYTES, ARCHIVE_MAGIC, unpack_archive};
use ring::digest::{Context, SHA256};
use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

/// The maximum revision bump. JSON numbers are exact up to twice this.
pub const BUMP_MAX: u64 = 1 << 52;
const DIGEST_BYTES: u64 = 32;

/// The gRPC metadata with which a client of `Maintenance.Snapshot` chooses a [`Format`].
pub const FORMAT_METADATA: &str = "quorate-snapshot-format";

/// The format of a snapshot file. Quorate restores the same data from either.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Quorate's own format, which is the fastest to save and to restore.
    #[default]
    Quorate,
    /// etcd's format, which `etcdutl` restores too.
    Etcd,
}

impl Format {
    /// Returns its name in flags and in gRPC metadata.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Quorate => "quorate",
            Self::Etcd => "etcd",
        }
    }

    /// Returns the format of a snapshot file that starts with these bytes.
    pub const fn of_start(start: [u8; 8]) -> Self {
        match start {
            ARCHIVE_MAGIC => Self::Quorate,
            _ => Self::Etcd,
        }
    }

    /// Returns the format that has this name.
    pub fn of_name(name: &str) -> Option<Self> {
        let mut all = [Self::Quorate, Self::Etcd].into_iter();
        all.find(|format| format.name() == name)
    }
}

/// A summary of the contents of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The store's revision when it was taken.
    pub revision: i64,
    /// The result of `HashKV` at that revision.
    pub hash: u32,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: usize,
    /// The number of users.
    pub users: usize,
}

/// An open snapshot file whose checksum, if it has one, is verified.
pub struct Snapshot {
    file: File,
    digest: Vec<u8>,
}

impl Snapshot {
    /// Opens a snapshot, and reads all of it to verify its checksum. A database that was copied
    /// from etcd's data directory has no checksum, so open it with `needs_checksum` set to false.
    ///
    /// # Errors
    /// The file cannot be read, or its checksum is wrong, or is required and missing.
    pub fn open(path: &Path, needs_checksum: bool) -> Result<Self, Error> {
        Self::verify(File::open(path)?, needs_checksum)
    }

    pub(crate) fn verify(mut file: File, needs_checksum: bool) -> Result<Self, Error> {
        file.rewind()?;
        let bytes = file.metadata()?.len();
        let has_checksum = bytes % ARCHIVE_ALIGN_BYTES == DIGEST_BYTES;
        if needs_checksum && !has_checksum {
            return Err(Error::NoChecksum);
        }
        let mut payload = (&file).take(if has_checksum {
            bytes - DIGEST_BYTES
        } else {
            bytes
        });
        let mut digest = Context::new(&SHA256);
        let mut buffer = vec![0; 1 << 20];
        while let count @ 1.. = payload.read(&mut buffer)? {
            digest.update(&buffer[..count]);
        }
        let digest = digest.finish().as_ref().to_vec();
        if has_checksum {
            let stored = &mut buffer[..digest.len()];
            file.read_exact(stored)?;
            if *stored != *digest {
                return Err(Error::Damaged("its checksum does not match"));
            }
        }
        file.rewind()?;
        Ok(Self { file, digest })
    }

    /// Summarizes the snapshot by restoring it into the system's temporary directory.
    ///
    /// # Errors
    /// It could not be restored.
    pub fn summary(self) -> Result<Summary, Error> {
        let scratch = tempfile::tempdir()?;
        let to = Destination::new(Arc::new(RealDisk::new(scratch.path())), HISTORY_DIR, 0);
        self.unpack(&to)?;
        Ok(summarize(&to)?.1)
    }

    /// Creates the data directory of one member of a new cluster. All members must be restored from
    /// the same file, with the same `bump` and a token that no earlier restore used. A bump raises
    /// the revision by that amount and marks the history as compacted, so that every watcher starts
    /// over.
    ///
    /// # Errors
    /// The restore failed. It leaves no files behind.
    pub fn restore(self, member: &NodeConfig, bump: u64) -> Result<Summary, Error> {
        self.restore_in(Staging::new(member, false)?, Raise::By(bump))
    }

    /// Like [`Snapshot::restore`], for the `quorate` binary, which needs to know the directories.
    #[doc(hidden)]
    pub fn restore_in(self, staging: Staging, raise: Raise) -> Result<Summary, Error> {
        let source = format!("{:x?}", self.digest);
        self.unpack(staging.destination())?;
        staging.finish(&source, |revision| handover(None, revision, raise))
    }

    /// Converts the snapshot into a revision log, for the `quorate` binary.
    #[doc(hidden)]
    pub fn unpack(mut self, to: &Destination) -> Result<(), Error> {
        let mut magic = [0; ARCHIVE_MAGIC.len()];
        self.file.read_exact(&mut magic).or(Err(Error::Unknown))?;
        if magic == ARCHIVE_MAGIC {
            return Ok(unpack_archive(
                self.file,
                Arc::clone(&to.disk),
                to.dir,
                &to.options,
            )?);
        }
        let mut import = Import::begin(Arc::clone(&to.disk), to.dir, to.options)?;
        etcd::read(self.file, &mut |imported| Ok(import.add(imported)?))?;
        Ok(import.flush()?)
    }

    /// Returns whether the file is from an etcd with a `CORRUPT` alarm, for the `quorate` binary.
    #[doc(hidden)]
    pub fn is_fenced(&self) -> bool {
        let database = self
            .file
            .try_clone()
            .map_err(Error::from)
            .and_then(bolt::Database::open);
        database
            .and_then(|it| etcd::has_corrupt_alarm(&it))
            .unwrap_or(false)
    }

    /// Logs a warning if the file is from an etcd with a `CORRUPT` alarm.
    fn warn_if_fenced(&self) {
        if self.is_fenced() {
            tracing::warn!(
                "the restored data is from an etcd with a CORRUPT alarm. It is damaged, or lacks \
                 the writes since a live switch to Quorate"
            );
        }
    }

    /// Like [`Snapshot::unpack`], but rejects a file that Quorate has written, in either format.
    pub(crate) fn unpack_etcd_only(self, to: &Destination) -> Result<(), Error> {
        let mut start = [0; ARCHIVE_MAGIC.len()];
        self.file.read_exact_at(&mut start, 0)?;
        if start == ARCHIVE_MAGIC || Extras::read(self.file.try_clone()?).is_some() {
            let why = "that cluster already runs Quorate. To move it, add and remove members";
            return Err(std::io::Error::other(why).into());
        }
        self.unpack(to)
    }

    /// Reads only the users and roles of an etcd snapshot.
    pub(crate) fn access_rules(self) -> Result<AccessRules, Error> {
        let mut rules = AccessRules::default();
        etcd::read_auth(&bolt::Database::open(self.file)?, &mut |imported| {
            match imported {
                Imported::Auth(status) => rules.status = status,
                Imported::User(name, user) => _ = rules.users.insert(name, user),
                Imported::Role(name, role) => _ = rules.roles.insert(name, role),
                _ => {}
            }
            Ok(())
        })?;
        Ok(rules)
    }
}

/// Converts the snapshot file at `path` in the data directory into a revision log.
pub(crate) fn import(path: &str, to: &Destination) -> Result<(), String> {
    let snapshot = Snapshot::open(Path::new(&to.disk.display(path)), true);
    snapshot
        .inspect(Snapshot::warn_if_fenced)
        .and_then(|it| it.unpack(to))
        .map_err(|error| error.to_string())
}

/// Opens a restored revision log, for the `quorate` binary.
#[doc(hidden)]
pub fn summarize(restored: &Destination) -> Result<(Store, Summary), Error> {
    let (store, _) = Store::open(Arc::clone(&restored.disk), restored.dir, restored.options)?;
    let reader = store.reader();
    let summary = Summary {
        revision: reader.revision().0,
        hash: reader.hash_kv(Revision(0))?.hash,
        keys: reader.keys_total(),
        leases: reader.leases().len(),
        users: reader.auth().user_names().len(),
    };
    Ok((store, summary))
}
