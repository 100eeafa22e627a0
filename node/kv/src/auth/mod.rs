//! Users, roles and their permissions.
//!
//! Readers hold an immutable [`Auth`], and each change creates a new one. This module must not know
//! about plaintext passwords, tokens, or which permission a call requires.

mod declared;
mod limits;
mod memory;
mod sessions;
mod types;

pub use declared::{Declared, DeclaredUser, merged};
pub use limits::ROW_BYTES_MAX;
pub use sessions::SessionTime;
pub(super) use sessions::Sessions;
pub use types::*;

use super::interval_set::IntervalSet;
use super::types::Interval;
use bytes::Bytes;
use quorate_base::codec::codec;
use quorate_base::feature_level::FeatureLevel;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

/// An immutable snapshot of all users, all roles and the auth status.
#[derive(Debug, Default)]
pub struct Auth {
    /// Whether auth is enabled, and the current auth revision.
    pub status: AuthStatus,
    users: BTreeMap<String, Account>,
    /// The permissions of each role, sorted by start key.
    pub roles: BTreeMap<String, Arc<Vec<Permission>>>,
    /// The estimated memory of the users and roles.
    stored_bytes: OnceLock<u64>,
    /// The estimated memory of the [`Rights`] that were computed so far.
    merged_bytes: AtomicU64,
}

#[derive(Debug)]
struct Account {
    user: Arc<User>,
    rights: OnceLock<Rights>,
}

/// The permissions of all roles of a user, merged.
#[derive(Debug, Default)]
pub(super) struct Rights {
    pub(super) is_root: bool,
    pub(super) reads: IntervalSet,
    pub(super) writes: IntervalSet,
}

/// The key under which a user, a role or the auth status is stored in the revision log.
pub(super) enum Row {
    Status,
    User(String),
    Role(String),
}

codec! {
    enum Row { 0 = Status, 1 = User(name), 2 = Role(name) }
}

fn require(holds: bool, error: AuthError) -> Result<(), AuthError> {
    holds.then_some(()).ok_or(error)
}

/// Copies the keys of a permission, which would otherwise keep its whole log entry in memory.
fn copied(permission: &Permission) -> Permission {
    let copy = |key: &Bytes| Bytes::copy_from_slice(key);
    let interval = match &permission.interval {
        Interval::Key(key) => Interval::Key(copy(key)),
        Interval::From(start) => Interval::From(copy(start)),
        Interval::Between { start, end } => Interval::Between {
            start: copy(start),
            end: copy(end),
        },
    };
    Permission {
        interval,
        ..*permission
    }
}

impl Auth {
    /// Returns the user with this name, or [`AuthError::UserNotFound`].
    pub fn user(&self, name: &str) -> Result<&User, AuthError> {
        let account = self.users.get(name).ok_or(AuthError::UserNotFound)?;
        Ok(&account.user)
    }

    /// Returns the names of all users in ascending order.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().cloned().collect()
    }

    /// Returns a role's permissions ordered by start key, or [`AuthError::RoleNotFound`].
    pub fn role(&self, name: &str) -> Result<&[Permission], AuthError> {
        Ok(self.roles.get(name).ok_or(AuthError::RoleNotFound)?)
    }

    /// Rejects a token that a later change has invalidated. A certificate is always valid.
    pub(super) fn check_token(&self, credentials: &Credentials) -> Result<(), AuthError> {
        let is_valid = credentials.revision.is_none_or(|revision| {
            let user = self.user(&credentials.user);
            user.is_ok_and(|user| revision >= user.since.max(self.status.since))
        });
        require(is_valid, AuthError::InvalidToken)
    }

    /// Returns the permissions of a caller whose credentials are valid.
    pub(super) fn rights(&self, credentials: &Credentials) -> Result<&Rights, AuthError> {
        self.check_token(credentials)?;
        let account = self.users.get(&*credentials.user);
        let Account { user, rights } = account.ok_or(AuthError::Denied)?;
        Ok(rights.get_or_init(|| {
            let mut rights = Rights {
                is_root: user.roles.contains(ROOT),
                ..Rights::default()
            };
            let permissions = user.roles.iter().flat_map(|role| self.role(role)).flatten();
            self.charge_merged(permissions.clone());
            for permission in permissions {
                if permission.reads {
                    rights.reads.add(&permission.interval);
                }
                if permission.writes {
                    rights.writes.add(&permission.interval);
                }
            }
            rights
        }))
    }

    pub(super) fn set_user(&mut self, name: &str, user: Option<Arc<User>>) -> Row {
        match user {
            Some(user) => self.users.insert(
                name.to_owned(),
                Account {
                    user,
                    rights: OnceLock::new(),
                },
            ),
            None => self.users.remove(name),
        };
        Row::User(name.to_owned())
    }

    pub(super) fn set_role(&mut self, name: &str, role: Option<Vec<Permission>>) -> Row {
        match role {
            Some(role) => self.roles.insert(name.to_owned(), Arc::new(role)),
            None => self.roles.remove(name),
        };
        Row::Role(name.to_owned())
    }

    /// Returns the auth state after a command, and the users and roles that it changed.
    pub(super) fn changed(
        &self,
        op: &AuthOp,
        level: FeatureLevel,
    ) -> Result<(Self, Vec<Row>), AuthError> {
        let locks_root_out = match op {
            AuthOp::DeleteUser { user: name } | AuthOp::DeleteRole { role: name } => name == ROOT,
            AuthOp::RevokeRole { user, role } => user == ROOT && role == ROOT,
            _ => false,
        };
        require(
            !(locks_root_out && self.status.enabled),
            AuthError::InvalidChange,
        )?;
        // Copy the state without the cached permissions, which the command may invalidate.
        let mut next = Self {
            status: self.status,
            roles: self.roles.clone(),
            ..Self::default()
        };
        for (name, account) in &self.users {
            next.set_user(name, Some(Arc::clone(&account.user)));
        }
        let rows = next.apply(op, level)?;
        limits::check(self, &next, &rows, level)?;
        next.status.revision += u64::from(!rows.is_empty());
        Ok((next, rows))
    }

    fn apply(&mut self, op: &AuthOp, level: FeatureLevel) -> Result<Vec<Row>, AuthError> {
        let since = self.status.revision + 1;
        let row = match op {
            AuthOp::Enable => {
                let root = self.user(ROOT).or(Err(AuthError::RootUserMissing))?;
                require(root.roles.contains(ROOT), AuthError::RootRoleMissing)?;
                self.status.enabled = true;
                return Ok(Vec::new());
            }
            AuthOp::Disable => {
                if self.status.enabled {
                    self.status = AuthStatus {
                        enabled: false,
                        revision: since,
                        since,
                    };
                }
                return Ok(Vec::new());
            }
            AuthOp::AddUser { user, hash } => {
                require(!user.is_empty(), AuthError::UserNameEmpty)?;
                require(self.user(user).is_err(), AuthError::UserExists)?;
                let hash = hash.clone();
                let roles = BTreeSet::new();
                self.set_user(user, Some(Arc::new(User { hash, since, roles })))
            }
            AuthOp::DeleteUser { user } => {
                self.user(user)?;
                self.set_user(user, None)
            }
            AuthOp::SetPassword { user, hash } => self.edit_user(user, |user| {
                user.hash = user.hash.as_ref().and(Some(hash.clone()));
                user.since = since;
            })?,
            AuthOp::GrantRole { user, role } => {
                if self.user(user)?.roles.contains(role) {
                    return Ok(Vec::new());
                }
                require(
                    role == ROOT || self.role(role).is_ok(),
                    AuthError::RoleNotFound,
                )?;
                self.edit_user(user, |user| _ = user.roles.insert(role.clone()))?
            }
            AuthOp::RevokeRole { user, role } => self.revoke_role(user, role)?,
            AuthOp::AddRole { role } => {
                require(!role.is_empty(), AuthError::RoleNameEmpty)?;
                require(self.role(role).is_err(), AuthError::RoleExists)?;
                self.set_role(role, Some(Vec::new()))
            }
            AuthOp::DeleteRole { role } => {
                self.role(role)?;
                let row = self.set_role(role, None);
                let users = self.user_names();
                let holders = users.iter().flat_map(|user| self.revoke_role(user, role));
                return Ok(holders.chain([row]).collect());
            }
            AuthOp::Permit { role, permission } => self.permit(role, permission, level)?,
            AuthOp::Forbid { role, interval } => {
                let mut all = self.without_duplicates(role, interval, level)?;
                let at = all.iter().position(|it| it.interval == *interval);
                all.remove(at.ok_or(AuthError::PermissionNotGranted)?);
                self.set_role(role, Some(all))
            }
        };
        Ok(vec![row])
    }

    fn edit_user(&mut self, name: &str, edit: impl FnOnce(&mut User)) -> Result<Row, AuthError> {
        let mut user = self.user(name)?.clone();
        edit(&mut user);
        Ok(self.set_user(name, Some(Arc::new(user))))
    }

    fn revoke_role(&mut self, user: &str, role: &str) -> Result<Row, AuthError> {
        require(
            self.user(user)?.roles.contains(role),
            AuthError::RoleNotGranted,
        )?;
        self.edit_user(user, |user| _ = user.roles.remove(role))
    }

    /// Returns a role's permissions, keeping only the first one for `interval`. Duplicates, which
    /// Quorate 0.1.0 imported from etcd, are not removed at feature level 1.
    fn without_duplicates(
        &self,
        role: &str,
        interval: &Interval,
        level: FeatureLevel,
    ) -> Result<Vec<Permission>, AuthError> {
        let mut all = self.role(role)?.to_vec();
        let mut is_seen = false;
        if level >= FeatureLevel::BOUNDED_AUTH {
            all.retain(|permission| {
                permission.interval != *interval || !std::mem::replace(&mut is_seen, true)
            });
        }
        Ok(all)
    }

    fn permit(
        &mut self,
        role: &str,
        permission: &Permission,
        level: FeatureLevel,
    ) -> Result<Row, AuthError> {
        let interval = &permission.interval;
        let start = interval.start();
        require(
            !start.is_empty() && interval.contains(start),
            AuthError::InvalidChange,
        )?;
        let mut all = self.without_duplicates(role, interval, level)?;
        match all.iter_mut().find(|it| it.interval == *interval) {
            Some(same) => *same = copied(permission),
            None => all.insert(
                all.partition_point(|it| it.interval.start() <= start),
                copied(permission),
            ),
        }
        all.shrink_to_fit();
        Ok(self.set_role(role, Some(all)))
    }
}
