//! A lease that is renewed automatically, and a lock that is built on it.

use crate::service::{Claim, Client, Status, Terms};
use bytes::Bytes;
use quorate_kv::{Compare, CompareResult, CompareTarget, Interval, LeaseId, Put, Revision};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// The delay before a failed request is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A lease that a background task keeps alive. Dropping it revokes the lease.
pub struct Lease {
    client: Client,
    id: LeaseId,
    ended: CancellationToken,
}

impl Lease {
    pub(super) async fn grant(client: Client, ttl: Duration) -> Result<Self, Status> {
        let asked = Instant::now();
        let seconds = ttl.as_secs_f64().ceil() as i64;
        let (_, id, ttl) = client
            .call(Terms::default())
            .grant(LeaseId(0), seconds)
            .await?;
        let ended = CancellationToken::new();
        let lease = Self {
            client: client.clone(),
            id,
            ended: ended.clone(),
        };
        tokio::spawn(async move {
            let kept = keep_alive(&client, id, asked, Duration::from_secs(ttl));
            ended.run_until_cancelled(kept).await;
            ended.cancel();
            // Ignore a failed revocation, because the lease expires anyway.
            let _ = client.call(Terms::default()).revoke(id).await;
        });
        Ok(lease)
    }

    pub(super) async fn lock(self, name: &[u8]) -> Result<Lock, Status> {
        let call = self.client.call(Terms::default());
        let (_, claim) = call.campaign(name, self.id, Bytes::new()).await?;
        Ok(Lock { lease: self, claim })
    }

    /// Returns the lease ID, for use as [`Put::lease`] in a transaction.
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Writes a key that is attached to this lease, and is deleted with it.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Status> {
        let put = Put {
            lease: self.id,
            ..Put::new(key, value)
        };
        Ok(self.client.call(Terms::default()).put(put).await?.0)
    }

    /// Returns when the lease may have expired, or is found to be revoked.
    pub async fn lost(&self) {
        self.ended.cancelled().await;
    }

    /// Revokes the lease, and waits until its keys are deleted.
    pub async fn revoke(self) -> Result<(), Status> {
        let call = self.client.call(Terms::default());
        call.revoke(self.id).await.map(drop)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

/// Renews the lease, and returns when it is revoked or may have expired. The TTL counts from when
/// the last successful request was `sent`.
async fn keep_alive(client: &Client, id: LeaseId, mut sent: Instant, ttl: Duration) {
    let renew = async || {
        sleep(ttl / 3).await;
        loop {
            let sent = Instant::now();
            match client.call(Terms::default()).keep_alive(id).await {
                Ok((_, lasts)) => return lasts.map(|_| sent),
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    };
    while let Ok(Some(renewed)) = timeout_at(sent + ttl, renew()).await {
        sent = renewed;
    }
}

/// A distributed lock that is released on drop. A paused process may lose it without noticing, so
/// guard writes with [`Lock::is_held`], and other actions with [`Lock::token`].
pub struct Lock {
    lease: Lease,
    claim: Claim,
}

impl Lock {
    /// Returns the fencing token, which is higher for each holder than for the previous one.
    pub fn token(&self) -> Revision {
        self.claim.revision
    }

    /// Returns a transaction condition that is true only while this lock is held.
    pub fn is_held(&self) -> Compare {
        Compare {
            interval: Interval::Key(self.claim.key.clone()),
            target: CompareTarget::Create(self.claim.revision),
            result: CompareResult::Equal,
        }
    }

    /// Returns when the lock's lease is lost or its key is deleted, for example by etcd's `Unlock`.
    pub async fn lost(&self) {
        let deleted = async {
            let call = self.lease.client.call(Terms::default());
            while call.await_loss(&self.claim).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        self.lease.ended.run_until_cancelled(deleted).await;
    }

    /// Releases the lock, and waits until the release is committed.
    pub async fn release(self) -> Result<(), Status> {
        self.lease.revoke().await
    }
}
