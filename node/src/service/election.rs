//! etcd's Lock and Election services.
//!
//! Contenders queue as keys under one prefix, and the oldest key holds the lock. The implementation
//! uses only ordinary client calls and the same keys as etcd's client libraries, so both kinds of
//! contender share one queue.

use super::call::Call;
use super::errors::{Code, Status};
use super::watch::stream::WatchStream;
use super::watch::types::{Watch, WatchPayload};
use bytes::Bytes;
use futures_util::FutureExt;
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Interval, KeyValue, LeaseId, Put,
    RangeRequest, Revision, SortOrder, SortTarget, Txn, TxnOp, TxnOpResult,
};

/// The TTL in seconds of the lease that is granted to a caller without one. It is not renewed.
const DEFAULT_TTL: i64 = 60;

/// A place in the queue of a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The key that holds the place. Deleting it leaves the queue.
    pub key: Bytes,
    /// The key's create revision. It is higher for each new holder, so it is a fencing token.
    pub revision: Revision,
    /// The lease that the key is attached to. The place is lost when it expires.
    pub lease: LeaseId,
}

/// A guard that leaves the queue if the caller stops waiting.
struct Waiting<'a>(Option<(Call<'a>, Txn)>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some((call, withdrawal)) = self.0.take() {
            // One poll is enough to propose the withdrawal, and its result is not awaited. If it
            // fails, the key is deleted when its lease expires.
            call.txn(withdrawal).now_or_never();
        }
    }
}

impl Call<'_> {
    /// Waits until `lease` holds the lock or leads the election `name`. For a lock, `value` is
    /// empty. Returns the store revision and the caller's key.
    pub async fn campaign(
        self,
        name: &[u8],
        lease: LeaseId,
        value: Bytes,
    ) -> Result<(Revision, Claim), Status> {
        let lease = if lease == LeaseId(0) {
            self.grant(lease, DEFAULT_TTL).await?.1
        } else {
            lease
        };
        let sign = if lease.0 < 0 { "-" } else { "" };
        let suffix = format!("/{sign}{:x}", lease.0.unsigned_abs());
        let key = Bytes::from([name, suffix.as_bytes()].concat());
        let mut claim = Claim {
            key,
            revision: Revision(0),
            lease,
        };
        let (joined, result) = self.txn(claim.if_current(claim.put(value.clone()))).await?;
        claim.revision = joined;
        if let [TxnOpResult::Range(found)] = &result.responses[..]
            && let [earlier] = &found.kvs[..]
        {
            claim.revision = earlier.create_revision;
            if earlier.value != value {
                self.proclaim(&claim, value).await?;
            }
        }
        let waiter = self.client.unbudgeted().outliving_token();
        let call = waiter.call(self.terms);
        let mut waiting = Waiting(Some((call, claim.withdrawal(name))));
        let revision = call.await_turn(name, &claim).await?;
        waiting.0 = None;
        Ok((if result.succeeded { revision } else { joined }, claim))
    }

    async fn await_turn(self, name: &[u8], claim: &Claim) -> Result<Revision, Status> {
        let newest = RangeRequest {
            limit: 2,
            keys_only: true,
            max_create_revision: claim.revision,
            ..by_creation(name, SortOrder::Descend)
        };
        loop {
            let found = self.range(newest.clone(), |found, _| found).await?;
            if found.kvs.first().is_none_or(|own| own.key != claim.key) {
                return Err(Status::new(Code::Unknown, "mutex: session is expired"));
            }
            if found.kvs.len() == 1 {
                return Ok(found.revision);
            }
            // Watch only our own key and its predecessor, so that a release wakes a single waiter.
            let stream = self.watch()?;
            for kv in found.kvs {
                stream.create(deletion(kv.key, found.revision)).await?;
            }
            next_change(&stream).await?;
        }
    }

    /// Waits until the lock or election key of `claim` has been deleted.
    pub(crate) async fn await_loss(self, claim: &Claim) -> Result<(), Status> {
        let (client, key) = (self.client.unbudgeted(), Interval::Key(claim.key.clone()));
        let call = client.call(self.terms);
        loop {
            let found = call
                .range(RangeRequest::new(key.clone()), |found, _| found)
                .await?;
            if found
                .kvs
                .first()
                .is_none_or(|it| it.create_revision != claim.revision)
            {
                return Ok(());
            }
            let stream = call.watch()?;
            let watch = deletion(claim.key.clone(), found.revision);
            stream.create(watch).await?;
            next_change(&stream).await?;
        }
    }

    /// Releases a lock.
    pub async fn unlock(self, key: Bytes) -> Result<Revision, Status> {
        Ok(self.delete_range(delete(key)).await?.0)
    }

    /// Changes the value of an election key, like etcd's `Proclaim`. Fails if the key was lost.
    pub async fn proclaim(self, claim: &Claim, value: Bytes) -> Result<Revision, Status> {
        let not_leader = || Status::new(Code::Unknown, "election: not leader");
        let (revision, result) = self.txn(claim.if_current(claim.put(value))).await?;
        result.succeeded.then_some(revision).ok_or_else(not_leader)
    }

    /// Deletes an election key, like etcd's `Resign`, if it still belongs to `claim`.
    pub async fn resign(self, claim: &Claim) -> Result<Revision, Status> {
        let delete = TxnOp::DeleteRange(delete(claim.key.clone()));
        Ok(self.txn(claim.if_current(delete)).await?.0)
    }

    /// Returns the store revision and the key of the election's leader, if there is one.
    pub async fn leader(self, name: &[u8]) -> Result<(Revision, Option<KeyValue>), Status> {
        let oldest = by_creation(name, SortOrder::Ascend);
        self.range(oldest, |mut found, _| (found.revision, found.kvs.pop()))
            .await
    }

    /// Waits for the next change after `last`: a new value of that leader, or a new leader.
    pub async fn observe(
        self,
        name: &[u8],
        last: Option<&KeyValue>,
    ) -> Result<(Revision, KeyValue), Status> {
        let mut watched = last.map(|kv| (Interval::Key(kv.key.clone()), kv.mod_revision));
        let observer = self.client.clone().outliving_token();
        loop {
            if let Some((interval, after)) = watched {
                let (stream, start) = (observer.call(self.terms).watch()?, Revision(after.0 + 1));
                stream
                    .create(Watch {
                        start,
                        ..Watch::new(interval)
                    })
                    .await?;
                if let Some(kv) = next_change(&stream).await? {
                    return Ok((kv.mod_revision, kv));
                }
            }
            watched = match self.leader(name).await? {
                // The leader is unchanged, but the watch was compacted, so resume from `revision`.
                (revision, Some(kv)) if Some(&kv) == last => {
                    Some((Interval::Key(kv.key), revision))
                }
                (revision, Some(kv)) => return Ok((revision, kv)),
                (revision, None) => Some((queue(name), revision)),
            };
        }
    }
}

impl Claim {
    fn put(&self, value: Bytes) -> TxnOp {
        TxnOp::Put(Put {
            key: self.key.clone(),
            value,
            lease: self.lease,
            ..Put::default()
        })
    }

    /// Returns a transaction that deletes this waiter's key unless it holds the lock. The caller
    /// may have retried on another member, and acquired the lock there.
    fn withdrawal(&self, name: &[u8]) -> Txn {
        let leave = self.if_current(TxnOp::DeleteRange(delete(self.key.clone())));
        Txn {
            compare: vec![Compare {
                interval: queue(name),
                target: CompareTarget::Create(Revision(self.revision.0 - 1)),
                result: CompareResult::Greater,
            }],
            success: Vec::new(),
            failure: vec![TxnOp::Txn(leave)],
        }
    }

    /// Returns a transaction that runs `op` if this claim's key still exists, or else reads it.
    fn if_current(&self, op: TxnOp) -> Txn {
        let interval = Interval::Key(self.key.clone());
        Txn {
            failure: vec![TxnOp::Range(RangeRequest::new(interval.clone()))],
            compare: vec![Compare {
                interval,
                target: CompareTarget::Create(self.revision),
                result: CompareResult::Equal,
            }],
            success: vec![op],
        }
    }
}

/// Waits for the first event. Returns the pair of a put, or `None` for a deletion or a compaction.
async fn next_change(stream: &WatchStream) -> Result<Option<KeyValue>, Status> {
    loop {
        for response in stream.next().await? {
            match response.news {
                WatchPayload::Created | WatchPayload::Progress => {}
                WatchPayload::Rejected(reason) => return Err(Status::new(Code::Unknown, reason)),
                WatchPayload::Canceled | WatchPayload::Compacted(_) => return Ok(None),
                WatchPayload::Events { events, .. } => {
                    let put = events.first().filter(|it| !it.event.is_deletion());
                    return Ok(put.map(|it| it.event.kv.clone()));
                }
            }
        }
    }
}

fn queue(name: &[u8]) -> Interval {
    Interval::prefix([name, b"/"].concat().into())
}

fn by_creation(name: &[u8], sort_order: SortOrder) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_order,
        sort_target: SortTarget::Create,
        ..RangeRequest::new(queue(name))
    }
}

/// Returns a watch that reports only a deletion of `key` after this revision.
fn deletion(key: Bytes, after: Revision) -> Watch {
    Watch {
        start: Revision(after.0 + 1),
        no_put: true,
        ..Watch::new(Interval::Key(key))
    }
}

fn delete(key: Bytes) -> DeleteRange {
    DeleteRange {
        interval: Interval::Key(key),
        prev_kv: false,
    }
}
