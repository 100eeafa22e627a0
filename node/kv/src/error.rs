//! Errors that reject a request identically on every member, and errors that stop a member.
//!
//! The texts here describe the cause. `service/errors.rs` maps them to the errors that clients see.

use super::auth::AuthError;
use super::keyspace::KeyspaceError;
use super::switch::SwitchError;
use super::types::Revision;
use quorate_base::codec::DecodeError;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log;

/// The reason why a request was rejected. It depends only on the command and the preceding state,
/// so every member reaches the same result, and it can be returned to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The key, or the start of the key range, is empty.
    #[error("key is not provided")]
    KeyNotProvided,
    /// `ignore_value` or `ignore_lease` on a missing key, or an empty operation in a txn.
    #[error("key not found")]
    KeyNotFound,
    /// A put sets `ignore_value` and also has a value.
    #[error("value is provided")]
    ValueProvided,
    /// A put sets `ignore_lease` and also has a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// A transaction has too many compares or operations, or is nested too deeply.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// A transaction's compares and ranges would scan too many keys in total.
    #[error(
        "the compares and ranges of the transaction scan more than {keys_max} keys: narrow the \
         key ranges, or split the transaction"
    )]
    TooManyKeys {
        /// The limit: the number of keys in the store, but at least 100,000.
        keys_max: u64,
    },
    /// The compares of a keyspace's transaction would read too much data in total.
    #[error(
        "the compares of the transaction read more than {bytes_max} bytes: compare revisions \
         instead of values, or split the transaction"
    )]
    ComparesTooLarge {
        /// The limit in bytes: the keyspace's size, but at least 64 MiB.
        bytes_max: u64,
    },
    /// A transaction's ranges would return too much data in total.
    #[error(
        "the ranges of the transaction return more than {bytes_max} bytes: narrow the key ranges, \
         or request keys only"
    )]
    AnswerTooLarge {
        /// The limit in bytes: the store's size in use, but at least 64 MiB.
        bytes_max: u64,
    },
    /// One branch of a transaction puts a key twice, or both puts and deletes it.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// The sort order or sort target is not a value of etcd's enumeration.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// A read is below the compacted revision, or a compaction is at or below it.
    #[error("required revision has been compacted (compacted up to {compacted})")]
    Compacted {
        /// The compacted revision, which is the oldest one that can still be read.
        compacted: Revision,
    },
    /// A read or compaction specifies a revision that the store has not reached.
    #[error("required revision is a future revision (the store is at {current})")]
    FutureRevision {
        /// The store's current revision.
        current: Revision,
    },
    /// The lease was never granted, has expired or was revoked.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A grant specifies a lease ID that is already in use.
    #[error("lease already exists")]
    LeaseExists,
    /// A permission check or an auth change failed.
    #[error("auth: {0:?}")]
    Auth(AuthError),
    /// A keyspace command failed, or the caller's keyspace rejects its requests.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// A live switch rejects the command.
    #[error(transparent)]
    Switch(#[from] SwitchError),
    /// The request exceeds the quota or the alarm limit, or a `NOSPACE` alarm blocks it.
    #[error("database space exceeded")]
    NoSpace,
    /// A `CORRUPT` alarm blocks the request.
    #[error("corrupt cluster")]
    Corrupt,
    /// The member to add has the ID of a current member.
    #[error("member ID already exist")]
    MemberIdExists,
    /// The member to add has the ID of a removed member. IDs are never reused.
    #[error("this member ID was removed from the cluster and cannot be reused")]
    MemberIdRemoved,
    /// Another member already uses one of the peer URLs.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// No current member has this ID.
    #[error("member not found")]
    MemberNotFound,
    /// The member to promote is already a voting member.
    #[error("can only promote a learner member")]
    NotLearner,
    /// A bootstrap command reached a cluster that already has an identity or members.
    #[error("the cluster is already bootstrapped")]
    AlreadyBootstrapped,
    /// A response that is read in chunks cannot be completed, because its data was discarded.
    #[error(
        "the data of this response is gone: the member has installed a snapshot, or the response \
         was still being read a minute after its revision was compacted"
    )]
    Expired,
    /// This member cannot read its revision log, although other members may be able to. Only
    /// readers return this. During apply, the same failure is [`Fatal`].
    #[error("this member cannot read its revision log: {0}")]
    Unreadable(String),
}

impl From<AuthError> for Error {
    fn from(error: AuthError) -> Self {
        Self::Auth(error)
    }
}

impl From<revision_log::Error> for Error {
    fn from(error: revision_log::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

/// An error that stops the member, because it cannot produce the same results as the others. It is
/// never returned to a client.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// A committed entry cannot be decoded: it is damaged, or a newer version wrote it.
    #[error(
        "Raft log entry {index} cannot be read ({reason}): it is damaged, or a newer version \
         wrote it; install the version that the other members run"
    )]
    UnreadableCommand {
        /// The entry's index in the Raft log.
        index: u64,
        /// The error that the decoder reported.
        reason: DecodeError,
    },
    /// The cluster uses a feature level that this member does not support.
    #[error(
        "the cluster is at feature level {level}, and this member supports levels up to {max}. Use a version that supports it, and do not set --max-feature-level below it"
    )]
    UnsupportedLevel {
        /// The level of the cluster.
        level: FeatureLevel,
        /// The highest level that this member supports.
        max: FeatureLevel,
    },
    /// The membership record in the revision log cannot be decoded.
    #[error("cannot decode the stored membership ({0}): install the version that wrote it")]
    UnreadableMembers(DecodeError),
    /// A record of a revision's author cannot be decoded.
    #[error("cannot decode the author of a revision ({0}): install the version that wrote it")]
    UnreadableAuthors(DecodeError),
    /// A stored lease, alarm, user, role, auth status or keyspace cannot be decoded.
    #[error(
        "cannot decode a lease, alarm, user, role or keyspace ({0}): install the version that \
         wrote it"
    )]
    UnreadableRow(DecodeError),
    /// A command needs a stored value that cannot be read. The store is unchanged, so the entry can
    /// be applied again after a repair.
    #[error(transparent)]
    UnreadableValue(revision_log::Error),
    /// The revision log cannot be opened, read or written.
    #[error(transparent)]
    Log(#[from] revision_log::Error),
}
