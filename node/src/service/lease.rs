//! etcd's Lease service. Any member serves it. `node/member/src/core/leases.rs` tracks expiry.

use super::call::Call;
use super::errors::{self, Status};
use super::keyspace::Cost;
use super::kv::{mismatch, propose};
use super::permissions::Request;
use super::response::reserve;
use super::timers::{Phase, Stopwatch, Timed};
use bytes::Bytes;
use quorate_kv::{Interval, LeaseId, LeaseOp, Op, Response, Revision, quota};
use std::sync::Arc;

/// In seconds, as in etcd.
const TTL_MAX: i64 = 9_000_000_000;

/// The memory that a key takes in a response, besides its own bytes.
const KEY_BYTES: u64 = 32;
/// The memory that an ID takes in a list of leases, including its encoding.
const ID_BYTES: usize = 32;

/// How a lease stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// Whole seconds that remain.
    pub remaining: u64,
    /// Seconds that each keep-alive gives it.
    pub granted: u64,
    /// The keys that end with it, if asked for.
    pub keys: Vec<Bytes>,
}

impl Call<'_> {
    /// Grants a lease of `ttl` seconds, but long enough to outlast an election. With ID 0 one is
    /// chosen. Returns ID and TTL.
    pub async fn grant(self, id: LeaseId, ttl: i64) -> Result<(Revision, LeaseId, u64), Status> {
        let entered = self.enter(Request::Grant).await?;
        let service = &self.client.service;
        let cost = Cost {
            quota_bytes: quota::LEASE_BYTES,
            leases: 1,
            ..Cost::default()
        };
        let _pending = entered.scope.admit_write(service, cost).await?;
        service.check_quota(quota::LEASE_BYTES).await?;
        if ttl > TTL_MAX {
            return Err(errors::LEASE_TTL_TOO_LARGE);
        }
        let ttl = ttl
            .max(0)
            .cast_unsigned()
            .max((3 * service.config.election_ms).div_ceil(2000));
        let watch = Stopwatch::start(self.client, Phase::Quorum, Bytes::new());
        let answer = propose(self.client, Op::Lease(LeaseOp::Grant { id, ttl })).await;
        watch.stop(Timed::LeaseGrant, &answer);
        match answer? {
            (revision, Response::Lease { id, ttl }) => Ok((revision, id, ttl)),
            (_, other) => Err(mismatch(&other)),
        }
    }

    /// Ends a lease, and deletes its keys in one revision.
    pub async fn revoke(self, id: LeaseId) -> Result<Revision, Status> {
        let _room = self.enter(Request::Revoke(id)).await?;
        let watch = Stopwatch::start(self.client, Phase::Quorum, Bytes::new());
        let answer = propose(self.client, Op::Lease(LeaseOp::Revoke(id))).await;
        watch.stop(Timed::LeaseRevoke, &answer);
        Ok(answer?.0)
    }

    /// Returns for how many seconds the lease lasts at least, counted from before this call;
    /// `None` when it has ended.
    pub async fn keep_alive(self, id: LeaseId) -> Result<(Revision, Option<u64>), Status> {
        let entered = self.enter(Request::KeepAlive(id)).await?;
        let service = &self.client.service;
        let known = service.handle.reader().and_then(|it| it.lease(id));
        let known = known.filter(|it| it.is_visible_in(entered.scope.keyspace().map(Arc::as_ref)));
        let renewed = match known {
            Some(lease) if lease.remaining_ms.is_none() => service.handle.ask_lease(id, true).await,
            _ => None,
        };
        if renewed.is_none() {
            service.handle.read_barrier().await?;
        }
        let reader = self.client.reader(Request::KeepAlive(id))?;
        // In this order: a success never names a revision at which the lease had ended.
        let (revision, lease) = (reader.revision(), reader.lease(id));
        if lease.is_none() {
            return Ok((revision, None));
        }
        service.metrics.server.leases_renewed.inc();
        if let Some(ttl_ms) = renewed {
            return Ok((revision, Some(ttl_ms / 1000)));
        }
        // Boxed: it is rare, and every keep-alive would carry room for it.
        match Box::pin(propose(self.client, Op::Lease(LeaseOp::Renew(id)))).await {
            Ok((_, Response::Lease { ttl, .. })) => Ok((revision, Some(ttl))),
            Ok((_, other)) => Err(mismatch(&other)),
            Err(error) if error == errors::LEASE_NOT_FOUND => Ok((revision, None)),
            Err(error) => Err(error),
        }
    }

    /// How a lease stands; `None` when there is none.
    pub async fn time_to_live(
        self,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<(Revision, Option<TimeToLive>), Status> {
        let asked = Request::TimeToLive { id, with_keys };
        let entered = self.enter(asked).await?;
        let service = &self.client.service;
        // The leader may have seen it end a moment before us, or have just taken over.
        for _ in 0..3 {
            let reader = self.client.fresh_reader(asked).await?;
            let (revision, lease) = (reader.revision(), reader.lease(id));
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
                // It may have been attached since the check.
                self.client
                    .authorize(&reader, Request::Changes(&Interval::Key(key.clone())))?;
            }
            if let Some(remaining_ms) = service.handle.ask_lease(id, false).await {
                let (remaining, granted) = (remaining_ms / 1000, lease.ttl);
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

    /// The leases that this member knows.
    pub async fn leases(self) -> Result<(Revision, Vec<LeaseId>), Status> {
        let entered = self.enter(Request::Leases).await?;
        let reader = entered.scope.confine(self.client.service.reader()?);
        // The state's budget includes this list, so it only waits for other large responses.
        let bytes = reader.visible_lease_ids().len() * ID_BYTES;
        let reserved = self.client.unsent.wait(bytes).await;
        let _reserved = reserved.ok_or(errors::TOO_MANY_REQUESTS)?;
        Ok((reader.revision(), reader.visible_lease_ids()))
    }
}
