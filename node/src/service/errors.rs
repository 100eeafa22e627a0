//! etcd's error table, with the exact code and text of every error.
//!
//! Go clients convert the text back into a typed error, and other clients use the code, so both are
//! part of the API. The golden test at the end of this file covers the entire table.
//!
//! Must not know: how a response is transported.

use super::keyspace::{departure, rejection};
use quorate_kv as kv;
use quorate_kv::auth::AuthError;
use quorate_kv::keyspace::KeyspaceError;
use quorate_member::{AdminError, RequestError};
use std::borrow::Cow;
use std::sync::LazyLock;

/// A status code, with the same numbers as in gRPC and in etcd's JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "gRPC defines them")]
pub enum Code {
    Ok = 0,
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

impl Code {
    const ALL: [Self; 17] = [
        Self::Ok,
        Self::Cancelled,
        Self::Unknown,
        Self::InvalidArgument,
        Self::DeadlineExceeded,
        Self::NotFound,
        Self::AlreadyExists,
        Self::PermissionDenied,
        Self::ResourceExhausted,
        Self::FailedPrecondition,
        Self::Aborted,
        Self::OutOfRange,
        Self::Unimplemented,
        Self::Internal,
        Self::Unavailable,
        Self::DataLoss,
        Self::Unauthenticated,
    ];

    /// Returns the code with this number, or `Unknown` if there is none.
    pub(crate) fn from_number(number: usize) -> Self {
        Self::ALL.get(number).copied().unwrap_or(Self::Unknown)
    }
}

/// The error of a failed call. A write that fails with [`Code::Unavailable`] may have been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The kind of failure.
    pub code: Code,
    /// The error text. Clients match on it, so it is part of the API.
    pub message: Cow<'static, str>,
}

impl Status {
    const fn fixed(code: Code, text: &'static str) -> Self {
        Self {
            code,
            message: Cow::Borrowed(text),
        }
    }

    /// Creates a status with the given code and message.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

/// Formats the status like gRPC's Go library. etcd uses this text as the reason of a rejected
/// watch.
impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "rpc error: code = {:?} desc = {}",
            self.code, self.message
        )
    }
}

impl std::error::Error for Status {}

macro_rules! table {
    ($($name:ident = $code:ident $text:literal, $doc:literal;)*) => {
        $(
            #[doc = $doc]
            pub const $name: Status = Status::fixed(Code::$code, $text);
        )*
        #[cfg(test)]
        const TABLE: &[Status] = &[$($name),*];
    };
}

table! {
    KEY_NOT_PROVIDED = InvalidArgument "etcdserver: key is not provided", "An empty key.";
    KEY_NOT_FOUND = InvalidArgument "etcdserver: key not found", "`ignore_*` on a missing key, or an empty operation.";
    VALUE_PROVIDED = InvalidArgument "etcdserver: value is provided", "`ignore_value` with a value.";
    LEASE_PROVIDED = InvalidArgument "etcdserver: lease is provided", "`ignore_lease` with a lease.";
    TOO_MANY_OPS = InvalidArgument "etcdserver: too many operations in txn request", "A txn beyond the limit.";
    DUPLICATE_KEY = InvalidArgument "etcdserver: duplicate key given in txn request", "A txn that writes a key twice.";
    INVALID_CLIENT_API_VERSION = InvalidArgument "etcdserver: invalid client api version", "Metadata that is not UTF-8.";
    INVALID_SORT_OPTION = InvalidArgument "etcdserver: invalid sort option", "A number outside the enumeration.";
    MEMBER_BAD_URLS = InvalidArgument "etcdserver: given member URLs are invalid", "No URL, or a malformed one.";
    REQUEST_TOO_LARGE = InvalidArgument "etcdserver: request is too large", "Beyond `--max-request-bytes`.";
    COMPACTED = OutOfRange "etcdserver: mvcc: required revision has been compacted", "Below the compacted revision.";
    FUTURE_REVISION = OutOfRange "etcdserver: mvcc: required revision is a future revision", "Above the store's revision.";
    NO_SPACE = ResourceExhausted "etcdserver: mvcc: database space exceeded", "The quota is used up, or a disk nearly full.";
    TOO_MANY_REQUESTS = ResourceExhausted "etcdserver: too many requests", "Overload; nothing was done.";
    LEASE_NOT_FOUND = NotFound "etcdserver: requested lease not found", "An unknown lease.";
    MEMBER_NOT_FOUND = NotFound "etcdserver: member not found", "An unknown or removed member.";
    MEMBER_EXISTS = FailedPrecondition "etcdserver: member ID already exist", "The ID is or was in use.";
    PEER_URL_EXISTS = FailedPrecondition "etcdserver: Peer URLs already exists", "Another member has the URL.";
    NOT_ENOUGH_STARTED = FailedPrecondition "etcdserver: re-configuration failed due to not enough started members", "Strict reconfiguration.";
    NOT_LEARNER = FailedPrecondition "etcdserver: can only promote a learner member", "Promotion of a voter.";
    LEARNER_NOT_READY = FailedPrecondition "etcdserver: can only promote a learner member which is in sync with leader", "Promotion too early.";
    TOO_MANY_LEARNERS = FailedPrecondition "etcdserver: too many learner members in cluster", "Beyond `--max-learners`.";
    NOT_LEADER = FailedPrecondition "etcdserver: not leader", "Only the leader does this.";
    NOT_SUPPORTED_FOR_LEARNER = FailedPrecondition "etcdserver: rpc not supported for learner", "A learner serves little.";
    BAD_LEADER_TRANSFEREE = FailedPrecondition "etcdserver: bad leader transferee", "The target cannot lead.";
    NO_LEADER = Unavailable "etcdserver: no leader", "No leader is known.";
    LEADER_CHANGED = Unavailable "etcdserver: leader changed", "An election came between.";
    STOPPED = Unavailable "etcdserver: server stopped", "Shutting down.";
    TIMEOUT = Unavailable "etcdserver: request timed out", "The server's deadline passed.";
    TIMEOUT_LEADER_FAIL = Unavailable "etcdserver: request timed out, possibly due to previous leader failure", "Deadline around the loss of a leader.";
    TIMEOUT_CONNECTION_LOST = Unavailable "etcdserver: request timed out, possibly due to connection lost", "Deadline without the needed peers.";
    UNHEALTHY = Unavailable "etcdserver: unhealthy cluster", "Too few members are connected.";
    TIMEOUT_TRANSFER = Unknown "etcdserver: request timed out, leader transfer took too long", "The target did not take over.";
    DEADLINE_EXCEEDED = DeadlineExceeded "context deadline exceeded", "gRPC's own text for the client's deadline.";
    LEASE_EXISTS = FailedPrecondition "etcdserver: lease already exists", "A grant with an ID in use.";
    LEASE_TTL_TOO_LARGE = OutOfRange "etcdserver: too large lease TTL", "Beyond 9,000,000,000 s.";
    USER_NAME_EMPTY = InvalidArgument "etcdserver: user name is empty", "Also a call without credentials.";
    ROLE_NAME_EMPTY = InvalidArgument "etcdserver: role name is empty", "A role needs a name.";
    AUTHENTICATION_FAILED = InvalidArgument "etcdserver: authentication failed, invalid user ID or password", "Does not say which.";
    PERMISSION_NOT_GIVEN = InvalidArgument "etcdserver: permission not given", "A grant without one.";
    INVALID_AUTH_CHANGE = InvalidArgument "etcdserver: invalid auth management", "Locks root out, or an empty interval.";
    ROOT_USER_MISSING = FailedPrecondition "etcdserver: root user does not exist", "Auth cannot be enabled.";
    ROOT_ROLE_MISSING = FailedPrecondition "etcdserver: root user does not have root role", "Auth cannot be enabled.";
    USER_EXISTS = FailedPrecondition "etcdserver: user name already exists", "The name is taken.";
    USER_NOT_FOUND = FailedPrecondition "etcdserver: user name not found", "An unknown user.";
    ROLE_EXISTS = FailedPrecondition "etcdserver: role name already exists", "The name is taken.";
    ROLE_NOT_FOUND = FailedPrecondition "etcdserver: role name not found", "An unknown role.";
    ROLE_NOT_GRANTED = FailedPrecondition "etcdserver: role is not granted to the user", "Nothing to revoke.";
    PERMISSION_NOT_GRANTED = FailedPrecondition "etcdserver: permission is not granted to the role", "None has exactly this interval.";
    AUTH_NOT_ENABLED = FailedPrecondition "etcdserver: authentication is not enabled", "A login while auth is off.";
    PERMISSION_DENIED = PermissionDenied "etcdserver: permission denied", "The user lacks a right.";
    CORRUPT = DataLoss "etcdserver: corrupt cluster", "The alarm CORRUPT is raised.";
    DOWNGRADE_FORMAT = InvalidArgument "etcdserver: wrong downgrade target version format", "Neither `x.y` nor `x.y.z`.";
    DOWNGRADE_TARGET = InvalidArgument "etcdserver: invalid downgrade target version", "Not the minor version before.";
    INVALID_TOKEN = Unauthenticated "etcdserver: invalid auth token", "Unknown, expired or void.";
}

/// etcd's error for a login as a user who has no password.
pub(super) const NO_PASSWORD: Status = Status::fixed(
    Code::Unknown,
    "auth: authentication failed, password was given for no password user",
);

/// The error of a new cluster that rejects requests until auth is enabled (`--await-auth`).
pub const AWAITS_AUTH: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this cluster is new and rejects requests until its users are set up",
);

/// The error of a member whose restored data the operator has not checked yet.
pub const QUARANTINED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this cluster was restored, and rejects requests until the operator has checked it",
);

/// The error of a store whose clients belong to etcd, before or after a live switch.
pub const SWITCHING: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this cluster is switching from or to etcd, and does not serve its own data now; \
     every member needs --switch-from",
);

/// The error for a write through a read-only console.
pub const READ_ONLY: Status = Status::fixed(
    Code::PermissionDenied,
    "quorate: the console of this member is read-only (--console=read-only)",
);

/// The state machine is unavailable because the member is starting or installing a snapshot.
pub const STATE_NOT_OPEN: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member is still loading its data; try again, or use another endpoint",
);

/// The member is still bootstrapping or joining the cluster that its flags describe.
pub const STILL_JOINING: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member is still joining its cluster; see its log for details",
);

/// The member has a leader, but has not applied everything that was committed before its start.
pub const CATCHING_UP: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member is still catching up with its cluster; try again, or use another endpoint",
);

/// The member has started without a leader, so its revision or access rules may be outdated.
pub const NOT_CAUGHT_UP: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member has not reached a quorum since it started; try again, or use another endpoint",
);

/// Copies of etcd's error texts, used when a keyspace hits a limit. [`Status`] has no field for the
/// cause, so [`is_keyspace_rejection`] recognizes these errors by the text's memory address.
static KEYSPACE_LIMITS: LazyLock<[String; 3]> = LazyLock::new(|| {
    [NO_SPACE, TOO_MANY_REQUESTS, DEADLINE_EXCEEDED].map(|status| status.message.into_owned())
});

/// Returns [`NO_SPACE`] for a keyspace that has reached its quota.
pub(super) fn keyspace_full() -> Status {
    Status::fixed(NO_SPACE.code, &KEYSPACE_LIMITS[0])
}

/// Returns [`TOO_MANY_REQUESTS`] for a keyspace that has reached a rate limit.
pub(super) fn keyspace_throttled() -> Status {
    Status::fixed(TOO_MANY_REQUESTS.code, &KEYSPACE_LIMITS[1])
}

/// Returns [`DEADLINE_EXCEEDED`] for a call that a rate limit of its keyspace has delayed.
pub(super) fn keyspace_deadline() -> Status {
    Status::fixed(DEADLINE_EXCEEDED.code, &KEYSPACE_LIMITS[2])
}

/// Returns whether the cause of an error is the caller's keyspace, and not the server.
pub(crate) fn is_keyspace_rejection(status: &Status) -> bool {
    let is_limit = |text: &String| std::ptr::eq(text.as_str(), &*status.message);
    KEYSPACE_LIMITS.iter().any(is_limit)
        || [
            KEYSPACE_SUSPENDED,
            KEYSPACE_MOVING,
            KEYSPACE_REROUTING,
            KEYSPACE_CHANGED,
        ]
        .contains(status)
        || status.message.starts_with(SPANS_PARTITIONS)
}

/// The prefix of the error message for a request whose keys are in several partitions.
pub(super) const SPANS_PARTITIONS: &str = "quorate: the request spans the partitions";

/// The caller's keyspace is suspended. Clients retry on `Unavailable` until it is resumed.
pub const KEYSPACE_SUSPENDED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this keyspace is suspended; ask the cluster's administrator to resume it",
);

/// The keyspace is paused for a move to another cluster. The request had no effect.
pub const KEYSPACE_MOVING: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this keyspace is moving to another cluster; try again",
);

/// The key's prefix is being reassigned to another partition. The request had no effect.
pub const KEYSPACE_REROUTING: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this keyspace is changing the partition of this key; try again",
);

/// The error that ends client streams when this member's disk stalls, so that clients switch.
pub const DISK_STALLED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member's disk is stalled; use another endpoint",
);

/// Only this member's volume lacks space.
pub const VOLUME_FULL: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member's volume is nearly full; use another endpoint, and free up or add space",
);

/// The member lags behind a quorum.
pub const BEHIND: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member lags behind the others; use another endpoint until it has caught up",
);

/// Neither this member nor the others reach a quorum.
pub const NO_QUORUM: Status = Status::fixed(
    Code::Unavailable,
    "quorate: the cluster has no quorum; start or reconnect a majority of its members",
);

/// The cluster has a leader, but its writes do not complete.
pub const STALLED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: the cluster does not complete writes; check the disks and the load of its members",
);

/// This member reaches no quorum, but the others may.
pub const CUT_OFF: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member is cut off from the others; use another endpoint, and check its network",
);

/// The leader has announced that it will remove this member.
pub const BEING_REMOVED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member is being removed from its cluster; use another endpoint",
);

/// Ends a watch stream that has waited too long for memory.
pub const WATCH_WITHOUT_MEMORY: Status = Status::fixed(
    Code::Unavailable,
    "quorate: this member has no free memory for watch events; start the watch again",
);

/// Ends a watch stream whose client has joined or left a keyspace, or whose partition has changed.
pub const KEYSPACE_CHANGED: Status = Status::fixed(
    Code::Unavailable,
    "quorate: the keyspace of this client has changed; start the watch again",
);

impl From<kv::Error> for Status {
    fn from(error: kv::Error) -> Self {
        match &error {
            kv::Error::KeyNotProvided => KEY_NOT_PROVIDED,
            kv::Error::KeyNotFound => KEY_NOT_FOUND,
            kv::Error::ValueProvided => VALUE_PROVIDED,
            kv::Error::LeaseProvided => LEASE_PROVIDED,
            kv::Error::TooManyOps => TOO_MANY_OPS,
            kv::Error::DuplicateKey => DUPLICATE_KEY,
            kv::Error::InvalidSortOption => INVALID_SORT_OPTION,
            kv::Error::Compacted { .. } => COMPACTED,
            kv::Error::FutureRevision { .. } => FUTURE_REVISION,
            kv::Error::LeaseNotFound => LEASE_NOT_FOUND,
            kv::Error::LeaseExists => LEASE_EXISTS,
            kv::Error::Auth(error) => (*error).into(),
            kv::Error::Keyspace(error) => error.into(),
            kv::Error::Switch(_) => SWITCHING,
            kv::Error::NoSpace => NO_SPACE,
            kv::Error::Corrupt => CORRUPT,
            kv::Error::MemberIdExists => MEMBER_EXISTS,
            kv::Error::PeerUrlExists => PEER_URL_EXISTS,
            // etcd does not distinguish an unknown member from a removed one.
            kv::Error::MemberNotFound | kv::Error::MemberIdRemoved => MEMBER_NOT_FOUND,
            kv::Error::NotLearner => NOT_LEARNER,
            kv::Error::AlreadyBootstrapped => Self::fixed(
                Code::FailedPrecondition,
                "quorate: the cluster is already bootstrapped",
            ),
            kv::Error::TooManyKeys { .. }
            | kv::Error::ComparesTooLarge { .. }
            | kv::Error::AnswerTooLarge { .. } => {
                Self::new(Code::InvalidArgument, format!("quorate: {error}"))
            }
            // These errors are local to this member, so the client may succeed on another one.
            kv::Error::Unreadable(_) | kv::Error::Expired => {
                Self::new(Code::Unavailable, format!("quorate: {error}"))
            }
        }
    }
}

impl From<&KeyspaceError> for Status {
    fn from(error: &KeyspaceError) -> Self {
        let code = match error {
            KeyspaceError::Suspended => return KEYSPACE_SUSPENDED,
            KeyspaceError::Moving => return KEYSPACE_MOVING,
            KeyspaceError::Moved(to) => return departure(to),
            KeyspaceError::NotOwned(keyspace, ranges) => return rejection(keyspace, ranges),
            KeyspaceError::InvalidStep
            | KeyspaceError::InvalidName
            | KeyspaceError::InvalidClients
            | KeyspaceError::InvalidHash(_)
            | KeyspaceError::RootClient => Code::InvalidArgument,
            KeyspaceError::Exists(_) => Code::AlreadyExists,
            KeyspaceError::NotFound(_) => Code::NotFound,
            KeyspaceError::Changed(_) => Code::Aborted,
            KeyspaceError::ClientTaken { .. }
            | KeyspaceError::UserTaken(_)
            | KeyspaceError::CredentialMissing(_)
            | KeyspaceError::TooMany
            | KeyspaceError::HoldsKeys(_)
            | KeyspaceError::RoutesNotPrepared
            | KeyspaceError::InMove(_)
            | KeyspaceError::Restoring(_)
            | KeyspaceError::LeaseTaken(_)
            | KeyspaceError::ForeignLease(_)
            | KeyspaceError::PrefixInUse(_)
            | KeyspaceError::NotEmpty(_)
            | KeyspaceError::AuthDisabled
            | KeyspaceError::AuthRequired
            | KeyspaceError::Level { .. } => Code::FailedPrecondition,
        };
        Self::new(code, format!("quorate: {error}"))
    }
}

impl From<AuthError> for Status {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::UserNameEmpty => USER_NAME_EMPTY,
            AuthError::RoleNameEmpty => ROLE_NAME_EMPTY,
            AuthError::InvalidChange => INVALID_AUTH_CHANGE,
            AuthError::RootUserMissing => ROOT_USER_MISSING,
            AuthError::RootRoleMissing => ROOT_ROLE_MISSING,
            AuthError::UserExists => USER_EXISTS,
            AuthError::UserNotFound => USER_NOT_FOUND,
            AuthError::RoleExists => ROLE_EXISTS,
            AuthError::RoleNotFound => ROLE_NOT_FOUND,
            AuthError::RoleNotGranted => ROLE_NOT_GRANTED,
            AuthError::PermissionNotGranted => PERMISSION_NOT_GRANTED,
            AuthError::Denied => PERMISSION_DENIED,
            AuthError::InvalidToken => INVALID_TOKEN,
            AuthError::TooLarge => Self::new(
                Code::InvalidArgument,
                format!(
                    "quorate: a user or role must not exceed {} MiB: use prefixes instead of \
                     single keys, or split the role",
                    kv::auth::ROW_BYTES_MAX >> 20
                ),
            ),
        }
    }
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::NoLeader => NO_LEADER,
            RequestError::LeaderChanged => LEADER_CHANGED,
            RequestError::Timeout => TIMEOUT,
            RequestError::TimeoutLeaderFailure => TIMEOUT_LEADER_FAIL,
            RequestError::TimeoutConnectionLost => TIMEOUT_CONNECTION_LOST,
            RequestError::TooManyRequests => TOO_MANY_REQUESTS,
            RequestError::NoSpace => NO_SPACE,
            RequestError::TooLarge { .. } => REQUEST_TOO_LARGE,
            RequestError::TooManyOps => TOO_MANY_OPS,
            RequestError::Stopped => STOPPED,
            RequestError::Unjoined
            | RequestError::Removed
            | RequestError::Repairing
            | RequestError::Doubted
            | RequestError::Stale
            | RequestError::Diverged
            | RequestError::Fenced { .. } => {
                Self::new(Code::Unavailable, format!("quorate: {error}"))
            }
        }
    }
}

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(error) => error.into(),
            AdminError::MemberNotFound | AdminError::MemberIdRemoved => MEMBER_NOT_FOUND,
            AdminError::MemberIdExists => MEMBER_EXISTS,
            AdminError::PeerUrlExists => PEER_URL_EXISTS,
            AdminError::InvalidPeerUrls { .. } => MEMBER_BAD_URLS,
            AdminError::NotLearner => NOT_LEARNER,
            AdminError::LearnerNotReady => LEARNER_NOT_READY,
            AdminError::TooManyLearners => TOO_MANY_LEARNERS,
            AdminError::NotEnoughStarted => NOT_ENOUGH_STARTED,
            AdminError::Unhealthy => UNHEALTHY,
            AdminError::NotLeader => NOT_LEADER,
            AdminError::BadTransferee => BAD_LEADER_TRANSFEREE,
            AdminError::TransferTimeout => TIMEOUT_TRANSFER,
            // etcd has no such error. `Unavailable` lets the client retry.
            AdminError::ChangePending => {
                Self::new(Code::Unavailable, format!("quorate: {error}; try again"))
            }
            AdminError::ConfigChanged { .. }
            | AdminError::AlreadyJoined { .. }
            | AdminError::FeatureLevel(_) => {
                Self::new(Code::FailedPrecondition, format!("quorate: {error}"))
            }
            AdminError::Invalid(text) => {
                Self::new(Code::InvalidArgument, format!("quorate: {text}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A deliberate second copy of the table, because a changed text breaks clients.
    const GOLDEN: &str = "\
InvalidArgument etcdserver: key is not provided
InvalidArgument etcdserver: key not found
InvalidArgument etcdserver: value is provided
InvalidArgument etcdserver: lease is provided
InvalidArgument etcdserver: too many operations in txn request
InvalidArgument etcdserver: duplicate key given in txn request
InvalidArgument etcdserver: invalid client api version
InvalidArgument etcdserver: invalid sort option
InvalidArgument etcdserver: given member URLs are invalid
InvalidArgument etcdserver: request is too large
OutOfRange etcdserver: mvcc: required revision has been compacted
OutOfRange etcdserver: mvcc: required revision is a future revision
ResourceExhausted etcdserver: mvcc: database space exceeded
ResourceExhausted etcdserver: too many requests
NotFound etcdserver: requested lease not found
NotFound etcdserver: member not found
FailedPrecondition etcdserver: member ID already exist
FailedPrecondition etcdserver: Peer URLs already exists
FailedPrecondition etcdserver: re-configuration failed due to not enough started members
FailedPrecondition etcdserver: can only promote a learner member
FailedPrecondition etcdserver: can only promote a learner member which is in sync with leader
FailedPrecondition etcdserver: too many learner members in cluster
FailedPrecondition etcdserver: not leader
FailedPrecondition etcdserver: rpc not supported for learner
FailedPrecondition etcdserver: bad leader transferee
Unavailable etcdserver: no leader
Unavailable etcdserver: leader changed
Unavailable etcdserver: server stopped
Unavailable etcdserver: request timed out
Unavailable etcdserver: request timed out, possibly due to previous leader failure
Unavailable etcdserver: request timed out, possibly due to connection lost
Unavailable etcdserver: unhealthy cluster
Unknown etcdserver: request timed out, leader transfer took too long
DeadlineExceeded context deadline exceeded
FailedPrecondition etcdserver: lease already exists
OutOfRange etcdserver: too large lease TTL
InvalidArgument etcdserver: user name is empty
InvalidArgument etcdserver: role name is empty
InvalidArgument etcdserver: authentication failed, invalid user ID or password
InvalidArgument etcdserver: permission not given
InvalidArgument etcdserver: invalid auth management
FailedPrecondition etcdserver: root user does not exist
FailedPrecondition etcdserver: root user does not have root role
FailedPrecondition etcdserver: user name already exists
FailedPrecondition etcdserver: user name not found
FailedPrecondition etcdserver: role name already exists
FailedPrecondition etcdserver: role name not found
FailedPrecondition etcdserver: role is not granted to the user
FailedPrecondition etcdserver: permission is not granted to the role
FailedPrecondition etcdserver: authentication is not enabled
PermissionDenied etcdserver: permission denied
DataLoss etcdserver: corrupt cluster
InvalidArgument etcdserver: wrong downgrade target version format
InvalidArgument etcdserver: invalid downgrade target version
Unauthenticated etcdserver: invalid auth token
";

    #[test]
    fn status_codes_match_grpc_numbers() {
        for (number, code) in Code::ALL.into_iter().enumerate() {
            assert_eq!(code as usize, number);
            assert_eq!(
                format!("{code:?}"),
                format!("{:?}", tonic::Code::from(code as i32))
            );
        }
        assert_eq!(Code::from_number(17), Code::Unknown);
    }

    #[test]
    fn error_codes_and_messages_match_etcd() {
        let table: String = TABLE
            .iter()
            .map(|row| format!("{:?} {}\n", row.code, row.message))
            .collect();
        assert_eq!(table, GOLDEN);
    }

    /// The expected errors are those of etcd's Cluster service: its `ValidateConfigurationChange`
    /// and the checks before it.
    #[test]
    fn cluster_service_errors_match_etcd() {
        let rows = [
            (
                AdminError::MemberNotFound,
                "NotFound etcdserver: member not found",
            ),
            (
                AdminError::MemberIdRemoved,
                "NotFound etcdserver: member not found",
            ),
            (
                AdminError::MemberIdExists,
                "FailedPrecondition etcdserver: member ID already exist",
            ),
            (
                AdminError::PeerUrlExists,
                "FailedPrecondition etcdserver: Peer URLs already exists",
            ),
            (
                AdminError::InvalidPeerUrls {
                    url: "x".to_owned(),
                },
                "InvalidArgument etcdserver: given member URLs are invalid",
            ),
            (
                AdminError::NotLearner,
                "FailedPrecondition etcdserver: can only promote a learner member",
            ),
            (
                AdminError::LearnerNotReady,
                "FailedPrecondition etcdserver: can only promote a learner member which is in sync with leader",
            ),
            (
                AdminError::TooManyLearners,
                "FailedPrecondition etcdserver: too many learner members in cluster",
            ),
            (
                AdminError::NotEnoughStarted,
                "FailedPrecondition etcdserver: re-configuration failed due to not enough started members",
            ),
            (
                AdminError::Unhealthy,
                "Unavailable etcdserver: unhealthy cluster",
            ),
            (
                AdminError::NotLeader,
                "FailedPrecondition etcdserver: not leader",
            ),
            (
                AdminError::BadTransferee,
                "FailedPrecondition etcdserver: bad leader transferee",
            ),
        ];
        for (error, expected) in rows {
            let status = Status::from(error);
            assert_eq!(format!("{:?} {}", status.code, status.message), expected);
        }
    }

    #[test]
    fn keyspace_limit_error_looks_like_etcds_but_the_server_can_tell_them_apart() {
        for (limit, etcds) in [
            (keyspace_full(), NO_SPACE),
            (keyspace_throttled(), TOO_MANY_REQUESTS),
        ] {
            assert_eq!(limit, etcds);
            assert!(is_keyspace_rejection(&limit) && !is_keyspace_rejection(&etcds));
        }
    }

    #[test]
    fn no_error_text_makes_go_clients_retry_a_write() {
        let texts = [
            Status::from(RequestError::Unjoined),
            Status::from(RequestError::Removed),
            Status::from(RequestError::Repairing),
            Status::from(RequestError::Stale),
            Status::from(AdminError::ChangePending),
        ];
        for status in TABLE.iter().chain(&texts) {
            assert!(!status.message.contains("there is no address available"));
            assert!(!status.message.contains("there is no connection available"));
        }
    }

    #[test]
    fn write_with_unknown_outcome_fails_with_unavailable() {
        let open = [
            RequestError::LeaderChanged,
            RequestError::Timeout,
            RequestError::TimeoutLeaderFailure,
            RequestError::TimeoutConnectionLost,
            RequestError::Stopped,
            RequestError::Removed,
        ];
        for error in open {
            assert!(error.outcome_unknown());
            assert_eq!(Status::from(error).code, Code::Unavailable);
        }
    }

    #[test]
    fn clients_tell_damage_from_other_read_errors() {
        let unreadable = |cause: quorate_storage::Error| Status::from(kv::Error::from(cause));
        let damage = quorate_storage::Error::Corrupt {
            path: "1.rev".to_owned(),
            segment: 1,
            offset: 7,
            what: "invalid frame header",
        };
        let compacted = quorate_storage::Error::Moved { segment: 1 };
        let is_damage = |cause| {
            let status = tonic::Status::unavailable(unreadable(cause).message);
            quorate_api::client::is_damage(&status)
        };

        assert!(is_damage(damage));
        assert!(!is_damage(compacted));
    }

    #[test]
    fn each_typed_error_has_the_message_that_clients_recognize() {
        use quorate_api::client::{Cause, Kind};
        let holds_keys = KeyspaceError::HoldsKeys("a".into());
        let expected = [
            (COMPACTED, Cause::Kind(Kind::Compacted)),
            (INVALID_TOKEN, Cause::Kind(Kind::InvalidToken)),
            (NOT_SUPPORTED_FOR_LEARNER, Cause::Kind(Kind::Learner)),
            (
                departure(&["http://b:1".to_owned()]),
                Cause::Kind(Kind::Moved),
            ),
            (departure(&[]), Cause::Kind(Kind::Moving)),
            (KEYSPACE_MOVING, Cause::Kind(Kind::Moving)),
            (KEYSPACE_REROUTING, Cause::Kind(Kind::Moving)),
            (NO_SPACE, Cause::Kind(Kind::NoSpace)),
            (
                Status::new(Code::Unknown, SPANS_PARTITIONS),
                Cause::Kind(Kind::SpansPartitions),
            ),
            (KEYSPACE_SUSPENDED, Cause::Kind(Kind::Suspended)),
            (REQUEST_TOO_LARGE, Cause::Kind(Kind::TooLarge)),
            (keyspace_throttled(), Cause::Kind(Kind::TooManyRequests)),
            (UNHEALTHY, Cause::Kind(Kind::Unhealthy)),
            (AUTHENTICATION_FAILED, Cause::AuthenticationFailed),
            (AUTH_NOT_ENABLED, Cause::AuthNotEnabled),
            (BAD_LEADER_TRANSFEREE, Cause::BadTransferee),
            (CORRUPT, Cause::CorruptAlarm),
            (DUPLICATE_KEY, Cause::DuplicateKey),
            (KEY_NOT_PROVIDED, Cause::EmptyKey),
            (FUTURE_REVISION, Cause::FutureRevision),
            (LEARNER_NOT_READY, Cause::LearnerNotReady),
            (LEASE_NOT_FOUND, Cause::Kind(Kind::LeaseNotFound)),
            (USER_NAME_EMPTY, Cause::LoginRequired),
            (MEMBER_NOT_FOUND, Cause::MemberNotFound),
            (NO_LEADER, Cause::Kind(Kind::NoLeader)),
            (NOT_ENOUGH_STARTED, Cause::NotEnoughStarted),
            (NOT_LEADER, Cause::NotLeader),
            (NOT_LEARNER, Cause::NotLearner),
            (PEER_URL_EXISTS, Cause::PeerUrlExists),
            (PERMISSION_DENIED, Cause::PermissionDenied),
            (Status::from(&holds_keys), Cause::PrefixHasKeys),
            (ROLE_NOT_FOUND, Cause::RoleNotFound),
            (ROOT_ROLE_MISSING, Cause::RootMissing),
            (ROOT_USER_MISSING, Cause::RootMissing),
            (TOO_MANY_LEARNERS, Cause::TooManyLearners),
            (TOO_MANY_OPS, Cause::TooManyOperations),
            (NO_PASSWORD, Cause::AuthenticationFailed),
            (keyspace_full(), Cause::Kind(Kind::NoSpace)),
            (TOO_MANY_REQUESTS, Cause::Kind(Kind::TooManyRequests)),
        ];

        for (status, cause) in &expected {
            assert_eq!(Cause::of_message(&status.message), *cause, "{status}");
        }

        // No other error of the table may match a cause by accident.
        for status in TABLE {
            if !expected.iter().any(|(listed, _)| listed == status) {
                assert_eq!(
                    Cause::of_message(&status.message),
                    Cause::Kind(Kind::Other),
                    "{status}"
                );
            }
        }
    }
}
