//! `quorate user`, `quorate role` and `quorate auth`: manage authentication and permissions.

use clap::{Args, Subcommand, ValueEnum};
use quorate_api::client as api;
use quorate_api::{authpb, etcdserverpb as pb};
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::input::described;
use crate::input::password;
use crate::input::{RangeArgs, bounds};
use crate::options::{Common, Format};
use crate::output::{Printer, escaped};
use quorate_api::client::KeyRange;

/// Calls one method of the Auth service, through `Client::read` or `Client::write`.
macro_rules! call {
    ($client:ident.$how:ident($what:expr), $method:ident, $request:expr) => {{
        let (what, request) = ($what.to_owned(), $request);
        let call = async |channel| api::auth(channel).$method(request.to_owned()).await;
        $client.$how(&what, call).await?
    }};
}

/// Options of `user`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate user add ada < password.txt
  quorate user add app --no-password    for a client certificate with CN=app
  quorate user grant-role ada reader")]
pub struct UserArgs {
    #[command(subcommand)]
    verb: UserVerb,
}

#[derive(Debug, Subcommand)]
enum UserVerb {
    /// Add a user. The password is read from standard input.
    Add {
        /// The user name.
        name: String,
        /// Create a user without a password, who authenticates with a client certificate.
        #[arg(long)]
        no_password: bool,
    },
    /// Change a user's password, and invalidate the user's tokens.
    Passwd {
        /// The user name. The new password is read from standard input.
        name: String,
    },
    /// List a user's roles.
    Get {
        /// The user name.
        name: String,
    },
    /// List all users.
    List,
    /// Delete a user.
    Delete {
        /// The user name.
        name: String,
    },
    /// Grant a role to a user.
    GrantRole {
        /// The user name.
        name: String,
        /// The role name.
        role: String,
    },
    /// Revoke a role from a user.
    RevokeRole {
        /// The user name.
        name: String,
        /// The role name.
        role: String,
    },
}

/// Options of `role`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate role add reader
  quorate role grant-permission reader read app/ --prefix
  quorate role get reader")]
pub struct RoleArgs {
    #[command(subcommand)]
    verb: RoleVerb,
}

#[derive(Debug, Subcommand)]
enum RoleVerb {
    /// Add a role that has no permissions.
    Add {
        /// The role name.
        name: String,
    },
    /// List a role's permissions.
    Get {
        /// The role name.
        role: String,
    },
    /// List all roles.
    List,
    /// Delete a role, and revoke it from all users.
    Delete {
        /// The role name.
        role: String,
    },
    /// Grant a role access to a key or a range of keys.
    GrantPermission {
        /// The role name.
        name: String,
        /// The type of access.
        access: Access,
        #[command(flatten)]
        range: RangeArgs,
    },
    /// Revoke a permission. The key range must match the granted range exactly.
    RevokePermission {
        /// The role name.
        role: String,
        #[command(flatten)]
        range: RangeArgs,
    },
}

/// A permission type. The discriminants match those of etcd's API.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Access {
    Read = 0,
    Write = 1,
    Readwrite = 2,
}

/// Options of `auth`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  quorate user add root < password.txt
  quorate user grant-role root root
  quorate auth enable")]
pub struct AuthArgs {
    #[command(subcommand)]
    verb: AuthVerb,
}

#[derive(Debug, Subcommand)]
enum AuthVerb {
    /// Enable authentication. Every request must then come from a user.
    Enable,
    /// Disable authentication. Every client then has full access.
    Disable,
    /// Show whether authentication is enabled.
    Status,
}

pub async fn run(args: AuthArgs, common: &Common) -> Result<(), Failure> {
    let (client, printer) = (Client::new(common)?, Printer::new(common, Format::Simple));
    match args.verb {
        AuthVerb::Enable => _ = call!(client.write("auth"), auth_enable, pb::AuthEnableRequest {}),
        AuthVerb::Disable => {
            _ = call!(
                client.write("auth"),
                auth_disable,
                pb::AuthDisableRequest {}
            )
        }
        AuthVerb::Status => {
            let status = call!(client.read("auth"), auth_status, pb::AuthStatusRequest {});
            let word = if status.enabled {
                "enabled"
            } else {
                "disabled"
            };
            let json = json!({"enabled": status.enabled, "revision": status.auth_revision});
            return printer.records(&["AUTH"], vec![vec![word.to_owned()]], &json);
        }
    }
    printer.done()
}

pub async fn user(args: UserArgs, common: &Common) -> Result<(), Failure> {
    let (client, printer) = (Client::new(common)?, Printer::new(common, Format::Simple));
    let hashed_password = String::new();
    match args.verb {
        UserVerb::Add { name, no_password } => {
            let password = if no_password {
                String::new()
            } else {
                password::read()?
            };
            let options = Some(authpb::UserAddOptions { no_password });
            call!(
                client.write(name),
                user_add,
                pb::AuthUserAddRequest {
                    name,
                    password,
                    options,
                    hashed_password
                }
            );
        }
        UserVerb::Passwd { name } => {
            let password = password::read()?;
            call!(
                client.write(name),
                user_change_password,
                pb::AuthUserChangePasswordRequest {
                    name,
                    password,
                    hashed_password
                }
            );
        }
        UserVerb::Get { name } => {
            let user = call!(client.read(name), user_get, pb::AuthUserGetRequest { name });
            return printer.names("roles", &user.roles);
        }
        UserVerb::List => {
            let all = call!(client.read("users"), user_list, pb::AuthUserListRequest {});
            return printer.names("users", &all.users);
        }
        UserVerb::Delete { name } => {
            call!(
                client.write(name),
                user_delete,
                pb::AuthUserDeleteRequest { name }
            );
        }
        UserVerb::GrantRole { name: user, role } => {
            call!(
                client.write(user),
                user_grant_role,
                pb::AuthUserGrantRoleRequest { user, role }
            );
        }
        UserVerb::RevokeRole { name, role } => {
            call!(
                client.write(name),
                user_revoke_role,
                pb::AuthUserRevokeRoleRequest { name, role }
            );
        }
    }
    printer.done()
}

pub async fn role(args: RoleArgs, common: &Common) -> Result<(), Failure> {
    let (client, printer) = (Client::new(common)?, Printer::new(common, Format::Simple));
    match args.verb {
        RoleVerb::Add { name } => {
            call!(
                client.write(name),
                role_add,
                pb::AuthRoleAddRequest { name }
            );
        }
        RoleVerb::Get { role } => {
            let role = call!(client.read(role), role_get, pb::AuthRoleGetRequest { role });
            let (rows, all): (_, Vec<_>) = role.perm.iter().map(|it| show(it, &printer)).unzip();
            let json = json!({"permissions": all});
            return Printer::new(common, Format::Table).records(&["ACCESS", "KEYS"], rows, &json);
        }
        RoleVerb::List => {
            let all = call!(client.read("roles"), role_list, pb::AuthRoleListRequest {});
            return printer.names("roles", &all.roles);
        }
        RoleVerb::Delete { role } => {
            call!(
                client.write(role),
                role_delete,
                pb::AuthRoleDeleteRequest { role }
            );
        }
        RoleVerb::GrantPermission {
            name,
            access,
            range,
        } => {
            let KeyRange { key, range_end, .. } = range.keys()?;
            let perm = Some(authpb::Permission {
                perm_type: access as i32,
                key,
                range_end,
            });
            call!(
                client.write(name),
                role_grant_permission,
                pb::AuthRoleGrantPermissionRequest { name, perm }
            );
        }
        RoleVerb::RevokePermission { role, range } => {
            let KeyRange { key, range_end, .. } = range.keys()?;
            let (key, range_end) = (key, range_end);
            call!(
                client.write(role),
                role_revoke_permission,
                pb::AuthRoleRevokePermissionRequest {
                    role,
                    key,
                    range_end
                }
            );
        }
    }
    printer.done()
}

fn show(permission: &authpb::Permission, printer: &Printer) -> (Vec<String>, Value) {
    let access = permission.perm_type().as_str_name().to_lowercase();
    let (key, range_end) = (permission.key.to_vec(), permission.range_end.to_vec());
    let json = json!({"access": access, "key": escaped(&key), "range_end": escaped(&range_end)});
    let range = KeyRange::new(&key, &range_end);
    // In a pipe, print the range's start and end instead of its prefix, for scripts to parse.
    let keys = match printer.terminal() {
        true => described(&range),
        false => bounds(&range),
    };
    (vec![access, keys], json)
}
