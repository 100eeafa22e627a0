//! etcd's KV service. It validates a request, then reads or proposes it, and returns the response.
//!
//! Clients see only the first failure, so the order of the checks matters. The checks that all
//! calls share come first, then the quota, then the request's fields, and finally the checks of the
//! member and the state machine.

use super::call::{Call, Client, Service};
use super::copies::propose_copies;
use super::errors::{self, Code, Status};
use super::keyspace::{Cost, Pending, Prepaid, Puts, Scope};
use super::permissions::Request;
use super::response::{Room, SHORT};
use super::timers::{Phase, Stopwatch, Timed};
use bytes::Bytes;
use futures_util::future::Either;
use quorate_kv::keyspace::KeyspaceOp;
use quorate_kv::{
    Compact, DeleteRange, DeleteRangeResult, Interval, Op, Put, PutResult, RangeRequest,
    RangeResult, Response, Revision, Txn, TxnOp, TxnOpResult, TxnResult, Weight, quota, validate,
};
use quorate_member::MemberStatus;
use std::sync::Arc;
use std::time::Duration;

/// How often a physical compaction is polled until it is done.
const COMPACTION_INTERVAL: Duration = Duration::from_millis(20);

/// `etcdctl endpoint health` reads this key, and tolerates only "permission denied". A partition
/// that does not own the key therefore returns that error instead of a redirect.
const HEALTH_KEY: &str = "health";

impl Call<'_> {
    /// Reads a key range, and converts the result with `convert`. For a large range, `convert` runs
    /// on a blocking thread, so that it does not delay other requests.
    pub async fn range<T: Send + 'static>(
        self,
        request: RangeRequest,
        convert: impl FnOnce(RangeResult, &MemberStatus) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let entered = self.enter(Request::Range(&request)).await?;
        let mut stopwatch =
            Stopwatch::start(self.client, Phase::Quorum, request.interval.start().clone());
        let result = range(self, &entered.scope, &mut stopwatch, request, convert).await;
        stopwatch.stop(Timed::Range, &result);
        result
    }

    /// Writes one key, like etcd's `Put`. Returns the new store revision with the result.
    pub async fn put(self, put: Put) -> Result<(Revision, PutResult), Status> {
        let entered = self.enter(Request::Put(&put)).await?;
        let mut stopwatch = Stopwatch::start(self.client, Phase::Check, put.key.clone());
        let result = write_put(self, &entered.scope, &mut stopwatch, put).await;
        stopwatch.stop(Timed::Put, &result);
        result
    }

    /// Deletes a key range, like etcd's `DeleteRange`. Returns the store revision with the result.
    pub async fn delete_range(
        self,
        delete: DeleteRange,
    ) -> Result<(Revision, DeleteRangeResult), Status> {
        let entered = self.enter(Request::DeleteRange(&delete)).await?;
        let mut stopwatch =
            Stopwatch::start(self.client, Phase::Check, delete.interval.start().clone());
        let result = write_delete(self, &entered.scope, &mut stopwatch, delete).await;
        stopwatch.stop(Timed::DeleteRange, &result);
        result
    }

    /// Runs a transaction. A read-only transaction does not go through the Raft log.
    pub async fn txn(self, txn: Txn) -> Result<(Revision, TxnResult), Status> {
        let entered = self.enter(Request::Txn(&txn)).await?;
        let service = &self.client.service;
        let mut stopwatch = Stopwatch::start(self.client, Phase::Check, first_key(&txn));
        count_ops(service, &txn);

        let (kind, result) = if txn.is_read_only() {
            let result = read_txn(self, &entered.scope, &mut stopwatch, txn).await;
            (Timed::ReadonlyTxn, result)
        } else {
            let result = write_txn(self, &entered.scope, &mut stopwatch, txn).await;
            (Timed::Txn, result)
        };

        stopwatch.stop(kind, &result);
        result
    }

    /// Compacts old revisions, and returns the store revision. With `physical`, it waits until this
    /// member has removed them. For a keyspace's client, it only hides them from that keyspace.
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
        let result = propose(self.client, op).await;
        stopwatch.stop(Timed::Compaction, &result);
        result?;

        let mut reader = service.reader()?;
        while physical && !reader.is_compacted_physically(revision) {
            service.clock.timer(COMPACTION_INTERVAL).await;
            // Get the reader again. A snapshot may have replaced the state, or the member may have
            // stopped. In both cases the old state would never be compacted.
            reader = service.reader()?;
        }
        Ok(reader.revision())
    }
}

/// Validates and reads a range for a call that has been admitted.
async fn range<T: Send + 'static>(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut request: RangeRequest,
    convert: impl FnOnce(RangeResult, &MemberStatus) -> T + Send + 'static,
) -> Result<T, Status> {
    let client = call.client;
    let service = &call.client.service;
    service.metrics.server.range_ops.inc();
    validate::range(&request)?;

    // Detect a health probe before the key gets its keyspace's prefix.
    let is_probe = matches!(&request.interval, Interval::Key(key) if key == HEALTH_KEY);
    let is_foreign_probe = is_probe && scope.check_owned(&request.interval).is_err();
    scope.inbound(&mut request);

    // If another partition owns the probe's key, deny it after the barrier, because health checks
    // take that error as proof of a quorum. Other reads are authorized against the state they read.
    service.before_read(request.serializable).await?;
    if is_foreign_probe {
        return Err(errors::PERMISSION_DENIED);
    }
    let reader = client.reader(Request::Range(&request))?;
    let member = service.handle.status();

    // One key is read inline, unless its response may have to wait for memory or for a rate limit.
    let is_one_key = matches!(request.interval, Interval::Key(_));
    if is_one_key && !client.unsent.is_used_up() && !scope.has_request_rate() {
        stopwatch.enter(Phase::Read);
        let result = scope
            .as_of(reader.keyspace())
            .outbound(reader.range(&request)?)?;
        if let Some(found) = result.kvs.first() {
            let weight = Weight {
                keys: 1,
                bytes: (found.key.len() + found.value.len()) as u64,
                ..SHORT
            };
            client.count_response(&found.key, false, weight);
        }
        return Ok(convert(result, &member));
    }

    let unread = reader.begin_range(&request)?;
    let convert = move |result| match result {
        TxnOpResult::Range(result) => Ok(convert(result, &member)),
        other => Err(mismatch(&other)),
    };
    Box::pin(call.respond(scope, stopwatch, unread, None, convert)).await?
}

/// Checks the limits and the fields of a put, proposes it, and reads its response.
async fn write_put(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut put: Put,
) -> Result<(Revision, PutResult), Status> {
    let service = &call.client.service;
    count_put(service, &put);

    let quota_bytes = quota::put_cost(&put);
    let cost = Cost {
        quota_bytes,
        puts: Puts::One(&put),
        ..Cost::default()
    };
    let admitted = scope.admit_write(service, cost).await;
    stopwatch.resume_after(scope);
    if admitted.is_err() {
        // If the key belongs to another partition, report that instead of the quota or rate error.
        scope.check_owned(&Interval::Key(put.key.clone()))?;
    }
    let pending = admitted?;
    service.check_quota(quota_bytes).await?;

    validate::put(&put)?;
    scope.inbound(&mut put);

    let mut room = Room::default();
    if put.prev_kv {
        stopwatch.enter(Phase::Room);
        room = call.room_for_write(scope, &put).await?;
    }

    let applied = propose_write(call, scope, stopwatch, Op::Put(put), || pending).await?;
    match read_response(call, scope, stopwatch, applied, room).await? {
        (revision, Response::Put(result)) => Ok((revision, result)),
        (_, other) => Err(mismatch(&other)),
    }
}

/// Checks the rate and the fields of a delete, proposes it, and reads its response.
async fn write_delete(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut delete: DeleteRange,
) -> Result<(Revision, DeleteRangeResult), Status> {
    let service = &call.client.service;
    service.metrics.server.delete_ops.inc();

    // A delete has no quota cost, because it must be possible in a full store.
    let cost = Cost {
        bounds_bytes: quota::bounds_bytes(&delete),
        ..Cost::default()
    };
    let admitted = scope.admit_write(service, cost).await;
    stopwatch.resume_after(scope);
    admitted?;

    validate::delete_range(&delete)?;
    scope.inbound(&mut delete);

    let mut room = Room::default();
    if delete.prev_kv {
        stopwatch.enter(Phase::Room);
        room = call.room_for_write(scope, &delete).await?;
    }

    let applied = propose_write(call, scope, stopwatch, Op::DeleteRange(delete), || None).await?;
    match read_response(call, scope, stopwatch, applied, room).await? {
        (revision, Response::DeleteRange(result)) => Ok((revision, result)),
        (_, other) => Err(mismatch(&other)),
    }
}

/// Checks the limits and the fields of a transaction that may write, proposes it, and reads its
/// response.
async fn write_txn(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut txn: Txn,
) -> Result<(Revision, TxnResult), Status> {
    let service = &call.client.service;
    let quota_bytes = quota::txn_cost(&txn);
    let cost = Cost {
        quota_bytes,
        puts: Puts::Txn(&txn),
        bounds_bytes: quota::txn_bounds_bytes(&txn),
        leases: 0,
    };
    let admitted = scope.admit_write(service, cost).await;
    stopwatch.resume_after(scope);

    // A rejection for lack of space is not final, because the reserve may admit a guarded update.
    let checked = match &admitted {
        Ok(_pending) => service.check_quota(quota_bytes).await,
        Err(rejection) => Err(rejection.clone()),
    };
    let mut reservation = match checked {
        Ok(()) => None,
        Err(rejection) => Box::pin(service.use_reserve(scope, &txn, rejection)).await?,
    };
    if admitted.is_err() {
        // The keyspace has rejected the update before it applied its write rate.
        Box::pin(scope.pace_write(quota_bytes)).await?;
    }

    validate::txn(&txn, service.config.max_txn_ops)?;
    scope.inbound(&mut txn);

    // Limit the scans before the proposal, because every member performs them when it applies it.
    let scanned = service
        .handle
        .reader()
        .map(|reader| scope.confine(reader).check_scans(&txn));
    let scanned = scanned.transpose()?.unwrap_or_default();
    scope.admit_response(scanned.compared_bytes).await?;

    stopwatch.enter(Phase::Room);
    let room = call.room_for_write(scope, &txn).await?;

    // An update that uses the reserve counts as written once it is proposed, even if its client
    // leaves.
    let pending = admitted.unwrap_or_default();
    let on_proposal = || {
        if let Some(reservation) = &mut reservation {
            reservation.note_proposal();
        }
        pending
    };
    let applied = propose_write(call, scope, stopwatch, Op::Txn(txn), on_proposal).await?;
    match read_response(call, scope, stopwatch, applied, room).await? {
        (revision, Response::Txn(result)) => {
            if let Some(reservation) = &mut reservation {
                reservation.note_result(revision, &result);
            }
            Ok((revision, result))
        }
        (_, other) => Err(mismatch(&other)),
    }
}

/// Proposes a write after charging for the values that it copies, and times the quorum wait.
fn propose_write<'a, F: FnOnce() -> Option<Pending>>(
    call: Call<'a>,
    scope: &'a Scope,
    stopwatch: &mut Stopwatch<'_>,
    op: Op,
    on_proposal: F,
) -> impl Future<Output = Result<(Revision, Response), Status>> + use<'a, F> {
    stopwatch.enter(Phase::Quorum);
    call.client.service.report_authors();
    match quorate_kv::copies::count(&op) {
        0 => Either::Left(propose_charged(call.client, op, on_proposal)),
        // Copies are rare, so they must not enlarge the future of every request.
        _ => Either::Right(Box::pin(propose_copies(
            call.client,
            scope,
            op,
            on_proposal,
        ))),
    }
}

/// Completes an applied write's response by reading its key-value pairs from disk, if it has any.
async fn read_response(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    applied: (Revision, Response),
    room: Room,
) -> Result<(Revision, Response), Status> {
    let (revision, unread) = match applied {
        (revision, Response::Unread(unread)) => (revision, *unread),
        complete => return Ok(complete),
    };

    // The write has been applied, so an error from here on must not look like a rejection.
    let response = call.respond(scope, stopwatch, unread, Some(room), Response::of_write);
    let response = Box::pin(response).await.map_err(|cause| {
        let why = cause.message.trim_start_matches("quorate: ");
        let text = format!("quorate: the write was applied at revision {revision}, but {why}");
        Status::new(Code::Unavailable, text)
    })?;
    Ok((revision, response))
}

/// Validates and runs a read-only transaction. Unless it is serializable, this member first catches
/// up with the leader.
async fn read_txn(
    call: Call<'_>,
    scope: &Scope,
    stopwatch: &mut Stopwatch<'_>,
    mut txn: Txn,
) -> Result<(Revision, TxnResult), Status> {
    let client = call.client;
    let service = &call.client.service;
    validate::txn(&txn, service.config.max_txn_ops)?;
    scope.inbound(&mut txn);

    stopwatch.enter(Phase::Quorum);
    service.before_read(txn.is_serializable()).await?;

    stopwatch.enter(Phase::Read);
    let reader = client.reader(Request::Txn(&txn))?;
    let scanned = reader.check_scans(&txn)?;
    scope.charge_response(scanned.compared_bytes, Prepaid::default());

    // If the transaction scans much, its compares run on a blocking thread. Outside a keyspace,
    // only the number of keys decides, because `compared_bytes` is 0 there.
    let is_short = scanned.keys <= SHORT.keys && scanned.compared_bytes <= SHORT.bytes;
    let begin = move || Ok(reader.begin_txn(&txn)?);
    let (revision, unread) = if is_short {
        begin()
    } else {
        client.offload(begin).await
    }?;

    match Box::pin(call.respond(scope, stopwatch, unread, None, |result| result)).await? {
        TxnOpResult::Txn(result) => Ok((revision, result)),
        other => Err(mismatch(&other)),
    }
}

pub(super) fn propose(
    client: &Client,
    op: Op,
) -> impl Future<Output = Result<(Revision, Response), Status>> {
    propose_charged(client, op, || None)
}

/// Proposes a change. `on_proposal` runs just before the member receives that change. It
/// returns the charge to the keyspace's quota, which the member keeps for as long as the proposal.
pub(super) async fn propose_charged(
    client: &Client,
    op: Op,
    on_proposal: impl FnOnce() -> Option<Pending>,
) -> Result<(Revision, Response), Status> {
    let service = &client.service;
    // The state may fill up while the write waits for the window, so check its growth afterward.
    let (held, proposed) = client.enter_window(&op).await?;
    service.check_growth(&op)?;

    // The member keeps the window's reservation with the proposal, even if the client leaves.
    let credentials = client.credentials.clone();
    let kept = Box::new((held, on_proposal()));
    let applied = service
        .handle
        .propose_as(client.author(), credentials, op, Some(kept))
        .await?;

    service.adjust_window(proposed);
    service.note_applied_write();
    Ok((applied.revision, applied.result?))
}

impl Service {
    async fn before_read(&self, is_serializable: bool) -> Result<(), Status> {
        if !is_serializable {
            self.handle.read_barrier().await?;
        }
        Ok(())
    }
}

fn first_key(txn: &Txn) -> Bytes {
    let key_of = |op: &TxnOp| match op {
        TxnOp::Range(RangeRequest { interval, .. })
        | TxnOp::DeleteRange(DeleteRange { interval, .. }) => Some(interval.start().clone()),
        TxnOp::Put(put) => Some(put.key.clone()),
        TxnOp::Txn(_) | TxnOp::Empty => None,
    };
    let compared = txn
        .compare
        .first()
        .map(|compare| compare.interval.start().clone());
    compared
        .or_else(|| txn.success.iter().find_map(key_of))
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

/// Returns the internal error for a state machine response that does not match its command, which
/// is a bug.
pub(super) fn mismatch(got: &impl std::fmt::Debug) -> Status {
    let text = format!("quorate: unexpected response from the state machine: {got:?}");
    Status::new(Code::Internal, text)
}
