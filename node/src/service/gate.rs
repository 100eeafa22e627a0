//! Keeps clients from the member's state until it has caught up, and lets their requests wait.
//!
//! The member decides when that is (see [`CatchUp`]). The service holds no other handle than a
//! [`GatedHandle`], so a call that does not wait here finds no state instead of an outdated one.

use super::call::Service;
use super::errors::{self, Status};
use quorate_kv::Reader;
use quorate_member::{CatchUp, Handle, Phase, RequestError};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The number of election timeouts for which the first requests wait for a leader.
const WAKING_ELECTIONS: u64 = 3;
/// A waiting request polls less and less often, because catching up can take minutes.
const POLL_MS_MIN: u64 = 2;
const POLL_MS_MAX: u64 = 100;
/// The longest time that a request waits for the member to start, regardless of its deadline.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The member's [`Handle`], whose state is hidden while it must not be served.
pub(super) struct GatedHandle(Handle);

impl Deref for GatedHandle {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.0
    }
}

impl GatedHandle {
    pub(super) const fn new(handle: Handle) -> Self {
        Self(handle)
    }

    /// Returns the state, unless it is not open, must not be served yet, or is a copy of etcd.
    pub(super) fn reader(&self) -> Option<Arc<Reader>> {
        self.0
            .reader()
            .filter(|reader| self.catch_up().may_serve() && reader.is_open())
    }

    /// Returns the state even if it must not be served. Use it only for sizes, alarms and the like,
    /// and never to return a client's data or to grant access to it.
    pub(super) fn reader_for_status(&self) -> Option<Arc<Reader>> {
        self.0.reader()
    }

    /// Like [`Handle::read_barrier`]. Afterward, [`GatedHandle::reader`] returns the state.
    pub(super) async fn read_barrier(&self) -> Result<(), RequestError> {
        self.0.read_barrier().await?;
        if !self.catch_up().may_serve() {
            // The member completes its first barrier just before it publishes that it has done so.
            Box::pin(self.0.read_barrier()).await?;
        }
        Ok(())
    }
}

impl Service {
    /// Waits while the member bootstraps, joins, opens its state or catches up. Fails if it still
    /// must not serve after that. A member in another phase is left to the caller.
    pub(super) async fn started(&self) -> Result<(), Status> {
        if self.handle.catch_up().may_serve() {
            return Ok(());
        }

        // Without a leader, wait only as long as a request to a running member would.
        let leaderless_until_ms = self.now_ms() + WAKING_ELECTIONS * self.config.election_ms;
        let is_waiting = || match self.handle.catch_up() {
            CatchUp::Blocked => self.now_ms() < leaderless_until_ms,
            _ => self.start_obstacle().is_some(),
        };
        Box::pin(self.wait_while(START_TIMEOUT, is_waiting)).await;

        self.start_obstacle().map_or(Ok(()), Err)
    }

    /// Waits briefly for a start that is about to complete, for calls that report on the member.
    /// Once that has timed out, later calls do not wait, so that a slow start can be observed.
    pub(super) async fn settled(&self) {
        let is_pending = || {
            let member = self.member();
            member.phase == Phase::Joined && member.catch_up == CatchUp::Pending
        };
        if !self.is_start_slow.load(Ordering::Relaxed) {
            self.wait_while(self.peer_timeout(), is_pending).await;
            self.is_start_slow.fetch_or(is_pending(), Ordering::Relaxed);
        }
    }

    /// Waits briefly until the state is open, also while a snapshot replaces it. It need not have
    /// caught up, but a restored state must have raised its revision.
    pub(super) async fn state_opened(&self) -> Result<(), Status> {
        let obstacle = || match self.handle.reader_for_status() {
            Some(reader) => reader.awaits_leap().then_some(errors::NOT_CAUGHT_UP),
            None if self.member().phase == Phase::Joined => Some(errors::STATE_NOT_OPEN),
            None => self.start_obstacle(),
        };

        self.wait_while(self.peer_timeout(), || obstacle().is_some())
            .await;
        obstacle().map_or(Ok(()), Err)
    }

    /// Waits briefly until the member has caught up, for requests that need the current revision.
    pub(super) async fn caught_up(&self) -> Result<(), Status> {
        let is_behind = || self.handle.catch_up() != CatchUp::Complete;
        self.wait_while(self.peer_timeout(), is_behind).await;
        (!is_behind()).then_some(()).ok_or(errors::NOT_CAUGHT_UP)
    }

    /// Returns whether a call that requires a leader must fail. An etcd member takes an election
    /// timeout to notice that its leader is gone, so its clients expect no error before then.
    pub(super) fn lacks_leader(&self) -> bool {
        let leaderless_ms = self.handle.leaderless_ms();
        leaderless_ms.is_some_and(|ms| ms >= self.config.election_ms)
    }

    /// Waits for the next leader, until `elections` election timeouts after the last one was lost.
    pub(super) async fn failed_over(&self, elections: u64) {
        let is_recent = |ms| ms < elections * self.config.election_ms;
        while self.handle.leaderless_ms().is_some_and(is_recent) {
            self.clock.timer(Duration::from_millis(POLL_MS_MIN)).await;
        }
    }

    /// Returns how long a request waits for the other members while this one starts.
    fn peer_timeout(&self) -> Duration {
        Duration::from_millis(WAKING_ELECTIONS * self.config.election_ms)
    }

    /// Returns why a member that is starting cannot serve yet.
    pub(super) fn start_obstacle(&self) -> Option<Status> {
        let member = self.member();
        match member.phase {
            Phase::Unjoined if self.config.starts_from_flags => Some(errors::STILL_JOINING),
            Phase::Joined if member.catch_up.may_serve() => None,
            Phase::Joined if self.handle.reader_for_status().is_none() => {
                Some(errors::STATE_NOT_OPEN)
            }
            Phase::Joined if member.leader == 0 => Some(errors::NOT_CAUGHT_UP),
            Phase::Joined => Some(errors::CATCHING_UP),
            _ => None,
        }
    }

    async fn wait_while(&self, timeout: Duration, is_waiting: impl Fn() -> bool) {
        if !is_waiting() {
            return;
        }

        let started_ms = self.now_ms();
        let mut waited_ms = 0;
        while is_waiting() && Duration::from_millis(waited_ms) < timeout {
            let pause_ms = (waited_ms / 16).clamp(POLL_MS_MIN, POLL_MS_MAX);
            self.clock.timer(Duration::from_millis(pause_ms)).await;
            waited_ms = self.now_ms() - started_ms;
        }
    }
}
