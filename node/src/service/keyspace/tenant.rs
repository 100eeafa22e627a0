//! Enforces the limits of each keyspace on this member, and reports its metrics.
//!
//! A keyspace has no thread or timer. Its connections share one [`Tenant`], so opening more
//! connections gains nothing.

use super::Scope;
use super::departures::Connections;
use super::rate::{Bucket, WAIT_NS_MAX};
use crate::service::call::{Client, Service};
use crate::service::errors::{self, Status};
use prometheus::IntCounter;
use quorate_base::env::Clock;
use quorate_base::env::locks::Mutex;
use quorate_kv::keyspace::{Keyspace, Keyspaces, ROOT_PREFIX};
use quorate_kv::{Put, Reader, Txn, quota};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// A response counts as one additional request per this many bytes.
const RESPONSE_BYTES_PER_REQUEST: u64 = 64 << 10;
/// The maximum number of throttled requests per keyspace. Further ones are rejected immediately,
/// because a waiting request occupies an admission slot.
const WAITING_MAX: usize = 1024;
/// The approximate memory of one lease. A keyspace may have one lease per this much quota.
const QUOTA_BYTES_PER_LEASE: u64 = 512;
/// A full keyspace still accepts a delete whose start and end keys total at most this size.
const FREE_BOUNDS_BYTES: u64 = 16 << 10;
/// How often a throttled watch stream checks whether its rate limit has changed.
const EVENTS_WAIT_NS_MAX: u64 = 100_000_000;
/// How long a keyspace counts as limited after a limit has affected a request.
const RECENT_NS: u64 = 10_000_000_000;

/// The state of one keyspace on this member.
pub(in crate::service) struct Tenant {
    id: u64,
    clock: Arc<dyn Clock>,
    requests: Mutex<Bucket>,
    written: Mutex<Bucket>,
    /// Counts the bytes that watchers receive, and the history that is read for them.
    watched: Mutex<Bucket>,
    waiting: Semaphore,
    /// The quota cost of the writes that are not applied yet.
    pending_bytes: AtomicU64,
    pub(super) connections: Connections,
    requests_total: IntCounter,
    throttled_total: IntCounter,
    watched_total: IntCounter,
    /// The name of the last limit that delayed or rejected a request, and the monotonic time in ns.
    limited: Mutex<Option<(&'static str, u64)>>,
}

/// The tenants by keyspace name.
pub(in crate::service) type Tenants = Mutex<BTreeMap<Arc<str>, Arc<Tenant>>>;

/// The amounts by which a write may grow the store.
#[derive(Clone, Copy, Default)]
pub(in crate::service) struct Cost<'a> {
    pub quota_bytes: u64,
    pub puts: Puts<'a>,
    /// The size of the deleted ranges' start and end keys, which count as history but not as quota.
    pub bounds_bytes: u64,
    pub leases: u64,
}

/// The puts of a write. For a client of a keyspace, their keys have no prefix yet.
#[derive(Clone, Copy, Default)]
pub(in crate::service) enum Puts<'a> {
    #[default]
    None,
    One(&'a Put),
    Txn(&'a Txn),
}

impl Puts<'_> {
    /// Adds up the sizes of the puts. For a transaction, it takes the larger branch.
    fn sum(self, size: impl Fn(&Put) -> u64) -> u64 {
        match self {
            Self::None => 0,
            Self::One(put) => size(put),
            Self::Txn(txn) => quota::sum_of_puts(txn, &size),
        }
    }
}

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
    /// Waits until the rate limit admits `amount`. A rejection is delayed too, which slows down a
    /// client that retries immediately.
    async fn pace(
        &self,
        bucket: &Mutex<Bucket>,
        amount: u64,
        per_second: u64,
    ) -> Result<(), Status> {
        let wait_ns = bucket
            .lock()
            .take(amount, per_second, self.clock.monotonic_ns());
        if wait_ns == Some(0) {
            return Ok(());
        }

        self.throttled_total.inc();
        self.note_limit("rate");

        let _waiting = self
            .waiting
            .try_acquire()
            .map_err(|_| errors::keyspace_throttled())?;
        let wait = Duration::from_nanos(wait_ns.unwrap_or(WAIT_NS_MAX));
        self.clock.timer(wait).await;
        wait_ns.map(drop).ok_or_else(errors::keyspace_throttled)
    }

    fn reject_as_full(&self) -> Status {
        self.note_limit("quota");
        errors::keyspace_full()
    }

    fn note_limit(&self, limit: &'static str) {
        *self.limited.lock() = Some((limit, self.clock.monotonic_ns()));
    }

    fn recent_limit(&self) -> Option<&'static str> {
        let (limit, at_ns) = (*self.limited.lock())?;
        (self.clock.monotonic_ns().saturating_sub(at_ns) < RECENT_NS).then_some(limit)
    }
}

impl Client {
    /// Returns the scope of a request in `keyspace`. The connection is charged to that keyspace.
    pub(in crate::service) fn scope(&self, keyspace: Option<Arc<Keyspace>>) -> Scope {
        self.identify(keyspace.as_deref());
        let Some(keyspace) = keyspace else {
            return Scope(None);
        };

        // The connection caches its first tenant, which spares later requests the shared lock.
        let tenant = match self.tenant.get() {
            Some(tenant) if tenant.id == keyspace.id => Arc::clone(tenant),
            _ => self.service.tenant(&keyspace),
        };

        // Register the connection once, so that a move or a removal of the keyspace closes it.
        if self.is_metered && self.tenant.set(Arc::clone(&tenant)).is_ok() {
            tenant.connections.add(self);
            self.service.follow_departures();
        }
        Scope(Some((keyspace, tenant)))
    }

    /// Marks a timeout as caused by this connection's keyspace, if that was throttled recently.
    pub(crate) fn attribute_timeout(&self, status: Status) -> Status {
        let is_throttled = |tenant: &Arc<Tenant>| tenant.recent_limit() == Some("rate");
        match status == errors::DEADLINE_EXCEEDED && self.tenant.get().is_some_and(is_throttled) {
            true => errors::keyspace_deadline(),
            false => status,
        }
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
            .is_some_and(|keyspace| keyspace.settings.limits.requests_per_second > 0)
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

    /// Checks a write against the keyspace's quota, its share of the cluster, and its write rate.
    /// Root's writes to a keyspace are limited only by its share. The caller must keep the
    /// [`Pending`] until the write is applied. `None` also admits the write, but reserves nothing.
    pub(in crate::service) async fn admit_write(
        &self,
        service: &Service,
        cost: Cost<'_>,
    ) -> Result<Option<Pending>, Status> {
        if self.0.is_none() {
            return service.check_shares(cost.puts).map(|()| None);
        }

        let bytes = cost.quota_bytes + cost.bounds_bytes;
        let Some((keyspace, tenant)) = self.0.as_ref().filter(|_| bytes > 0) else {
            return Ok(None);
        };

        let admit = async {
            let mut pending = service.reserve_space(keyspace, tenant, cost)?;
            if pending.is_none() {
                // Catch up and retry: this member may have missed a delete or a quota change.
                service.handle.read_barrier().await?;
                pending = service.reserve_space(keyspace, tenant, cost)?;
            }
            let pending = pending.ok_or_else(|| tenant.reject_as_full())?;

            self.pace_write(bytes).await?;
            Ok(Some(pending))
        };
        Box::pin(admit).await
    }

    /// Applies the keyspace's write rate.
    pub(in crate::service) async fn pace_write(&self, bytes: u64) -> Result<(), Status> {
        let Some((keyspace, tenant)) = &self.0 else {
            return Ok(());
        };
        let per_second = keyspace.settings.limits.write_bytes_per_second;
        tenant.pace(&tenant.written, bytes, per_second).await
    }

    /// Waits until the keyspace's watchers are within their rate limit, or `is_urgent` is true.
    pub(in crate::service) async fn pace_watchers(
        &self,
        service: &Service,
        is_urgent: impl Fn() -> bool,
    ) {
        let Some((keyspace, tenant)) = &self.0 else {
            return;
        };

        // Wait in short steps, because the limit can change and a notice can arrive at any time.
        let remaining_ns = || {
            let per_second = watch_rate(service, keyspace);
            let now_ns = tenant.clock.monotonic_ns();
            tenant.watched.lock().wait_ns(per_second, now_ns)
        };
        while let wait_ns @ 1.. = remaining_ns()
            && !is_urgent()
        {
            tenant.note_limit("rate");
            let wait = Duration::from_nanos(wait_ns.min(EVENTS_WAIT_NS_MAX));
            tenant.clock.timer(wait).await;
        }
    }

    /// Counts bytes that were sent to a watcher, or that were read from the history for one.
    pub(in crate::service) fn charge_watchers(&self, service: &Service, bytes: usize) {
        if let Some((keyspace, tenant)) = &self.0 {
            let per_second = watch_rate(service, keyspace);
            let now_ns = tenant.clock.monotonic_ns();
            tenant.watched_total.inc_by(bytes as u64);
            tenant
                .watched
                .lock()
                .charge(bytes as u64, per_second, now_ns);
        }
    }

    /// Checks the values that a write copies against the keyspace's quota and share. They count
    /// toward the write rate of later requests, so that the rate never rules out a large copy.
    pub(in crate::service) fn admit_copies(
        &self,
        service: &Service,
        bytes: u64,
    ) -> Result<Option<Pending>, Status> {
        let Some((keyspace, tenant)) = &self.0 else {
            return Ok(None);
        };

        let cost = Cost {
            quota_bytes: bytes,
            ..Cost::default()
        };
        let pending = service.reserve_space(keyspace, tenant, cost)?;
        let pending = pending.ok_or_else(|| tenant.reject_as_full())?;

        let per_second = keyspace.settings.limits.write_bytes_per_second;
        let now_ns = tenant.clock.monotonic_ns();
        tenant.written.lock().charge(bytes, per_second, now_ns);
        Ok(Some(pending))
    }

    /// Counts a large response as several requests.
    pub(in crate::service) fn charge_response(&self, bytes: u64, prepaid: Prepaid) {
        let bytes = bytes.saturating_sub(prepaid.0);
        if let Some((keyspace, tenant)) = &self.0
            && bytes >= RESPONSE_BYTES_PER_REQUEST
        {
            let per_second = keyspace.settings.limits.requests_per_second;
            let amount = bytes / RESPONSE_BYTES_PER_REQUEST;
            let now_ns = tenant.clock.monotonic_ns();
            tenant.requests.lock().charge(amount, per_second, now_ns);
        }
    }
}

/// Returns the bytes per second allowed for a keyspace's watchers, under its current limits.
fn watch_rate(service: &Service, keyspace: &Keyspace) -> u64 {
    let table = service.handle.reader().map(|reader| reader.keyspaces());
    let current = table.as_ref().and_then(|table| table.current(keyspace));
    let limits = current.map_or(keyspace.settings.limits, |keyspace| {
        keyspace.settings.limits
    });
    limits
        .requests_per_second
        .saturating_mul(RESPONSE_BYTES_PER_REQUEST)
}

/// Returns by how much less than its cost a write grows a keyspace, because it replaces values.
fn replaced_bytes(reader: &Reader, keyspace: &Keyspace, puts: Puts<'_>) -> u64 {
    let prefix = keyspace.prefix();
    let growth = |put: &Put| {
        let live_bytes = reader.live_bytes(&[&prefix[..], &put.key].concat());
        quota::put_cost(put).saturating_sub(live_bytes)
    };
    puts.sum(quota::put_cost) - puts.sum(growth)
}

impl Service {
    /// Checks the puts of an unconfined caller against the share of each keyspace that they change.
    fn check_shares(&self, puts: Puts<'_>) -> Result<(), Status> {
        let is_stored_key = |put: &Put| put.key.starts_with(ROOT_PREFIX.as_bytes());
        if puts.sum(|put| is_stored_key(put).into()) == 0 {
            return Ok(());
        }

        let reader = self.reader()?;
        let table = reader.keyspaces();

        // Check each keyspace once, with the cost of its puts in the branch where that is highest.
        let checked = RefCell::new(BTreeSet::new());
        let is_rejected = |put: &Put| {
            let keyspace = table.of_key(&put.key);
            let unchecked =
                keyspace.filter(|keyspace| checked.borrow_mut().insert(keyspace.name.clone()));
            unchecked.is_some_and(|keyspace| {
                let is_own = |put: &Put| keyspace.strip(&put.key).is_some();
                let bytes = puts.sum(|put| u64::from(is_own(put)) * quota::put_cost(put));
                !self.is_within_share(&reader, keyspace, bytes)
            })
        };

        match puts.sum(|put| is_rejected(put).into()) {
            0 => Ok(()),
            _ => Err(errors::keyspace_full()),
        }
    }

    /// Reserves space for a write. Returns `None` if it exceeds the keyspace's quota or fair share.
    fn reserve_space(
        &self,
        keyspace: &Keyspace,
        tenant: &Arc<Tenant>,
        cost: Cost<'_>,
    ) -> Result<Option<Pending>, Status> {
        let reader = self.reader()?;

        // Count the write before checking it, so that concurrent writes see each other's cost.
        // If it is rejected, dropping `pending` subtracts it again.
        let bytes = cost.quota_bytes;
        let added_bytes = bytes + tenant.pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        let pending = Pending(Arc::clone(tenant), bytes);

        // Use the current limits, which may have changed since the request arrived. A removed
        // keyspace has none, so its write passes this check.
        let table = reader.keyspaces();
        let Some(keyspace) = table.current(keyspace) else {
            return Ok(Some(pending));
        };

        // The values that a write replaces are subtracted from its cost. A quota of 0 is unlimited.
        let quota_bytes = keyspace.settings.limits.quota_bytes;
        let is_within_quota = quota_bytes == 0 || bytes == 0 || {
            let usage = reader.usage(keyspace);
            let excess_bytes = (usage.bytes + added_bytes).saturating_sub(quota_bytes);
            (excess_bytes == 0 || excess_bytes <= replaced_bytes(&reader, keyspace, cost.puts))
                && (cost.leases == 0
                    || (usage.leases + cost.leases) * QUOTA_BYTES_PER_LEASE <= quota_bytes)
        };

        // A delete with short keys always passes, so that a full keyspace can free space.
        let is_within_share = bytes == 0 && cost.bounds_bytes <= FREE_BOUNDS_BYTES
            || self.is_within_share(&reader, keyspace, added_bytes + cost.bounds_bytes);
        Ok((is_within_quota && is_within_share).then_some(pending))
    }

    /// Returns a keyspace's tenant, and creates it if necessary.
    fn tenant(&self, keyspace: &Keyspace) -> Arc<Tenant> {
        let mut tenants = self.tenants.lock();
        // A request for a removed keyspace must not replace the tenant of its successor.
        if let Some(tenant) = tenants
            .get(&keyspace.name)
            .filter(|tenant| tenant.id >= keyspace.id)
        {
            return Arc::clone(tenant);
        }

        if let Some(table) = self.handle.reader().map(|reader| reader.keyspaces())
            && tenants.len() > 2 * table.all().len()
        {
            self.forget_removed(&mut tenants, &table);
        }

        let metrics = &self.metrics.server;
        let label = [&*keyspace.name];
        let tenant = Arc::new(Tenant {
            id: keyspace.id,
            clock: Arc::clone(&self.clock),
            requests: Mutex::default(),
            written: Mutex::new(Bucket::with_extra(self.config.request_bytes_max as u64)),
            watched: Mutex::default(),
            watched_total: metrics.keyspace_watched_bytes.with_label_values(&label),
            waiting: Semaphore::new(WAITING_MAX),
            pending_bytes: AtomicU64::new(0),
            connections: Connections::default(),
            requests_total: metrics.keyspace_requests.with_label_values(&label),
            throttled_total: metrics.keyspace_throttled.with_label_values(&label),
            limited: Mutex::default(),
        });

        // An earlier tenant of this name belongs to a removed keyspace, so close its connections.
        if let Some(earlier) = tenants.insert(Arc::clone(&keyspace.name), Arc::clone(&tenant)) {
            earlier.connections.dismiss();
        }
        tenant
    }

    /// Drops the tenants and counters of removed keyspaces, and closes their connections.
    pub(super) fn forget_removed(
        &self,
        tenants: &mut BTreeMap<Arc<str>, Arc<Tenant>>,
        table: &Keyspaces,
    ) {
        let metrics = &self.metrics.server;
        for (name, tenant) in
            tenants.extract_if(.., |name, tenant| table.has_removed(name, tenant.id))
        {
            tenant.connections.dismiss();

            let counters = [
                &metrics.keyspace_requests,
                &metrics.keyspace_throttled,
                &metrics.keyspace_watched_bytes,
            ];
            // Removal cannot fail, because the metric series were created with the tenant.
            counters
                .iter()
                .for_each(|counter| _ = counter.remove_label_values(&[&*name]));
        }
    }

    /// Returns each recently limited keyspace, with the limit that it hit: `quota` or `rate`.
    pub(in crate::service) fn limited_keyspaces(&self) -> Vec<(String, &'static str)> {
        let tenants = self.tenants.lock();
        let limited = tenants.iter().filter_map(|(name, tenant)| {
            let limit = tenant.recent_limit()?;
            Some((name.to_string(), limit))
        });
        limited.collect()
    }

    /// Sets the gauges of every keyspace, and ends the series of removed ones.
    pub(in crate::service) fn update_keyspace_metrics(&self, reader: &Reader) {
        let metrics = &self.metrics.server;
        let table = reader.keyspaces();
        self.forget_removed(&mut self.tenants.lock(), &table);
        let watchers = self.hub.lock().watchers_by_keyspace();

        // Resetting a gauge removes all its series, including those of removed keyspaces.
        let gauges = [
            &metrics.keyspace_bytes,
            &metrics.keyspace_keys,
            &metrics.keyspace_quota_bytes,
            &metrics.keyspace_watchers,
            &metrics.keyspace_leases,
            &metrics.keyspace_stored_bytes,
            &metrics.keyspace_share_bytes,
        ];
        gauges.iter().for_each(|gauge| gauge.reset());

        for keyspace in table.all() {
            // Creating the tenant exports the keyspace's counters with the value 0.
            self.tenant(keyspace);

            let usage = reader.usage(keyspace);
            let watchers = watchers.get(&keyspace.id).copied().unwrap_or(0);
            let quota_bytes = keyspace.settings.limits.quota_bytes;
            let share = self.share(reader, keyspace);
            let values = [
                usage.bytes,
                usage.keys,
                quota_bytes,
                watchers,
                usage.leases,
                share.used.stored_bytes,
                share.allowed.stored_bytes,
            ];
            for (gauge, value) in gauges.iter().zip(values) {
                let value = i64::try_from(value).unwrap_or(i64::MAX);
                gauge.with_label_values(&[&*keyspace.name]).set(value);
            }
        }
    }
}
