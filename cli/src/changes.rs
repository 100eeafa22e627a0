//! Compares two sets of keys, and applies the differences in batched transactions.
//!
//! Every write is conditional on the key's modification revision, so a concurrent change is never
//! overwritten. `diff`, `revert`, `edit`, `import` and `sync` share this code.

use std::cmp::Ordering;
use std::collections::VecDeque;

use quorate_api::client as api;
use quorate_api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use quorate_api::mvccpb::KeyValue;
use quorate_backup::Scratch;
use tonic::codegen::Bytes;

use crate::client::Client;
use crate::failure::Failure;
use crate::input::Interval;
use crate::output::shown;

const PAGE_KEYS: i64 = 1_000;
/// The limits of one transaction. They are well below the members' default limits.
pub const BATCH_KEYS: usize = 100;
pub const BATCH_BYTES: usize = 512 << 10;

/// A stream of keys in ascending order.
pub trait Source {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure>;
}

/// Where a scan reads its pages.
enum Store {
    Cluster(Client),
    /// A restored archive, which has only one revision.
    Archive(Scratch),
}

/// Reads a key range page by page, all at one revision, so that it need not fit in memory.
pub struct Scan {
    store: Store,
    what: String,
    /// The request for the next page, or `None` after the last page.
    request: Option<RangeRequest>,
    first_request: RangeRequest,
    page: VecDeque<KeyValue>,
    pub revision: i64,
    pub count: i64,
}

impl Scan {
    /// Starts a scan of the cluster at `revision`. Revision 0 means the latest one.
    pub async fn new(client: &Client, interval: &Interval, revision: i64) -> Result<Self, Failure> {
        Self::start(Store::Cluster(client.clone()), interval, revision).await
    }

    /// Scans an archive that was restored to `revision`.
    pub async fn of_archive(
        scratch: Scratch,
        interval: &Interval,
        revision: i64,
    ) -> Result<Self, Failure> {
        Self::start(Store::Archive(scratch), interval, revision).await
    }

    async fn start(store: Store, interval: &Interval, revision: i64) -> Result<Self, Failure> {
        let request = RangeRequest {
            key: interval.key.clone().into(),
            range_end: interval.range_end.clone().into(),
            limit: PAGE_KEYS,
            revision,
            ..RangeRequest::default()
        };
        let mut scan = Self {
            store,
            what: interval.shown(),
            request: None,
            first_request: request.clone(),
            page: VecDeque::new(),
            revision,
            count: 0,
        };
        scan.count = scan.fetch(request).await?;
        Ok(scan)
    }

    /// Starts again at the first key, at the same revision.
    pub fn rewind(&mut self) {
        let revision = self.revision;
        self.request = Some(RangeRequest {
            revision,
            ..self.first_request.clone()
        });
        self.page.clear();
    }

    /// Returns the restored archive, if the scan reads one.
    pub fn archive(&mut self) -> Option<&mut Scratch> {
        match &mut self.store {
            Store::Archive(scratch) => Some(scratch),
            Store::Cluster(_) => None,
        }
    }

    /// Loads a page, and returns the number of keys from its start to the end of the range.
    async fn fetch(&mut self, request: RangeRequest) -> Result<i64, Failure> {
        let page = match &mut self.store {
            Store::Cluster(client) => client.again().range(&self.what, request.clone()).await?,
            Store::Archive(scratch) => scratch.range(
                request.key.clone(),
                request.range_end.clone(),
                request.limit,
            )?,
        };
        if self.revision == 0 {
            self.revision = page.header.unwrap_or_default().revision;
        }
        self.request = page
            .kvs
            .last()
            .filter(|_| page.more)
            .map(|last| RangeRequest {
                key: [&last.key[..], &[0]].concat().into(),
                revision: self.revision,
                ..request
            });
        self.page = page.kvs.into();
        Ok(page.count)
    }
}

impl<S: Source> Source for &mut S {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        S::next(self).await
    }
}

impl Source for Scan {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        if let Some(request) = self.request.take_if(|_| self.page.is_empty()) {
            self.fetch(request).await?;
        }
        Ok(self.page.pop_front())
    }
}

/// Reads one key at `revision`. Revision 0 means the latest one.
pub async fn read(client: &Client, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Failure> {
    Scan::new(client, &Interval::one(key), revision)
        .await?
        .next()
        .await
}

/// A key whose value differs between two sources, or that only one of them has.
#[derive(Clone, Debug)]
pub struct Change {
    pub key: Bytes,
    pub before: Option<KeyValue>,
    pub after: Option<KeyValue>,
}

impl Change {
    /// Returns a change that sets `key` to `value`.
    pub fn put(key: Bytes, before: Option<KeyValue>, value: Bytes) -> Self {
        let after = Some(KeyValue {
            value,
            ..KeyValue::default()
        });
        Self { key, before, after }
    }

    /// Returns whether the key has a lease on either side. Such a key should exist only while its
    /// owner is alive, but a copy of it would never expire.
    pub fn has_lease(&self) -> bool {
        self.before
            .iter()
            .chain(&self.after)
            .any(|it| it.lease != 0)
    }

    pub fn kind(&self) -> &'static str {
        match (&self.before, &self.after) {
            (None, _) => "create",
            (_, None) => "delete",
            _ => "change",
        }
    }

    fn bytes(&self) -> usize {
        2 * self.key.len() + self.after.as_ref().map_or(0, |it| it.value.len())
    }

    fn compare(&self) -> Compare {
        let seen = self.before.as_ref().map_or(0, |it| it.mod_revision);
        Compare {
            key: self.key.clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(seen)),
            ..Compare::default()
        }
    }

    fn op(&self) -> RequestOp {
        let key = self.key.clone();
        let request = match &self.after {
            None => Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                ..DeleteRangeRequest::default()
            }),
            Some(after) => Request::RequestPut(PutRequest {
                key,
                value: after.value.clone(),
                ignore_lease: self.before.as_ref().is_some_and(|it| it.lease != 0),
                ..PutRequest::default()
            }),
        };
        RequestOp {
            request: Some(request),
        }
    }
}

/// Calls `take` for each key that differs between the two sources, in key order.
pub async fn compare(
    mut before: impl Source,
    mut after: impl Source,
    mut take: impl FnMut(Change) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (mut old, mut new) = (before.next().await?, after.next().await?);
    loop {
        let (key, order) = match (&old, &new) {
            (None, None) => return Ok(()),
            (Some(old), None) => (old.key.clone(), Ordering::Less),
            (None, Some(new)) => (new.key.clone(), Ordering::Greater),
            (Some(old), Some(new)) => ((&old.key).min(&new.key).clone(), old.key.cmp(&new.key)),
        };
        let mut change = Change {
            key,
            before: None,
            after: None,
        };
        if order.is_le() {
            change.before = std::mem::replace(&mut old, before.next().await?);
        }
        if order.is_ge() {
            change.after = std::mem::replace(&mut new, after.next().await?);
        }
        if change.before.as_ref().map(|it| &it.value) != change.after.as_ref().map(|it| &it.value) {
            take(change)?;
        }
    }
}

/// Applies the changes atomically. If any key was modified after it was read, applies none and
/// returns `false`.
pub async fn try_apply(client: &Client, changes: &[Change]) -> Result<bool, Failure> {
    let Some(first) = changes.first() else {
        return Ok(true);
    };
    let request = TxnRequest {
        compare: changes.iter().map(Change::compare).collect(),
        success: changes.iter().map(Change::op).collect(),
        failure: Vec::new(),
    };
    let call = async |channel| api::kv(channel).txn(request).await;
    let what = format!("key {}", shown(&first.key));
    Ok(client.again().write(&what, call).await?.succeeded)
}

/// Applies changes in order, in as few transactions as possible. `applied` gets each batch's size.
pub async fn apply(
    client: &Client,
    changes: &[Change],
    applied: impl Fn(u64),
) -> Result<(), Failure> {
    let mut done = 0;
    while let Some(first) = changes.get(done) {
        let mut bytes = 0;
        let fits = changes[done..]
            .iter()
            .take(BATCH_KEYS)
            .take_while(|change| {
                bytes += change.bytes();
                bytes <= BATCH_BYTES
            });
        let batch = &changes[done..done + fits.count().max(1)];
        let so_far = format!("{done} of {} changes were applied", changes.len());
        if !try_apply(client, batch)
            .await
            .map_err(|it| it.and(&so_far))?
        {
            return Err(Failure::refused(format!(
                "another client changed key {} or a later key in its batch. {so_far}.\n\
                 Run the command again to apply the rest.",
                shown(&first.key)
            )));
        }
        done += batch.len();
        applied(batch.len() as u64);
    }
    Ok(())
}
