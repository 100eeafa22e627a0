//! Finds out whether the leader's process has exited.
//!
//! A closed connection alone proves little, because a firewall or a proxy can reset it. The kernel
//! of a host on which the process has exited also refuses new connections. A host that is down or
//! unreachable does neither, so only the election timeout detects it.

use super::dialer::ConnectError;
use super::{Hello, Links, Route, Sink};
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::sleep;
use quorate_base::incarnation::PeerIncarnation;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

/// An exiting process can close a connection before its listener, which then accepts and resets the
/// probe. The probe is repeated after each of these pauses.
const PAUSES_MS: [u64; 5] = [0, 1, 4, 16, 64];

/// The incarnation in which each peer last opened a connection for messages.
#[derive(Default)]
pub(super) struct Restarts(Mutex<BTreeMap<u64, PeerIncarnation>>);

impl Restarts {
    /// Reports the leader as down if its hello shows a restart, after which it cannot be the
    /// leader. This covers restarts that are too quick for [`check_port`].
    pub fn check(&self, sink: &dyn Sink, hello: &Hello) {
        let before = self.0.lock().insert(hello.from, hello.life);
        if before.is_some_and(|it| it != hello.life) && sink.leads(hello.from) {
            sink.leader_down(hello.from);
        }
    }
}

/// Reports a leader whose connection has closed because its process has exited.
pub(super) fn check_port(sink: &dyn Sink, links: &Links, peer: u64) {
    let link = links.lock().get(&peer).cloned();
    if link.is_some_and(|link| sink.leads(peer) && is_down(&link.route())) {
        sink.leader_down(peer);
    }
}

/// Returns whether there is evidence that no member runs at the end of this route.
fn is_down(route: &Route) -> bool {
    let attempt = |pause_ms| {
        sleep(Duration::from_millis(pause_ms));
        // Prefer the last address: DNS is slow, and the name of a deleted pod no longer resolves.
        let response = match route.known.first() {
            Some(place) => route.dialer.query_membership(place),
            None => route.query_membership(),
        };
        response.map_or_else(|error| judge(&error), |_| Some(false))
    };
    PAUSES_MS.into_iter().find_map(attempt).unwrap_or(false)
}

/// Returns whether a failed probe shows that the peer is down, or `None` to try again.
fn judge(error: &ConnectError) -> Option<bool> {
    match error {
        _ if error.is_member_down() => Some(true),
        ConnectError::Io(error) => match error.kind() {
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => None,
            _ => Some(false),
        },
        ConnectError::Tls(_) | ConnectError::Protocol(_) => None,
        ConnectError::Scheme(_)
        | ConnectError::Refused(_)
        | ConnectError::PeerTooOld { .. }
        | ConnectError::TooOld(_)
        | ConnectError::RefusedHere(_) => Some(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::HelloRefusal;

    #[test]
    fn probe_reports_peer_down_only_if_its_port_is_closed_or_it_is_not_ready() {
        let io = |kind: ErrorKind| judge(&ConnectError::Io(kind.into()));
        assert_eq!(io(ErrorKind::ConnectionRefused), Some(true));
        assert_eq!(io(ErrorKind::ConnectionReset), None);
        assert_eq!(io(ErrorKind::TimedOut), Some(false));
        assert_eq!(io(ErrorKind::HostUnreachable), Some(false));
        let rejected = |why| judge(&ConnectError::Refused(why));
        assert_eq!(rejected(HelloRefusal::NotReady), Some(true));
        assert_eq!(rejected(HelloRefusal::Busy), Some(false));
    }
}
