//! Finds the latest protocol that a peer speaks.
//!
//! A peer closes the connection when it rejects a protocol, so each attempt is a new connection.

use super::dialer::ConnectError;
use crate::peer::{HelloRefusal, PROTOCOL_MIN};
use std::ops::RangeInclusive;

/// Tries each protocol from `latest` down, and returns the first that the peer accepts.
pub(super) fn descend<T>(
    latest: u32,
    attempt: impl Fn(u32) -> Result<T, ConnectError>,
) -> Result<(u32, T), ConnectError> {
    for protocol in (PROTOCOL_MIN..=latest).rev() {
        match attempt(protocol) {
            Err(ConnectError::Refused(HelloRefusal::Version)) => {}
            result => return Ok((protocol, result?)),
        }
    }
    Err(ConnectError::Refused(HelloRefusal::Version))
}

/// Tries the `rejected` protocols again, and returns the last connection that the peer accepts.
///
/// The peer may have been upgraded between two attempts of [`descend`]. It would then count as an
/// old version for as long as the connection lasts.
pub(super) fn ascend<T>(
    rejected: RangeInclusive<u32>,
    mut connection: T,
    attempt: impl Fn(u32) -> Result<T, ConnectError>,
) -> Result<T, ConnectError> {
    for protocol in rejected {
        match attempt(protocol) {
            Err(ConnectError::Refused(HelloRefusal::Version)) => break,
            newer => connection = newer?,
        }
    }
    Ok(connection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::PROTOCOL_MAX;
    use std::cell::Cell;

    /// Negotiates with a peer that is upgraded from protocol `old` to `new` after some attempts.
    /// Returns the connection's protocol, and the latest one of the process that has accepted it.
    fn negotiated(old: u32, new: u32, attempts_before: u32) -> (u32, u32) {
        let attempts = Cell::new(0);
        let attempt = |protocol| {
            attempts.update(|count| count + 1);
            let is_upgraded = attempts.get() > attempts_before;
            let theirs = if is_upgraded { new } else { old };
            match protocol <= theirs {
                true => Ok((protocol, theirs)),
                false => Err(ConnectError::Refused(HelloRefusal::Version)),
            }
        };

        let (protocol, connection) = descend(PROTOCOL_MAX, attempt).unwrap();
        ascend(protocol + 1..=PROTOCOL_MAX, connection, attempt).unwrap()
    }

    #[test]
    fn peer_that_is_upgraded_between_two_attempts_gets_its_latest_protocol() {
        for old in PROTOCOL_MIN..=PROTOCOL_MAX {
            for new in old..=PROTOCOL_MAX {
                for attempts_before in 0..PROTOCOL_MAX {
                    let (agreed, theirs) = negotiated(old, new, attempts_before);
                    assert_eq!(agreed, theirs, "{old} to {new} after {attempts_before}");
                }
            }
        }
    }
}
