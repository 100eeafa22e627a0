//! Estimates the memory of users and roles, and how much a change may add to it.

use super::{Auth, AuthOp, Permission, ROOT, User};
use crate::memory::{ROW_BYTES, allocated};
use crate::types::Interval;
use std::sync::atomic::Ordering;

/// A name is held by the table, by its copy during a change, and by the revision log.
const NAME_COPIES: u64 = 3;
/// The memory of a user in the table and in its copy, and the first node of its set of roles.
const USER_BYTES: u64 = 896;
/// The memory of a role in the table and in its copy.
const ROLE_BYTES: u64 = 256;
/// The memory of one role of a user, excluding the role's name.
const GRANT_BYTES: u64 = 64;
/// The memory of a permission in its role, excluding its keys.
const PERMISSION_BYTES: u64 = 192;
/// The memory of the first nodes of a user's merged permissions.
const MERGED_BYTES: u64 = 1536;
/// The memory of one key range in a user's merged permissions.
const MERGED_RANGE_BYTES: u64 = 176;
/// The length of a bcrypt hash.
const HASH_BYTES: usize = 60;

impl Auth {
    /// Returns the estimated memory. Only the first call after a change visits the users and roles.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let stored = self.stored_bytes.get_or_init(|| {
            let users = self
                .users
                .iter()
                .map(|(name, it)| user_bytes(name, &it.user));
            let roles = self.roles.iter().map(|(name, it)| role_bytes(name, it));
            users.chain(roles).sum()
        });
        stored + self.merged_bytes.load(Ordering::Relaxed)
    }

    /// Counts the merged permissions of a user, which exist from its first request on.
    pub(super) fn charge_merged<'a>(&self, permissions: impl Iterator<Item = &'a Permission>) {
        let ranges = permissions.map(|permission| {
            // The keys are shared with the role, except for the end of a single key.
            let end_bytes = match &permission.interval {
                Interval::Key(key) => allocated(key.len()),
                Interval::From(_) | Interval::Between { .. } => 0,
            };
            (u64::from(permission.reads) + u64::from(permission.writes))
                * (MERGED_RANGE_BYTES + end_bytes)
        });
        if let bytes @ 1.. = ranges.sum::<u64>() {
            self.merged_bytes
                .fetch_add(MERGED_BYTES + bytes, Ordering::Relaxed);
        }
    }
}

impl AuthOp {
    /// Returns the memory that the change may add, or 0 if a full memory must still allow it. An
    /// administrator can always set a password and set up root, which adds only a bounded amount.
    pub(crate) fn growth(&self) -> u64 {
        match self {
            Self::AddUser { user: name, .. }
            | Self::AddRole { role: name }
            | Self::GrantRole { role: name, .. }
                if name == ROOT =>
            {
                0
            }
            Self::AddUser { user, hash } => ROW_BYTES + account_bytes(user, hash.as_deref()),
            Self::SetPassword { hash, .. } if hash.len() > HASH_BYTES => allocated(hash.len()),
            Self::GrantRole { role, .. } => grant_bytes(role),
            Self::AddRole { role } => ROW_BYTES + role_bytes(role, &[]),
            Self::Permit { permission, .. } => permission_bytes(permission),
            Self::Enable
            | Self::Disable
            | Self::SetPassword { .. }
            | Self::DeleteUser { .. }
            | Self::RevokeRole { .. }
            | Self::DeleteRole { .. }
            | Self::Forbid { .. } => 0,
        }
    }
}

fn account_bytes(name: &str, hash: Option<&str>) -> u64 {
    USER_BYTES + NAME_COPIES * allocated(name.len()) + allocated(hash.map_or(0, str::len))
}

fn user_bytes(name: &str, user: &User) -> u64 {
    let grants = user.roles.iter().map(|role| grant_bytes(role));
    account_bytes(name, user.hash.as_deref()) + grants.sum::<u64>()
}

fn grant_bytes(role: &str) -> u64 {
    GRANT_BYTES + allocated(role.len())
}

fn role_bytes(name: &str, permissions: &[Permission]) -> u64 {
    let permissions = permissions.iter().map(permission_bytes);
    ROLE_BYTES + NAME_COPIES * allocated(name.len()) + permissions.sum::<u64>()
}

fn permission_bytes(permission: &Permission) -> u64 {
    let key_bytes = match &permission.interval {
        Interval::Key(key) | Interval::From(key) => key.len(),
        Interval::Between { start, end } => start.len() + end.len(),
    };
    PERMISSION_BYTES + allocated(key_bytes)
}
