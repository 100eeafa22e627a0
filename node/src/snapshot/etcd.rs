//! Reads the contents of an etcd database: every version of every key, leases, users and roles.

use super::bolt::Database;
use super::error::Error;
use bytes::Bytes;
use quorate_api::authpb::permission::Type;
use quorate_api::{authpb, mvccpb};
use quorate_kv::auth::{AuthStatus, Permission, ROOT, User, merged};
use quorate_kv::{Imported, Interval, KeyValue, LeaseId, Revision};
use std::fs::File;

const BAD_ROW: Error = Error::Damaged("a database record is malformed");
/// Leaves every counter room to grow.
const NUMBER_MAX: u64 = 1 << 62;

type Take<'a> = &'a mut dyn FnMut(Imported) -> Result<(), Error>;

#[derive(prost::Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(uint64, tag = "2")]
    ttl: u64,
}

pub(super) fn read(file: File, take: Take<'_>) -> Result<(), Error> {
    let mut database = Database::open(file)?;
    let mut last = (Revision(0), 0);
    let has_keys = database.each("key", &mut |name, row| {
        if row.is_empty() {
            // Left by etcdutl when it makes the revision leap; a compaction says the same.
            return Ok(());
        }
        let (kv, sub) = version(&name, row)?;
        if (kv.mod_revision, sub) <= last {
            return Err(BAD_ROW);
        }
        last = (kv.mod_revision, sub);
        take(Imported::Version(kv, sub))
    })?;
    if !has_keys {
        return Err(Error::Unknown);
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
    read_auth(&mut database, take)
}

/// Its name is the revision, `_`, the place within the revision, and `t` for a deletion.
fn version(name: &[u8], row: Bytes) -> Result<(KeyValue, u32), Error> {
    let (main, sub) = (number(name, 0)?.cast_signed(), number(name, 9)?);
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

fn read_auth(database: &mut Database, take: Take<'_>) -> Result<(), Error> {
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
        let permissions = role.key_permission.into_iter().map(|it| {
            let kind = Type::try_from(it.perm_type);
            Permission {
                reads: matches!(kind, Ok(Type::Read | Type::Readwrite)),
                writes: matches!(kind, Ok(Type::Write | Type::Readwrite)),
                interval: Interval::from_wire(it.key, it.range_end),
            }
        });
        // etcd can list a key range twice, and old versions accepted empty ones.
        let granted = permissions.filter(|it| it.interval.contains(it.interval.start()));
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
