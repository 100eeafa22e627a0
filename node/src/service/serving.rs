//! Explains the member's serving state, and decides when clients and streams must leave.
//!
//! No call is refused for that state. A stream that does not require a leader ends only when the
//! member departs, because many clients cannot resume one.

use super::call::{Call, Client, Service};
use super::errors::{self, Code, Status};
use super::permissions::{Request, ServedBy};
use quorate_member::{Clients, MemberStatus, Phase, Serving};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A stream that requires a leader ends after this many election timeouts without one, as in etcd.
const LEADERLESS_STREAM_ELECTIONS: u64 = 3;

/// Returns why a member in the phase `Joined` does not serve, or `None` if it does.
pub(super) fn obstacle(member: &MemberStatus) -> Option<Status> {
    match member.serving {
        Serving::Serving => None,
        Serving::Starting => Some(errors::CATCHING_UP),
        Serving::Behind => Some(errors::BEHIND),
        Serving::NoQuorum => Some(errors::NO_QUORUM),
        Serving::Stalled => Some(errors::STALLED),
        Serving::CutOff => Some(errors::CUT_OFF),
        Serving::Leaving => Some(errors::BEING_REMOVED),
        Serving::Out if member.resources.is_full => Some(errors::VOLUME_FULL),
        Serving::DiskStalled | Serving::Out => Some(errors::DISK_STALLED),
    }
}

impl Service {
    /// Returns whether this member can serve clients.
    pub fn serving(&self) -> Serving {
        self.handle.serving()
    }

    /// Returns a receiver of the serving state, and of what the clients should do.
    pub(crate) fn watch_serving(&self) -> watch::Receiver<(Serving, Clients)> {
        self.handle.watch_serving()
    }

    /// Returns why this member does not serve clients, or `None` if it does.
    pub fn why_not_serving(&self, member: &MemberStatus) -> Option<Status> {
        match member.phase {
            Phase::Joined if self.is_quarantined() => Some(errors::QUARANTINED),
            Phase::Joined if self.lacks_switcher() => Some(errors::SWITCHING),
            Phase::Joined => obstacle(member),
            _ => Some(self.phase_error(member)),
        }
    }

    /// Waits until this member can no longer serve its clients, and returns the reason.
    pub(super) async fn departs(&self) -> Status {
        let mut states = self.watch_serving();
        let departs = |(serving, clients): &(Serving, Clients)| {
            *clients == Clients::Leave && *serving != Serving::Starting
        };
        drop(states.wait_for(departs).await);

        self.why_not_serving(&self.member())
            .unwrap_or(errors::STOPPED)
    }

    /// Returns the time that is left until this member has had no leader for `elections` timeouts.
    fn until_leaderless_for(&self, elections: u64) -> Duration {
        let leaderless_ms = self.handle.leaderless_ms().unwrap_or(0);
        Duration::from_millis((elections * self.config.election_ms).saturating_sub(leaderless_ms))
    }

    /// Waits until a stream that requires a leader must end, and returns its error.
    async fn stays_leaderless(&self, may_move: bool) -> Status {
        let time_left = || self.until_leaderless_for(LEADERLESS_STREAM_ELECTIONS);
        while !time_left().is_zero() {
            self.clock.timer(time_left()).await;
        }

        // etcd's Go client resumes a watch after the first error, and gives it up after the second.
        match may_move && self.serving() == Serving::CutOff {
            true => errors::CUT_OFF,
            false => errors::NO_LEADER,
        }
    }

    /// Waits until this member is cut off, and returns the error for that.
    pub(crate) async fn gets_cut_off(self: Arc<Self>) -> Status {
        let mut states = self.watch_serving();
        drop(
            states
                .wait_for(|(serving, _)| *serving == Serving::CutOff)
                .await,
        );
        errors::CUT_OFF
    }
}

impl Client {
    /// Returns this client as one of the client port, which could use another member.
    pub(crate) fn remote(self) -> Self {
        Self {
            needs_quorum: Some(Arc::default()),
            ..self
        }
    }

    /// Returns a token that is canceled by this client's first call that needs a quorum.
    pub(crate) fn quorum_use(&self) -> CancellationToken {
        self.needs_quorum.as_deref().cloned().unwrap_or_default()
    }

    fn note_quorum_use(&self) {
        self.needs_quorum.iter().for_each(|token| token.cancel());
    }
}

impl Call<'_> {
    /// Records that the client needs a quorum. Fails if the member's disk could not serve the call.
    pub(super) fn check_placement(self, request: Request<'_>) -> Result<(), Status> {
        if self.client.needs_quorum.is_none() || request.served_by() != ServedBy::Voters {
            return Ok(());
        }
        self.client.note_quorum_use();

        // With this error, a load balancer can repeat the request on another member.
        let service = &self.client.service;
        if request.is_kv() && service.serving() == Serving::Out {
            let member = service.member();
            if member.phase == Phase::Joined && member.resources.sheds_clients {
                return obstacle(&member).map_or(Ok(()), Err);
            }
        }
        Ok(())
    }

    /// Admits a stream. Returns a future that yields the error with which it must end. If
    /// `may_move`, a member that is cut off ends it so that it can resume on another member.
    pub fn open_stream(
        self,
        may_move: bool,
    ) -> Result<impl Future<Output = Status> + Send + use<>, Status> {
        let needs_leader = self.terms.needs_leader;
        if needs_leader {
            self.client.note_quorum_use();
        }
        let service = Arc::clone(&self.client.service);
        // A stream that has just been ended here gets time to find another member.
        let is_patient = || service.serving() == Serving::CutOff;
        self.enter_stream()
            .map_err(|error| self.resumable(error, is_patient()))?;

        Ok(async move {
            tokio::select! {
                biased;
                why = service.departs() => why,
                why = service.stays_leaderless(may_move), if needs_leader => why,
            }
        })
    }

    /// Extends the text of an error that would make etcd's Go client give up its watches. It does
    /// so if a stream, or the login before it, fails with a text that it knows.
    ///
    /// A client that requires a leader gets etcd's text. If `is_patient`, that happens only an
    /// election timeout after an open stream would have ended.
    pub(super) fn resumable(self, mut error: Status, is_patient: bool) -> Status {
        let service = &self.client.service;
        let time_left = service.until_leaderless_for(LEADERLESS_STREAM_ELECTIONS + 1);
        let is_early = is_patient && !time_left.is_zero();
        let is_known = error.code == Code::Unavailable && error.message.starts_with("etcdserver:");

        if is_known && (is_early || !self.terms.needs_leader) {
            error.message = format!("{}; try again", error.message).into();
        }
        error
    }
}
