//! Requests for keys. Each one goes to the partition that stores its key.

use super::cluster::Access;
use super::member::lock;
use super::{Client, Connection, Error, Kind, kv};
use crate::etcdserverpb::compare::{CompareTarget, TargetUnion};
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use crate::mvccpb::KeyValue;
use crate::router::{Router, read_routes};
use crate::routes::prefix_end;
use prost::bytes::Bytes;
use std::sync::Arc;
use tonic::{Response, Status};

/// A key or a range of keys, in the notation of etcd's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyRange {
    pub key: Bytes,
    /// The exclusive end. If empty, the range is only `key`. A single zero byte means no end.
    pub range_end: Bytes,
}

impl KeyRange {
    /// Returns the range from `key` up to, but not including, `range_end`.
    pub fn new(key: &[u8], range_end: &[u8]) -> Self {
        let [key, range_end] = [key, range_end].map(Bytes::copy_from_slice);
        Self { key, range_end }
    }

    /// Returns the range that has only this key.
    pub fn one(key: &[u8]) -> Self {
        Self::new(key, &[])
    }

    /// Returns the range of all keys that start with `prefix`. An empty prefix selects all keys.
    pub fn prefix(prefix: &[u8]) -> Self {
        prefix_end(prefix).map_or_else(|| Self::from_key(prefix), |end| Self::new(prefix, &end))
    }

    /// Returns the range of all keys from `key` on. An empty key selects all keys.
    pub fn from_key(key: &[u8]) -> Self {
        Self::new(if key.is_empty() { &[0] } else { key }, &[0])
    }

    /// Returns whether the range can contain more than one key.
    pub fn is_range(&self) -> bool {
        !self.range_end.is_empty()
    }

    /// Returns a linearizable read of the range.
    pub fn request(&self) -> RangeRequest {
        RangeRequest {
            key: self.key.clone(),
            range_end: self.range_end.clone(),
            ..RangeRequest::default()
        }
    }
}

impl Client {
    /// Reads the current value of a key.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// if let Some(greeting) = client.get(b"greeting").await? {
    ///     println!("{} at revision {}", greeting.value.escape_ascii(), greeting.mod_revision);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(KeyRange::one(key).request()).await?.kvs.pop())
    }

    /// Reads a range in one response. Use [`Self::scan`] if it is large or spans partitions.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error, KeyRange};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let workers = client.range(KeyRange::prefix(b"workers/").request()).await?.kvs;
    /// # Ok(()) }
    /// ```
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let request = &request;
        let call = |connection| async move { kv(connection).range(request.clone()).await };
        self.send(&request.key, Access::Read, call).await
    }

    /// Writes a key at most once, and returns the revision of the write.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let revision = client.set("greeting", "hello").await?;
    /// # Ok(()) }
    /// ```
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        let written = self.put(put_request(key.as_ref(), value.as_ref())).await?;
        Ok(written.header.unwrap_or_default().revision)
    }

    /// Writes a key only if its `mod_revision` is still this one, where 0 means that the key does
    /// not exist. Returns the revision of the write, or `None` if the key has changed.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let seen = client.get(b"greeting").await?.unwrap_or_default();
    /// let written = client.compare_and_set("greeting", seen.mod_revision, "hello").await?;
    /// # Ok(()) }
    /// ```
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        mod_revision: i64,
        value: impl AsRef<[u8]>,
    ) -> Result<Option<i64>, Error> {
        let put = put_request(key.as_ref(), value.as_ref());
        let is_unchanged = Compare {
            key: put.key.clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(mod_revision)),
            ..Compare::default()
        };
        self.put_if(is_unchanged, put).await
    }

    /// Returns the revision of the write, or `None` if the condition is false.
    pub(super) async fn put_if(
        &self,
        condition: Compare,
        put: PutRequest,
    ) -> Result<Option<i64>, Error> {
        let response = self.txn(put_if(condition, put)).await?;
        let revision = response.header.unwrap_or_default().revision;
        Ok(response.succeeded.then_some(revision))
    }

    /// Writes a key, at most once. [`Self::set`] is the short form.
    ///
    /// ```no_run
    /// # use quorate_api::{client::{Client, Error}, etcdserverpb::PutRequest};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let (key, value) = ("greeting".into(), "hello".into());
    /// match client.put(PutRequest { key, value, ..Default::default() }).await {
    ///     Err(Error::OutcomeUnknown { .. }) => println!("{:?}", client.get(b"greeting").await?),
    ///     result => drop(result?),
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        let request = &request;
        let call = |connection| async move { kv(connection).put(request.clone()).await };
        self.send(&request.key, Access::Write, call).await
    }

    /// Deletes a key or a range in one partition, at most once.
    ///
    /// ```no_run
    /// # use quorate_api::{client::{Client, Error}, etcdserverpb::DeleteRangeRequest};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let request = DeleteRangeRequest { key: "greeting".into(), ..Default::default() };
    /// let has_existed = client.delete(request).await?.deleted > 0;
    /// # Ok(()) }
    /// ```
    pub async fn delete(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        let request = &request;
        let call = |connection| async move { kv(connection).delete_range(request.clone()).await };
        self.send(&request.key, Access::Write, call).await
    }

    /// Runs a transaction at most once. All its keys must be in one partition.
    ///
    /// ```no_run
    /// # use quorate_api::client::{Client, Error};
    /// # use quorate_api::etcdserverpb::{Compare, RequestOp, TxnRequest};
    /// # async fn run(client: Client, unchanged: Compare, put: RequestOp) -> Result<(), Error> {
    /// let swap = TxnRequest { compare: vec![unchanged], success: vec![put], failure: vec![] };
    /// let is_swapped = client.txn(swap).await?.succeeded;
    /// # Ok(()) }
    /// ```
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        let request = &request;
        let call = |connection| async move { kv(connection).txn(request.clone()).await };
        let key = first_key(request).unwrap_or_default();
        self.send(key, Access::Write, call).await
    }

    /// Returns the client of the partition that stores a key. The key's lease and its lock must be
    /// in that partition too.
    pub async fn for_key(&self, key: &[u8]) -> Result<Self, Error> {
        Ok(self.router().await?.for_key(key).clone())
    }

    /// Returns the partitions of the caller's keyspace. The routing table is read on first use.
    pub async fn router(&self) -> Result<Arc<Router>, Error> {
        let own = || self.clone().without_routing();
        // A client without a user name or a certificate has no keyspace.
        let has_name = self.current().login().is_some() || self.options.tls.is_some();
        let Some(cached) = self.router.as_ref().filter(|_| has_name) else {
            return Router::of(own(), None).map(Arc::new);
        };
        if let Some(router) = lock(cached).clone() {
            return Ok(router);
        }
        let routes = match self.query(read_routes).await {
            // A learner serves serializable reads, but not the routing table.
            Err(error) if error.kind() == Kind::Learner => {
                return Router::of(own(), None).map(Arc::new);
            }
            result => result?,
        };
        let router = Arc::new(Router::of(own(), routes)?);
        *lock(cached) = Some(Arc::clone(&router));
        Ok(router)
    }

    pub(super) async fn send<T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        key: &[u8],
        access: Access,
        call: impl Fn(Connection) -> F + Copy,
    ) -> Result<T, Error> {
        let send = |partition: Self| async move { partition.retry(access, call).await };
        self.routed(key, send).await
    }

    /// Sends a request to the partition of a key, and once more if the routing table was outdated.
    pub(super) async fn routed<T, F: Future<Output = Result<T, Error>>>(
        &self,
        key: &[u8],
        send: impl Fn(Self) -> F,
    ) -> Result<T, Error> {
        match send(self.for_key(key).await?).await {
            Err(error) if self.forget_outdated_routes(&error) => {
                send(self.for_key(key).await?).await
            }
            result => result,
        }
    }

    /// Discards the cached routing table if an error shows that it is outdated, and returns true.
    pub(super) fn forget_outdated_routes(&self, error: &Error) -> bool {
        let outdated = self
            .router
            .as_ref()
            .filter(|_| error.kind() == Kind::WrongPartition);
        outdated.map(|cached| *lock(cached) = None).is_some()
    }
}

pub(super) fn put_request(key: &[u8], value: &[u8]) -> PutRequest {
    PutRequest {
        key: Bytes::copy_from_slice(key),
        value: Bytes::copy_from_slice(value),
        ..PutRequest::default()
    }
}

pub(super) fn put_if(condition: Compare, put: PutRequest) -> TxnRequest {
    let request = Some(Request::RequestPut(put));
    TxnRequest {
        compare: vec![condition],
        success: vec![RequestOp { request }],
        failure: Vec::new(),
    }
}

/// Returns the first key that a transaction names, which selects its partition.
fn first_key(txn: &TxnRequest) -> Option<&[u8]> {
    let of_ops = || {
        let mut ops = txn.success.iter().chain(&txn.failure);
        ops.find_map(|op| match op.request.as_ref()? {
            Request::RequestRange(range) => Some(&range.key[..]),
            Request::RequestPut(put) => Some(&put.key[..]),
            Request::RequestDeleteRange(delete) => Some(&delete.key[..]),
            Request::RequestTxn(nested) => first_key(nested),
        })
    };
    txn.compare.first().map(|it| &it.key[..]).or_else(of_ops)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_ends_at_the_first_key_that_lacks_it() {
        let end = |prefix: &[u8]| KeyRange::prefix(prefix).range_end.to_vec();
        assert_eq!([end(b"a"), end(b"a\xff\xff")], [b"b", b"b"]);
        assert_eq!(end(b"a\xfe"), b"a\xff");
        assert_eq!(end(b"\xff\xff"), b"\0");
        assert_eq!(KeyRange::prefix(b""), KeyRange::new(b"\0", b"\0"));
    }
}
