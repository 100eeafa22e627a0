//! etcd's KV service. It validates a request, then reads or proposes it, and returns the response.
//!
//! Clients see only the first failure, so the order of the checks matters. The checks that all
//! calls share come first, then the quota, then the request's fields, and finally the checks of the
//! member and the state machine.

use super::budget::{Held, SMALL_BYTES};
use super::call::{Call, Client, Service};
use super::errors::{self, Code, Status};
use super::keyspace::{Prepaid, Scope};
use super::maintenance::Shortage;
use super::permissions::Request;
use super::timers::{Phase, Stopwatch, Timed};
use bytes::Bytes;
use quorate_kv::keyspace::KeyspaceOp;
use quorate_kv::{
    Alarm, AlarmKind, Compact, DeleteRange, DeleteRangeResult, Interval, Op, Put, PutResult,
    RangeRequest, RangeResult, Reader, Reads, Response, Revision, Txn, TxnOp, TxnResult, Weight,
    quota, validate,
};
use quorate_member::MemberStatus;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// An answer that takes more is made away from the threads that serve, so that it does not delay
/// the requests of others.
const SHORT: Weight = Weight {
    keys: 512,
    bytes: 256 << 10,
};

/// How often a physical compaction is looked at until it is done.
const COMPACTION_INTERVAL: Duration = Duration::from_millis(20);

impl Call<'_> {
    /// Reads an interval and makes something of it, where that delays nobody: a long answer is
    /// encoded away from the threads that serve.
    pub async fn range<T: Send + 'static>(
        self,
        request: RangeRequest,
        make: impl FnOnce(RangeResult, &MemberStatus) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let entered = self.enter(Request::Range(&request)).await?;
        let mut stopwatch =
            Stopwatch::start(self.client, Phase::Quorum, request.interval.start().clone());
        let answer = range(self.client, &entered.scope, &mut stopwatch, request, make).await;
        stopwatch.stop(Timed::Range, &answer);
        answer
    }

    /// Writes one key, like etcd's `Put`. Returns the new store revision with the result.
    pub async fn put(self, put: Put) -> Result<(Revision, PutResult), Status> {
        let entered = self.enter(Request::Put(&put)).await?;
        let mut stopwatch = Stopwatch::start(self.client, Phase::Check, put.key.clone());
        let answer = write_put(self.client, &entered.scope, &mut stopwatch, put).await;
        stopwatch.stop(Timed::Put, &answer);
        answer
    }

    /// Deletes a key range, like etcd's `DeleteRange`. Returns the store revision with the result.
    pub async fn delete_range(
        self,
        delete: DeleteRange,
    ) -> Result<(Revision, DeleteRangeResult), Status> {
        let entered = self.enter(Request::DeleteRange(&delete)).await?;
        let mut stopwatch =
            Stopwatch::start(self.client, Phase::Check, delete.interval.start().clone());
        let answer = write_delete(self.client, &entered.scope, &mut stopwatch, delete).await;
        stopwatch.stop(Timed::DeleteRange, &answer);
        answer
    }

    /// Runs a transaction: without the log when it only reads.
    pub async fn txn(self, txn: Txn) -> Result<(Revision, TxnResult), Status> {
        let entered = self.enter(Request::Txn(&txn)).await?;
        let service = &self.client.service;
        let mut stopwatch = Stopwatch::start(self.client, Phase::Check, first_key(&txn));
        count_ops(service, &txn);
        let (kind, answer) = if txn.is_read_only() {
            (
                Timed::ReadonlyTxn,
                read_txn(self.client, &entered.scope, &mut stopwatch, txn).await,
            )
        } else {
            (
                Timed::Txn,
                write_txn(self.client, &entered.scope, &mut stopwatch, txn).await,
            )
        };
        stopwatch.stop(kind, &answer);
        answer
    }

    /// Forgets old revisions; with `physical` it also waits until this member has done it. Returns
    /// the store's revision. For the client of a keyspace, it only hides them from that keyspace.
    pub async fn compact(self, compact: Compact) -> Result<Revision, Status> {
        let entered = self.enter(Request::Compact).await?;
        let service = &self.client.service;
        let Compact { revision, physical } = compact;
        let stopwatch = Stopwatch::start(self.client, Phase::Quorum, Bytes::new());
        let (op, physical) = match entered.scope.keyspace() {
            None => (Op::Compact(compact), physical),
            Some(keyspace) => {
                let name = Arc::clone(&keyspace.name);
                (Op::Keyspace(KeyspaceOp::Compact { name, revision }), false)
            }
        };
        let answer = propose(self.client, op).await;
        stopwatch.stop(Timed::Compaction, &answer);
        answer?;
        let mut reader = service.reader()?;
        while physical && !reader.is_compacted_physically(revision) {
            service.clock.timer(COMPACTION_INTERVAL).await;
            // Another one after a snapshot was installed, and none any more when the member has
            // ended: nobody works on the state behind the old one.
            reader = service.reader()?;
        }
        Ok(reader.revision())
    }
}

async fn range<T: Send + 'static>(
    client: &Client,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut request: RangeRequest,
    make: impl FnOnce(RangeResult, &MemberStatus) -> T + Send + 'static,
) -> Result<T, Status> {
    let service = &client.service;
    service.metrics.server.range_ops.inc();
    validate::range(&request)?;
    scope.inbound(&mut request);
    service.before_read(request.serializable).await?;
    let reader = client.reader(Request::Range(&request))?;
    let member = service.handle.status();
    let is_one_key = matches!(request.interval, Interval::Key(_));
    if is_one_key && !client.unsent.is_used_up() && !scope.has_request_rate() {
        stopwatch.enter(Phase::Read);
        return Ok(make(scope.outbound(reader.range(&request)?)?, &member));
    }
    stopwatch.enter(Phase::Room);
    let room = room(client, scope, &reader, &request).await?;
    stopwatch.enter(Phase::Read);
    let (scope, prepaid) = (scope.clone(), room.prepaid);
    let work = move || {
        let result = scope.outbound_prepaid(reader.range(&request)?, prepaid)?;
        Ok(make(result, &member))
    };
    answer(client, room, work).await
}

async fn write_put(
    client: &Client,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut put: Put,
) -> Result<(Revision, PutResult), Status> {
    let service = &client.service;
    count_put(service, &put);
    let admitted = scope.admit_write(service, quota::put_cost(&put)).await;
    if admitted.is_err() {
        // A full partition must not hide that the key belongs to another one.
        scope.check_owned(&Interval::Key(put.key.clone()))?;
    }
    let _pending = admitted?;
    service.check_quota(quota::put_cost(&put)).await?;
    validate::put(&put)?;
    scope.inbound(&mut put);
    let (_held, prepaid) = if put.prev_kv {
        stopwatch.enter(Phase::Room);
        room_for_write(client, scope, &put).await?
    } else {
        (None, Prepaid::default())
    };
    stopwatch.enter(Phase::Quorum);
    let op = Op::Put(put);
    scope.charge_copies(service, &op);
    match propose(client, op).await? {
        (revision, Response::Put(result)) => {
            Ok((revision, scope.outbound_prepaid(result, prepaid)?))
        }
        (_, other) => Err(mismatch(&other)),
    }
}

async fn write_delete(
    client: &Client,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut delete: DeleteRange,
) -> Result<(Revision, DeleteRangeResult), Status> {
    let service = &client.service;
    service.metrics.server.delete_ops.inc();
    validate::delete_range(&delete)?;
    scope.inbound(&mut delete);
    let (_held, prepaid) = if delete.prev_kv {
        stopwatch.enter(Phase::Room);
        room_for_write(client, scope, &delete).await?
    } else {
        (None, Prepaid::default())
    };
    stopwatch.enter(Phase::Quorum);
    match propose(client, Op::DeleteRange(delete)).await? {
        (revision, Response::DeleteRange(result)) => {
            Ok((revision, scope.outbound_prepaid(result, prepaid)?))
        }
        (_, other) => Err(mismatch(&other)),
    }
}

async fn write_txn(
    client: &Client,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut txn: Txn,
) -> Result<(Revision, TxnResult), Status> {
    let service = &client.service;
    let cost_bytes = quota::txn_cost(&txn);
    let _pending = scope.admit_write(service, cost_bytes).await?;
    service.check_quota(cost_bytes).await?;
    validate::txn(&txn, service.config.max_txn_ops)?;
    scope.inbound(&mut txn);
    if let Some(reader) = service.handle.reader() {
        reader.check_scans(&txn)?;
    }
    stopwatch.enter(Phase::Room);
    let (_held, prepaid) = room_for_write(client, scope, &txn).await?;
    stopwatch.enter(Phase::Quorum);
    let op = Op::Txn(txn);
    scope.charge_copies(service, &op);
    match propose(client, op).await? {
        (revision, Response::Txn(result)) => {
            Ok((revision, scope.outbound_prepaid(result, prepaid)?))
        }
        (_, other) => Err(mismatch(&other)),
    }
}

async fn read_txn(
    client: &Client,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut txn: Txn,
) -> Result<(Revision, TxnResult), Status> {
    let service = &client.service;
    validate::txn(&txn, service.config.max_txn_ops)?;
    scope.inbound(&mut txn);
    stopwatch.enter(Phase::Quorum);
    service.before_read(txn.is_serializable()).await?;
    stopwatch.enter(Phase::Room);
    let reader = client.reader(Request::Txn(&txn))?;
    let scanned = reader.check_scans(&txn)?;
    let mut room = room(client, scope, &reader, &txn).await?;
    room.is_short &= scanned <= SHORT.keys;
    stopwatch.enter(Phase::Read);
    let prepaid = room.prepaid;
    let (revision, result) = answer(client, room, move || Ok(reader.txn(&txn)?)).await?;
    Ok((revision, scope.outbound_prepaid(result, prepaid)?))
}

struct Room {
    is_short: bool,
    /// `None` for what is counted once it is there, which is soon enough for one short answer.
    held: Option<Held>,
    prepaid: Prepaid,
}

/// Waits until the answer to a read may be made.
async fn room(
    client: &Client,
    scope: &Scope,
    reader: &Arc<Reader>,
    reads: &impl Reads,
) -> Result<Room, Status> {
    let weight = weigh(client, reader, reads).await?;
    let prepaid = scope.admit_response(weight.bytes).await?;
    let is_short = weight.is_within(SHORT);
    let held = if is_short && !client.unsent.is_used_up() {
        None
    } else {
        reserve(client, weight.bytes).await?
    };
    Ok(Room {
        is_short,
        held,
        prepaid,
    })
}

/// Waits until a write may be proposed whose answer has keys in it. Many such answers are made at
/// once, and not by us, so each is counted before.
async fn room_for_write(
    client: &Client,
    scope: &Scope,
    reads: &impl Reads,
) -> Result<(Option<Held>, Prepaid), Status> {
    let Some(reader) = client.service.handle.reader() else {
        return Ok((None, Prepaid::default()));
    };
    let bytes = weigh(client, &reader, reads).await?.bytes;
    let prepaid = scope.admit_response(bytes).await?;
    Ok((reserve(client, bytes).await?, prepaid))
}

async fn weigh(
    client: &Client,
    reader: &Arc<Reader>,
    reads: &impl Reads,
) -> Result<Weight, Status> {
    let weight = reader.weigh(reads, SHORT);
    if weight.is_within(SHORT) {
        return Ok(weight);
    }
    let (reader, reads) = (Arc::clone(reader), reads.clone());
    let whole = move || Ok(reader.weigh(&reads, Weight::MAX));
    client.offload(whole).await
}

/// Reserves memory for a response of this size. A small one needs none.
pub(super) async fn reserve(client: &Client, bytes: u64) -> Result<Option<Held>, Status> {
    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    if bytes <= SMALL_BYTES {
        return Ok(None);
    }
    // While it is made, it is there twice: as values and as bytes for the wire.
    let held = client.unsent.wait(bytes.saturating_mul(2)).await;
    held.map(Some).ok_or(errors::TOO_MANY_REQUESTS)
}

async fn answer<T: Send + 'static>(
    client: &Client,
    room: Room,
    make: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if room.is_short {
        return make();
    }
    let counted = move || Ok((make()?, room.held));
    // The room is kept until the answer is here, and then counted by what it has become.
    let (answer, _held) = client.offload(counted).await?;
    Ok(answer)
}

pub(super) async fn propose(client: &Client, op: Op) -> Result<(Revision, Response), Status> {
    let handle = &client.service.handle;
    let applied = handle
        .propose_as(client.author(), client.credentials.clone(), op)
        .await?;
    Ok((applied.revision, applied.result?))
}

impl Service {
    async fn before_read(&self, is_serializable: bool) -> Result<(), Status> {
        if !is_serializable {
            self.handle.read_barrier().await?;
        } else {
            self.awake().await;
        }
        Ok(())
    }

    /// Refuses what would take the history to its quota, or what adds to a disk that is nearly
    /// full.
    pub(super) async fn check_quota(&self, cost_bytes: u64) -> Result<(), Status> {
        let Some(shortage) = self.shortage_for(cost_bytes) else {
            return Ok(());
        };
        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member: self.member().member_id,
        };
        if self.config.quota_alarm
            && matches!(shortage, Shortage::Quota { .. })
            && !self.alarms().contains(&alarm)
        {
            // Should this fail, the next refusal raises it.
            let _ = Box::pin(self.handle.propose(Op::Alarm {
                alarm,
                raised: true,
            }))
            .await;
        }
        self.refused_bytes.fetch_min(cost_bytes, Ordering::Relaxed);
        Err(errors::NO_SPACE)
    }

    /// Why writes are refused: until one would fit that was as small as the smallest refused.
    pub(super) fn shortage(&self) -> Option<Shortage> {
        let refused_bytes = self.refused_bytes.load(Ordering::Relaxed);
        let smallest = if refused_bytes == u64::MAX {
            1
        } else {
            refused_bytes
        };
        let shortage = self.shortage_for(smallest);
        if shortage.is_none() {
            self.refused_bytes.store(u64::MAX, Ordering::Relaxed);
        }
        shortage
    }

    pub(super) fn shortage_for(&self, cost_bytes: u64) -> Option<Shortage> {
        let volume = self.handle.volume();
        if cost_bytes > 0 && volume.is_short() {
            let space = volume.space();
            return Some(Shortage::Disk {
                free_bytes: space.free_bytes,
                total_bytes: space.total_bytes,
            });
        }
        let quota_bytes = self.settings.quota_backend_bytes()?;
        let sizes = self.handle.reader()?.sizes();
        let refused = quota::check(cost_bytes, sizes, quota_bytes).is_err();
        refused.then_some(Shortage::Quota {
            in_use_bytes: sizes.in_use,
            quota_bytes,
        })
    }
}

fn first_key(txn: &Txn) -> Bytes {
    let of_op = |op: &TxnOp| match op {
        TxnOp::Range(RangeRequest { interval, .. })
        | TxnOp::DeleteRange(DeleteRange { interval, .. }) => Some(interval.start().clone()),
        TxnOp::Put(put) => Some(put.key.clone()),
        TxnOp::Txn(_) | TxnOp::Empty => None,
    };
    let compared = txn.compare.first().map(|it| it.interval.start().clone());
    compared
        .or_else(|| txn.success.iter().find_map(of_op))
        .unwrap_or_default()
}

fn count_put(service: &Service, put: &Put) {
    let metrics = &service.metrics.server;
    metrics.put_ops.inc();
    metrics
        .put_bytes
        .add((put.key.len() + put.value.len()) as i64);
}

fn count_ops(service: &Service, txn: &Txn) {
    let metrics = &service.metrics.server;
    if txn.success.len() + txn.failure.len() > 1 {
        metrics.txn_ops.inc();
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Range(_) => metrics.range_ops.inc(),
            TxnOp::Put(put) => count_put(service, put),
            TxnOp::DeleteRange(_) => metrics.delete_ops.inc(),
            TxnOp::Txn(_) | TxnOp::Empty => {}
        }
    }
}

/// The state machine answers each kind of command with its own kind of response; anything else is
/// a defect, and the client learns that something happened.
pub(super) fn mismatch(got: &impl std::fmt::Debug) -> Status {
    Status::new(
        Code::Internal,
        format!("quorate: unexpected response from the state machine: {got:?}"),
    )
}
