//! The client's errors, and the kinds of rejection that a program can act on.

use crate::routes;
use std::fmt;
use tonic::{Code, Status};

/// The gRPC metadata in which a member names the [`Kind`] of an error.
pub const KIND_METADATA: &str = "quorate-error";
/// The gRPC metadata that lists the endpoints of a redirect, separated by commas.
pub const ENDPOINTS_METADATA: &str = "quorate-endpoints";

/// The error for the clients of a suspended keyspace. Its code is `Unavailable`, but the request
/// had no effect.
pub const SUSPENDED_MESSAGE: &str =
    "quorate: this keyspace is suspended; ask the cluster's administrator to resume it";

pub(super) const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

/// The client's own error for a history that has been replaced. Its kind is [`Kind::Compacted`].
pub(super) const HISTORY_REPLACED: &str = "etcdserver: mvcc: required revision has been compacted; \
    the cluster was wiped or restored, or the keyspace has moved";

/// Returns whether the cause of a [`Kind::Compacted`] error is not a compaction: the cluster was
/// wiped or restored, or the keyspace has moved.
pub fn is_history_replaced(status: &Status) -> bool {
    status.message() == HISTORY_REPLACED
}

/// Returns whether the member's copy of the requested data is damaged. That is not a [`Kind`],
/// because a write can be applied before its previous value turns out to be unreadable.
pub fn is_damage(status: &Status) -> bool {
    status
        .message()
        .strip_prefix("quorate: this member cannot read its revision log")
        .is_some_and(|cause| cause.contains(" is damaged at byte "))
}

/// Why a request failed.
#[derive(Debug)]
pub enum Error {
    NoEndpoint,
    BadEndpoint {
        endpoint: String,
        reason: String,
    },
    /// No endpoint could be reached; nothing was sent.
    Unreachable {
        tried: Vec<(String, String)>,
    },
    /// A member responded with an error. If the request was a write, it was not applied.
    Refused {
        endpoint: String,
        status: Box<Status>,
    },
    /// A write was sent, and it may or may not have happened.
    OutcomeUnknown {
        endpoint: String,
        status: Box<Status>,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoEndpoint => {
                write!(
                    f,
                    "no endpoint given: specify at least one, for example 127.0.0.1:2379"
                )
            }
            Self::BadEndpoint { endpoint, reason } => {
                write!(f, "endpoint {endpoint:?} cannot be used: {reason}")
            }
            Self::Unreachable { tried } => {
                write!(f, "no endpoint could be reached, so nothing was sent")?;
                for (endpoint, why) in tried {
                    write!(f, "; {endpoint}: {why}")?;
                }
                Ok(())
            }
            Self::Refused { endpoint, status } => {
                write!(f, "{endpoint}: {} ({:?})", status.message(), status.code())
            }
            Self::OutcomeUnknown { endpoint, status } => write!(
                f,
                "{endpoint}: {} ({:?}): the write may or may not have happened; read the current \
                 state before retrying",
                status.message(),
                status.code()
            ),
        }
    }
}

impl std::error::Error for Error {}

impl Error {
    /// Returns the kind of a member's rejection, or [`Kind::Other`] for any other error.
    ///
    /// ```
    /// use quorate_api::client::{Error, Kind};
    ///
    /// fn must_list_again(error: &Error) -> bool {
    ///     error.kind() == Kind::Compacted
    /// }
    /// assert!(!must_list_again(&Error::NoEndpoint));
    /// ```
    pub fn kind(&self) -> Kind {
        self.status().map_or(Kind::Other, Kind::of)
    }

    /// Returns the gRPC status of a member's rejection.
    pub fn status(&self) -> Option<&Status> {
        match self {
            Self::Refused { status, .. } => Some(status),
            _ => None,
        }
    }

    /// Returns whether a request that is safe to repeat may succeed later, without anyone's help.
    pub(super) fn is_transient(&self) -> bool {
        use Kind::{InvalidToken, Moving, NoLeader, TooManyRequests};
        match self {
            Self::Unreachable { .. } | Self::OutcomeUnknown { .. } => true,
            Self::Refused { status, .. } => {
                may_have_happened(status)
                    || [InvalidToken, Moving, NoLeader, TooManyRequests].contains(&self.kind())
            }
            Self::NoEndpoint | Self::BadEndpoint { .. } => false,
        }
    }
}

/// Why a member rejected a request. With any kind but [`Kind::Other`], the request had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// The revision has been compacted.
    Compacted,
    /// The auth token has expired or was revoked.
    InvalidToken,
    /// The member is a learner, which serves only serializable reads.
    Learner,
    /// The keyspace is in another cluster now.
    Moved,
    /// The keyspace is moving, or its routing table is changing. This lasts a few seconds.
    Moving,
    /// A quota or a disk is full.
    NoSpace,
    /// The request has keys of several partitions.
    SpansPartitions,
    /// An administrator has suspended the keyspace.
    Suspended,
    /// The request exceeds the member's size limit.
    TooLarge,
    /// The member is overloaded, or the keyspace is at its rate limit.
    TooManyRequests,
    /// Too few members are connected for a membership change.
    Unhealthy,
    /// The key belongs to another partition of the keyspace.
    WrongPartition,
    /// Any other error, including the kinds that later versions add.
    Other,
    /// The member has no leader. Another member may have one.
    NoLeader,
    /// The lease has expired or was revoked, or a [`super::Session`] could not renew it in time.
    LeaseNotFound,
    /// The key of a [`super::Lock`] was deleted, so another client may hold the lock.
    LockLost,
}

/// Each error kind, its name in [`KIND_METADATA`], and the start of its error message. The messages
/// cannot change, because etcd sends no metadata and Quorate 0.1 clients match on the text.
#[rustfmt::skip]
const KINDS: [(Kind, &str, &str); 15] = [
    (Kind::Compacted, "compacted", "etcdserver: mvcc: required revision has been compacted"),
    (Kind::InvalidToken, "invalid-token", "etcdserver: invalid auth token"),
    (Kind::Learner, "learner", "etcdserver: rpc not supported for learner"),
    (Kind::LeaseNotFound, "lease-not-found", LEASE_NOT_FOUND),
    (Kind::LockLost, "lock-lost", "mutex: session is expired"),
    (Kind::Moved, "moved", "quorate: this keyspace has moved to another cluster"),
    (Kind::Moving, "moving", "quorate: this keyspace is moving to another cluster"),
    (Kind::NoLeader, "no-leader", "etcdserver: no leader"),
    (Kind::NoSpace, "no-space", "etcdserver: mvcc: database space exceeded"),
    (Kind::SpansPartitions, "spans-partitions", "quorate: the request spans the partitions"),
    (Kind::Suspended, "suspended", SUSPENDED_MESSAGE),
    (Kind::TooLarge, "too-large", "etcdserver: request is too large"),
    (Kind::TooManyRequests, "too-many-requests", "etcdserver: too many requests"),
    (Kind::Unhealthy, "unhealthy", "etcdserver: unhealthy cluster"),
    (Kind::WrongPartition, "wrong-partition", "quorate: this key belongs to partition "),
];

impl Kind {
    /// Returns the kind in the metadata of a status, or else the kind of its message.
    pub fn of(status: &Status) -> Self {
        let named = status.metadata().get(KIND_METADATA);
        let known = named.and_then(|named| KINDS.iter().find(|(_, name, _)| named == name));
        known.map_or_else(|| Self::of_message(status.message()), |(kind, ..)| *kind)
    }

    /// Returns the kind of an error that has no metadata.
    pub fn of_message(message: &str) -> Self {
        match KINDS.iter().find(|(.., start)| message.starts_with(start)) {
            _ if routes::is_transient(message) => Self::Moving,
            Some((kind, ..)) => *kind,
            None if message.starts_with("grpc: received message larger") => Self::TooLarge,
            // etcd rejects a JWT in this way after any change to users or roles.
            None if message == "etcdserver: revision of auth store is old" => Self::InvalidToken,
            None => Self::Other,
        }
    }

    /// Returns the value of [`KIND_METADATA`]. [`Kind::Other`] has none.
    pub fn name(self) -> Option<&'static str> {
        let row = KINDS.iter().find(|(kind, ..)| *kind == self);
        row.map(|(_, name, _)| *name)
    }
}

/// If an error redirects the client to another cluster, returns its comma-separated endpoints.
pub(super) fn redirect(status: &Status) -> Option<&str> {
    let endpoints = status.metadata().get(ENDPOINTS_METADATA);
    let endpoints = endpoints.and_then(|value| value.to_str().ok());
    endpoints.or_else(|| routes::redirect(status.message()))
}

/// Returns whether a call that failed with this status may have been applied. Members return
/// `Unavailable`, `DeadlineExceeded` or `Canceled` if they do not know the outcome. The transport
/// returns `Unknown` or `Internal` for a broken connection.
pub fn may_have_happened(status: &Status) -> bool {
    use Code::{Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    [Unavailable, DeadlineExceeded, Cancelled, Unknown, Internal].contains(&status.code())
        && Kind::of(status) == Kind::Other
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ambiguous_status_codes_mean_an_unknown_outcome() {
        let status = |code, text| Status::new(Code::from_i32(code), text);
        let open = (0..=16).filter(|code| may_have_happened(&status(*code, "")));
        assert_eq!(open.collect::<Vec<_>>(), [1, 2, 4, 13, 14]);
        assert!(!may_have_happened(&status(
            14,
            "etcdserver: unhealthy cluster"
        )));
    }

    #[test]
    fn kind_comes_from_the_metadata_and_otherwise_from_the_message() {
        let named = |name: &str| {
            let mut status = Status::unavailable("another text");
            status
                .metadata_mut()
                .insert(KIND_METADATA, name.parse().unwrap());
            status
        };
        for (kind, name, message) in KINDS {
            assert_eq!(Kind::of(&named(name)), kind);
            assert_eq!(Kind::of(&Status::unavailable(message)), kind);
        }
        assert!(may_have_happened(&named("a-later-kind")));
    }

    #[test]
    fn replaced_history_has_the_kind_of_a_compaction() {
        assert_eq!(Kind::of_message(HISTORY_REPLACED), Kind::Compacted);
    }
}
