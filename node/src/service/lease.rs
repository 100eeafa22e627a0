//! etcd's Lease service. Any member serves it. `node/member/src/core/leases.rs` tracks expiry.

use super::call::{Call, Service};
use super::errors::{self, Status};
use super::keyspace::Cost;
use super::kv::{mismatch, propose, propose_charged};
use super::permissions::Request;
use super::response::reserve;
use super::timers::{Phase, Stopwatch, Timed};
use bytes::Bytes;
use quorate_base::env::within;
use quorate_kv::{Interval, LeaseId, LeaseOp, Op, Reader, Response, Revision, quota};
use quorate_member::Serving;
use std::sync::Arc;
use std::time::Duration;

/// The maximum TTL in seconds, as in etcd.
const TTL_MAX: i64 = 9_000_000_000;

/// The memory that a key takes in a response, besides its own bytes.
const KEY_BYTES: u64 = 32;
/// The memory that an ID takes in a list of leases, including its encoding.
const ID_BYTES: usize = 32;

/// The current state of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// Whole seconds that remain.
    pub remaining: u64,
    /// The TTL in seconds, to which each keep-alive resets the lease.
    pub granted: u64,
    /// The attached keys, if they were requested.
    pub keys: Vec<Bytes>,
}

impl Service {
    /// Returns how long a keep-alive waits for this member to apply an entry.
    fn lag_timeout(&self) -> Duration {
        Duration::from_millis(self.config.election_ms / 4)
    }
}

impl Call<'_> {
    /// Grants a lease of `ttl` seconds, raised if necessary to outlast an election. An ID of 0 is
    /// replaced by a generated one. Returns the store revision, the ID and the granted TTL.
    pub async fn grant(self, id: LeaseId, ttl: i64) -> Result<(Revision, LeaseId, u64), Status> {
        let entered = self.enter(Request::Grant).await?;
        let service = &self.client.service;

        let cost = Cost {
            quota_bytes: quota::LEASE_BYTES,
            leases: 1,
            ..Cost::default()
        };
        let pending = entered.scope.admit_write(service, cost).await?;
        service.check_quota(quota::LEASE_BYTES).await?;

        if ttl > TTL_MAX {
            return Err(errors::LEASE_TTL_TOO_LARGE);
        }
        // The minimum is one and a half election timeouts, rounded up to seconds.
        let ttl = ttl
            .max(0)
            .cast_unsigned()
            .max((3 * service.config.election_ms).div_ceil(2000));

        let stopwatch = Stopwatch::start(self.client, Phase::Quorum, Bytes::new());
        let result = propose_charged(self.client, Op::Lease(LeaseOp::Grant { id, ttl }), || {
            pending
        })
        .await;
        stopwatch.stop(Timed::LeaseGrant, &result);
        match result? {
            (revision, Response::Lease { id, ttl }) => Ok((revision, id, ttl)),
            (_, other) => Err(mismatch(&other)),
        }
    }

    /// Revokes a lease, and deletes its keys in one revision.
    pub async fn revoke(self, id: LeaseId) -> Result<Revision, Status> {
        let _entered = self.enter(Request::Revoke(id)).await?;
        let stopwatch = Stopwatch::start(self.client, Phase::Quorum, Bytes::new());
        let result = propose(self.client, Op::Lease(LeaseOp::Revoke(id))).await;
        stopwatch.stop(Timed::LeaseRevoke, &result);
        Ok(result?.0)
    }

    /// Renews a lease. Returns its minimum remaining TTL in seconds, counted from before this call,
    /// or `None` if it has expired or was revoked. A lease that is active here (its `remaining_ms`
    /// is `None`) is renewed in the leader's memory if possible, and any other through the log.
    pub async fn keep_alive(self, id: LeaseId) -> Result<(Revision, Option<u64>), Status> {
        let request = Request::KeepAlive(id);
        let _entered = self.enter(request).await?;
        let service = &self.client.service;

        // Read the revision first, so that a success never reports a revision after the lease
        // ended. No reader is kept, because it would keep the old keys in memory while a snapshot
        // is installed.
        let read_lease = |reader: Arc<Reader>| (reader.revision(), reader.lease(id));
        let (mut revision, mut lease) = self.client.reader(request).map(read_lease)?;
        // This member may not have applied the grant yet, so look again after a barrier. If that
        // times out, the renewal below decides.
        if lease.is_none() {
            let barrier = service.handle.read_barrier();
            let is_current = within(&*service.clock, service.lag_timeout(), barrier).await;
            (revision, lease) = self.client.reader(request).map(read_lease)?;
            if is_current.transpose()?.is_some() && lease.is_none() {
                return Ok((revision, None));
            }
        }

        let renewed = match lease {
            Some(lease) if lease.remaining_ms.is_none() => self.renew_at_leader(id).await,
            _ => None,
        };
        let ttl = match renewed {
            Some(ttl) => ttl,
            // This rare path is boxed, because it would enlarge the future of every keep-alive.
            None => Box::pin(self.renew_through_log(id)).await?,
        };

        // The caller may have lost its permission in the meantime, or the lease may have ended.
        let (latest, remains) = self.client.reader(request).map(read_lease)?;
        if ttl == 0 || lease.is_some() && remains.is_none() {
            return Ok((latest, None));
        }
        service.metrics.server.leases_renewed.inc();
        Ok((revision, Some(ttl)))
    }

    /// Proposes a renewal, which makes the lease active. If this member is slow to apply that, it
    /// gets the result from the leader. Returns the TTL, or 0 if the lease is gone.
    async fn renew_through_log(self, id: LeaseId) -> Result<u64, Status> {
        let service = &self.client.service;
        let from_leader = async {
            loop {
                service.clock.timer(service.lag_timeout()).await;
                if let Some(ttl) = self.renew_at_leader(id).await {
                    return ttl;
                }
            }
        };

        tokio::select! {
            biased;
            applied = propose(self.client, Op::Lease(LeaseOp::Renew(id))) => match applied {
                Ok((_, Response::Lease { ttl, .. })) => Ok(ttl),
                Ok((_, other)) => Err(mismatch(&other)),
                Err(error) if error == errors::LEASE_NOT_FOUND => Ok(0),
                Err(error) => Err(error),
            },
            ttl = from_leader => Ok(ttl),
        }
    }

    /// Renews an active lease in the leader's memory. Returns the TTL, or 0 if the lease is gone.
    /// Returns `None` if only the log can decide.
    async fn renew_at_leader(self, id: LeaseId) -> Option<u64> {
        let service = &self.client.service;
        let reader = service.reader().ok()?;
        let request = Request::KeepAlive(id);
        let keyspace = self.client.authorize(&reader, request).ok()?;
        let lease = reader.lease(id);
        drop(reader);

        // The leader does not check the caller, so a keyspace must be known to own the lease.
        let is_confined = keyspace.is_some();
        if is_confined && !lease.is_some_and(|lease| lease.is_visible_in(keyspace.as_deref())) {
            return None;
        }
        // A lease of a keyspace can be gone here because it has moved to another cluster.
        let ttl = service.handle.ask_lease(id, true).await? / 1000;
        (ttl > 0 || !is_confined).then_some(ttl)
    }

    /// Returns the state of a lease, or `None` if it does not exist.
    pub async fn time_to_live(
        self,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<(Revision, Option<TimeToLive>), Status> {
        let request = Request::TimeToLive { id, with_keys };
        let entered = self.enter(request).await?;
        let service = &self.client.service;
        let waits_for_leader = !self.terms.needs_leader;

        // Only the attached keys need this member to catch up.
        if !with_keys && service.serving() == Serving::Behind {
            let read_lease = |reader: Arc<Reader>| (reader.revision(), reader.lease(id));
            if let (revision, Some(lease)) = self.client.reader(request).map(read_lease)?
                && let Some(remaining_ms) = service.handle.ask_lease(id, false).await
            {
                let state = TimeToLive {
                    remaining: remaining_ms / 1000,
                    granted: lease.ttl,
                    keys: Vec::new(),
                };
                return Ok((revision, Some(state)));
            }
        }

        // Retry if the leader gives no TTL: it may be newly elected, or see the expiry first.
        // Without a leader, etcd lets this call wait longer than a read.
        for retries_left in (0..3).rev() {
            let reader = match self.client.fresh_reader(request).await {
                Err(error)
                    if error == errors::NO_LEADER && retries_left > 0 && waits_for_leader =>
                {
                    continue;
                }
                reader => reader?,
            };
            let revision = reader.revision();
            let lease = reader.lease(id);
            let Some(lease) = lease else {
                return Ok((revision, None));
            };

            let _reserved = if with_keys {
                let bytes = reader
                    .lease_keys(id)
                    .into_iter()
                    .map(|key| KEY_BYTES + key.len() as u64);
                reserve(self.client, bytes.sum()).await?
            } else {
                None
            };
            let keys = if with_keys {
                reader.lease_keys(id)
            } else {
                Vec::new()
            };
            for key in &keys {
                // Authorize each key, because it may have been attached after the first check.
                self.client
                    .authorize(&reader, Request::Changes(&Interval::Key(key.clone())))?;
            }

            if let Some(remaining_ms) = service.handle.ask_lease(id, false).await {
                let remaining = remaining_ms / 1000;
                let granted = lease.ttl;
                let keys = entered.scope.outbound(keys)?;
                return Ok((
                    revision,
                    Some(TimeToLive {
                        remaining,
                        granted,
                        keys,
                    }),
                ));
            }
        }
        Err(errors::LEADER_CHANGED)
    }

    /// Returns the store revision and the IDs of the leases in this member's local state.
    pub async fn leases(self) -> Result<(Revision, Vec<LeaseId>), Status> {
        let entered = self.enter(Request::Leases).await?;
        let reader = entered.scope.confine(self.client.service.reader()?);

        // Skip the response size limit, because the state's memory limit already bounds the leases.
        let bytes = reader.visible_lease_ids().len() * ID_BYTES;
        let reserved = self.client.unsent.wait(bytes).await;
        let _reserved = reserved.ok_or(errors::TOO_MANY_REQUESTS)?;
        Ok((reader.revision(), reader.visible_lease_ids()))
    }
}
