//! The table of gRPC methods, which maps each path to its call and its metrics.
//!
//! Must not know: frames, what a call does.

use crate::service::{Code, Status};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use quorate_member::metrics::{MethodMetrics, ServerMetrics};
use std::sync::{Arc, LazyLock};

pub static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(quorate_api::DESCRIPTORS).expect("they are generated"));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rpc {
    Range,
    Put,
    Txn,
    DeleteRange,
    Compact,
    RangeStream,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    Alarm,
    Status,
    Defragment,
    Hash,
    HashKv,
    Snapshot,
    MoveLeader,
    Downgrade,
    Auth(AuthRpc),
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Observe,
    Resign,
    RevisionAt,
    Changes,
    RaiseRevision,
    Versions,
    RaiseFeatureLevel,
    BackupStatus,
    BackupWait,
    BackupKeep,
    Keyspace(KeyspaceRpc),
    Inspect(InspectRpc),
    HealthCheck,
    HealthList,
    HealthWatch,
    Reflection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthRpc {
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    UserAdd,
    UserGet,
    UserList,
    UserDelete,
    UserChangePassword,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyspaceRpc {
    List,
    Set,
    Remove,
    Routes,
    Export,
    Move,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InspectRpc {
    Children,
    Search,
    Render,
    Leases,
    Claims,
    Rights,
    Overview,
    SlowRequests,
    Load,
}

/// The streaming type of a method, as reported in the `grpc_type` label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

use AuthRpc::*;
use InspectRpc::*;
use KeyspaceRpc::*;
use Kind::{BidiStream, ServerStream, Unary};

type Row = (&'static str, Kind, Rpc, &'static str);

macro_rules! rows {
    ($($service:literal { $($name:ident: $kind:ident $rpc:ident $(($inner:ident))? $gateway:literal;)* })*) => {
        &[$($((concat!("/", $service, "/", stringify!($name)), $kind, Rpc::$rpc $(($inner))?, $gateway),)*)*]
    };
}

/// All methods, each with its path in the JSON gateway. Lookup is linear, so the busiest are first.
const METHODS: &[Row] = rows! {
    "etcdserverpb.KV" {
        Range: Unary Range "/kv/range";
        Put: Unary Put "/kv/put";
        Txn: Unary Txn "/kv/txn";
        DeleteRange: Unary DeleteRange "/kv/deleterange";
        Compact: Unary Compact "/kv/compaction";
        RangeStream: ServerStream RangeStream "";
    }
    "etcdserverpb.Watch" {
        Watch: BidiStream Watch "/watch";
    }
    "etcdserverpb.Lease" {
        LeaseGrant: Unary LeaseGrant "/lease/grant";
        LeaseRevoke: Unary LeaseRevoke "/lease/revoke";
        LeaseKeepAlive: BidiStream LeaseKeepAlive "/lease/keepalive";
        LeaseTimeToLive: Unary LeaseTimeToLive "/lease/timetolive";
        LeaseLeases: Unary LeaseLeases "/lease/leases";
    }
    "etcdserverpb.Cluster" {
        MemberAdd: Unary MemberAdd "/cluster/member/add";
        MemberRemove: Unary MemberRemove "/cluster/member/remove";
        MemberUpdate: Unary MemberUpdate "/cluster/member/update";
        MemberList: Unary MemberList "/cluster/member/list";
        MemberPromote: Unary MemberPromote "/cluster/member/promote";
    }
    "etcdserverpb.Maintenance" {
        Alarm: Unary Alarm "/maintenance/alarm";
        Status: Unary Status "/maintenance/status";
        Defragment: Unary Defragment "/maintenance/defragment";
        Hash: Unary Hash "/maintenance/hash";
        HashKV: Unary HashKv "/maintenance/hashkv";
        Snapshot: ServerStream Snapshot "/maintenance/snapshot";
        MoveLeader: Unary MoveLeader "/maintenance/transfer-leadership";
        Downgrade: Unary Downgrade "/maintenance/downgrade";
    }
    "etcdserverpb.Auth" {
        AuthEnable: Unary Auth(AuthEnable) "/auth/enable";
        AuthDisable: Unary Auth(AuthDisable) "/auth/disable";
        AuthStatus: Unary Auth(AuthStatus) "/auth/status";
        Authenticate: Unary Auth(Authenticate) "/auth/authenticate";
        UserAdd: Unary Auth(UserAdd) "/auth/user/add";
        UserGet: Unary Auth(UserGet) "/auth/user/get";
        UserList: Unary Auth(UserList) "/auth/user/list";
        UserDelete: Unary Auth(UserDelete) "/auth/user/delete";
        UserChangePassword: Unary Auth(UserChangePassword) "/auth/user/changepw";
        UserGrantRole: Unary Auth(UserGrantRole) "/auth/user/grant";
        UserRevokeRole: Unary Auth(UserRevokeRole) "/auth/user/revoke";
        RoleAdd: Unary Auth(RoleAdd) "/auth/role/add";
        RoleGet: Unary Auth(RoleGet) "/auth/role/get";
        RoleList: Unary Auth(RoleList) "/auth/role/list";
        RoleDelete: Unary Auth(RoleDelete) "/auth/role/delete";
        RoleGrantPermission: Unary Auth(RoleGrantPermission) "/auth/role/grant";
        RoleRevokePermission: Unary Auth(RoleRevokePermission) "/auth/role/revoke";
    }
    "v3lockpb.Lock" {
        Lock: Unary Lock "/lock/lock";
        Unlock: Unary Unlock "/lock/unlock";
    }
    "v3electionpb.Election" {
        Campaign: Unary Campaign "/election/campaign";
        Proclaim: Unary Proclaim "/election/proclaim";
        Leader: Unary Leader "/election/leader";
        Observe: ServerStream Observe "/election/observe";
        Resign: Unary Resign "/election/resign";
    }
    "quorate.history.v1.History" {
        RevisionAt: Unary RevisionAt "/history/revision";
        Changes: Unary Changes "/history/changes";
        RaiseRevision: Unary RaiseRevision "/history/raise";
    }
    "quorate.inspect.v1.Inspect" {
        Children: Unary Inspect(Children) "/inspect/children";
        Search: Unary Inspect(Search) "/inspect/search";
        Render: Unary Inspect(Render) "/inspect/render";
        Leases: Unary Inspect(Leases) "/inspect/leases";
        Claims: Unary Inspect(Claims) "/inspect/claims";
        Rights: Unary Inspect(Rights) "/inspect/rights";
        Overview: Unary Inspect(Overview) "/inspect/overview";
        SlowRequests: Unary Inspect(SlowRequests) "/inspect/slow";
        Load: Unary Inspect(Load) "/inspect/load";
    }
    "quorate.upgrade.v1.Upgrade" {
        Versions: Unary Versions "/upgrade/versions";
        RaiseFeatureLevel: Unary RaiseFeatureLevel "/upgrade/raise";
    }
    "quorate.backup.v1.Backup" {
        Status: Unary BackupStatus "/backup/status";
        Wait: Unary BackupWait "/backup/wait";
        Keep: Unary BackupKeep "/backup/keep";
    }
    "quorate.keyspace.v1.Keyspaces" {
        List: Unary Keyspace(List) "/keyspace/list";
        Set: Unary Keyspace(Set) "/keyspace/set";
        Remove: Unary Keyspace(Remove) "/keyspace/remove";
        Routes: Unary Keyspace(Routes) "/keyspace/routes";
        Export: Unary Keyspace(Export) "/keyspace/export";
        Move: Unary Keyspace(Move) "/keyspace/move";
    }
    "grpc.health.v1.Health" {
        Check: Unary HealthCheck "";
        List: Unary HealthList "";
        Watch: ServerStream HealthWatch "";
    }
    "grpc.reflection.v1.ServerReflection" {
        ServerReflectionInfo: BidiStream Reflection "";
    }
    "grpc.reflection.v1alpha.ServerReflection" {
        ServerReflectionInfo: BidiStream Reflection "";
    }
};

pub struct Method {
    path: &'static str,
    pub gateway: &'static str,
    pub kind: Kind,
    pub rpc: Rpc,
    pub counters: Arc<MethodMetrics>,
}

pub struct Methods {
    methods: Vec<Method>,
}

impl Methods {
    pub fn new(metrics: &ServerMetrics, are_timed: bool) -> Self {
        let method = |&(path, kind, rpc, gateway): &Row| {
            let label = match kind {
                Unary => "unary",
                ServerStream => "server_stream",
                BidiStream => "bidi_stream",
            };
            let (service, name) = split(path).expect("the table holds whole paths");
            Method {
                path,
                gateway,
                kind,
                rpc,
                counters: Arc::new(metrics.method(label, service, name, are_timed)),
            }
        };
        Self {
            methods: METHODS.iter().map(method).collect(),
        }
    }

    pub fn find(&self, path: &str) -> Option<&Method> {
        self.methods.iter().find(|method| method.path == path)
    }

    pub fn in_gateway(&self) -> impl Iterator<Item = &Method> {
        self.methods
            .iter()
            .filter(|method| !method.gateway.is_empty())
    }

    /// Finds a method by the part of its gateway path after `/v3`.
    pub fn find_json(&self, path: &str) -> Option<&Method> {
        let path = match path {
            "/kv/lease/revoke" | "/kv/lease/timetolive" | "/kv/lease/leases" => {
                &path["/kv".len()..]
            }
            "" => return None,
            _ => path,
        };
        self.methods.iter().find(|method| method.gateway == path)
    }
}

impl Method {
    pub fn descriptor(&self) -> Option<MethodDescriptor> {
        let (service, name) = self.names();
        let service = DESCRIPTORS.get_service_by_name(service)?;
        service.methods().find(|method| method.name() == name)
    }

    fn names(&self) -> (&'static str, &'static str) {
        split(self.path).expect("the table holds whole paths")
    }
}

/// Splits `/package.Service/Method` into the service and the method.
fn split(path: &str) -> Option<(&str, &str)> {
    path.strip_prefix('/')?.split_once('/')
}

pub fn unknown(path: &str) -> Status {
    let text = match split(path) {
        Some((service, method)) if has_service(service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: {path:?}"),
    };
    Status::new(Code::Unimplemented, text)
}

fn has_service(service: &str) -> bool {
    METHODS
        .iter()
        .any(|(path, ..)| split(path).is_some_and(|(known, _)| known == service))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use quorate_api::client;

    #[test]
    fn method_table_lists_every_proto_rpc_with_its_streaming_type() {
        let set = prost_types::FileDescriptorSet::decode(quorate_api::DESCRIPTORS).unwrap();
        let mut found = 0;
        for file in set
            .file
            .iter()
            .filter(|file| file.package() == "etcdserverpb")
        {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/etcdserverpb.{}/{}", service.name(), method.name());
                    let kind = match (method.client_streaming(), method.server_streaming()) {
                        (false, false) => Unary,
                        (false, true) => ServerStream,
                        (true, _) => BidiStream,
                    };
                    let row = METHODS.iter().find(|(p, ..)| *p == path);
                    assert_eq!(row.map(|row| row.1), Some(kind), "{path}");
                    found += 1;
                }
            }
        }
        assert_eq!(found, 42);
    }

    #[test]
    fn unknown_grpc_path_error_distinguishes_service_from_method() {
        let text = |path| unknown(path).message.into_owned();
        assert_eq!(
            text("/etcdserverpb.KV/Nope"),
            "unknown method Nope for service etcdserverpb.KV"
        );
        assert_eq!(text("/a.B/C"), "unknown service a.B");
        assert_eq!(text("/x"), "malformed method name: \"/x\"");

        let of_later_version = client::Cause::of_message(&text("/quorate.later.v1.A/B"));
        assert_eq!(of_later_version, client::Cause::UnknownService);
    }
}
