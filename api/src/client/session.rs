//! A lease that a background task keeps alive.

use super::keys::put_request;
use super::{Client, Error, Kind, Lease};
use crate::etcdserverpb::PutRequest;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};

/// A lease that is renewed in the background. Its keys are deleted when the session is closed, or
/// one TTL after its last renewal. Dropping it closes it in the background.
///
/// ```no_run
/// # use quorate_api::client::{Client, Error};
/// # async fn run(client: Client) -> Result<(), Error> {
/// let session = client.session(std::time::Duration::from_secs(10)).await?;
/// session.set("workers/7", "10.0.0.7").await?;
/// Err(session.lost().await)
/// # }
/// ```
#[derive(Debug)]
pub struct Session {
    pub(super) client: Client,
    /// The lease as it was granted.
    granted: Lease,
    state: watch::Receiver<State>,
    renewals: AbortHandle,
    is_closed: bool,
}

#[derive(Clone, Debug)]
struct State {
    valid_until: Instant,
    /// Why the renewals have ended.
    loss: Option<String>,
}

impl Client {
    /// Starts a session. In a keyspace with partitions, call this on the client that
    /// [`Self::for_key`] returns.
    pub async fn session(&self, ttl: Duration) -> Result<Session, Error> {
        let granted = match self.grant_lease(ttl).await {
            // If that lease exists, it has no keys and expires.
            Err(Error::OutcomeUnknown { .. }) => self.grant_lease(ttl).await?,
            result => result?,
        };
        let (sender, state) = watch::channel(State {
            valid_until: granted.valid_until(),
            loss: None,
        });
        let client = self.clone();
        let renewals = tokio::spawn(async move {
            let renewed =
                |lease: Lease| sender.send_modify(|it| it.valid_until = lease.valid_until());
            let loss = client.keep_lease_alive(granted, renewed).await;
            let why = loss.status().map_or("", |status| status.message());
            sender.send_modify(|it| it.loss = Some(why.to_owned()));
        });
        Ok(Session {
            client: self.clone(),
            granted,
            state,
            renewals: renewals.abort_handle(),
            is_closed: false,
        })
    }
}

impl Session {
    /// Returns the ID of the lease.
    pub fn lease(&self) -> i64 {
        self.granted.id()
    }

    /// Returns the TTL that the cluster has granted.
    pub fn ttl(&self) -> Duration {
        self.granted.ttl()
    }

    /// Returns how long the lease lasts at least, unless it is revoked. It is zero once the session
    /// is lost. The time in which the machine was suspended may not be counted.
    pub fn remaining(&self) -> Duration {
        let state = self.state.borrow();
        match state.loss {
            Some(_) => Duration::ZERO,
            None => state.valid_until.saturating_duration_since(Instant::now()),
        }
    }

    /// Writes a key that is deleted when the session ends, and returns the revision of the write.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<i64, Error> {
        let request = self.put_request(key.as_ref(), value.as_ref());
        let written = self.client.put(request).await?;
        Ok(written.header.unwrap_or_default().revision)
    }

    pub(super) fn put_request(&self, key: &[u8], value: &[u8]) -> PutRequest {
        PutRequest {
            lease: self.lease(),
            ..put_request(key, value)
        }
    }

    /// Waits until the lease was revoked or may have expired, and returns the reason. Its kind is
    /// [`Kind::LeaseNotFound`]. A lost session is not renewed again.
    pub async fn lost(&self) -> Error {
        let mut state = self.state.clone();
        let ended = state.wait_for(|it| it.loss.is_some()).await;
        match ended.ok().and_then(|it| it.loss.clone()) {
            Some(why) => self.client.own_error(Kind::LeaseNotFound, why),
            // The runtime of the renewals has shut down.
            None => self.client.not_renewed(self.lease(), None),
        }
    }

    /// Waits until [`Self::remaining`] is at most `margin`, so that work can stop before the lease
    /// expires. A later renewal can still succeed.
    pub async fn expires_within(&self, margin: Duration) {
        let mut state = self.state.clone();
        while self.remaining() > margin {
            let due = Instant::now() + self.remaining().saturating_sub(margin);
            if let Ok(Err(_)) = timeout_at(due, state.changed()).await {
                return;
            }
        }
    }

    /// Waits until more than half of the TTL remains. It never returns if the session is lost.
    pub(super) async fn fresh(&self) {
        let mut state = self.state.clone();
        while self.remaining() <= self.ttl() / 2 {
            if state.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Revokes the lease, and waits until its keys are deleted. After an error, the lease expires.
    pub async fn close(mut self) -> Result<(), Error> {
        self.renewals.abort();
        let revoked = self.client.revoke_lease(self.lease()).await;
        self.is_closed = true;
        revoked
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewals.abort();
        if let (false, Ok(runtime)) = (self.is_closed, Handle::try_current()) {
            let client = self.client.clone();
            let lease = self.lease();
            // If the revocation fails, the lease expires.
            runtime.spawn(async move { client.revoke_lease(lease).await });
        }
    }
}
