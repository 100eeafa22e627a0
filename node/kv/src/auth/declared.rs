//! Computes the commands that turn the current users and roles into the declared ones.
//!
//! Permissions are revoked before new ones are granted. Auth is enabled last, once all users and
//! roles exist.

use super::Auth;
use super::types::{AuthOp, Permission, ROOT};
use crate::types::Interval;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The desired auth state. A field that is `None` is not enforced, so clients may change it.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(Debug))]
pub struct Declared {
    /// Whether auth should be enabled. Unlike the other fields, this one is always enforced.
    pub enabled: bool,
    /// The password of the `root` user.
    pub root: Option<String>,
    /// All users except `root`, by name.
    pub users: Option<BTreeMap<String, DeclaredUser>>,
    /// All roles except `root`, by name.
    pub roles: Option<BTreeMap<String, Vec<Permission>>>,
}

/// The desired state of one user.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(Debug))]
pub struct DeclaredUser {
    /// The password, or its hash once hashed. `None` for a user that has only a certificate.
    pub password: Option<String>,
    /// The names of the user's roles. Any other role is revoked from the user.
    pub roles: BTreeSet<String>,
}

impl Declared {
    /// Returns each password with its user name, so that the caller can hash it before
    /// [`Auth::changes_to`] compares it.
    pub fn passwords(&mut self) -> impl Iterator<Item = (&str, &mut String)> {
        let users = self.users.iter_mut().flatten();
        let users = users.filter_map(|(name, user)| Some((name.as_str(), user.password.as_mut()?)));
        users.chain(self.root.as_mut().map(|password| (ROOT, password)))
    }
}

impl Auth {
    /// Returns the commands that turn this state into `declared`, whose passwords must be hashed.
    pub fn changes_to(&self, declared: &Declared) -> Vec<AuthOp> {
        let mut takes = Vec::new();
        let mut gives = Vec::new();
        if self.status.enabled && !declared.enabled {
            takes.push(AuthOp::Disable);
        }
        // Roles are added before they are granted, and deleted after they are revoked.
        let mut ends = Vec::new();
        if let Some(roles) = &declared.roles {
            for (role, permissions) in roles {
                self.change_role(role, permissions, &mut takes, &mut gives);
            }
            let others = self.roles.keys().filter(|role| is_other(role, roles));
            ends.extend(others.map(|role| AuthOp::DeleteRole { role: role.clone() }));
        }
        if let Some(users) = &declared.users {
            let others = self.users.keys().filter(|user| is_other(user, users));
            takes.extend(others.map(|user| AuthOp::DeleteUser { user: user.clone() }));
            for (name, user) in users {
                self.change_user(name, user, &mut takes, &mut gives);
            }
        }
        if let Some(hash) = &declared.root {
            let root = DeclaredUser {
                password: Some(hash.clone()),
                roles: [ROOT.to_owned()].into(),
            };
            self.change_user(ROOT, &root, &mut takes, &mut gives);
        }
        if declared.enabled && !self.status.enabled {
            gives.push(AuthOp::Enable);
        }
        [takes, ends, gives].concat()
    }

    fn change_role(
        &self,
        role: &str,
        declared: &[Permission],
        takes: &mut Vec<AuthOp>,
        gives: &mut Vec<AuthOp>,
    ) {
        let has = self.role(role);
        let role = || role.to_owned();
        if has.is_err() {
            gives.push(AuthOp::AddRole { role: role() });
        }
        let has = has.unwrap_or_default();
        let wanted = merged(declared);
        for Permission { interval, .. } in has {
            if !wanted.iter().any(|it| it.interval == *interval) {
                let role = role();
                let interval = interval.clone();
                takes.push(AuthOp::Forbid { role, interval });
            }
        }
        for permission in wanted.into_iter().filter(|it| !has.contains(it)) {
            let role = role();
            gives.push(AuthOp::Permit { role, permission });
        }
    }

    fn change_user(
        &self,
        name: &str,
        declared: &DeclaredUser,
        takes: &mut Vec<AuthOp>,
        gives: &mut Vec<AuthOp>,
    ) {
        let user = || name.to_owned();
        let hash = declared.password.clone();
        let none = BTreeSet::new();
        let has = match self.user(name) {
            Ok(is) if is.hash.is_some() == hash.is_some() => {
                let changed = hash.filter(|hash| is.hash.as_ref() != Some(hash));
                takes.extend(changed.map(|hash| AuthOp::SetPassword { user: user(), hash }));
                &is.roles
            }
            // Whether a user has a password is fixed at creation, so changing that recreates the
            // user.
            is => {
                takes.extend(is.ok().map(|_| AuthOp::DeleteUser { user: user() }));
                gives.push(AuthOp::AddUser { user: user(), hash });
                &none
            }
        };
        for role in has.difference(&declared.roles).cloned() {
            takes.push(AuthOp::RevokeRole { user: user(), role });
        }
        for role in declared.roles.difference(has).cloned() {
            gives.push(AuthOp::GrantRole { user: user(), role });
        }
    }
}

fn is_other<T>(name: &str, declared: &BTreeMap<String, T>) -> bool {
    name != ROOT && !declared.contains_key(name)
}

/// Merges the permissions for the same key range, because a role has only one for each.
pub fn merged(permissions: &[Permission]) -> Vec<Permission> {
    let mut merged: Vec<Permission> = Vec::new();
    for next in permissions {
        match merged.iter_mut().find(|it| it.interval == next.interval) {
            Some(same) => {
                same.reads |= next.reads;
                same.writes |= next.writes;
            }
            None => merged.push(next.clone()),
        }
    }
    merged
}

/// Describes the change in readable form, without password hashes.
impl fmt::Display for AuthOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Enable => write!(f, "enable auth"),
            Self::Disable => write!(f, "disable auth"),
            Self::AddUser { user, .. } => write!(f, "add user {user}"),
            Self::DeleteUser { user } => write!(f, "delete user {user}"),
            Self::SetPassword { user, .. } => write!(f, "set the password of {user}"),
            Self::GrantRole { user, role } => write!(f, "grant role {role} to {user}"),
            Self::RevokeRole { user, role } => write!(f, "revoke role {role} from {user}"),
            Self::AddRole { role } => write!(f, "add role {role}"),
            Self::DeleteRole { role } => write!(f, "delete role {role}"),
            Self::Permit { role, permission } => {
                let keys = describe_keys(&permission.interval);
                write!(f, "set the permission of role {role} for {keys}")
            }
            Self::Forbid { role, interval } => {
                let keys = describe_keys(interval);
                write!(f, "revoke the permission of role {role} for {keys}")
            }
        }
    }
}

/// Names a key range by its first key, unless it contains all keys.
fn describe_keys(interval: &Interval) -> String {
    match interval {
        // No key is empty, so a single zero byte is the smallest key.
        Interval::From(start) if matches!(start[..], [] | [0]) => "all keys".to_owned(),
        Interval::Key(start) | Interval::From(start) | Interval::Between { start, .. } => {
            format!("\"{}\"", start.escape_ascii())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, btree_set, vec};
    use proptest::option;
    use proptest::prelude::*;

    fn declarations() -> impl Strategy<Value = Declared> {
        let permission = ("[kl]", any::<bool>(), 1..4_u8).prop_map(|(key, prefix, access)| {
            let interval = if prefix {
                Interval::prefix
            } else {
                Interval::Key
            };
            Permission {
                interval: interval(key.into()),
                reads: access & 1 != 0,
                writes: access & 2 != 0,
            }
        });
        let roles = btree_map("[rs]", vec(permission, 0..4), 0..3);
        let user = (option::of("[12]"), btree_set("r|s|root", 0..3));
        let users = btree_map("[ab]", user, 0..3);
        (any::<bool>(), "[12]", users, roles).prop_map(|(enabled, root, users, roles)| {
            let users = users.into_iter().map(|(name, (password, mut has))| {
                has.retain(|role| role == ROOT || roles.contains_key(role));
                let roles = has;
                (name, DeclaredUser { password, roles })
            });
            Declared {
                enabled,
                root: Some(root),
                users: Some(users.collect()),
                roles: Some(roles),
            }
        })
    }

    fn after(mut auth: Auth, changes: &[AuthOp]) -> Auth {
        for change in changes {
            auth = auth
                .changed(change, quorate_base::feature_level::FeatureLevel::LATEST)
                .expect("no change is refused")
                .0;
        }
        auth
    }

    fn assert_is(auth: &Auth, declared: &Declared) {
        assert_eq!(auth.status.enabled, declared.enabled);
        assert_eq!(auth.user(ROOT).unwrap().hash, declared.root);
        let users = declared.users.clone();
        let roles = declared.roles.clone();
        let users = users.unwrap();
        let roles = roles.unwrap();
        assert_eq!(auth.users.len(), users.len() + 1);
        for (name, user) in users {
            let is = auth.user(&name).unwrap();
            assert_eq!((&is.hash, &is.roles), (&user.password, &user.roles));
        }
        assert!(auth.roles.keys().eq(roles.keys()));
        for (name, wanted) in roles {
            let has = auth.role(&name).unwrap();
            let rights = |all: &[Permission], key: &str| {
                let of_key = || all.iter().filter(|it| it.interval.contains(key.as_bytes()));
                (of_key().any(|it| it.reads), of_key().any(|it| it.writes))
            };
            for key in ["k", "k/", "l", "l/", "m"] {
                assert_eq!(rights(has, key), rights(&wanted, key), "{name}, {key}");
            }
        }
    }

    #[test]
    fn a_permission_on_all_keys_is_described_as_all_keys() {
        for (interval, keys) in [
            (Interval::prefix("".into()), "all keys"),
            (Interval::From("".into()), "all keys"),
            (Interval::Key("\0".into()), r#""\x00""#),
            (Interval::prefix("\0".into()), r#""\x00""#),
            (Interval::prefix("app/".into()), r#""app/""#),
        ] {
            let permit = AuthOp::Permit {
                role: "r".to_owned(),
                permission: Permission {
                    interval: interval.clone(),
                    reads: true,
                    writes: false,
                },
            };
            let expected = format!("set the permission of role r for {keys}");
            assert_eq!(permit.to_string(), expected);
            let role = "r".to_owned();
            let expected = format!("revoke the permission of role r for {keys}");
            assert_eq!(AuthOp::Forbid { role, interval }.to_string(), expected);
        }
    }

    proptest! {
        #[test]
        fn auth_reaches_declared_state_after_partly_applied_changes(
            steps in vec((declarations(), 0..12_usize), 1..4),
            last in declarations(),
        ) {
            let mut auth = Auth::default();
            for (declared, count) in steps {
                let mut changes = auth.changes_to(&declared);
                changes.truncate(count);
                auth = after(auth, &changes);
            }
            let changes = auth.changes_to(&last);
            let auth = after(auth, &changes);
            assert_is(&auth, &last);
            prop_assert_eq!(auth.changes_to(&last), []);
            // Users and roles stay unchanged if the declaration omits them.
            let enabled = last.enabled;
            prop_assert_eq!(auth.changes_to(&Declared { enabled, ..Declared::default() }), []);
        }
    }
}
