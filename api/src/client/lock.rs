//! Locks, with the keys of etcd's clients and of its Lock and Election services.
//!
//! Each contender creates the key `NAME/LEASE`, and the oldest key holds the lock. A waiter watches
//! only the key before its own. It depends on no single member or connection, so it keeps its place
//! for as long as its lease lives.
//!
//! Each lock has its own lease, and a release revokes it. A request that was delayed on a frozen
//! member therefore cannot put the key back into the queue.

use super::cluster::Access;
use super::keys::{put_if, put_request};
use super::{Client, Error, KeyRange, Kind, Session, kv};
use crate::etcdserverpb::compare::{CompareTarget, TargetUnion};
use crate::etcdserverpb::range_request::{SortOrder, SortTarget};
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::response_op::Response;
use crate::etcdserverpb::watch_create_request::FilterType;
use crate::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, WatchCreateRequest};
use crate::mvccpb::KeyValue;
use prost::bytes::Bytes;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep;

/// A watched key is also read at least this often, because a watch needs longer than a short TTL
/// to notice that its member is frozen.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// A lock that this client holds, or its leadership in an election. Dropping it releases it in the
/// background.
///
/// A process that is paused can lose a lock before it notices. Guard writes with [`Self::set`] or
/// [`Self::is_held`], and pass [`Self::token`] to any other resource.
#[derive(Debug)]
pub struct Lock {
    session: Session,
    key: Bytes,
    token: i64,
}

impl Client {
    /// Waits for a lock, in order of arrival and without a time limit. Canceling the wait leaves
    /// the queue. If this process dies, the next waiter takes over within `ttl`.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # async fn work() {}
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let lock = client.lock("deploy", std::time::Duration::from_secs(10)).await?;
    /// tokio::select! {
    ///     () = work() => {}
    ///     error = lock.lost() => return Err(error),
    /// }
    /// lock.release().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The kind is [`Kind::LeaseNotFound`] if the cluster could not be reached for `ttl`.
    pub async fn lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Lock, Error> {
        self.campaign(name, b"", ttl).await
    }

    /// Waits until this client leads an election. An election is a lock whose holder publishes a
    /// value, which [`Self::leader`] and [`Self::observe`] return.
    pub async fn campaign(
        &self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Lock, Error> {
        let partition = self.for_key(&prefix(name.as_ref())).await?;
        partition.session(ttl).await?.campaign(name, value).await
    }
}

impl Session {
    /// Like [`Client::campaign`], with this session's lease. With an empty value, it is a lock.
    pub async fn campaign(
        self,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Lock, Error> {
        let name = name.as_ref();
        let key = Bytes::from([prefix(name), format!("{:x}", self.lease()).into()].concat());
        let acquire = async {
            let token = Client::persist(|| self.join(&key, value.as_ref())).await?;
            while let Some(previous) = Client::persist(|| self.previous(name, &key, token)).await? {
                self.deleted(&previous.key, previous.create_revision).await;
            }
            // After an outage, the lease may be about to expire.
            self.fresh().await;
            Ok(token)
        };
        let token = tokio::select! {
            biased;
            error = self.lost() => return Err(error),
            acquired = acquire => acquired?,
        };
        Ok(Lock {
            session: self,
            key,
            token,
        })
    }

    /// Creates the key unless an earlier attempt has, and returns its create revision.
    async fn join(&self, key: &Bytes, value: &[u8]) -> Result<i64, Error> {
        let mut txn = put_if(is_created_at(key, 0), self.put_request(key, value));
        let request = Some(Request::RequestRange(KeyRange::one(key).request()));
        txn.failure.push(RequestOp { request });
        let txn = &txn;
        let call = |connection| async move { kv(connection).txn(txn.clone()).await };
        let mut joined = self.client.send(key, Access::Read, call).await?;
        Ok(match joined.responses.pop().and_then(|it| it.response) {
            Some(Response::ResponseRange(mut found)) => {
                found.kvs.pop().unwrap_or_default().create_revision
            }
            _ => joined.header.unwrap_or_default().revision,
        })
    }

    /// Returns the key that is before this contender's key in the queue.
    async fn previous(
        &self,
        name: &[u8],
        key: &[u8],
        token: i64,
    ) -> Result<Option<KeyValue>, Error> {
        let request = RangeRequest {
            limit: 2,
            keys_only: true,
            max_create_revision: token,
            ..by_creation(name, SortOrder::Descend)
        };
        let mut newest = self.client.range(request).await?.kvs.into_iter();
        match newest.next() {
            Some(own) if own.key == key && own.create_revision == token => Ok(newest.next()),
            _ => Err(self.key_deleted(key)),
        }
    }

    /// Waits until the key that was created at this revision has been deleted. Errors are ignored,
    /// because the renewals detect a cluster that stays unreachable.
    async fn deleted(&self, key: &Bytes, created: i64) {
        let interval = (self.ttl() / 4).min(CHECK_INTERVAL_MAX);
        // Returns a revision at which the key still exists.
        let check = || async move {
            let request = RangeRequest {
                keys_only: true,
                ..KeyRange::one(key).request()
            };
            let found = loop {
                match self.client.range(request.clone()).await {
                    Ok(found) => break found,
                    Err(_) => sleep(interval).await,
                }
            };
            let exists = found.kvs.iter().any(|it| it.create_revision == created);
            exists.then(|| found.header.unwrap_or_default().revision)
        };
        let Some(revision) = check().await else {
            return;
        };
        let watched = async {
            let request = WatchCreateRequest {
                key: key.clone(),
                start_revision: revision + 1,
                filters: vec![FilterType::Noput.into()],
                ..WatchCreateRequest::default()
            };
            let deletion = async { self.client.watch(request).await?.next().await };
            if deletion.await.is_err() {
                pending().await
            }
        };
        let checked = async {
            loop {
                sleep(interval).await;
                if check().await.is_none() {
                    break;
                }
            }
        };
        tokio::select! {
            () = watched => {}
            () = checked => {}
        }
    }

    fn key_deleted(&self, key: &[u8]) -> Error {
        let key = key.escape_ascii();
        let why =
            format!("key {key} was deleted, so this client is no longer the holder or a waiter");
        self.client.own_error(Kind::LockLost, why)
    }
}

impl Lock {
    /// Returns the fencing token, which is higher for each holder than for the previous one. It is
    /// the create revision of the key.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns the key that holds the lock.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the session, which reports how long the lock is safe from expiry.
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Returns a transaction condition that is true only while this lock is held.
    pub fn is_held(&self) -> Compare {
        is_created_at(&self.key, self.token)
    }

    /// Writes a key only if this lock is still held, and returns the revision of the write. The key
    /// must be in the lock's partition.
    ///
    /// # Errors
    /// The kind is [`Kind::LockLost`] if the lock is no longer held.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.put(put_request(key.as_ref(), value.as_ref())).await
    }

    /// Replaces the value that the leader of an election publishes. It fails like [`Self::set`].
    pub async fn proclaim(&self, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.put(self.session.put_request(&self.key, value.as_ref()))
            .await
    }

    async fn put(&self, request: PutRequest) -> Result<i64, Error> {
        let written = self.session.client.put_if(self.is_held(), request).await?;
        written.ok_or_else(|| self.session.key_deleted(&self.key))
    }

    /// Waits until another client may hold the lock, and returns the reason. Its kind is
    /// [`Kind::LeaseNotFound`] or [`Kind::LockLost`].
    pub async fn lost(&self) -> Error {
        tokio::select! {
            biased;
            error = self.session.lost() => error,
            () = self.session.deleted(&self.key, self.token) => self.session.key_deleted(&self.key),
        }
    }

    /// Releases the lock and closes its session. After an error, it is released within its TTL.
    pub async fn release(self) -> Result<(), Error> {
        self.session.close().await
    }
}

/// Returns the prefix of the keys of a lock or an election.
pub(super) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// Returns a request for the oldest or the newest key of a queue.
pub(super) fn by_creation(name: &[u8], order: SortOrder) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        ..KeyRange::prefix(&prefix(name)).request()
    }
}

fn is_created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        key: key.clone(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}
