//! Combines `spec.auth` with the passwords from its Secrets into a request for a member.
//!
//! Must not know: where Secrets are stored.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use quorate_api::admin::v1 as pb;

use super::backup::entries;
use crate::crd::{AuthSpec, KeyAccess, PermissionSpec, RoleSpec, UserSpec};

/// The password's key in a Secret of the type `kubernetes.io/basic-auth`.
const PASSWORD: &str = "password";
/// The maximum input length of bcrypt.
const PASSWORD_BYTES_MAX: usize = 72;

/// The declared users and roles. It holds passwords, so its `Debug` output omits the content.
#[derive(Clone)]
pub(super) struct Declaration(pub pb::DeclareAuthRequest);

impl std::fmt::Debug for Declaration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Declaration")
    }
}

/// Builds the request from the spec. `secrets` holds the existing Secrets, by name. An error is a
/// sentence that includes the remedy.
pub(super) fn declaration(
    spec: &AuthSpec,
    secrets: &BTreeMap<String, Secret>,
) -> Result<Declaration, String> {
    let password = |name: &Option<String>| {
        let of_secret = |name: &String| {
            password(secrets.get(name)).map_err(|why| {
                format!(
                    "Secret {name}, which spec.auth refers to, {why}. It needs a key \
                     `{PASSWORD}` of 1 to {PASSWORD_BYTES_MAX} bytes. Until then, no user or \
                     role is changed."
                )
            })
        };
        name.as_ref().map(of_secret).transpose()
    };
    let user = |user: &UserSpec| {
        Ok(pb::DeclaredUser {
            name: user.name.clone(),
            password: password(&user.secret_name)?,
            roles: user.roles.clone(),
        })
    };
    let root_password = password(&spec.root_secret_name)?;
    let users = spec.users.as_ref();
    let users = users.map(|all| all.iter().map(user).collect::<Result<_, String>>());
    let roles = spec.roles.as_ref();
    let roles = roles.map(|all| all.iter().map(role).collect());
    Ok(Declaration(pb::DeclareAuthRequest {
        dry_run: false,
        enabled: spec.enabled,
        root_password,
        users: users.transpose()?.map(|all| pb::DeclaredUsers { all }),
        roles: roles.map(|all| pb::DeclaredRoles { all }),
    }))
}

fn password(secret: Option<&Secret>) -> Result<String, &'static str> {
    let secret = secret.ok_or("does not exist")?;
    let bytes = entries(secret).remove(PASSWORD);
    match str::from_utf8(bytes.unwrap_or_default()) {
        Err(_) => Err("has a password that is not UTF-8"),
        Ok("") => Err("has no password"),
        Ok(text) if text.len() > PASSWORD_BYTES_MAX => Err("has a password that is too long"),
        // An application that reads the Secret would send the line break, but a user who types the
        // password would not.
        Ok(text) if text.ends_with('\n') => Err("has a password that ends with a line break"),
        Ok(text) => Ok(text.to_owned()),
    }
}

fn role(role: &RoleSpec) -> pb::DeclaredRole {
    let permission = |spec: &PermissionSpec| pb::DeclaredPermission {
        key: (spec.prefix.clone().or(spec.key.clone()).unwrap_or_default()).into(),
        prefix: spec.prefix.is_some(),
        reads: spec.access != KeyAccess::Write,
        writes: spec.access != KeyAccess::Read,
    };
    pb::DeclaredRole {
        name: role.name.clone(),
        permissions: role.permissions.iter().map(permission).collect(),
    }
}
