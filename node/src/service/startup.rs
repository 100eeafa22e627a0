//! Requests that arrive while the member starts or has just lost its leader. They wait instead of
//! getting a wrong response.

use super::call::Service;
use super::errors::{self, Status};
use quorate_base::env::within;
use quorate_member::{Phase, RequestError};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The number of election timeouts for which the first requests wait for a leader.
const WAKING_ELECTIONS: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest time that a request waits for the store to open, regardless of its deadline.
const STATE_TIMEOUT: Duration = Duration::from_secs(30);

impl Service {
    /// Waits while the member bootstraps or joins the cluster in its flags, or opens its state.
    pub(crate) async fn started(&self) -> Result<(), Status> {
        if self.is_awake.load(Ordering::Relaxed) {
            return Ok(());
        }
        Box::pin(self.state_opened(STATE_TIMEOUT)).await
    }

    /// Like [`Service::started`], but also waits while a snapshot replaces the state.
    pub(super) async fn state_opened(&self, timeout: Duration) -> Result<(), Status> {
        let obstacle = || match self.member().phase {
            Phase::Unjoined if self.config.starts_from_flags => Some(errors::STILL_JOINING),
            Phase::Joined if self.handle.reader().is_none() => Some(errors::STATE_NOT_OPEN),
            Phase::Joined if self.awaits_leap() => Some(errors::NOT_CAUGHT_UP),
            _ => None,
        };
        let opened = async {
            while obstacle().is_some() {
                self.clock.timer(POLL_INTERVAL).await;
            }
        };
        match within(&*self.clock, timeout, opened).await {
            Some(()) => Ok(()),
            None => obstacle().map_or(Ok(()), Err),
        }
    }

    /// Returns whether the state was restored from a backup and has yet to bump its revision. Until
    /// then, clients may have seen higher revisions than it has.
    fn awaits_leap(&self) -> bool {
        self.handle
            .reader()
            .is_some_and(|reader| reader.awaits_leap())
    }

    /// Waits until the member has caught up after its start, because a crash can roll its state
    /// back. Without a quorum, this times out and the old state is served.
    pub(crate) async fn awake(&self) {
        if !self.is_awake.load(Ordering::Relaxed) {
            Box::pin(self.wake_up()).await;
        }
    }

    /// Waits for the next leader, until one election timeout after the last one was lost. An etcd
    /// member would not have noticed the loss before then, so its clients do not expect an error.
    pub(super) async fn failed_over(&self) {
        let is_recent = |lost_ms| self.now_ms() < lost_ms + self.config.election_ms;
        while self.handle.leader_lost_ms().is_some_and(is_recent) {
            self.clock.timer(POLL_INTERVAL).await;
        }
    }

    /// Like [`Service::awake`], for requests that must not use a state that is behind.
    pub(super) async fn caught_up(&self) -> Result<(), Status> {
        if !self.has_caught_up.load(Ordering::Relaxed) {
            Box::pin(self.wake_up()).await;
        }
        let has_caught_up = self.has_caught_up.load(Ordering::Relaxed);
        has_caught_up.then_some(()).ok_or(errors::NOT_CAUGHT_UP)
    }

    /// Returns how long a request waits for the other members while this one starts.
    pub(super) fn peer_timeout(&self) -> Duration {
        Duration::from_millis(WAKING_ELECTIONS * self.config.election_ms)
    }

    pub(super) async fn wake_up(&self) {
        let patience = self.peer_timeout();
        let outcome = within(&*self.clock, patience, self.handle.read_barrier()).await;
        if self.awaits_leap() {
            return;
        }
        if outcome == Some(Ok(())) {
            self.has_caught_up.store(true, Ordering::Relaxed);
        }
        let has_given_up = matches!(outcome, None | Some(Err(RequestError::NoLeader)));
        if outcome == Some(Ok(())) || has_given_up && self.handle.reader().is_some() {
            self.is_awake.store(true, Ordering::Relaxed);
        }
    }
}
