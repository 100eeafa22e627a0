//! One side of a migration: a connection that is made again when it breaks, and its keys in pages.

use quorate_api::client::{self as api, may_have_happened};
use quorate_api::etcdserverpb as pb;
use quorate_api::mvccpb::KeyValue;
use tonic::codegen::Bytes;
use tonic::{Code, Response, Status};

use crate::client::Client;
use crate::failure::Failure;
use crate::login::Channel;

/// As first key and as end of a range: every key.
pub const ALL: Bytes = Bytes::from_static(&[0]);
/// Stands in an unfinished copy, and names its source. It is never copied itself.
pub const MARKER: Bytes = Bytes::from_static(b"\0quorate/migrate");
/// Pages grow up to these: etcd counts all remaining keys for each.
const PAGE_BYTES: usize = 8 << 20;
const PAGE_KEYS_MAX: i64 = 16_384;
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

    /// Makes a call that does no harm when it is repeated.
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
                    "{} was compacted while it was read. Run this again: what is copied stays.",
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
    page: std::vec::IntoIter<KeyValue>,
    rest: Option<pb::RangeRequest>,
}

impl Scan {
    pub fn at(revision: i64) -> Self {
        let rest = pb::RangeRequest {
            key: ALL,
            range_end: ALL,
            limit: 16,
            revision,
            ..Default::default()
        };
        Self {
            page: Vec::new().into_iter(),
            rest: Some(rest),
        }
    }

    pub async fn next(&mut self, store: &mut Store) -> Result<Option<KeyValue>, Failure> {
        loop {
            if let Some(kv) = self.page.find(|kv| kv.key != MARKER) {
                return Ok(Some(kv));
            }
            let Some(request) = self.rest.take() else {
                return Ok(None);
            };
            let page = store.range(request.clone()).await?;
            let bytes: usize = page
                .kvs
                .iter()
                .map(|kv| kv.key.len() + kv.value.len())
                .sum();
            let limit = if bytes < PAGE_BYTES {
                request.limit * 2
            } else {
                request.limit / 2
            };
            self.rest = page
                .kvs
                .last()
                .filter(|_| page.more)
                .map(|last| pb::RangeRequest {
                    key: [&last.key[..], &[0]].concat().into(),
                    limit: limit.clamp(1, PAGE_KEYS_MAX),
                    ..request
                });
            self.page = page.kvs.into_iter();
        }
    }
}
