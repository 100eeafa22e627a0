//! `quorate user`, `quorate role` and `quorate auth`: manage authentication and permissions.

use clap::{Args, Subcommand, ValueEnum};
use quorate_api::client::KeyRange;
use quorate_api::{authpb, etcdserverpb as pb};
use serde_json::{Value, json};

use crate::client::{Client, rpc};
use crate::failure::Failure;
use crate::input::{RangeArgs, bounds, described, password};
use crate::options::{Common, Format};
use crate::output::{Printer, escaped};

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
    #[command(alias = "remove")]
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
    #[command(alias = "remove")]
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
    let client = Client::new(common)?;
    let printer = Printer::new(common, Format::Simple);
    match args.verb {
        AuthVerb::Enable => {
            let call = rpc!(auth.auth_enable(pb::AuthEnableRequest {}));
            client.write("enable", call).await?;
        }
        AuthVerb::Disable => {
            let call = rpc!(auth.auth_disable(pb::AuthDisableRequest {}));
            client.write("disable", call).await?;
        }
        AuthVerb::Status => {
            let call = rpc!(auth.auth_status(pb::AuthStatusRequest {}));
            let status = client.read("status", call).await?;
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
    let client = Client::new(common)?;
    let printer = Printer::new(common, Format::Simple);
    let hashed_password = String::new();
    match args.verb {
        UserVerb::Add { name, no_password } => {
            let password = if no_password {
                String::new()
            } else {
                password::read()?
            };
            let options = Some(authpb::UserAddOptions { no_password });
            let request = pb::AuthUserAddRequest {
                name,
                password,
                options,
                hashed_password,
            };
            let call = rpc!(auth.user_add(request.clone()));
            client.write(&request.name, call).await?;
        }
        UserVerb::Passwd { name } => {
            let password = password::read()?;
            let request = pb::AuthUserChangePasswordRequest {
                name,
                password,
                hashed_password,
            };
            let call = rpc!(auth.user_change_password(request.clone()));
            client.write(&request.name, call).await?;
        }
        UserVerb::Get { name } => {
            let request = pb::AuthUserGetRequest { name };
            let call = rpc!(auth.user_get(request.clone()));
            let user = client.read(&request.name, call).await?;
            return printer.names("roles", &user.roles);
        }
        UserVerb::List => {
            let call = rpc!(auth.user_list(pb::AuthUserListRequest {}));
            let all = client.read("users", call).await?;
            return printer.names("users", &all.users);
        }
        UserVerb::Delete { name } => {
            let request = pb::AuthUserDeleteRequest { name };
            let call = rpc!(auth.user_delete(request.clone()));
            client.write(&request.name, call).await?;
        }
        UserVerb::GrantRole { name: user, role } => {
            let request = pb::AuthUserGrantRoleRequest { user, role };
            let call = rpc!(auth.user_grant_role(request.clone()));
            client.write(&request.user, call).await?;
        }
        UserVerb::RevokeRole { name, role } => {
            let request = pb::AuthUserRevokeRoleRequest { name, role };
            let call = rpc!(auth.user_revoke_role(request.clone()));
            client.write(&request.name, call).await?;
        }
    }
    printer.done()
}

pub async fn role(args: RoleArgs, common: &Common) -> Result<(), Failure> {
    let client = Client::new(common)?;
    let printer = Printer::new(common, Format::Simple);
    match args.verb {
        RoleVerb::Add { name } => {
            let request = pb::AuthRoleAddRequest { name };
            let call = rpc!(auth.role_add(request.clone()));
            client.write(&request.name, call).await?;
        }
        RoleVerb::Get { role } => {
            let request = pb::AuthRoleGetRequest { role };
            let call = rpc!(auth.role_get(request.clone()));
            let role = client.read(&request.role, call).await?;
            let (rows, all): (_, Vec<_>) = role.perm.iter().map(|it| show(it, &printer)).unzip();
            let json = json!({"permissions": all});
            return Printer::new(common, Format::Table).records(&["ACCESS", "KEYS"], rows, &json);
        }
        RoleVerb::List => {
            let call = rpc!(auth.role_list(pb::AuthRoleListRequest {}));
            let all = client.read("roles", call).await?;
            return printer.names("roles", &all.roles);
        }
        RoleVerb::Delete { role } => {
            let request = pb::AuthRoleDeleteRequest { role };
            let call = rpc!(auth.role_delete(request.clone()));
            client.write(&request.role, call).await?;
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
            let request = pb::AuthRoleGrantPermissionRequest { name, perm };
            let call = rpc!(auth.role_grant_permission(request.clone()));
            client.write(&request.name, call).await?;
        }
        RoleVerb::RevokePermission { role, range } => {
            let KeyRange { key, range_end, .. } = range.keys()?;
            let request = pb::AuthRoleRevokePermissionRequest {
                role,
                key,
                range_end,
            };
            let call = rpc!(auth.role_revoke_permission(request.clone()));
            client.write(&request.role, call).await?;
        }
    }
    printer.done()
}

fn show(permission: &authpb::Permission, printer: &Printer) -> (Vec<String>, Value) {
    let access = permission.perm_type().as_str_name().to_lowercase();
    let key = &permission.key;
    let range_end = &permission.range_end;
    let json = json!({"access": access, "key": escaped(key), "range_end": escaped(range_end)});
    let range = KeyRange::new(key, range_end);
    // In a pipe, print the range's start and end instead of its prefix, for scripts to parse.
    let keys = match printer.terminal() {
        true => described(&range),
        false => bounds(&range),
    };
    (vec![access, keys], json)
}
