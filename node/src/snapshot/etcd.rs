//! Reads the contents of an etcd database: every version of every key, leases, users and roles.
//!
//! A file that `export.rs` has written also has times, authors and keyspaces. They are used only
//! while etcd has not changed the file.

use super::bolt::{Database, Rows};
use super::error::Error;
use bytes::Bytes;
use quorate_api::authpb::permission::Type;
use quorate_api::etcdserverpb::{AlarmMember, AlarmType};
use quorate_api::{authpb, mvccpb};
use quorate_kv::auth::{AuthStatus, Permission, ROOT, User, merged};
use quorate_kv::{Export, Imported, Interval, KeyValue, LeaseId, Revision};
use quorate_storage::revision_log::{Record, unpack_records};
use std::fs::File;
use std::io;

const BAD_ROW: Error = Error::Damaged("a database record is malformed");
/// The upper bound for imported numbers, which keeps every counter far from overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// The name of the bucket that Quorate adds to an etcd snapshot, and the version of its format.
pub(super) const EXTRAS: &str = "quorate";
const EXTRAS_FORMAT: u32 = 1;

type Take<'a> = &'a mut dyn FnMut(Imported<'_>) -> Result<(), Error>;

#[derive(prost::Message)]
pub(super) struct Lease {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(uint64, tag = "2")]
    pub ttl: u64,
}

/// The header row of the extra `quorate` bucket, which Quorate adds to an etcd snapshot.
#[derive(prost::Message)]
pub struct Extras {
    #[prost(uint32, tag = "1")]
    format: u32,
    /// The store's revision.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// The number of keyspaces.
    #[prost(uint64, tag = "3")]
    pub keyspaces: u64,
}

impl Extras {
    pub(super) fn of(export: &Export) -> Self {
        Self {
            format: EXTRAS_FORMAT,
            revision: export.revision,
            keyspaces: export.keyspaces.all().len() as u64,
        }
    }

    /// Describes a file that Quorate has written in etcd's format. Returns `None` for any other.
    pub fn read(file: File) -> Option<Self> {
        Some(Self::find(&Database::open(file).ok()?).ok()??.0)
    }

    /// Returns whether a file had keyspaces when Quorate wrote it, even if etcd has changed it.
    pub(super) fn had_keyspaces(file: File) -> Result<bool, Error> {
        let database = Database::open(file)?;
        let Some(mut rows) = database.rows(EXTRAS)? else {
            return Ok(false);
        };
        Ok(decode::<Self>(rows.next()?.ok_or(BAD_ROW)?.1)?.keyspaces > 0)
    }

    fn find(database: &Database) -> Result<Option<(Self, Rows<'_>)>, Error> {
        let Some(mut rows) = database.rows(EXTRAS)?.filter(|_| database.is_unchanged()) else {
            return Ok(None);
        };
        let extras: Self = decode(rows.next()?.ok_or(BAD_ROW)?.1)?;
        if extras.format != EXTRAS_FORMAT {
            let why = "a later version of Quorate has written it. Use that version";
            return Err(io::Error::other(why).into());
        }
        Ok(Some((extras, rows)))
    }
}

/// A reader of etcd's `key` bucket, which holds all key versions.
struct Versions<'d> {
    rows: Rows<'d>,
    last: (Revision, u32),
}

impl Versions<'_> {
    fn next(&mut self) -> Result<Option<(KeyValue, u32)>, Error> {
        while let Some((name, row)) = self.rows.next()? {
            // Skip the empty row with which etcdutl bumps the revision. The bumped revision is also
            // in the `meta` bucket, as the compaction revision.
            if !row.is_empty() {
                let (kv, sub) = version(&name, row)?;
                let before = std::mem::replace(&mut self.last, (kv.mod_revision, sub));
                return (before < self.last)
                    .then_some(Some((kv, sub)))
                    .ok_or(BAD_ROW);
            }
        }
        Ok(None)
    }

    /// Returns the next version, which must belong to this revision.
    fn next_of(&mut self, revision: u64) -> Result<KeyValue, Error> {
        let kv = self.next()?.map(|(kv, _)| kv);
        kv.filter(|kv| kv.mod_revision.0.cast_unsigned() == revision)
            .ok_or(BAD_ROW)
    }
}

/// Imports the `quorate` bucket's records. Each placeholder stands for the next row of `versions`.
fn read_extras(
    mut rows: Rows<'_>,
    mut versions: Versions<'_>,
    take: Take<'_>,
) -> Result<(), Error> {
    let mut last = None;
    while let Some((_, block)) = rows.next()? {
        for record in unpack_records(&block).ok_or(BAD_ROW)? {
            if let Record::Delete { mod_rev, .. } | Record::DeleteRange { mod_rev, .. } = record
                && last.replace(mod_rev) >= Some(mod_rev)
            {
                return Err(BAD_ROW);
            }
            match record {
                Record::Delete { mod_rev, made, .. } => {
                    let kv = versions.next_of(mod_rev.main)?;
                    let sub = mod_rev.sub;
                    take(Imported::Version { kv, sub, made })?;
                    continue;
                }
                Record::DeleteRange { keys, mod_rev, .. } if keys > 0 => {
                    (0..keys).try_for_each(|_| versions.next_of(mod_rev.main).map(drop))?;
                }
                Record::Compaction { revision, .. } if revision < NUMBER_MAX => {}
                Record::Meta { .. } => {}
                _ => return Err(BAD_ROW),
            }
            take(Imported::Record(record))?;
        }
    }
    versions.next()?.map_or(Ok(()), |_| Err(BAD_ROW))
}

pub(super) fn read(file: File, take: Take<'_>) -> Result<(), Error> {
    let database = Database::open(file)?;
    let mut versions = Versions {
        rows: database.rows("key")?.ok_or(Error::Unknown)?,
        last: (Revision(0), 0),
    };
    if let Some((_, rows)) = Extras::find(&database)? {
        return read_extras(rows, versions, take);
    }
    while let Some((kv, sub)) = versions.next()? {
        take(Imported::Version { kv, sub, made: 0 })?;
    }
    database.each("meta", &mut |name, row| match &name[..] {
        b"scheduledCompactRev" | b"finishedCompactRev" => {
            take(Imported::Compacted(number(&row, 0)?))
        }
        _ => Ok(()),
    })?;
    database.each("lease", &mut |_, row| {
        let Lease { id, ttl } = decode(row)?;
        take(Imported::Lease {
            id: LeaseId(id),
            ttl,
        })
    })?;
    read_auth(&database, take)
}

pub(super) fn has_corrupt_alarm(database: &Database) -> Result<bool, Error> {
    let mut is_found = false;
    database.each("alarm", &mut |name, _| {
        is_found |= decode::<AlarmMember>(name)?.alarm() == AlarmType::Corrupt;
        Ok(())
    })?;
    Ok(is_found)
}

/// Decodes a row of the `key` bucket. Its name consists of the main revision, `_`, the
/// sub-revision, and `t` for a tombstone.
fn version(name: &[u8], row: Bytes) -> Result<(KeyValue, u32), Error> {
    let main = number(name, 0)?.cast_signed();
    let sub = number(name, 9)?;
    let kv: mvccpb::KeyValue = decode(row)?;
    let is_sound = match &name[17..] {
        b"t" => kv.version == 0,
        b"" => kv.mod_revision == main && (1..NUMBER_MAX.cast_signed()).contains(&kv.version),
        _ => false,
    };
    let sub = u32::try_from(sub)
        .ok()
        .filter(|_| is_sound && !kv.key.is_empty());
    let kv = KeyValue {
        key: kv.key,
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(main),
        version: kv.version,
        value: kv.value,
        lease: LeaseId(kv.lease),
    };
    Ok((kv, sub.ok_or(BAD_ROW)?))
}

pub(super) fn read_auth(database: &Database, take: Take<'_>) -> Result<(), Error> {
    let mut status = AuthStatus::default();
    database.each("auth", &mut |name, row| {
        match &name[..] {
            b"authEnabled" => status.enabled = row[..] != [0],
            b"authRevision" => status.revision = number(&row, 0)?,
            _ => {}
        }
        Ok(())
    })?;
    take(Imported::Auth(status))?;
    let mut has_root = false;
    database.each("authUsers", &mut |name, row| {
        let user: authpb::User = decode(row)?;
        let has_password = !user.options.unwrap_or_default().no_password;
        let user = User {
            hash: has_password.then_some(text(&user.password)?),
            since: status.revision,
            roles: user.roles.into_iter().collect(),
        };
        has_root |= name == ROOT && user.roles.contains(ROOT);
        take(Imported::User(text(&name)?, user))
    })?;
    database.each("authRoles", &mut |name, row| {
        let role: authpb::Role = decode(row)?;
        let permissions = role.key_permission.into_iter().map(|permission| {
            let kind = Type::try_from(permission.perm_type);
            Permission {
                reads: matches!(kind, Ok(Type::Read | Type::Readwrite)),
                writes: matches!(kind, Ok(Type::Write | Type::Readwrite)),
                interval: Interval::from_wire(permission.key, permission.range_end),
            }
        });
        // etcd can list a key range twice, and old versions accepted empty ones.
        let granted = permissions
            .filter(|permission| permission.interval.contains(permission.interval.start()));
        let mut granted = merged(&Vec::from_iter(granted));
        granted.sort_by(|one, other| one.interval.start().cmp(other.interval.start()));
        take(Imported::Role(text(&name)?, granted))
    })?;
    if status.enabled && !has_root {
        return Err(Error::Damaged(
            "auth is enabled, but there is no root user with the root role",
        ));
    }
    Ok(())
}

fn number(bytes: &[u8], at: usize) -> Result<u64, Error> {
    let bytes = bytes.get(at..).and_then(<[u8]>::first_chunk);
    let number = bytes.map(|bytes| u64::from_be_bytes(*bytes));
    number.filter(|number| *number < NUMBER_MAX).ok_or(BAD_ROW)
}

fn text(bytes: &[u8]) -> Result<String, Error> {
    String::from_utf8(bytes.to_vec()).or(Err(BAD_ROW))
}

fn decode<M: prost::Message + Default>(row: Bytes) -> Result<M, Error> {
    M::decode(row).or(Err(BAD_ROW))
}
