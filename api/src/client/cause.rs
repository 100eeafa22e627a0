//! Explains the rejections that [`Kind`] does not tell apart.
//!
//! These causes are not kinds, because released programs expect [`Kind::Other`] for them, and
//! because they do not promise that the request had no effect.

use super::Kind;
use tonic::Status;

/// Why a member rejected a request, in more detail than its [`Kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// Nothing more than the kind is known. Later versions may know more about [`Kind::Other`].
    Kind(Kind),
    /// The user name or the password is wrong, or the user has no password.
    AuthenticationFailed,
    /// The client has tried to log in, but authentication is not enabled.
    AuthNotEnabled,
    /// The target of a leader transfer is not a voter.
    BadTransferee,
    /// A `CORRUPT` alarm blocks all writes.
    CorruptAlarm,
    /// A transaction writes a key twice.
    DuplicateKey,
    /// The request has an empty key.
    EmptyKey,
    /// The cluster has not reached the revision.
    FutureRevision,
    /// The learner cannot be promoted until it has caught up with the leader.
    LearnerNotReady,
    /// Authentication is enabled, and the request has no user.
    LoginRequired,
    /// The member is unknown or was removed.
    MemberNotFound,
    /// A membership change would leave too few started members for a quorum.
    NotEnoughStarted,
    /// Only the leader serves this request.
    NotLeader,
    /// The member to promote is already a voter.
    NotLearner,
    /// Another member has the peer URL.
    PeerUrlExists,
    /// The user lacks a permission.
    PermissionDenied,
    /// A new routing table assigns a prefix that has keys to another partition.
    PrefixHasKeys,
    /// The role does not exist.
    RoleNotFound,
    /// Authentication cannot be enabled without a user `root` who has the role `root`.
    RootMissing,
    /// The cluster already has the maximum number of learners.
    TooManyLearners,
    /// A transaction exceeds the member's limit on operations.
    TooManyOperations,
    /// The member lacks one of Quorate's own services, because it runs etcd or an older version.
    UnknownService,
}

/// Each cause, with the start of its message. The first match wins. Some of etcd's calls return its
/// internal errors, which start with `auth:`.
#[rustfmt::skip]
const CAUSES: [(Cause, &str); 25] = [
    (Cause::AuthenticationFailed, "etcdserver: authentication failed"),
    (Cause::AuthenticationFailed, "auth: authentication failed, password was given for no password"),
    (Cause::AuthNotEnabled, "etcdserver: authentication is not enabled"),
    (Cause::AuthNotEnabled, "auth: authentication is not enabled"),
    (Cause::BadTransferee, "etcdserver: bad leader transferee"),
    (Cause::CorruptAlarm, "etcdserver: corrupt cluster"),
    (Cause::DuplicateKey, "etcdserver: duplicate key given"),
    (Cause::EmptyKey, "etcdserver: key is not provided"),
    (Cause::FutureRevision, "etcdserver: mvcc: required revision is a future revision"),
    (Cause::LearnerNotReady, "etcdserver: can only promote a learner member which is in sync"),
    (Cause::LoginRequired, "etcdserver: user name is empty"),
    (Cause::LoginRequired, "auth: user name is empty"),
    (Cause::MemberNotFound, "etcdserver: member not found"),
    (Cause::NotEnoughStarted, "etcdserver: re-configuration failed due to not enough started"),
    (Cause::NotLeader, "etcdserver: not leader"),
    (Cause::NotLearner, "etcdserver: can only promote a learner member"),
    (Cause::PeerUrlExists, "etcdserver: Peer URLs already exists"),
    (Cause::PermissionDenied, "etcdserver: permission denied"),
    (Cause::PermissionDenied, "auth: permission denied"),
    (Cause::PrefixHasKeys, "quorate: this partition holds keys"),
    (Cause::RoleNotFound, "etcdserver: role name not found"),
    (Cause::RootMissing, "etcdserver: root user does not"),
    (Cause::TooManyLearners, "etcdserver: too many learner members"),
    (Cause::TooManyOperations, "etcdserver: too many operations"),
    (Cause::UnknownService, "unknown service quorate."),
];

impl Cause {
    /// Returns the cause of a status.
    pub fn of(status: &Status) -> Self {
        Self::refine(Kind::of(status), status.message())
    }

    /// Returns the cause of an error that has no metadata.
    pub fn of_message(message: &str) -> Self {
        Self::refine(Kind::of_message(message), message)
    }

    fn refine(kind: Kind, message: &str) -> Self {
        let known = CAUSES.iter().find(|(_, start)| message.starts_with(start));
        match (kind, known) {
            (Kind::Other, Some((cause, _))) => *cause,
            _ => Self::Kind(kind),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_with_their_own_cause_keep_the_released_kind() {
        for (cause, message) in CAUSES {
            let status = Status::unknown(message);

            assert_eq!(Cause::of(&status), cause);
            assert_eq!(Kind::of(&status), Kind::Other, "{message}");
        }
    }
}
