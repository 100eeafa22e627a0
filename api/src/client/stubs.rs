//! Constructors for the generated gRPC stubs.

use crate::admin::v1::admin_client::AdminClient;
use crate::backup::v1::backup_client::BackupClient;
use crate::etcdserverpb::auth_client::AuthClient;
use crate::etcdserverpb::cluster_client::ClusterClient;
use crate::etcdserverpb::kv_client::KvClient;
use crate::etcdserverpb::lease_client::LeaseClient;
use crate::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::etcdserverpb::watch_client::WatchClient;
use crate::history::v1::history_client::HistoryClient;
use crate::inspect::v1::inspect_client::InspectClient;
use crate::keyspace::v1::keyspaces_client::KeyspacesClient;
use crate::limits::RESPONSE_BYTES_MAX;
use crate::switch::v1::switch_client::SwitchClient;
use crate::upgrade::v1::upgrade_client::UpgradeClient;
use crate::v3electionpb::election_client::ElectionClient;
use tonic::client::GrpcService;
use tonic::codegen::{Body, Bytes, StdError};
use tonic::transport::Channel;

/// Declares constructors for gRPC stubs with the same response size limit as etcd's clients.
macro_rules! stubs {
    ($($name:ident: $stub:ident,)*) => {$(
        pub fn $name<T>(channel: T) -> $stub<T>
        where
            T: GrpcService<tonic::body::Body>,
            T::ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        {
            $stub::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
        }
    )*};
}

stubs! {
    kv: KvClient,
    watch: WatchClient,
    lease: LeaseClient,
    auth: AuthClient,
    election: ElectionClient,
    cluster: ClusterClient,
    maintenance: MaintenanceClient,
    history: HistoryClient,
    inspect: InspectClient,
    upgrade: UpgradeClient,
    backup: BackupClient,
    keyspaces: KeyspacesClient,
    switch: SwitchClient,
}

pub fn admin(channel: Channel) -> AdminClient<Channel> {
    AdminClient::new(channel)
}
