//! The spec fields for users and roles.
//!
//! Must not know: passwords, which are in Secrets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Users and roles.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AuthSpec {
    /// Whether clients must authenticate, with a password or their certificate's common name.
    pub enabled: bool,
    /// Name of the Secret whose key `password` holds the password of the user `root`. Required when
    /// `enabled` is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub root_secret_name: Option<String>,
    /// All users except `root`. Unlisted users are deleted. Default: clients manage the users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<Vec<UserSpec>>,
    /// All roles except `root`. Unlisted roles are deleted. Default: clients manage the roles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<RoleSpec>>,
}

/// A user.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UserSpec {
    /// Name of the user. A client with this common name in its certificate is this user.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Name of the Secret whose key `password` holds the password. Default: the user has none, and
    /// needs a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Roles of the user: those of `spec.auth.roles`, or `root`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 253)))]
    pub roles: Vec<String>,
}

/// A role.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RoleSpec {
    /// Name of the role.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Permissions that the role grants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub permissions: Vec<PermissionSpec>,
}

/// Access to one key, or to all with a prefix. Exactly one of `key` and `prefix` must be set.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PermissionSpec {
    /// `Read`, `Write` or `ReadWrite`.
    pub access: KeyAccess,
    /// One key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1))]
    pub key: Option<String>,
    /// All keys that begin with this. An empty prefix means all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

/// Type of access to keys.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    /// Get and watch.
    Read,
    /// Put and delete.
    Write,
    /// Both.
    ReadWrite,
}

impl AuthSpec {
    /// Returns the names of the password Secrets, starting with the one for `root`.
    pub fn secret_names(&self) -> impl Iterator<Item = &String> {
        let of_users = self.users.iter().flatten().flat_map(|it| &it.secret_name);
        self.root_secret_name.iter().chain(of_users)
    }
}
