//! Compares two sets of keys, and applies the differences in batched transactions.
//!
//! Every write is conditional on the key's modification revision, so a concurrent change is never
//! overwritten. `diff`, `revert`, `edit`, `import` and `sync` share this code.

use std::cmp::Ordering;
use std::collections::VecDeque;

use quorate_api::client::{self as api, KeyRange, Kind};
use quorate_api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_api::etcdserverpb::request_op::Request;
use quorate_api::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use quorate_api::mvccpb::KeyValue;
use quorate_backup::Scratch;
use tonic::codegen::Bytes;

use crate::client::Client;
use crate::failure::Failure;
use crate::input::described;
use crate::input::past::When;
use crate::output::shown;

/// The keys per page when a restored backup is scanned. It is local, so small pages cost little.
const ARCHIVE_PAGE_KEYS: i64 = 32;
/// The most keys and bytes in one transaction. Both are well below the server's default limits.
pub const BATCH_KEYS: usize = 100;
pub const BATCH_BYTES: usize = 512 << 10;

/// A stream of keys in ascending order.
pub trait Source {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure>;
}

enum Store {
    Cluster(Client, Box<api::Scan>),
    /// A backup archive that was restored locally at a single revision.
    Archive {
        scratch: Box<Scratch>,
        page: VecDeque<KeyValue>,
        /// The first key of the next page, or `None` after the last page.
        next: Option<Bytes>,
    },
}

/// The keys of a range at one time, in a cluster or in an archive.
pub struct Scan {
    store: Store,
    range: KeyRange,
    /// The revision that is read. It is 0 for several partitions, as each has its own revisions.
    pub revision: i64,
    pub count: i64,
}

impl Scan {
    pub async fn new(client: &Client, range: &KeyRange, when: When) -> Result<Self, Failure> {
        let mut scan = Box::new(when.scan(client, range).await?);
        let count = scan.count().await;
        let count = count.map_err(client.explain(&described(range)))?;
        Ok(Self {
            revision: match scan.partitions() {
                [(_, only)] => *only,
                _ => 0,
            },
            store: Store::Cluster(client.clone(), scan),
            range: range.clone(),
            count,
        })
    }

    /// Scans an archive that was restored to `revision`.
    pub fn of_archive(
        mut scratch: Scratch,
        range: &KeyRange,
        revision: i64,
    ) -> Result<Self, Failure> {
        let page = VecDeque::new();
        let next = Some(range.key.clone());
        Ok(Self {
            count: scratch
                .range(range.key.clone(), range.range_end.clone(), 1)?
                .count,
            store: Store::Archive {
                scratch: Box::new(scratch),
                page,
                next,
            },
            range: range.clone(),
            revision,
        })
    }

    /// Starts again at the first key, at the same revision.
    pub fn rewind(&mut self) {
        match &mut self.store {
            Store::Cluster(_, scan) => scan.rewind(),
            Store::Archive { page, next, .. } => {
                *page = VecDeque::new();
                *next = Some(self.range.key.clone());
            }
        }
    }

    pub fn archive(&mut self) -> Option<&mut Scratch> {
        match &mut self.store {
            Store::Archive { scratch, .. } => Some(scratch),
            Store::Cluster(..) => None,
        }
    }
}

impl<S: Source> Source for &mut S {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        S::next(self).await
    }
}

impl Source for Scan {
    async fn next(&mut self) -> Result<Option<KeyValue>, Failure> {
        match &mut self.store {
            Store::Cluster(client, scan) => {
                let next = scan.next().await;
                next.map_err(|error| client.explain(&described(&self.range))(error))
            }
            Store::Archive {
                scratch,
                page,
                next,
            } => {
                if let Some(key) = next.take_if(|_| page.is_empty()) {
                    let read =
                        scratch.range(key, self.range.range_end.clone(), ARCHIVE_PAGE_KEYS)?;
                    let last = read.kvs.last().filter(|_| read.more);
                    *next = last.map(|last| [&last.key[..], &[0]].concat().into());
                    *page = read.kvs.into();
                }
                Ok(page.pop_front())
            }
        }
    }
}

/// Reads one key at `revision`. Revision 0 means the latest one.
pub async fn read(client: &Client, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Failure> {
    let range = KeyRange::one(key);
    let mut request = range.request();
    request.revision = revision;
    let found = client.api.range(request).await;
    Ok(found.map_err(client.explain(&described(&range)))?.kvs.pop())
}

/// A key whose value differs between two sources, or that only one of them has.
#[derive(Clone, Debug)]
pub struct Change {
    pub key: Bytes,
    pub before: Option<KeyValue>,
    pub after: Option<KeyValue>,
}

impl Change {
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

    /// Returns whether the change frees space in a quota.
    fn shrinks(&self) -> bool {
        let len = |kv: &Option<KeyValue>| kv.as_ref().map(|it| it.value.len());
        len(&self.after) < len(&self.before)
    }

    pub fn bytes(&self) -> usize {
        2 * self.key.len() + self.after.as_ref().map_or(0, |kv| kv.value.len())
    }

    fn compare(&self) -> Compare {
        let seen = self.before.as_ref().map_or(0, |kv| kv.mod_revision);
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
    let mut old = before.next().await?;
    let mut new = after.next().await?;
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

/// Returns the changes that turn `before` into `after`, in key order.
pub async fn between(before: impl Source, after: impl Source) -> Result<Vec<Change>, Failure> {
    let mut all = Vec::new();
    let keep = |change| {
        all.push(change);
        Ok(())
    };
    compare(before, after, keep).await?;
    Ok(all)
}

/// Returns a transaction that applies all changes, or none if any key was modified after it was
/// read.
pub fn transaction(changes: &[Change]) -> TxnRequest {
    TxnRequest {
        compare: changes.iter().map(Change::compare).collect(),
        success: changes.iter().map(Change::op).collect(),
        failure: Vec::new(),
    }
}

/// Runs the [`transaction`] of changes in one partition, and returns whether it applied them.
pub async fn try_apply(client: &Client, changes: &[Change]) -> Result<bool, Failure> {
    let Some(first) = changes.first() else {
        return Ok(true);
    };
    let response = client.api.txn(transaction(changes)).await;
    let what = format!("key {}", shown(&first.key));
    Ok(response.map_err(client.explain(&what))?.succeeded)
}

/// Applies changes in as few transactions as possible. Those that free space come first, so that
/// the keys never take more than they do before or after. `applied` gets each batch's size.
pub async fn apply(
    client: &Client,
    changes: &[Change],
    applied: impl Fn(u64),
) -> Result<(), Failure> {
    let router = client.router().await?;
    let mut changes = changes.to_vec();
    changes.sort_by_key(|change| (router.owner(&change.key), !change.shrinks()));
    let mut done = 0;
    let mut keys_max = BATCH_KEYS;
    while let Some(first) = changes.get(done) {
        let mut bytes = 0;
        let fits = changes[done..].iter().take(keys_max).take_while(|change| {
            bytes += change.bytes();
            bytes <= BATCH_BYTES && router.owner(&change.key) == router.owner(&first.key)
        });
        let batch = &changes[done..done + fits.count().max(1)];
        let so_far = format!("{done} of {} changes were applied", changes.len());
        let what = format!("key {}", shown(&first.key));
        match client.api.txn(transaction(batch)).await {
            // Each put needs some free space, even if it only replaces a value.
            Err(error) if error.kind() == Kind::NoSpace && batch.len() > 1 => {
                keys_max = batch.len() / 2;
            }
            Err(error) => return Err(client.explain(&what)(error).and(&so_far)),
            Ok(response) if !response.succeeded => {
                return Err(Failure::refused(format!(
                    "another client changed {what} or a later key in its batch. {so_far}.\n\
                     Run the command again to apply the rest."
                )));
            }
            Ok(_) => {
                done += batch.len();
                applied(batch.len() as u64);
            }
        }
    }
    Ok(())
}
