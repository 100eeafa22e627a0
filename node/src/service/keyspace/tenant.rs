//! Enforces the limits of each keyspace on this member, and reports its metrics.
//!
//! A keyspace has no thread or timer. Its connections share one [`Tenant`], so opening more
//! connections gains nothing.

use super::Scope;
use super::departures::Connections;
use super::rate::{Bucket, WAIT_NS_MAX};
use crate::service::call::{Client, LONG_ANSWERS_MAX, Service};
use crate::service::errors::{self, Status};
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_base::env::locks::Mutex;
use quorate_kv::keyspace::{Keyspace, Keyspaces};
use quorate_kv::{Interval, Op, Put, RangeRequest, Reader, Txn, TxnOp, Weight};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// A response counts as one more request for each of these.
const RESPONSE_BYTES_PER_REQUEST: u64 = 64 << 10;
/// More requests of one keyspace do not wait to be rejected, because they occupy admission slots.
const WAITING_MAX: usize = 1024;
/// For this long after a limit has affected a request, the console shows that.
const RECENT_NS: u64 = 10_000_000_000;

/// The state of one keyspace on this member.
pub(in crate::service) struct Tenant {
    id: u64,
    clock: Arc<dyn Clock>,
    requests: Mutex<Bucket>,
    written: Mutex<Bucket>,
    waiting: Semaphore,
    /// The quota cost of the writes that are not applied yet.
    pending_bytes: AtomicU64,
    /// The bytes that its connections hold of each memory budget.
    held: [Arc<AtomicUsize>; 4],
    pub(in crate::service) long_answers: Arc<Semaphore>,
    pub(super) connections: Connections,
    requests_total: IntCounter,
    throttled_total: IntCounter,
    /// The last limit that has delayed or rejected a request, and the monotonic time of that.
    limited: Mutex<Option<(&'static str, u64)>>,
}

/// The tenants by keyspace name.
pub(in crate::service) type Tenants = Mutex<BTreeMap<Arc<str>, Arc<Tenant>>>;

/// Counts a write toward the quota until it is applied.
pub(in crate::service) struct Pending(Arc<Tenant>, u64);

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.pending_bytes.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// The bytes of a response that were counted toward the request rate before it was built.
#[derive(Clone, Copy, Default)]
pub(in crate::service) struct Prepaid(u64);

impl Tenant {
    /// Waits for the turn of a request. A rejection is delayed too, which slows down a client that
    /// retries immediately.
    async fn pace(
        &self,
        bucket: &Mutex<Bucket>,
        amount: u64,
        per_second: u64,
    ) -> Result<(), Status> {
        let turn = bucket
            .lock()
            .take(amount, per_second, self.clock.monotonic_ns());
        if turn == Some(0) {
            return Ok(());
        }
        self.throttled_total.inc();
        self.note_limit("rate");
        let _waiting = self
            .waiting
            .try_acquire()
            .map_err(|_| errors::keyspace_throttled())?;
        let wait = Duration::from_nanos(turn.unwrap_or(WAIT_NS_MAX));
        self.clock.timer(wait).await;
        turn.map(drop).ok_or_else(errors::keyspace_throttled)
    }

    fn note_limit(&self, limit: &'static str) {
        *self.limited.lock() = Some((limit, self.clock.monotonic_ns()));
    }
}

impl Client {
    /// Returns the scope of a request. From now on, this connection uses the memory and the threads
    /// of the keyspace. A connection that carries the tokens of several uses those of the first.
    pub(in crate::service) fn scope(&self, keyspace: Option<Arc<Keyspace>>) -> Scope {
        let Some(keyspace) = keyspace else {
            return Scope(None);
        };
        let tenant = match self.tenant.get() {
            Some(tenant) if tenant.id == keyspace.id => Arc::clone(tenant),
            _ => self.service.tenant(&keyspace),
        };
        if self.is_metered && self.tenant.set(Arc::clone(&tenant)).is_ok() {
            tenant.connections.add(self);
            self.service.follow_departures();
            let shares = [&self.received, &self.unsent, &self.watching, &self.events];
            for (share, held) in shares.into_iter().zip(&tenant.held) {
                share.join(held);
            }
        }
        Scope(Some((keyspace, tenant)))
    }
}

impl Scope {
    /// Counts a request, and applies the request rate.
    pub(in crate::service) async fn admit_request(&self) -> Result<(), Status> {
        let Some((keyspace, tenant)) = &self.0 else {
            return Ok(());
        };
        tenant.requests_total.inc();
        let per_second = keyspace.settings.limits.requests_per_second;
        Box::pin(tenant.pace(&tenant.requests, 1, per_second)).await
    }

    pub(in crate::service) fn has_request_rate(&self) -> bool {
        self.keyspace()
            .is_some_and(|it| it.settings.limits.requests_per_second > 0)
    }

    /// Applies the request rate to a response of about this size, before it is built. Concurrent
    /// large reads would otherwise all pass before the first of them is counted.
    pub(in crate::service) async fn admit_response(&self, bytes: u64) -> Result<Prepaid, Status> {
        let amount = bytes / RESPONSE_BYTES_PER_REQUEST;
        if let Some((keyspace, tenant)) = self.0.as_ref().filter(|_| amount > 0) {
            let per_second = keyspace.settings.limits.requests_per_second;
            Box::pin(tenant.pace(&tenant.requests, amount, per_second)).await?;
        }
        Ok(Prepaid(amount * RESPONSE_BYTES_PER_REQUEST))
    }

    /// Applies the quota and the write rate to a write that may add `cost_bytes`.
    pub(in crate::service) async fn admit_write(
        &self,
        service: &Service,
        cost_bytes: u64,
    ) -> Result<Option<Pending>, Status> {
        let Some((keyspace, tenant)) = self.0.as_ref().filter(|_| cost_bytes > 0) else {
            return Ok(None);
        };
        let admit = async {
            let mut pending = reserve_quota(&*service.reader()?, keyspace, tenant, cost_bytes);
            if pending.is_none() {
                // This member may not have applied a delete or a new quota yet.
                service.handle.read_barrier().await?;
                pending = reserve_quota(&*service.reader()?, keyspace, tenant, cost_bytes);
            }
            let Some(pending) = pending else {
                tenant.note_limit("quota");
                return Err(errors::keyspace_full());
            };
            let per_second = keyspace.settings.limits.write_bytes_per_second;
            tenant.pace(&tenant.written, cost_bytes, per_second).await?;
            Ok(Some(pending))
        };
        Box::pin(admit).await
    }

    /// Counts the stored values that a translated write copies with `ignore_value`. A small request
    /// could otherwise add megabytes of history.
    pub(in crate::service) fn charge_copies(&self, service: &Service, op: &Op) {
        if let Some((keyspace, tenant)) = &self.0
            && let Some(reader) = service.handle.reader()
        {
            let bytes = match op {
                Op::Put(put) => copied_by_put(&reader, put),
                Op::Txn(txn) => copied_by_txn(&reader, txn),
                _ => 0,
            };
            let per_second = keyspace.settings.limits.write_bytes_per_second;
            tenant
                .written
                .lock()
                .charge(bytes, per_second, tenant.clock.monotonic_ns());
        }
    }

    /// Counts a large response as several requests.
    pub(in crate::service) fn charge_response(&self, bytes: u64, prepaid: Prepaid) {
        let bytes = bytes.saturating_sub(prepaid.0);
        if let Some((keyspace, tenant)) = &self.0
            && bytes >= RESPONSE_BYTES_PER_REQUEST
        {
            let per_second = keyspace.settings.limits.requests_per_second;
            let (amount, now_ns) = (
                bytes / RESPONSE_BYTES_PER_REQUEST,
                tenant.clock.monotonic_ns(),
            );
            tenant.requests.lock().charge(amount, per_second, now_ns);
        }
    }
}

fn copied_by_put(reader: &Reader, put: &Put) -> u64 {
    if !put.ignore_value {
        return 0;
    }
    let current = RangeRequest::new(Interval::Key(put.key.clone()));
    reader.weigh(&current, Weight::MAX).bytes
}

fn copied_by_txn(reader: &Reader, txn: &Txn) -> u64 {
    let copied = |op: &TxnOp| match op {
        TxnOp::Put(put) => copied_by_put(reader, put),
        TxnOp::Txn(nested) => copied_by_txn(reader, nested),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => 0,
    };
    let branch = |ops: &[TxnOp]| ops.iter().map(copied).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

fn reserve_quota(
    reader: &Reader,
    keyspace: &Keyspace,
    tenant: &Arc<Tenant>,
    cost_bytes: u64,
) -> Option<Pending> {
    let others = tenant
        .pending_bytes
        .fetch_add(cost_bytes, Ordering::Relaxed);
    let pending = Pending(Arc::clone(tenant), cost_bytes);
    let table = reader.keyspaces();
    let quota_bytes = table
        .current(keyspace)
        .map_or(0, |it| it.settings.limits.quota_bytes);
    let fits =
        quota_bytes == 0 || reader.usage(keyspace).bytes + others + cost_bytes <= quota_bytes;
    fits.then_some(pending)
}

impl Service {
    fn tenant(&self, keyspace: &Keyspace) -> Arc<Tenant> {
        let mut tenants = self.tenants.lock();
        if let Some(tenant) = tenants
            .get(&keyspace.name)
            .filter(|it| it.id >= keyspace.id)
        {
            return Arc::clone(tenant);
        }
        if let Some(table) = self.handle.reader().map(|reader| reader.keyspaces())
            && tenants.len() > 2 * table.all().len()
        {
            self.forget_removed(&mut tenants, &table);
        }
        let (metrics, label) = (&self.metrics.server, [&*keyspace.name]);
        let tenant = Arc::new(Tenant {
            id: keyspace.id,
            clock: Arc::clone(&self.clock),
            requests: Mutex::default(),
            written: Mutex::default(),
            waiting: Semaphore::new(WAITING_MAX),
            pending_bytes: AtomicU64::new(0),
            held: Default::default(),
            long_answers: Arc::new(Semaphore::new(LONG_ANSWERS_MAX)),
            connections: Connections::default(),
            requests_total: metrics.keyspace_requests.with_label_values(&label),
            throttled_total: metrics.keyspace_throttled.with_label_values(&label),
            limited: Mutex::default(),
        });
        if let Some(earlier) = tenants.insert(Arc::clone(&keyspace.name), Arc::clone(&tenant)) {
            earlier.connections.dismiss();
        }
        tenant
    }

    pub(super) fn forget_removed(
        &self,
        tenants: &mut BTreeMap<Arc<str>, Arc<Tenant>>,
        table: &Keyspaces,
    ) {
        let metrics = &self.metrics.server;
        for (name, tenant) in tenants.extract_if(.., |name, it| table.has_removed(name, it.id)) {
            tenant.connections.dismiss();
            // Both series exist, because they were created with the tenant.
            let _ = metrics.keyspace_requests.remove_label_values(&[&*name]);
            let _ = metrics.keyspace_throttled.remove_label_values(&[&*name]);
        }
    }

    /// Returns each keyspace that a limit has recently affected, with `quota` or `rate`.
    pub(in crate::service) fn limited_keyspaces(&self) -> Vec<(String, &'static str)> {
        let (now_ns, tenants) = (self.clock.monotonic_ns(), self.tenants.lock());
        Vec::from_iter(tenants.iter().filter_map(|(name, tenant)| {
            let (limit, at_ns) = (*tenant.limited.lock())?;
            (now_ns < at_ns + RECENT_NS).then(|| (name.to_string(), limit))
        }))
    }

    /// Sets the gauges of every keyspace, and ends the series of removed ones.
    pub(in crate::service) fn update_keyspace_metrics(&self, reader: &Reader) {
        let (metrics, table) = (&self.metrics.server, reader.keyspaces());
        self.forget_removed(&mut self.tenants.lock(), &table);
        let watchers = self.hub.lock().watchers_by_keyspace();
        let gauges = [
            &metrics.keyspace_bytes,
            &metrics.keyspace_keys,
            &metrics.keyspace_quota_bytes,
            &metrics.keyspace_watchers,
        ];
        gauges.iter().for_each(|gauge| gauge.reset());
        for keyspace in table.all() {
            // This starts its counters at 0.
            self.tenant(keyspace);
            let usage = reader.usage(keyspace);
            let watchers = watchers.get(&keyspace.id).copied().unwrap_or(0);
            let quota_bytes = keyspace.settings.limits.quota_bytes;
            for (gauge, value) in
                gauges
                    .iter()
                    .zip([usage.bytes, usage.keys, quota_bytes, watchers])
            {
                let value = i64::try_from(value).unwrap_or(i64::MAX);
                gauge.with_label_values(&[&*keyspace.name]).set(value);
            }
        }
    }
}
