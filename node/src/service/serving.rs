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
/// A stream ends this long after its connection was told to close, so that it resumes on another.
const GOAWAY_LEAD: Duration = Duration::from_millis(100);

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

    /// Returns how much longer a stream that requires a leader may last if none appears.
    fn leaderless_patience(&self) -> Duration {
        let patience_ms = LEADERLESS_STREAM_ELECTIONS * self.config.election_ms;
        let leaderless_ms = self.handle.leaderless_ms().unwrap_or(0);
        Duration::from_millis(patience_ms.saturating_sub(leaderless_ms))
    }

    async fn stays_leaderless(&self) -> Status {
        while !self.leaderless_patience().is_zero() {
            self.clock.timer(self.leaderless_patience()).await;
        }
        errors::NO_LEADER
    }

    async fn is_cut_off(&self) -> Status {
        let mut states = self.watch_serving();
        loop {
            let is_cut_off = |(serving, _): &(Serving, Clients)| *serving == Serving::CutOff;
            drop(states.wait_for(is_cut_off).await);
            self.clock.timer(GOAWAY_LEAD).await;
            if self.serving() == Serving::CutOff {
                return errors::CUT_OFF;
            }
        }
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
    pub(super) fn check_placement(self, asked: Request<'_>) -> Result<(), Status> {
        if self.client.needs_quorum.is_none() || asked.served_by() != ServedBy::Voters {
            return Ok(());
        }
        self.client.note_quorum_use();

        // With this error, a load balancer can repeat the request on another member.
        let service = &self.client.service;
        if asked.is_kv() && service.serving() == Serving::Out {
            let member = service.member();
            if member.phase == Phase::Joined && member.resources.sheds_clients {
                return obstacle(&member).map_or(Ok(()), Err);
            }
        }
        Ok(())
    }

    /// Admits a stream. Returns a future that yields the error with which it must end. If
    /// `may_move`, a stream that requires a leader also ends when the member is cut off.
    pub fn open_stream(
        self,
        may_move: bool,
    ) -> Result<impl Future<Output = Status> + Send + use<>, Status> {
        let needs_leader = self.terms.needs_leader;
        if needs_leader {
            self.client.note_quorum_use();
        }
        self.enter_stream().map_err(|error| self.resumable(error))?;

        let service = Arc::clone(&self.client.service);
        Ok(async move {
            tokio::select! {
                biased;
                why = service.departs() => why,
                why = service.is_cut_off(), if needs_leader && may_move => why,
                why = service.stays_leaderless(), if needs_leader => why,
            }
        })
    }

    /// Extends the text of an error that would make etcd's Go client give up its watches. It does
    /// so if a stream, or the login before it, fails with a text that it knows.
    pub(super) fn resumable(self, mut error: Status) -> Status {
        let service = &self.client.service;
        // The stream may replace one that was sent away, and that would have lasted longer on etcd.
        let is_early =
            service.serving() == Serving::CutOff && !service.leaderless_patience().is_zero();
        let is_known = error.code == Code::Unavailable && error.message.starts_with("etcdserver:");

        if is_known && (is_early || !self.terms.needs_leader) {
            error.message = format!("{}; try again", error.message).into();
        }
        error
    }
}
