//! Converts the messages of etcd's Auth service.
//!
//! Must not know: the permission rules.

use super::convert;
use super::methods::AuthRpc;
use super::protobuf::{decode, encode};
use crate::service::{Call, Code, Password, Service, Status, errors};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use quorate_api::authpb::{self, permission::Type};
use quorate_api::etcdserverpb as pb;
use quorate_kv::Interval;
use quorate_kv::auth::{AuthOp, Permission};

pub async fn answer(
    service: &Service,
    call: Call<'_>,
    rpc: AuthRpc,
    message: Bytes,
) -> Result<Bytes, Status> {
    let header = |revision| Some(convert::header(&service.member(), revision));
    match rpc {
        AuthRpc::Authenticate => {
            let pb::AuthenticateRequest { name, password } = decode(message)?;
            let (revision, token) = call.authenticate(&name, password).await?;
            let header = header(revision);
            encode(&pb::AuthenticateResponse { header, token })
        }
        AuthRpc::AuthStatus => {
            let (revision, status) = call.auth_status().await?;
            encode(&pb::AuthStatusResponse {
                header: header(revision),
                enabled: status.enabled,
                auth_revision: status.revision,
            })
        }
        AuthRpc::UserList => {
            let (revision, users) = call.users().await?;
            let header = header(revision);
            encode(&pb::AuthUserListResponse { header, users })
        }
        AuthRpc::RoleList => {
            let (revision, roles) = call.roles().await?;
            let header = header(revision);
            encode(&pb::AuthRoleListResponse { header, roles })
        }
        AuthRpc::UserGet => {
            let pb::AuthUserGetRequest { name } = decode(message)?;
            let (revision, roles) = call.roles_of(&name).await?;
            let header = header(revision);
            encode(&pb::AuthUserGetResponse { header, roles })
        }
        AuthRpc::RoleGet => {
            let pb::AuthRoleGetRequest { role } = decode(message)?;
            let (revision, permissions) = call.permissions_of(&role).await?;
            let header = header(revision);
            let perm = permissions.iter().map(to_wire).collect();
            encode(&pb::AuthRoleGetResponse { header, perm })
        }
        _ => {
            let header = header(call.change_auth(change(call, rpc, message).await?).await?);
            // The responses to all auth changes contain only a header, so one type serves for all.
            encode(&pb::AuthEnableResponse { header })
        }
    }
}

async fn change(call: Call<'_>, rpc: AuthRpc, message: Bytes) -> Result<AuthOp, Status> {
    Ok(match rpc {
        AuthRpc::AuthEnable => AuthOp::Enable,
        AuthRpc::AuthDisable => AuthOp::Disable,
        AuthRpc::UserAdd => {
            let request: pb::AuthUserAddRequest = decode(message)?;
            let user = request.name;
            let mut hash = None;
            if !request.options.is_some_and(|options| options.no_password) {
                let password = password(request.password, &request.hashed_password)?;
                hash = Some(call.hash_password(password).await?);
            }
            AuthOp::AddUser { user, hash }
        }
        AuthRpc::UserChangePassword => {
            let request: pb::AuthUserChangePasswordRequest = decode(message)?;
            let password = match password(request.password, &request.hashed_password)? {
                // As in etcd, an empty password locks the user out: no password matches it.
                Password::Plain(plain) if plain.is_empty() => Password::Hashed(plain),
                password => password,
            };
            let user = request.name;
            let hash = call.hash_password(password).await?;
            AuthOp::SetPassword { user, hash }
        }
        AuthRpc::UserDelete => {
            let pb::AuthUserDeleteRequest { name } = decode(message)?;
            AuthOp::DeleteUser { user: name }
        }
        AuthRpc::UserGrantRole => {
            let pb::AuthUserGrantRoleRequest { user, role } = decode(message)?;
            AuthOp::GrantRole { user, role }
        }
        AuthRpc::UserRevokeRole => {
            let pb::AuthUserRevokeRoleRequest { name, role } = decode(message)?;
            AuthOp::RevokeRole { user: name, role }
        }
        AuthRpc::RoleAdd => {
            let pb::AuthRoleAddRequest { name } = decode(message)?;
            AuthOp::AddRole { role: name }
        }
        AuthRpc::RoleDelete => {
            let pb::AuthRoleDeleteRequest { role } = decode(message)?;
            AuthOp::DeleteRole { role }
        }
        AuthRpc::RoleGrantPermission => {
            let pb::AuthRoleGrantPermissionRequest { name: role, perm } = decode(message)?;
            let permission = from_wire(perm.ok_or(errors::PERMISSION_NOT_GIVEN)?)?;
            AuthOp::Permit { role, permission }
        }
        AuthRpc::RoleRevokePermission => {
            let request: pb::AuthRoleRevokePermissionRequest = decode(message)?;
            let role = request.role;
            let interval = Interval::from_wire(request.key, request.range_end);
            AuthOp::Forbid { role, interval }
        }
        _ => {
            let text = "quorate: internal error: this method does not change users or roles";
            return Err(Status::new(Code::Internal, text));
        }
    })
}

fn password(plain: String, hashed: &str) -> Result<Password, Status> {
    if hashed.is_empty() || !plain.is_empty() {
        return Ok(Password::Plain(plain));
    }
    let hash = BASE64
        .decode(hashed)
        .ok()
        .and_then(|hash| String::from_utf8(hash).ok());
    let malformed = || {
        Status::new(
            Code::InvalidArgument,
            "quorate: hashedPassword is not a bcrypt hash in base64",
        )
    };
    hash.map(Password::Hashed).ok_or_else(malformed)
}

fn from_wire(permission: authpb::Permission) -> Result<Permission, Status> {
    let kind = Type::try_from(permission.perm_type).or(Err(errors::INVALID_AUTH_CHANGE))?;
    Ok(Permission {
        interval: Interval::from_wire(permission.key, permission.range_end),
        reads: kind != Type::Write,
        writes: kind != Type::Read,
    })
}

pub fn to_wire(permission: &Permission) -> authpb::Permission {
    let kind = match (permission.reads, permission.writes) {
        (_, false) => Type::Read,
        (false, true) => Type::Write,
        (true, true) => Type::Readwrite,
    };
    authpb::Permission {
        perm_type: kind.into(),
        key: permission.interval.start().clone(),
        range_end: match &permission.interval {
            Interval::Key(_) => Bytes::new(),
            Interval::From(_) => Bytes::from_static(&[0]),
            Interval::Between { end, .. } => end.clone(),
        },
    }
}
