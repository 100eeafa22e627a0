//! Grants, renews and revokes leases.

use super::error::LEASE_NOT_FOUND;
use super::{Client, Error, Kind, RETRY_PAUSE, lease};
use crate::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::codegen::tokio_stream;
use tonic::{Response, Status};

/// A lease is renewed this many times within its TTL.
const RENEWALS_PER_TTL: u32 = 4;
/// Longer TTLs are treated as this one, so that adding them to a time cannot overflow.
const TTL_MAX_S: i64 = 1 << 34;

/// A lease at the time of its grant or of a renewal. A [`super::Session`] keeps one alive.
#[derive(Clone, Copy, Debug)]
pub struct Lease {
    id: i64,
    ttl: Duration,
    /// When the request was sent. The cluster counts the TTL from a later time.
    sent: Instant,
}

impl Lease {
    fn new(id: i64, ttl_s: i64, sent: Instant) -> Self {
        let ttl = Duration::from_secs(ttl_s.clamp(0, TTL_MAX_S).cast_unsigned());
        Self { id, ttl, sent }
    }

    /// Returns the ID, for the field `lease` of a put.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Returns the TTL that the cluster has confirmed. It can be longer than the requested one.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the time before which the lease does not expire.
    pub fn valid_until(&self) -> Instant {
        self.sent + self.ttl
    }
}

impl Client {
    /// Grants a lease, at most once. The TTL is rounded up to whole seconds. In a keyspace with
    /// partitions, call this on the client that [`Self::for_key`] returns.
    ///
    /// ```no_run
    /// # use quorate_api::{client::{Client, Error}, etcdserverpb::PutRequest};
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let lease = client.grant_lease(std::time::Duration::from_secs(60)).await?.id();
    /// client.put(PutRequest { key: "otp".into(), lease, ..Default::default() }).await?;
    /// # Ok(()) }
    /// ```
    pub async fn grant_lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let seconds = ttl.as_nanos().div_ceil(1_000_000_000);
        let ttl = i64::try_from(seconds).unwrap_or(i64::MAX);
        let grant = |connection| async move {
            let sent = Instant::now();
            let request = LeaseGrantRequest { id: 0, ttl };
            let granted = lease(connection).lease_grant(request).await?;
            Ok(granted.map(|lease| Lease::new(lease.id, lease.ttl, sent)))
        };
        self.mutate(grant).await
    }

    /// Renews a lease once. The error's kind is [`Kind::LeaseNotFound`] if it has ended.
    pub async fn renew_lease(&self, id: i64) -> Result<Lease, Error> {
        let renew = |connection| async move {
            let sent = Instant::now();
            let request = tokio_stream::once(LeaseKeepAliveRequest { id });
            let responses = lease(connection).lease_keep_alive(request).await?;
            match responses.into_inner().message().await? {
                Some(it) if it.ttl > 0 => Ok(Response::new(Lease::new(id, it.ttl, sent))),
                Some(_) => Err(Status::not_found(LEASE_NOT_FOUND)),
                None => Err(Status::unavailable("the member did not renew the lease")),
            }
        };
        self.query(renew).await
    }

    /// Revokes a lease and deletes its keys. It succeeds if the lease has already ended, and so is
    /// repeated on any member until the timeout expires.
    pub async fn revoke_lease(&self, id: i64) -> Result<(), Error> {
        let request = LeaseRevokeRequest { id };
        let revoke = |connection| async move { lease(connection).lease_revoke(request).await };
        match self.query(revoke).await {
            Err(error) if error.kind() != Kind::LeaseNotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Renews a lease until it has been revoked or may have expired, and returns the reason. Each
    /// renewal is passed to `renewed`.
    pub async fn keep_lease_alive(
        &self,
        mut lease: Lease,
        mut renewed: impl FnMut(Lease),
    ) -> Error {
        loop {
            sleep_until(lease.sent + lease.ttl / RENEWALS_PER_TTL).await;
            // The timeout depends only on the TTL, whatever the caller has set for its requests.
            let client = self.clone().with_timeout(lease.ttl);
            let mut cause = None;
            let renewal = async {
                loop {
                    match client.renew_lease(lease.id).await {
                        Err(error) if error.kind() != Kind::LeaseNotFound => cause = Some(error),
                        result => return result,
                    }
                    sleep(RETRY_PAUSE).await;
                }
            };
            lease = match timeout_at(lease.valid_until(), renewal).await {
                Ok(Ok(lease)) => lease,
                Ok(Err(_)) => return self.lease_lost(lease.id, "has expired or was revoked"),
                Err(_) => return self.not_renewed(lease.id, cause),
            };
            renewed(lease);
        }
    }

    pub(super) fn not_renewed(&self, id: i64, cause: Option<Error>) -> Error {
        let cause = cause.map_or(
            "no quorum responded, or this process was paused".into(),
            |cause| cause.to_string(),
        );
        let what = format!("could not be renewed within its TTL, and may have expired ({cause})");
        self.lease_lost(id, &what)
    }

    fn lease_lost(&self, id: i64, what: &str) -> Error {
        self.own_error(Kind::LeaseNotFound, format!("lease {id:x} {what}"))
    }
}
