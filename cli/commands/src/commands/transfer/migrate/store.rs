//! The source or the target of a migration.

use quorate_api::client::{Connection, Error, KeyRange, Kind, Scan};
use quorate_api::etcdserverpb as pb;
use quorate_api::mvccpb::KeyValue;
use std::time::Duration;
use tonic::codegen::Bytes;
use tonic::{Response, Status};

use crate::client::{Client, boxed};
use crate::failure::Failure;

/// Selects all keys when it is used as both the key and the range end.
pub const ALL: Bytes = Bytes::from_static(&[0]);
/// The key that marks a target as an unfinished copy and names its source. It is never copied.
pub const MARKER: Bytes = Bytes::from_static(b"\0quorate/migrate");
/// The minimum request timeout once connected. A large etcd needs seconds to count its keys.
const TIMEOUT_MIN: Duration = Duration::from_secs(60);

pub struct Store {
    name: &'static str,
    pub client: Client,
}

impl Store {
    pub async fn connect(name: &'static str, mut client: Client) -> Result<Self, Failure> {
        client.connect(name).await?;
        let timeout = client.api.timeout().max(TIMEOUT_MIN);
        // Disable routing, because a migration compares revisions and each partition has its own.
        client.api = client.api.with_timeout(timeout).without_routing();
        Ok(Self { name, client })
    }

    /// Sends a request that is safe to repeat.
    pub async fn call<T: 'static>(
        &self,
        call: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        self.checked(boxed::query(&self.client.api, call).await)
    }

    /// Converts an error of this store's client.
    pub fn checked<T>(&self, result: Result<T, Error>) -> Result<T, Failure> {
        result.map_err(|error| match error.kind() {
            Kind::Compacted => Failure::refused(format!(
                "{} was compacted during the copy. Run the command again. The keys that were \
                 already copied are kept.",
                self.name
            )),
            _ => self.client.explain(self.name)(error),
        })
    }

    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        self.checked(self.client.api.range(request).await)
    }

    /// Prepares a scan of the keys after `key` at a revision. Read it with [`Self::next`].
    pub async fn scan(&self, key: &[u8], revision: i64) -> Result<Scan, Failure> {
        let range = KeyRange::from_key(&[key, &[0]].concat());
        self.checked(self.client.api.scan(&range, revision).await)
    }

    /// Returns the next key of a scan other than the marker.
    pub async fn next(&self, scan: &mut Scan) -> Result<Option<KeyValue>, Failure> {
        match self.checked(scan.next().await)? {
            Some(kv) if kv.key == MARKER => self.checked(scan.next().await),
            next => Ok(next),
        }
    }

    pub async fn revision(&self) -> Result<i64, Failure> {
        Ok(self.marker().await?.0.revision)
    }

    pub async fn marker(&self) -> Result<(pb::ResponseHeader, Option<KeyValue>), Failure> {
        let mut found = self.range(KeyRange::one(&MARKER).request()).await?;
        Ok((found.header.unwrap_or_default(), found.kvs.pop()))
    }
}
