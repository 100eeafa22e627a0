//! Users, roles and permissions as plain values, and the commands that change them.

use crate::types::Interval;
use quorate_base::codec::codec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The user that must exist while auth is on, and the role that may do everything.
pub const ROOT: &str = "root";

/// The SHA-256 digest of a token. The token itself is never written to a log.
pub type TokenDigest = [u8; 32];

/// The authenticated identity of a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The name of the authenticated user.
    pub user: Arc<str>,
    /// The auth revision at which the password was checked; `None` for a certificate.
    pub revision: Option<u64>,
}

/// A user's stored password hash and roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The bcrypt hash of the password, or `None` for a user that has only a certificate.
    pub hash: Option<String>,
    /// The auth revision that set the password. Older tokens are invalid.
    pub since: u64,
    /// The names of the roles granted to the user.
    pub roles: BTreeSet<String>,
}

/// A role's access to one key range, as in etcd's `authpb.Permission`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// The keys that the permission covers.
    pub interval: Interval,
    /// Whether the role may read and watch these keys.
    pub reads: bool,
    /// Whether the role may put and delete these keys.
    pub writes: bool,
}

/// The cluster-wide auth state, which etcd's `AuthStatus` call reports in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthStatus {
    /// Whether requests are checked against users and roles.
    pub enabled: bool,
    /// The auth revision, which counts changes to the auth state as in etcd.
    pub revision: u64,
    /// The auth revision that last disabled auth. Older tokens are invalid.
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

/// A replicated change to users, roles or the auth status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthOp {
    /// Enables auth. The `root` user must exist and have the `root` role.
    Enable,
    /// Disables auth and invalidates all tokens. Does nothing if auth is already disabled.
    Disable,
    /// Creates a user without roles, like etcd's `UserAdd`.
    AddUser {
        /// The new user's name, which must not be empty or in use.
        user: String,
        /// The bcrypt hash of the password, or `None` for a user that has only a certificate.
        hash: Option<String>,
    },
    /// Deletes a user, like etcd's `UserDelete`.
    DeleteUser {
        /// The user to delete. It must not be `root` while auth is enabled.
        user: String,
    },
    /// Changes a password and invalidates the user's tokens, like etcd's `UserChangePassword`.
    SetPassword {
        /// The name of an existing user.
        user: String,
        /// The bcrypt hash of the new password. Ignored if the user was added without a password.
        hash: String,
    },
    /// Grants a role to a user. Does nothing if the user already has the role.
    GrantRole {
        /// The name of an existing user.
        user: String,
        /// The role to grant. It must exist, unless it is `root`.
        role: String,
    },
    /// Revokes a role from a user. The `root` user cannot lose `root` while auth is enabled.
    RevokeRole {
        /// The name of an existing user.
        user: String,
        /// The role to revoke, which the user must have.
        role: String,
    },
    /// Creates a role without permissions, like etcd's `RoleAdd`.
    AddRole {
        /// The new role's name, which must not be empty or in use.
        role: String,
    },
    /// Deletes a role and revokes it from every user.
    DeleteRole {
        /// The role to delete. It must not be `root` while auth is enabled.
        role: String,
    },
    /// Grants a permission to a role, like etcd's `RoleGrantPermission`.
    Permit {
        /// The name of an existing role.
        role: String,
        /// The permission to grant. It replaces any that the role has for the same key range.
        permission: Permission,
    },
    /// Revokes a permission from a role, like etcd's `RoleRevokePermission`.
    Forbid {
        /// The name of an existing role.
        role: String,
        /// The permission's key range, exactly as it was granted.
        interval: Interval,
    },
}

/// Makes a token known to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The digest by which members recognize the token.
    pub token: TokenDigest,
    /// The user that the token authenticates, and the auth revision of the login.
    pub credentials: Credentials,
    /// The time after which an unused token expires, in milliseconds.
    pub ttl_ms: u64,
}

/// The reason why an auth change or a permission check failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthError {
    /// A new user's name is empty, or a request has no credentials while auth is enabled.
    UserNameEmpty,
    /// A new role's name is empty.
    RoleNameEmpty,
    /// A user with this name already exists.
    UserExists,
    /// No user has this name.
    UserNotFound,
    /// A role with this name already exists.
    RoleExists,
    /// No role has this name.
    RoleNotFound,
    /// The user does not have the role to be revoked.
    RoleNotGranted,
    /// The role has no permission for exactly the key range to be revoked.
    PermissionNotGranted,
    /// Auth cannot be enabled because the `root` user does not exist.
    RootUserMissing,
    /// Auth cannot be enabled because the `root` user lacks the `root` role.
    RootRoleMissing,
    /// The change would lock root out, or the permission's key range is empty.
    InvalidChange,
    /// The user or role would exceed its size limit.
    TooLarge,
    /// The token is no longer valid, for example because the user's password has changed.
    InvalidToken,
    /// The user lacks the required permission, or a certificate names an unknown user.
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
