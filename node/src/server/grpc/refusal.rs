//! Refuses the calls that belong on another member, in a way that gRPC libraries recover from.
//!
//! A library repeats a call once if it gets a GOAWAY and then `REFUSED_STREAM`, and prefers another
//! endpoint for that. If the same call comes back, its client has no other endpoint. It is then
//! treated like a call of any other client: it waits for a leader, and fails with the usual error.

use super::methods::Rpc;
use super::{GRPC_TIMEOUT, parse_timeout};
use crate::server::conn::connection::Connection;
use crate::server::conn::hold::HANDSHAKE_DELAY;
use crate::service::{Movable, Serving, Status};
use bytes::Bytes;
use h2::Reason;
use h2::server::SendResponse;
use http::{HeaderMap, header};
use parking_lot::Mutex;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// The libraries that repeat a refused call. Others, such as gRPC's C core and tonic, report an
/// error.
const REPEATING_AGENTS: [&str; 2] = ["grpc-go/", "grpc-java"];
/// How long a refused call is remembered. It comes back on the client's next connection.
const MEMORY: Duration = HANDSHAKE_DELAY.saturating_mul(4);
/// How much the deadline of a call can seem to move when it is repeated.
const DEADLINE_TOLERANCE: Duration = Duration::from_millis(100);
/// The most calls that are remembered. While there are this many, no further call is refused.
const REFUSED_MAX: usize = 16_384;

/// A digest of a call's client address, method and message, and the call's deadline.
type Fingerprint = (u64, Option<Instant>);

/// The calls that were refused recently.
pub struct Refused {
    hasher: RandomState,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    /// The number of the connection on which each call first arrived.
    arrivals: BTreeMap<Fingerprint, u64>,
    /// When each call is forgotten, in that order.
    expiries: VecDeque<(Instant, Fingerprint)>,
}

impl Refused {
    pub fn new() -> Self {
        Self {
            hasher: RandomState::new(),
            calls: Mutex::default(),
        }
    }
}

impl Calls {
    /// Returns whether a call is not a repetition, and can be remembered.
    fn may_refuse(
        &mut self,
        (digest, deadline): Fingerprint,
        connection: u64,
        now: Instant,
    ) -> bool {
        while let Some((_, call)) = self.expiries.pop_front_if(|(at, _)| *at <= now) {
            self.arrivals.remove(&call);
        }
        let earliest = deadline.map(|at| at.checked_sub(DEADLINE_TOLERANCE).unwrap_or(at));
        let latest = deadline.map(|at| at + DEADLINE_TOLERANCE);
        let mut alike = self.arrivals.range((digest, earliest)..=(digest, latest));
        // A refusal closes its connection, so an identical call on that one is a separate call.
        self.arrivals.len() < REFUSED_MAX && alike.all(|(_, first)| *first == connection)
    }

    fn remember(&mut self, call: Fingerprint, connection: u64, now: Instant) {
        if let Entry::Vacant(unknown) = self.arrivals.entry(call) {
            unknown.insert(connection);
            self.expiries.push_back((now + MEMORY, call));
        }
    }
}

/// A call that its client would repeat if it were refused.
pub struct Attempt {
    pub movable: Movable,
    rpc: Rpc,
    message: Bytes,
    arrived: Instant,
    timeout: Option<Duration>,
}

impl Attempt {
    /// Returns `None` if the client would not repeat the call.
    pub fn of(
        connection: &Connection,
        rpc: Rpc,
        headers: &HeaderMap,
        message: Bytes,
    ) -> Option<Self> {
        let is_known = || {
            let agent = headers.get(header::USER_AGENT);
            let agent = agent.and_then(|it| it.to_str().ok()).unwrap_or_default();
            REPEATING_AGENTS.iter().any(|name| agent.contains(name))
        };
        let repeats = *connection.repeats_calls.get_or_init(is_known);
        let context = &connection.context;
        let may_move =
            || context.config.redirects_clients || context.service.serving() == Serving::Out;
        (repeats && may_move()).then(|| Self {
            movable: Movable::default(),
            rpc,
            message,
            arrived: Instant::now(),
            timeout: headers.get(GRPC_TIMEOUT).and_then(parse_timeout),
        })
    }

    /// Returns whether this call may be refused, because it has not been refused before.
    pub fn is_first(&self, connection: &Connection) -> bool {
        let context = &connection.context;
        if !context.service.sends_calls_away() {
            return true;
        }
        let call = self.fingerprint(connection);
        context
            .refused
            .calls
            .lock()
            .may_refuse(call, connection.number, self.arrived)
    }

    /// Refuses the call if its `error` allows that. Returns whether it did.
    pub fn refuses(
        &self,
        connection: &Connection,
        error: &Status,
        respond: &mut SendResponse<Bytes>,
    ) -> bool {
        let context = &connection.context;
        if !self.movable.is_sent_away(&context.service, error) {
            return false;
        }
        let call = self.fingerprint(connection);
        let mut calls = context.refused.calls.lock();
        let now = Instant::now();
        if calls.may_refuse(call, connection.number, now) {
            calls.remember(call, connection.number, now);
        }
        connection.must_leave.store(true, Ordering::Relaxed);
        respond.send_reset(Reason::REFUSED_STREAM);
        true
    }

    fn fingerprint(&self, connection: &Connection) -> Fingerprint {
        let address = connection.client.caller().address;
        let call = (address, std::mem::discriminant(&self.rpc), &self.message);
        let digest = connection.context.refused.hasher.hash_one(call);
        (digest, self.timeout.map(|timeout| self.arrived + timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_that_comes_back_is_recognized_by_its_digest_and_deadline() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut calls = Calls::default();
        calls.remember((7, Some(at(5000))), 1, at(0));
        calls.remember((8, None), 1, at(0));
        assert!(calls.may_refuse((7, Some(at(5010))), 1, at(10)), "a twin");
        assert!(!calls.may_refuse((7, Some(at(5010))), 2, at(10)));
        assert!(calls.may_refuse((7, Some(at(5510))), 2, at(510)), "a poll");
        assert!(calls.may_refuse((9, Some(at(5000))), 2, at(510)));
        assert!(!calls.may_refuse((8, None), 2, at(510)));
        assert!(calls.may_refuse((8, None), 2, at(2000)), "it is forgotten");
    }

    #[test]
    fn no_call_is_refused_that_could_not_be_remembered() {
        let now = Instant::now();
        let mut calls = Calls::default();
        (0..REFUSED_MAX as u64).for_each(|digest| calls.remember((digest, None), 1, now));
        assert!(!calls.may_refuse((u64::MAX, None), 1, now));
        assert!(calls.may_refuse((u64::MAX, None), 1, now + MEMORY));
    }
}
