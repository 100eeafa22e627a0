//! Explains the member's serving state, and decides which calls belong on another member.
//!
//! A client repeats a call that is *sent away*, so only a call that had no effect may be.

use super::call::{Call, Client, Service};
use super::errors::{self, Status};
use super::permissions::ServedBy;
use quorate_member::{Clients, MemberStatus, Phase, Serving};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use tokio::sync::watch;

/// Returns why a member in the phase `Joined` does not serve, or `None` if it does.
pub(super) fn obstacle(serving: Serving) -> Option<Status> {
    match serving {
        Serving::Serving => None,
        Serving::Starting => Some(errors::CATCHING_UP),
        Serving::Behind => Some(errors::BEHIND),
        Serving::NoQuorum => Some(errors::NO_QUORUM),
        Serving::Stalled => Some(errors::STALLED),
        Serving::CutOff => Some(errors::CUT_OFF),
        Serving::Leaving => Some(errors::BEING_REMOVED),
        Serving::DiskStalled | Serving::Out => Some(errors::DISK_STALLED),
    }
}

impl Service {
    /// Returns whether this member can serve clients.
    pub fn serving(&self) -> Serving {
        self.handle.serving()
    }

    /// Returns a receiver that is notified when [`Service::serving`] changes.
    pub(crate) fn watch_serving(&self) -> watch::Receiver<Serving> {
        self.handle.watch_serving()
    }

    /// Returns why this member does not serve clients, or `None` if it does.
    pub fn why_not_serving(&self, member: &MemberStatus) -> Option<Status> {
        match member.phase {
            Phase::Joined if self.is_quarantined() => Some(errors::QUARANTINED),
            Phase::Joined if self.lacks_switcher() => Some(errors::SWITCHING),
            Phase::Joined => obstacle(member.serving),
            _ => Some(self.phase_error(member)),
        }
    }

    /// Returns whether a new call that needs a quorum belongs on another member. A member that is
    /// about to be removed may be unable to finish it, unlike one that stops.
    pub(crate) fn sends_calls_away(&self) -> bool {
        match self.serving() {
            Serving::Leaving => self.member().phase == Phase::Joined,
            serving => serving.clients() == Clients::Leave,
        }
    }

    /// Waits until this member is leaving or out, and returns the reason.
    pub(super) async fn departs(&self) -> Status {
        let mut states = self.watch_serving();
        let departs = |state: &Serving| matches!(state, Serving::Leaving | Serving::Out);
        drop(states.wait_for(departs).await);
        self.why_not_serving(&self.member())
            .unwrap_or(errors::STOPPED)
    }
}

/// The kinds of calls that a connection to the client port has made.
#[derive(Default)]
pub(crate) struct Usage(AtomicU8);

impl Usage {
    const LOCAL_READS: u8 = 1;
    const QUORUM: u8 = 2;

    fn note(&self, served_by: ServedBy) {
        let kind = match served_by {
            ServedBy::Nodes => return,
            ServedBy::Members => Self::LOCAL_READS,
            ServedBy::Voters => Self::QUORUM,
        };
        self.0.fetch_max(kind, Ordering::Relaxed);
    }
}

impl Client {
    /// Returns this client as one of the client port, which could use another member.
    pub(crate) fn remote(self) -> Self {
        Self {
            usage: Some(Arc::default()),
            ..self
        }
    }

    /// Returns whether this client has made local reads, and no call that needs a quorum.
    pub(crate) fn only_reads_locally(&self) -> bool {
        let usage = self.usage.as_ref();
        usage.is_some_and(|usage| usage.0.load(Ordering::Relaxed) == Usage::LOCAL_READS)
    }
}

/// Tracks whether a call can still be sent away. See [`Call::movable`].
#[derive(Default)]
pub struct Movable(AtomicU8);

impl Movable {
    const NEW: u8 = 0;
    /// The call has begun one read or one write, and nothing else.
    const ONE_STEP: u8 = 1;
    /// The call may have had an effect, whatever its error is.
    const BOUND: u8 = 2;
    const SENT_AWAY: u8 = 3;

    /// Returns whether a call that has failed with `error` should be repeated on another member.
    pub fn is_sent_away(&self, service: &Service, error: &Status) -> bool {
        match self.0.load(Ordering::Relaxed) {
            Self::SENT_AWAY => true,
            // With this error, the request has waited for a leader and was never proposed.
            Self::ONE_STEP => *error == errors::NO_LEADER && service.sends_calls_away(),
            _ => false,
        }
    }
}

impl<'a> Call<'a> {
    /// Returns this call for a client that repeats it on another member if it is sent away.
    #[must_use]
    pub fn movable(self, movable: &'a Movable) -> Self {
        Self {
            movable: Some(movable),
            ..self
        }
    }

    /// Sends a stream away if it is movable, and belongs on another member.
    pub(crate) fn check_stream_stays(self, is_local: bool) -> Result<(), Status> {
        let served_by = match is_local {
            true => ServedBy::Members,
            false => ServedBy::Voters,
        };
        self.check_stays(served_by, false)
    }

    /// Sends a movable call away if it belongs on another member. Every step of a call passes here,
    /// and only the first one can be sent away. `is_one_step` marks a single read or write.
    pub(super) fn check_stays(self, served_by: ServedBy, is_one_step: bool) -> Result<(), Status> {
        let service = &self.client.service;
        let usage = self.client.usage.as_ref();
        usage.inspect(|usage| usage.note(served_by));
        let Some(Movable(progress)) = self.movable else {
            // With this error, a load balancer can repeat the request on another member.
            let needs_disk = usage.is_some() && is_one_step && served_by == ServedBy::Voters;
            let is_stalled = needs_disk
                && service.serving() == Serving::Out
                && service.member().phase == Phase::Joined;
            return if is_stalled {
                Err(errors::DISK_STALLED)
            } else {
                Ok(())
            };
        };
        let is_first = progress.swap(Movable::BOUND, Ordering::Relaxed) == Movable::NEW;
        if !is_first {
            return Ok(());
        }
        let serving = service.serving();
        let stays = match served_by {
            ServedBy::Nodes => true,
            ServedBy::Members if serving == Serving::CutOff => service.handle.reader().is_some(),
            ServedBy::Members => serving.clients() != Clients::Leave,
            ServedBy::Voters => !service.sends_calls_away(),
        };
        if !stays && let Some(why) = service.why_not_serving(&service.member()) {
            progress.store(Movable::SENT_AWAY, Ordering::Relaxed);
            return Err(why);
        }
        if is_one_step {
            progress.store(Movable::ONE_STEP, Ordering::Relaxed);
        }
        Ok(())
    }
}
