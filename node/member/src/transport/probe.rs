//! Finds out whether the leader's process has exited.
//!
//! A closed connection alone proves little, because a firewall or a proxy can reset it. The kernel
//! of a host on which the process has exited also refuses new connections. A host that is down or
//! unreachable does neither, so only the election timeout detects it.

use super::dialer::{CONNECT_TIMEOUT, ConnectError};
use super::{Hello, Links, Route, Sink};
use quorate_base::env::locks::Mutex;
use quorate_base::env::threads::sleep;
use quorate_base::incarnation::PeerIncarnation;
use quorate_raft::MemberId;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

/// An exiting process can close a connection before its listener, which then accepts and resets the
/// probe. The probe is repeated after each of these pauses.
const PAUSES_MS: [u64; 5] = [0, 1, 4, 16, 64];
/// Linux can drop a SYN that arrives while the listener is closing, and sends no reset for it. TCP
/// would retransmit it only after a second, so the probe connects again after this time.
const LOST_SYN_TIMEOUT: Duration = Duration::from_millis(50);

/// The incarnation in which each peer last opened a connection for messages.
#[derive(Default)]
pub(super) struct Restarts(Mutex<BTreeMap<MemberId, PeerIncarnation>>);

impl Restarts {
    /// Reports the leader as down if its hello shows a restart, after which it cannot be the
    /// leader. This covers restarts that are too quick for [`check_port`].
    pub fn check(&self, sink: &dyn Sink, hello: &Hello) {
        let caller = hello.caller();
        let before = self.0.lock().insert(caller, hello.life);
        if before.is_some_and(|it| it != hello.life) && sink.leads(caller) {
            sink.leader_down(caller);
        }
    }
}

/// Reports a leader whose connection has closed because its process has exited.
pub(super) fn check_port(sink: &dyn Sink, links: &Links, peer: MemberId) {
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
            Some(place) => match route.dialer.query_membership(place, LOST_SYN_TIMEOUT) {
                Err(error) if error.is_timeout() => {
                    route.dialer.query_membership(place, CONNECT_TIMEOUT)
                }
                response => response,
            },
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
    use crate::transport::{Dialer, address};
    use quorate_base::env::{Listener, Network, Socket};
    use std::io;
    use std::net::SocketAddr;
    use std::sync::Arc;

    /// A host that fails each connection with the next error, and adds up the time of the timeouts.
    struct Host {
        errors: Mutex<Vec<ErrorKind>>,
        waited: Mutex<Duration>,
    }

    impl Network for Host {
        fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
            unreachable!("a probe does not listen")
        }

        fn resolve(&self, _: &str) -> io::Result<Vec<SocketAddr>> {
            unreachable!("the address is known")
        }

        fn connect(&self, _: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
            let error = self.errors.lock().remove(0);
            if error == ErrorKind::TimedOut {
                *self.waited.lock() += timeout;
            }
            Err(error.into())
        }
    }

    /// Returns whether the host counts as down, and how many ms the probe has waited for it.
    fn probe(errors: &[ErrorKind]) -> (bool, u128) {
        let host = Arc::new(Host {
            errors: Mutex::new(errors.to_vec()),
            waited: Mutex::default(),
        });
        let mut route = Route::new(&Dialer::real(None), &["http://127.0.0.1:1".to_owned()]);
        route.known = address::places_at(&route.urls, [127, 0, 0, 1].into());
        route.dialer.network = host.clone();
        (is_down(&route), host.waited.lock().as_millis())
    }

    #[test]
    fn lost_syn_delays_the_probe_only_briefly() {
        use ErrorKind::{ConnectionRefused, ConnectionReset, TimedOut};
        assert_eq!(probe(&[TimedOut, ConnectionRefused]), (true, 50));
        assert_eq!(
            probe(&[ConnectionReset, TimedOut, ConnectionRefused]),
            (true, 50)
        );
        assert_eq!(probe(&[TimedOut, TimedOut]), (false, 1050));
    }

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
