//! etcd's Lock and Election services.
//!
//! Contenders queue as keys under one prefix, and the oldest key holds the lock. The implementation
//! uses only ordinary client calls and the same keys as etcd's client libraries, so both kinds of
//! contender share one queue.

use super::budget::Held;
use super::call::{Call, Client, Service, Terms};
use super::errors::{self, Code, Status};
use super::watch::stream::WatchStream;
use super::watch::types::{Watch, WatchPayload};
use bytes::Bytes;
use quorate_base::env::within;
use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Interval, KeyValue, LeaseId, Put,
    RangeRequest, Revision, SortOrder, SortTarget, Txn, TxnOp, TxnOpResult,
};
use quorate_member::Phase;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::oneshot;

/// The TTL in seconds of the lease that is granted to a caller without one. It is not renewed.
const DEFAULT_TTL: i64 = 60;
/// How often a withdrawal is tried. After that, the key stays until its lease ends.
const WITHDRAWALS_MAX: usize = 30;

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

/// The store revision and the caller's key, once that key holds the lock.
type Turn = Result<(Revision, Claim), Status>;

/// One `Lock` or `Campaign` call. It runs as a task, so that it can leave the queue after its
/// caller has gone. Otherwise its key would become the holder without anyone knowing.
struct Contender {
    client: Client,
    terms: Terms,
    name: Bytes,
    value: Bytes,
    claim: Claim,
    _held: Held,
}

impl Contender {
    /// Joins the queue, waits for the lock, and sends the outcome to `caller`. If the wait fails or
    /// the caller leaves, it withdraws the key. If the key holds the lock by then, it stays, and a
    /// withdrawal that finds this in time reports success.
    async fn run(mut self, mut caller: oneshot::Sender<Turn>) {
        let waiter = self.client.unbudgeted().outliving_token();
        let call = waiter.call(self.terms);

        let error = match self.join().await {
            // After a definite failure, this call has added no key that it would have to withdraw.
            Err(error) if error.code != Code::Unavailable || error == errors::NO_LEADER => {
                return drop(caller.send(Err(error)));
            }
            Err(unknown_outcome) => unknown_outcome,
            Ok((joined_revision, is_new)) => tokio::select! {
                biased;
                turn = call.await_turn(&self.name, &self.claim) => match turn {
                    Ok(revision) => {
                        let revision = if is_new { revision } else { joined_revision };
                        return drop(caller.send(Ok((revision, self.claim))));
                    }
                    Err(error) => error,
                },
                // On a member that is cut off, the call stays, because its key could not be
                // withdrawn.
                why = waiter.service.departs() => why,
                () = caller.closed() => Status::new(Code::Cancelled, ""),
            },
        };

        // Respond after the withdrawal if possible, so that it cannot hit the caller's next
        // attempt.
        let service = &waiter.service;
        let timeout = Duration::from_millis(service.config.election_ms);
        let mut withdrawal = pin!(self.withdraw(&waiter));
        let withdrawn = within(&*service.clock, timeout, withdrawal.as_mut()).await;
        let is_pending = withdrawn.is_none();
        drop(caller.send(withdrawn.flatten().ok_or(error)));
        if is_pending {
            withdrawal.await;
        }
    }

    /// Puts the key into the queue. Returns the store revision, and whether the key is new.
    async fn join(&mut self) -> Result<(Revision, bool), Status> {
        let call = self.client.call(self.terms);
        let put = self.claim.put(self.value.clone());
        let (joined_revision, result) = call.txn(self.claim.if_current(put)).await?;
        self.claim.revision = joined_revision;

        // If the key exists already, for example after a retry, it keeps its place in the queue.
        if let [TxnOpResult::Range(found)] = &result.responses[..]
            && let [existing] = &found.kvs[..]
        {
            self.claim.revision = existing.create_revision;
            if existing.value != self.value {
                call.proclaim(&self.claim, self.value.clone()).await?;
            }
        }
        Ok((joined_revision, result.succeeded))
    }

    /// Removes the key from the queue. If it turns out to hold the lock, it is returned instead.
    async fn withdraw(&self, waiter: &Client) -> Option<(Revision, Claim)> {
        let service = &waiter.service;
        for _ in 0..WITHDRAWALS_MAX {
            let error = match self.try_to_withdraw(waiter.call(Terms::default())).await {
                Ok(held) => return held,
                Err(error) => error,
            };

            let is_transient = matches!(error.code, Code::Unavailable | Code::ResourceExhausted);
            if !is_transient || service.member().phase != Phase::Joined {
                break;
            }
            let pause = Duration::from_millis(service.config.election_ms);
            service.clock.timer(pause).await;
        }
        None
    }

    /// Makes one attempt to withdraw. Returns the claim if its key holds the lock, and so stays.
    async fn try_to_withdraw(&self, call: Call<'_>) -> Result<Option<(Revision, Claim)>, Status> {
        let mut claim = self.claim.clone();
        // The outcome of the join is unknown, so find out whether the key exists.
        if claim.revision == Revision(0) {
            let key = RangeRequest::new(Interval::Key(claim.key.clone()));
            let Some(own) = call.range(key, |mut found, _| found.kvs.pop()).await? else {
                return Ok(None);
            };
            claim.revision = own.create_revision;
        }

        // The compare succeeds if no older key is queued. The transaction then deletes nothing.
        let (_, result) = call.txn(claim.withdrawal(&self.name)).await?;
        if !result.succeeded {
            return Ok(None);
        }
        let revision = call.await_turn(&self.name, &claim).await?;
        Ok(Some((revision, claim)))
    }
}

impl Service {
    /// Waits until no `Lock` or `Campaign` call is left, and their withdrawals have ended.
    pub(crate) async fn contenders_have_left(&self) {
        self.contenders.close();
        self.contenders.wait().await;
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
        let _held = self.client.admit_stream(false)?;
        let lease = if lease == LeaseId(0) {
            self.grant(lease, DEFAULT_TTL).await?.1
        } else {
            lease
        };

        let suffix = key_suffix(lease);
        let contender = Contender {
            _held,
            client: self.client.clone(),
            terms: self.terms,
            name: Bytes::copy_from_slice(name),
            value,
            claim: Claim {
                key: Bytes::from([name, suffix.as_bytes()].concat()),
                revision: Revision(0),
                lease,
            },
        };

        let (caller, turn) = oneshot::channel();
        let contenders = &self.client.service.contenders;
        contenders.spawn(contender.run(caller));
        turn.await.unwrap_or(Err(errors::STOPPED))
    }

    /// Waits until the key of `claim` is the oldest in the queue, and returns the store revision.
    /// Fails if that key has been deleted.
    async fn await_turn(self, name: &[u8], claim: &Claim) -> Result<Revision, Status> {
        // This reads our own key, followed by its predecessor if there is one.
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
                stream
                    .create(deletion_watch(kv.key, found.revision))
                    .await?;
            }
            next_change(&stream).await?;
        }
    }

    /// Waits until the lock or election key of `claim` has been deleted.
    pub(crate) async fn await_loss(self, claim: &Claim) -> Result<(), Status> {
        let client = self.client.unbudgeted();
        let key = Interval::Key(claim.key.clone());
        let call = client.call(self.terms);

        loop {
            let found = call
                .range(RangeRequest::new(key.clone()), |found, _| found)
                .await?;
            if found
                .kvs
                .first()
                .is_none_or(|kv| kv.create_revision != claim.revision)
            {
                return Ok(());
            }

            // The watch may also end with a compaction, so only the next read decides.
            let stream = call.watch()?;
            let watch = deletion_watch(claim.key.clone(), found.revision);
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
                let stream = observer.call(self.terms).watch()?;
                let start = Revision(after.0 + 1);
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

            // This is the first call, or the watch has seen a deletion or a compaction.
            watched = match self.leader(name).await? {
                // The leader is unchanged, but the watch was compacted, so resume from `revision`.
                (revision, Some(kv)) if Some(&kv) == last => {
                    Some((Interval::Key(kv.key), revision))
                }
                (revision, Some(kv)) => return Ok((revision, kv)),
                // There is no leader, so the next key in the queue becomes one.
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
                    let put = events.first().filter(|shared| !shared.event.is_deletion());
                    return Ok(put.map(|shared| shared.event.kv.clone()));
                }
            }
        }
    }
}

/// Returns what follows the name in a contender's key: a slash, and the lease ID in signed
/// hexadecimal.
pub(super) fn key_suffix(lease: LeaseId) -> String {
    let sign = if lease.0 < 0 { "-" } else { "" };
    format!("/{sign}{:x}", lease.0.unsigned_abs())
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
fn deletion_watch(key: Bytes, after: Revision) -> Watch {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_has_the_sign_of_its_lease_id() {
        assert_eq!(key_suffix(LeaseId(26)), "/1a");
        assert_eq!(key_suffix(LeaseId(-26)), "/-1a");
    }
}
