//! The source or target of a migration: a client that reconnects, and a paged scan of all keys.

use quorate_api::client::{self as api, may_have_happened};
use quorate_api::etcdserverpb as pb;
use quorate_api::mvccpb::KeyValue;
use tonic::codegen::Bytes;
use tonic::{Code, Response, Status};

use crate::client::Client;
use crate::failure::Failure;
use crate::login::Channel;

/// Selects all keys when it is used as both the key and the range end.
pub const ALL: Bytes = Bytes::from_static(&[0]);
/// The key that marks a target as an unfinished copy and names its source. It is never copied.
pub const MARKER: Bytes = Bytes::from_static(b"\0quorate/migrate");
/// Keys are listed in large pages, because etcd counts all remaining keys for each request.
const LISTED_KEYS_MAX: i64 = 16_384;
/// Values are fetched for a few listed keys at a time, because their sizes are not known before.
const FETCHED_KEYS_MAX: i64 = 64;
const PAGE_BYTES: usize = 8 << 20;
const RETRIES_MAX: u32 = 3;

pub struct Store {
    name: &'static str,
    client: Client,
    channel: Channel,
}

impl Store {
    pub async fn connect(name: &'static str, client: Client) -> Result<Self, Failure> {
        Ok(Self {
            channel: client.connect(name).await?,
            name,
            client,
        })
    }

    /// Sends an idempotent request, and reconnects and retries after a transient error.
    pub async fn call<T>(
        &mut self,
        call: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        let mut retries = 0..RETRIES_MAX;
        loop {
            let status = match call(self.channel.clone()).await {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) => status,
            };
            if status.message().ends_with("has been compacted") {
                return Err(Failure::refused(format!(
                    "{} was compacted during the copy. Run the command again. The keys that were \
                     already copied are kept.",
                    self.name
                )));
            }
            let may_pass = may_have_happened(&status) || status.code() == Code::Unauthenticated;
            if !may_pass || retries.next().is_none() {
                return Err(self.client.refusal(self.name, &status));
            }
            self.channel = self.client.connect(self.name).await?;
        }
    }

    pub async fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        self.call(async |channel| api::kv(channel).range(request.clone()).await)
            .await
    }

    /// Returns the number of keys at a revision.
    pub async fn count(&mut self, revision: i64) -> Result<u64, Failure> {
        let request = pb::RangeRequest {
            key: ALL,
            range_end: ALL,
            revision,
            count_only: true,
            ..Default::default()
        };
        Ok(self.range(request).await?.count.cast_unsigned())
    }

    pub async fn revision(&mut self) -> Result<i64, Failure> {
        Ok(self.marker().await?.0.revision)
    }

    pub async fn marker(&mut self) -> Result<(pb::ResponseHeader, Option<KeyValue>), Failure> {
        let request = pb::RangeRequest {
            key: MARKER,
            ..Default::default()
        };
        let mut found = self.range(request).await?;
        Ok((found.header.unwrap_or_default(), found.kvs.pop()))
    }
}

/// All keys at one revision, in order.
pub struct Scan {
    revision: i64,
    /// Where the next listing starts, or `None` after the last one.
    unlisted: Option<Bytes>,
    listed: std::vec::IntoIter<KeyValue>,
    fetched: std::vec::IntoIter<KeyValue>,
    list_limit: i64,
    fetch_limit: i64,
}

impl Scan {
    pub fn at(revision: i64) -> Self {
        Self {
            revision,
            unlisted: Some(ALL),
            listed: Vec::new().into_iter(),
            fetched: Vec::new().into_iter(),
            list_limit: 16,
            fetch_limit: 4,
        }
    }

    pub async fn next(&mut self, store: &mut Store) -> Result<Option<KeyValue>, Failure> {
        loop {
            if let Some(kv) = self.fetched.find(|kv| kv.key != MARKER) {
                return Ok(Some(kv));
            }
            let keys = Vec::from_iter(self.listed.by_ref().take(self.fetch_limit as usize));
            if let (Some(first), Some(last)) = (keys.first(), keys.last()) {
                let page = store
                    .range(self.request(first.key.clone(), after(last)))
                    .await?;
                self.fetch_limit = next_limit(self.fetch_limit, &page.kvs, FETCHED_KEYS_MAX);
                self.fetched = page.kvs.into_iter();
            } else if let Some(start) = self.unlisted.take() {
                let (keys_only, limit) = (true, self.list_limit);
                let page = store
                    .range(pb::RangeRequest {
                        keys_only,
                        limit,
                        ..self.request(start, ALL)
                    })
                    .await?;
                self.list_limit = next_limit(limit, &page.kvs, LISTED_KEYS_MAX);
                self.unlisted = page.kvs.last().filter(|_| page.more).map(after);
                self.listed = page.kvs.into_iter();
            } else {
                return Ok(None);
            }
        }
    }

    fn request(&self, key: Bytes, range_end: Bytes) -> pb::RangeRequest {
        pb::RangeRequest {
            key,
            range_end,
            revision: self.revision,
            ..Default::default()
        }
    }
}

/// Returns the smallest key after this one.
fn after(kv: &KeyValue) -> Bytes {
    [&kv.key[..], &[0]].concat().into()
}

/// Returns how many keys of the size of those in `page` fill a page. The limit at most doubles.
fn next_limit(limit: i64, page: &[KeyValue], limit_max: i64) -> i64 {
    let bytes: usize = page.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
    let fitting = PAGE_BYTES * page.len() / bytes.max(1);
    i64::try_from(fitting)
        .unwrap_or(i64::MAX)
        .clamp(1, limit_max.min(2 * limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_for_small_values_and_shrink_at_once_for_large_ones() {
        let page = |bytes| {
            vec![
                KeyValue {
                    value: vec![0; bytes].into(),
                    ..KeyValue::default()
                };
                64
            ]
        };
        assert_eq!(next_limit(4, &page(10), FETCHED_KEYS_MAX), 8);
        assert_eq!(next_limit(64, &page(10), FETCHED_KEYS_MAX), 64);
        assert_eq!(next_limit(64, &page(1 << 20), FETCHED_KEYS_MAX), 8);
    }
}
