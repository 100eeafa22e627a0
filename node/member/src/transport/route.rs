//! Chooses the addresses at which a peer is dialed, for every kind of connection.
//!
//! Known addresses come before DNS, so that peers reconnect during a DNS outage. That is safe,
//! because the handshake and TLS reject a different peer at an old address.

use super::address::{self, Place, Resolver};
use super::dialer::{CONNECT_TIMEOUT, ConnectError, Dialer};
use super::hello::{Hello, HelloReply};
use super::stream::PeerStream;
use quorate_raft::mark;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How a peer is reached.
#[derive(Clone)]
pub(crate) struct Route {
    pub dialer: Dialer,
    pub urls: Vec<String>,
    /// The addresses that are tried before the URLs are resolved.
    pub(super) known: Vec<Place>,
    /// Without a resolver, a lookup blocks until it completes.
    pub(super) resolver: Option<Arc<Resolver>>,
}

impl Route {
    /// Returns the route to a node that this member has no link to.
    pub fn new(dialer: &Dialer, urls: &[String]) -> Self {
        Self {
            dialer: dialer.clone(),
            urls: urls.to_vec(),
            known: Vec::new(),
            resolver: None,
        }
    }

    /// Dials the peer and exchanges hellos.
    pub(super) fn open(&self, hello: &Hello) -> Result<(PeerStream, HelloReply), ConnectError> {
        self.try_each(|place, timeout| self.dialer.open(place, hello, timeout))
    }

    /// Asks the node for the replicated membership, encoded, and for its epoch.
    pub fn query_membership(&self) -> Result<(Vec<u8>, u64), ConnectError> {
        self.try_each(|place, timeout| self.dialer.query_membership(place, timeout))
    }

    /// Tries one address after the other, until the peer has accepted or rejected the attempt.
    fn try_each<T>(
        &self,
        attempt: impl Fn(&Place, Duration) -> Result<T, ConnectError>,
    ) -> Result<T, ConnectError> {
        let mut failed = Vec::new();
        for place in &self.known {
            match attempt(place, CONNECT_TIMEOUT) {
                Err(error) if !error.is_final() => failed.push((place, error)),
                result => return result,
            }
        }
        let resolved = match &self.resolver {
            Some(resolver) => resolver.resolve(&self.dialer.network, &self.urls),
            None => address::resolve(&*self.dialer.network, &self.urls),
        };
        mark!("peer: its name does not resolve", resolved.is_err());
        let places = resolved.map_err(|error| match failed.pop() {
            Some((_, known_error)) => known_error,
            None => ConnectError::Io(error),
        })?;

        // A known address that has timed out gets another attempt, because its link may be slow.
        failed.retain(|(_, error)| !error.is_timeout());
        let mut failure = ConnectError::Io(io::ErrorKind::NotFound.into());
        for place in &places {
            let result = match failed.iter().position(|(tried, _)| *tried == place) {
                Some(at) => Err(failed.swap_remove(at).1),
                None => attempt(place, self.dialer.connect_timeout()),
            };
            match result {
                Err(error) if !error.is_final() => failure = failure.or_clearer(error),
                result => return result,
            }
        }
        Err(failure)
    }
}
