//! A lease that is renewed automatically, and a lock that is built on it.

use crate::service::{Claim, Client, Status, Terms};
use bytes::Bytes;
use quorate_kv::{Compare, CompareResult, CompareTarget, Interval, LeaseId, Put, Revision};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// Between keep-alives that fail.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Kept alive by a task until it is dropped, and then revoked.
pub struct Lease {
    client: Client,
    id: LeaseId,
    ended: CancellationToken,
}

impl Lease {
    pub(super) async fn grant(client: Client, ttl: Duration) -> Result<Self, Status> {
        let (asked, seconds) = (Instant::now(), ttl.as_secs_f64().ceil() as i64);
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
            // Should this fail, it expires.
            let _ = client.call(Terms::default()).revoke(id).await;
        });
        Ok(lease)
    }

    pub(super) async fn lock(self, name: &[u8]) -> Result<Lock, Status> {
        let call = self.client.call(Terms::default());
        let (_, claim) = call.campaign(name, self.id, Bytes::new()).await?;
        Ok(Lock { lease: self, claim })
    }

    /// For [`Put::lease`] in a transaction.
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Writes a key that ends with this lease.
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

    /// Ends it, and waits until its keys are gone.
    pub async fn revoke(self) -> Result<(), Status> {
        self.client
            .call(Terms::default())
            .revoke(self.id)
            .await
            .map(drop)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}

/// Returns when the lease is no longer certain. Its time counts from when a request was `sent`.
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

/// Released when it is dropped. A program that was paused may have lost it without knowing: guard
/// writes with [`Lock::is_held`], and anything else with [`Lock::token`].
pub struct Lock {
    lease: Lease,
    claim: Claim,
}

impl Lock {
    /// Higher for each holder than for the one before.
    pub fn token(&self) -> Revision {
        self.claim.revision
    }

    /// The condition of a transaction that only the holder may make.
    pub fn is_held(&self) -> Compare {
        Compare {
            interval: Interval::Key(self.claim.key.clone()),
            target: CompareTarget::Create(self.claim.revision),
            result: CompareResult::Equal,
        }
    }

    /// Returns when its lease is lost or its key is deleted, for example by etcd's `Unlock`.
    pub async fn lost(&self) {
        let deleted = async {
            let call = self.lease.client.call(Terms::default());
            while call.await_loss(&self.claim).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        };
        self.lease.ended.run_until_cancelled(deleted).await;
    }

    /// Releases it, and waits until that is done.
    pub async fn release(self) -> Result<(), Status> {
        self.lease.revoke().await
    }
}
