//! Users, roles and permissions as plain values, and the commands that change them.

use crate::types::Interval;
use quorate_base::codec::codec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The user that must exist while auth is on, and the role that may do everything.
pub const ROOT: &str = "root";

/// SHA-256 of a token. The token itself reaches no log.
pub type TokenDigest = [u8; 32];

/// Who a caller has proved to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub user: Arc<str>,
    /// The auth revision at which the password was checked; `None` for a certificate.
    pub revision: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// By bcrypt; `None` for a user who has only a certificate.
    pub hash: Option<String>,
    /// The auth revision that set the password. Older tokens are void.
    pub since: u64,
    pub roles: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    pub interval: Interval,
    pub reads: bool,
    pub writes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthStatus {
    pub enabled: bool,
    /// Counts the changes, as etcd does.
    pub revision: u64,
    /// The revision that last switched auth off. Older tokens are void.
    pub since: u64,
}

impl Default for AuthStatus {
    fn default() -> Self {
        Self {
            enabled: false,
            revision: 1,
            since: 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthOp {
    Enable,
    Disable,
    AddUser {
        user: String,
        hash: Option<String>,
    },
    DeleteUser {
        user: String,
    },
    SetPassword {
        user: String,
        hash: String,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        role: String,
    },
    DeleteRole {
        role: String,
    },
    Permit {
        role: String,
        permission: Permission,
    },
    Forbid {
        role: String,
        interval: Interval,
    },
}

/// Makes a token known to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub token: TokenDigest,
    pub credentials: Credentials,
    /// How long it lasts without being used.
    pub ttl_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthError {
    UserNameEmpty,
    RoleNameEmpty,
    UserExists,
    UserNotFound,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    PermissionNotGranted,
    RootUserMissing,
    RootRoleMissing,
    /// It would lock root out, or its interval is empty.
    InvalidChange,
    InvalidToken,
    Denied,
}

codec! {
    struct Credentials { user, revision }
    struct User { hash, since, roles }
    struct Permission { interval, reads, writes }
    struct AuthStatus { enabled, revision, since }
    struct Login { token, credentials, ttl_ms }

    enum AuthOp {
        0 = Enable,
        1 = Disable,
        2 = AddUser { user, hash },
        3 = DeleteUser { user },
        4 = SetPassword { user, hash },
        5 = GrantRole { user, role },
        6 = RevokeRole { user, role },
        7 = AddRole { role },
        8 = DeleteRole { role },
        9 = Permit { role, permission },
        10 = Forbid { role, interval },
    }
}
