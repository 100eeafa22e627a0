//! Implements the calls of a switch with etcd's gRPC API.

use super::{BULK_TIMEOUT, CALL_TIMEOUT, Remote};
use crate::snapshot::{self, Snapshot};
use crate::switch::{Changes, Etcd, Fault, Gauges, Head, Rules};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_api::client::{self as api, Cause, Client, Connection, Error, Kind};
use quorate_api::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::tls::reason::certificate_problem;
use quorate_api::{etcdserverpb as pb, mvccpb};
use quorate_backup::restore::Destination;
use quorate_base::env::Network as _;
use quorate_base::env::real::RealNetwork;
use quorate_base::env::threads::offload_bulk;
use quorate_kv::auth::Auth;
use quorate_kv::switch::AccessRules;
use quorate_kv::{Alarm, AlarmKind, KeyValue, LeaseId, RangeRequest, Revision};
use quorate_member::RequestError;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tonic::{Code, Response, Status};

/// As a key, it is the first one. As the end of a range, it means that the range has no end.
pub(super) const NUL: Bytes = Bytes::from_static(b"\0");
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const CHECK_CONNECTION: &str = ". Check that this is etcd's client port, with the right scheme. With \
    TLS, check --switch-cacert, --switch-cert and --switch-key";

fn fault(url: &str, error: &Error) -> Fault {
    match error {
        _ if error.kind() == Kind::Compacted => Fault::Compacted,
        Error::Refused { status, .. } => rejection(url, status),
        Error::Unreachable { tried } => {
            let why = tried.last().map_or("", |(_, why)| why);
            let mut causes =
                Vec::from_iter(why.split(": ").filter(|cause| *cause != "transport error"));
            causes.dedup();
            let why = causes.join(": ");
            let remedy = if certificate_problem(&why).is_some() {
                CHECK_CONNECTION
            } else {
                ""
            };
            Fault::Unreachable(format!("cannot connect to etcd at {url}: {why}{remedy}"))
        }
        _ => Fault::other(error),
    }
}

fn rejection(url: &str, status: &Status) -> Fault {
    let message = status.message();
    let remedy = match Cause::of(status) {
        _ if status.code() == Code::Unimplemented => ". A switch needs etcd 3.5 or later",
        Cause::PermissionDenied | Cause::LoginRequired => {
            ". Set --switch-user and --switch-password-file, for a user with the role root"
        }
        Cause::AuthenticationFailed => {
            ". Check --switch-user, and the first line of --switch-password-file, in which spaces count"
        }
        // Any other error with this prefix shows that the connection to etcd works.
        _ if message.starts_with("etcdserver:") => "",
        _ => CHECK_CONNECTION,
    };
    Fault::Other(format!(
        "a request to etcd at {url} has failed: {message}{remedy}"
    ))
}

async fn listens(url: &str) -> bool {
    let Ok(endpoint) = api::Endpoint::parse(url) else {
        return false;
    };
    let connect = move || {
        let url = endpoint.url();
        let addresses = RealNetwork.resolve(url.split_once("://")?.1).ok()?;
        addresses
            .into_iter()
            .find_map(|to| RealNetwork.connect(to, CONNECT_TIMEOUT).ok())
    };
    offload_bulk(connect).await.flatten().is_some()
}

fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        create_revision: Revision(kv.create_revision),
        mod_revision: Revision(kv.mod_revision),
        version: kv.version,
        value: kv.value,
        lease: LeaseId(kv.lease),
    }
}

impl Remote {
    pub(super) fn client(&self, url: &str, timeout: Duration) -> Result<Client, Fault> {
        let mut clients = self.clients.lock();
        if !clients.contains_key(url) {
            clients.insert(url.to_owned(), self.settings.client(url)?);
        }
        Ok(clients[url].clone().with_timeout(timeout))
    }

    /// Makes a call that is safe to repeat.
    pub(super) async fn call<T: Send, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        url: &str,
        timeout: Duration,
        call: impl Fn(Connection) -> F,
    ) -> Result<T, Fault> {
        let client = self.client(url, timeout)?;
        let result = match client.query(&call).await {
            Err(error) if error.kind() == Kind::InvalidToken => client.query(&call).await,
            result => result,
        };
        match result.map_err(|error| self.failed(url, &error)) {
            // A failed handshake must not count as a stopped etcd.
            Err(Fault::Unreachable(why)) if listens(url).await => Err(Fault::Other(why)),
            result => result,
        }
    }

    /// Drops the client, because its certificate or password may have been replaced.
    pub(super) fn failed(&self, url: &str, error: &Error) -> Fault {
        if error.kind() != Kind::Compacted {
            self.clients.lock().remove(url);
        }
        fault(url, error)
    }

    async fn alarm(
        &self,
        url: &str,
        request: pb::AlarmRequest,
    ) -> Result<pb::AlarmResponse, Fault> {
        self.call(url, CALL_TIMEOUT, |to| async move {
            api::maintenance(to).alarm(request).await
        })
        .await
    }

    /// Downloads a snapshot into a file without a name, verifies it, and passes it to `read`.
    async fn with_snapshot<T: Send + 'static>(
        &self,
        url: &str,
        read: impl FnOnce(Snapshot) -> Result<T, snapshot::Error> + Send + 'static,
    ) -> Result<T, Fault> {
        let unsaved = |error| {
            Fault::Other(format!(
                "cannot save etcd's snapshot in {:?}: {error}",
                self.data_dir
            ))
        };
        let mut file =
            tokio::fs::File::from(tempfile::tempfile_in(&self.data_dir).map_err(unsaved)?);
        let open = |to| async { api::maintenance(to).snapshot(pb::SnapshotRequest {}).await };
        // A separate connection keeps the download from delaying the probes and the watch.
        let opened = self.settings.client(url)?.open(open).await;
        let (mut pieces, _connection) = opened.map_err(|error| fault(url, &error))?;
        loop {
            let piece = tokio::time::timeout(BULK_TIMEOUT, pieces.message()).await;
            let piece = piece.unwrap_or_else(|_| Err(Status::aborted("the snapshot has stalled")));
            match piece.map_err(|status| rejection(url, &status))? {
                Some(piece) => file.write_all(&piece.blob).await.map_err(unsaved)?,
                None => break,
            }
        }
        file.flush().await.map_err(unsaved)?;
        let file = file.into_std().await;
        let result = offload_bulk(move || read(Snapshot::verify(file, true)?)).await;
        result
            .ok_or(RequestError::Stopped)?
            .map_err(|error| Fault::Other(format!("cannot import etcd's snapshot: {error}")))
    }
}

#[tonic::async_trait]
impl Etcd for Remote {
    async fn head(&self, url: &str) -> Result<Head, Fault> {
        let request = || pb::RangeRequest {
            key: NUL,
            count_only: true,
            ..Default::default()
        };
        let read = |to| async { api::kv(to).range(request()).await };
        let header = self
            .call(url, CALL_TIMEOUT, read)
            .await?
            .header
            .unwrap_or_default();
        Ok(Head {
            cluster: header.cluster_id,
            member: header.member_id,
            revision: Revision(header.revision),
        })
    }

    async fn range(&self, url: &str, request: RangeRequest) -> Result<Vec<KeyValue>, Fault> {
        let request = pb::RangeRequest {
            key: request.interval.start().clone(),
            range_end: request.interval.end().unwrap_or(NUL),
            revision: request.revision.0,
            limit: request.limit,
            keys_only: request.keys_only,
            ..Default::default()
        };
        let read = |to| async { api::kv(to).range(request.clone()).await };
        Ok(self
            .call(url, BULK_TIMEOUT, read)
            .await?
            .kvs
            .into_iter()
            .map(key_value)
            .collect())
    }

    async fn watch(&self, url: &str, from: Revision) -> Result<Changes, Fault> {
        let request = pb::WatchCreateRequest {
            key: NUL,
            range_end: NUL,
            start_revision: from.0,
            ..Default::default()
        };
        let watch = self
            .settings
            .client(url)?
            .with_timeout(CALL_TIMEOUT)
            .watch(request)
            .await;
        let watch = watch.map_err(|error| fault(url, &error))?;
        let changes = stream::try_unfold((watch, url.to_owned()), |(mut watch, url)| async move {
            let events = watch.next().await.map_err(|error| fault(&url, &error))?;
            let changes = events
                .into_iter()
                .filter_map(|event| event.kv)
                .map(key_value);
            Ok(Some((changes.collect(), (watch, url))))
        });
        Ok(changes.boxed())
    }

    async fn alarms(&self, url: &str) -> Result<Vec<Alarm>, Fault> {
        let alarm = |listed: &pb::AlarmMember| Alarm {
            kind: match listed.alarm() {
                pb::AlarmType::Corrupt => AlarmKind::Corrupt,
                pb::AlarmType::Nospace | pb::AlarmType::None => AlarmKind::NoSpace,
            },
            member: listed.member_id,
        };
        Ok(self
            .alarm(url, pb::AlarmRequest::default())
            .await?
            .alarms
            .iter()
            .map(alarm)
            .collect())
    }

    async fn set_alarm(&self, url: &str, alarm: Alarm, raised: bool) -> Result<(), Fault> {
        let action = if raised {
            AlarmAction::Activate
        } else {
            AlarmAction::Deactivate
        };
        let kind = match alarm.kind {
            AlarmKind::Corrupt => pb::AlarmType::Corrupt,
            AlarmKind::NoSpace => pb::AlarmType::Nospace,
        };
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id: alarm.member,
            alarm: kind.into(),
        };
        self.alarm(url, request).await.map(drop)
    }

    async fn leases(&self, url: &str) -> Result<Vec<LeaseId>, Fault> {
        let list = |to| async { api::lease(to).lease_leases(pb::LeaseLeasesRequest {}).await };
        Ok(self
            .call(url, CALL_TIMEOUT, list)
            .await?
            .leases
            .iter()
            .map(|lease| LeaseId(lease.id))
            .collect())
    }

    async fn granted_ttl(&self, url: &str, id: LeaseId) -> Result<Option<u64>, Fault> {
        let request = pb::LeaseTimeToLiveRequest {
            id: id.0,
            keys: false,
        };
        let read = |to| async move { api::lease(to).lease_time_to_live(request).await };
        let ttl = self.call(url, CALL_TIMEOUT, read).await?.granted_ttl;
        Ok((ttl > 0).then_some(ttl.cast_unsigned()))
    }

    async fn auth_status(&self, url: &str) -> Result<(bool, u64), Fault> {
        let read = |to| async { api::auth(to).auth_status(pb::AuthStatusRequest {}).await };
        let status = self.call(url, CALL_TIMEOUT, read).await?;
        Ok((status.enabled, status.auth_revision))
    }

    async fn access_rules(&self, url: &str) -> Result<AccessRules, Fault> {
        self.with_snapshot(url, Snapshot::access_rules).await
    }

    async fn snapshot(&self, url: &str, to: &Destination) -> Result<(), Fault> {
        let to = to.clone();
        self.with_snapshot(url, move |snapshot| snapshot.unpack_etcd_only(&to))
            .await
    }

    async fn voters(&self, url: &str) -> Result<BTreeSet<u64>, Fault> {
        let request = pb::MemberListRequest { linearizable: true };
        let list = |to| async move { api::cluster(to).member_list(request).await };
        let members = self.call(url, CALL_TIMEOUT, list).await?.members;
        Ok(members
            .iter()
            .filter(|member| !member.is_learner)
            .map(|member| member.id)
            .collect())
    }

    async fn gauges(&self, url: &str) -> Result<Gauges, Fault> {
        super::metrics::read(url, &self.settings.material()?).await
    }

    async fn rules(&self, url: &str) -> Result<Rules, Fault> {
        self.read_rules(url).await
    }

    async fn check_login(&self, auth: &Auth) -> Result<(), Fault> {
        self.settings.check_login(auth, self.own_rules).await
    }

    fn disconnect(&self) {
        self.clients.lock().clear();
    }

    async fn check_its_tls(&self, url: &str, names: &BTreeSet<String>) -> Result<(), Fault> {
        super::tls::check_etcd(url, &self.settings.material()?, names).await
    }

    async fn check_our_tls(&self, names: &BTreeSet<String>) -> Result<(), Fault> {
        match &self.own_tls {
            Some(port) => super::tls::check_own(port, &self.settings.material()?, names).await,
            None => Ok(()),
        }
    }
}
