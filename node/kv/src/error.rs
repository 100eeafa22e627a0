//! Why a request is refused, alike on every member, and why a member must stop.
//!
//! The texts for clients live in one table, `service/errors.rs`; here is what happened.

use super::auth::AuthError;
use super::types::Revision;
use quorate_base::codec::DecodeError;
use quorate_storage::revision_log;

/// A refusal. It depends on nothing but the command and the state before it, so every member
/// refuses alike and the client may be told.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("key is not provided")]
    KeyNotProvided,
    /// `ignore_value` or `ignore_lease` on a missing key, or an empty operation in a txn.
    #[error("key not found")]
    KeyNotFound,
    #[error("value is provided")]
    ValueProvided,
    #[error("lease is provided")]
    LeaseProvided,
    #[error("too many operations in txn request")]
    TooManyOps,
    #[error(
        "the compares and ranges of the txn look at more than {keys_max} keys: narrow their ranges, or split it"
    )]
    TooManyKeys { keys_max: u64 },
    #[error(
        "the ranges of the txn answer with more than {bytes_max} bytes: narrow them, or ask for keys only"
    )]
    AnswerTooLarge { bytes_max: u64 },
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// Sort order or target outside the enumeration.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// Read below, or compaction at or below, the compacted revision.
    #[error("required revision has been compacted (compacted up to {compacted})")]
    Compacted { compacted: Revision },
    #[error("required revision is a future revision (the store is at {current})")]
    FutureRevision { current: Revision },
    #[error("requested lease not found")]
    LeaseNotFound,
    #[error("lease already exists")]
    LeaseExists,
    #[error("auth: {0:?}")]
    Auth(AuthError),
    #[error("database space exceeded")]
    NoSpace,
    #[error("corrupt cluster")]
    Corrupt,
    #[error("member ID already exist")]
    MemberIdExists,
    #[error("this member ID was removed and never returns")]
    MemberIdRemoved,
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    #[error("member not found")]
    MemberNotFound,
    #[error("can only promote a learner member")]
    NotLearner,
    #[error("the cluster is bootstrapped already")]
    AlreadyBootstrapped,
    /// This member cannot read its own history; others may. From readers only: while applying,
    /// the same trouble is [`Fatal`].
    #[error("the history cannot be read here: {0}")]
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

/// The member must stop: it cannot say what the others do. Never answered to a client.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    #[error(
        "entry {index} cannot be read ({reason}): this member is older than the one that wrote it, or the entry is damaged; install the version the other members run"
    )]
    UnreadableCommand { index: u64, reason: DecodeError },
    #[error("the membership data cannot be read ({0}): install the version that wrote it")]
    UnreadableMembers(DecodeError),
    #[error("the authors of the history cannot be read ({0}): install the version that wrote them")]
    UnreadableAuthors(DecodeError),
    #[error("a lease, user or role cannot be read ({0}): install the version that wrote it")]
    UnreadableRow(DecodeError),
    #[error(transparent)]
    Log(#[from] revision_log::Error),
}
