//! The commands that Raft log entries carry to the state machine, and their encoding.
//!
//! The first byte is the format version. The next eight bytes are the timestamp, which the leader
//! fills in. The request ID, the operation and the caller follow, as defined by the table at the
//! end of this file.

use super::alarms::Alarm;
use super::auth::{AuthOp, Credentials, Login};
use super::error::Error;
use super::keyspace::{Keyspace, KeyspaceOp};
use super::leases::LeaseOp;
use super::membership::{ClusterInfo, Member};
use super::switch::SwitchOp;
use super::types::{
    Compare, CompareResult, CompareTarget, DeleteRange, DeleteRangeResult, Interval, LeaseId, Put,
    PutResult, RangeRequest, Revision, SortOrder, SortTarget, Txn, TxnOp, TxnResult,
};
use bytes::Bytes;
use quorate_base::caller::Caller;
use quorate_base::codec::{Codec, DEPTH_MAX, DecodeError, Reader, codec};
use quorate_base::feature_level::FeatureLevel;
use std::ops::Range;
use std::sync::Arc;

/// The format version that this code writes, and the only one that it reads.
const FORMAT: u8 = 3;
/// The bytes that hold the timestamp. Their position is fixed, so they can be filled in later.
const STAMP: Range<usize> = 1..9;
/// The encoded tags of [`Op::Put`], [`Op::DeleteRange`] and [`Op::Txn`].
const KEY_OP_TAGS: [u8; 3] = [1, 2, 3];
/// The maximum nesting depth of a transaction, which both validation and decoding enforce. etcd has
/// no such limit, but each level uses up part of `--max-txn-ops`, whose default allows this depth.
pub const TXN_DEPTH_MAX: usize = DEPTH_MAX;
/// The most compares and operations in one command, including nested ones. It bounds the memory
/// that a small command expands to. It decides the result of applying an entry, so every member
/// and every version must use the same value.
pub const TXN_ITEMS_MAX: usize = 1 << 16;

/// Identifies the request that waits for a command. It is never reused within a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The member, or the incarnation of a member, that received the request.
    pub member: u64,
    /// Distinguishes the requests that have the same `member`.
    pub counter: u64,
}

impl RequestId {
    /// Marks an entry converted from on-disk format 1. Some members had already applied it, so the
    /// others must apply it with format 1 behavior. Applying it resets the digest.
    pub const CONVERTED: Self = Self {
        member: 0,
        counter: u64::MAX,
    };
}

/// The payload of a Raft log entry: an operation, its origin and its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The time at which the leader proposed the command, in milliseconds since 1970. It is 0 until
    /// then.
    pub stamp_ms: u64,
    /// Identifies the request, so that the proposing member can return the result to its caller.
    pub request: RequestId,
    /// The client or member that sent the request, recorded as the author of its changes.
    pub caller: Caller,
    /// The caller's credentials. They are encoded last, and only if present.
    pub credentials: Option<Credentials>,
    /// The operation that every member applies.
    pub op: Op,
}

/// Sets the proposal time of an encoded command. Copies the command only if it is shared.
pub fn stamp(command: &mut Arc<[u8]>, unix_ms: u64) {
    if let Some(place) = Arc::make_mut(command).get_mut(STAMP) {
        place.copy_from_slice(&unix_ms.to_le_bytes());
    }
}

/// An operation on the replicated state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Does nothing except advance the applied index.
    Noop,
    /// Creates or overwrites one key.
    Put(Put),
    /// Deletes all keys in a range, in one revision.
    DeleteRange(DeleteRange),
    /// Runs a transaction atomically, creating at most one revision.
    Txn(Txn),
    /// Discards the history before a revision.
    Compact(Compact),
    /// Changes the member list or a member's attributes.
    Member(MemberOp),
    /// Replaces [`Members::backup_record`](crate::Members::backup_record).
    BackupRecord(String),
    /// Records that the last change was dated by a clock that was ahead. Needs feature level 4.
    CorrectTime,
    /// Raises the revision above this value without changing a key. Needs feature level 4.
    RaiseRevision(Revision),
    /// Declares the CAs that the members trust. See [`crate::Authorities`]. Needs feature level 5.
    TrustAuthorities(Vec<String>),
    /// Raises the feature level. The leader proposes it when every member supports the level.
    RaiseFeatureLevel(FeatureLevel),
    /// Grants, renews, revokes or checkpoints leases.
    Lease(LeaseOp),
    /// Changes users or roles, or enables or disables auth.
    Auth(AuthOp),
    /// Registers an auth token on every member.
    Login(Login),
    /// Creates, changes, removes or compacts a keyspace. It needs feature level 3.
    Keyspace(KeyspaceOp),
    /// Advances a live switch from etcd.
    Switch(Arc<SwitchOp>),
    /// Raises or disarms an alarm.
    Alarm {
        /// The alarm's kind and the affected member.
        alarm: Alarm,
        /// True to raise the alarm, false to disarm it.
        raised: bool,
    },
}

/// A request to discard old key versions, as in etcd's `CompactionRequest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compact {
    /// The oldest revision that stays readable. Versions that it has superseded are discarded.
    pub revision: Revision,
    /// The caller also waits until the responding member has removed the versions from its index.
    pub physical: bool,
}

/// A change of the replicated membership data. `Add`, `Promote` and `Remove` travel as the context
/// of a Raft membership entry; the others are plain commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberOp {
    /// Sets the cluster's identity and initial members. It is applied once per cluster.
    Bootstrap {
        /// The IDs of the new cluster.
        cluster: ClusterInfo,
        /// The cluster's initial members.
        members: Vec<Member>,
    },
    /// Adds a member that has not started yet. Unless a name is given, the name is empty until the
    /// member publishes it.
    Add(Member),
    /// Promotes a learner to a voting member.
    Promote {
        /// The ID of the learner to promote.
        id: u64,
    },
    /// Removes a member permanently. Its ID is never reused.
    Remove {
        /// The ID of the member to remove.
        id: u64,
    },
    /// Replaces a member's peer URLs.
    Update {
        /// The ID of the member to update.
        id: u64,
        /// The URLs that replace the current ones. No other member may be using any of them.
        peer_urls: Vec<String>,
    },
    /// Publishes the name and client URLs of a member that has started.
    Publish {
        /// The ID of the publishing member. A member may publish only its own attributes.
        id: u64,
        /// The member's name. A non-empty name shows that the member has started.
        name: String,
        /// The URLs that the member advertises to clients.
        client_urls: Vec<String>,
    },
}

/// The category of a command, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// A no-op, or any operation that has no category of its own.
    Internal,
    /// A put outside a transaction.
    Put,
    /// A delete outside a transaction.
    DeleteRange,
    /// A transaction, counted once however many operations it has.
    Txn,
    /// A compaction of the key history.
    Compact,
    /// Any [`MemberOp`], or a Raft membership change.
    Member,
    /// The creation of a lease.
    LeaseGrant,
    /// An explicit lease revocation. Lease expiry counts as `Internal`.
    LeaseRevoke,
}

impl Op {
    /// Returns the category under which this operation is counted in metrics.
    pub const fn kind(&self) -> OpKind {
        match self {
            Self::Lease(LeaseOp::Grant { .. }) => OpKind::LeaseGrant,
            Self::Lease(LeaseOp::Revoke(_)) => OpKind::LeaseRevoke,
            Self::Noop
            | Self::BackupRecord(_)
            | Self::CorrectTime
            | Self::RaiseRevision(_)
            | Self::TrustAuthorities(_)
            | Self::RaiseFeatureLevel(_)
            | Self::Lease(_)
            | Self::Auth(_)
            | Self::Alarm { .. }
            | Self::Keyspace(_)
            | Self::Switch(_)
            | Self::Login(_) => OpKind::Internal,
            Self::Put(_) => OpKind::Put,
            Self::DeleteRange(_) => OpKind::DeleteRange,
            Self::Txn(_) => OpKind::Txn,
            Self::Compact(_) => OpKind::Compact,
            Self::Member(_) => OpKind::Member,
        }
    }
}

/// The outcome of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The command's category, which is set even if the command was rejected.
    pub kind: OpKind,
    /// The store's revision after the command. If the command changed keys, it created this one.
    pub revision: Revision,
    /// The response, or the reason why every member rejected the command.
    pub result: Result<Response, Error>,
}

/// The result of a command that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The command has no data to return.
    Done,
    /// The login succeeded. The value is the log index of its entry.
    LoggedIn(u64),
    /// The result of raising or disarming an alarm.
    Alarm {
        /// Whether the alarm was active before the command.
        was_raised: bool,
    },
    /// The result of granting or renewing a lease.
    Lease {
        /// The lease ID, which the store chooses if the grant specified 0.
        id: LeaseId,
        /// The granted TTL, in seconds.
        ttl: u64,
    },
    /// The result of an [`Op::Put`] command.
    Put(PutResult),
    /// The result of an [`Op::DeleteRange`] command.
    DeleteRange(DeleteRangeResult),
    /// The result of an [`Op::Txn`] command, whichever branch ran.
    Txn(TxnResult),
    /// The result of a put, delete or transaction whose keys and values have not been read yet.
    Unread(Box<crate::Unread>),
    /// The compaction is in effect, but the old versions have not been removed yet.
    Compact,
    /// The result of a member change: all members after the change, ordered by ID.
    Members(Vec<Member>),
    /// The keyspace after it was created or changed, or before it was removed.
    Keyspace(Arc<Keyspace>),
}

impl Command {
    /// Creates a command that this member issues itself. It has no timestamp until it is proposed.
    pub fn new(request: RequestId, op: Op) -> Self {
        Self {
            stamp_ms: 0,
            request,
            caller: Caller::NODE,
            credentials: None,
            op,
        }
    }

    /// Serializes the command as the payload of a Raft log entry.
    pub fn encode(&self) -> Arc<[u8]> {
        let mut out = Vec::with_capacity(size_hint(&self.op));
        let Self {
            stamp_ms,
            request,
            caller,
            credentials,
            op,
        } = self;
        out.push(FORMAT);
        stamp_ms.to_le_bytes().write(&mut out);
        request.write(&mut out);
        op.write(&mut out);
        caller.write(&mut out);
        if let Some(credentials) = credentials {
            credentials.write(&mut out);
        }
        out.into()
    }

    /// Parses the output of [`Command::encode`]. Byte strings share the input buffer.
    pub fn decode(input: &Bytes) -> Result<Self, DecodeError> {
        let mut from = Reader::sharing(input, TXN_ITEMS_MAX);
        let (stamp_ms, request) = read_header(&mut from)?;
        Ok(Self {
            stamp_ms,
            request,
            op: from.read()?,
            caller: from.read()?,
            credentials: (!from.rest().is_empty())
                .then(|| from.read_all())
                .transpose()?,
        })
    }

    /// Like [`Command::decode`], for the bytes of a log entry. Values are not copied.
    pub fn decode_shared(input: &Arc<[u8]>) -> Result<Self, DecodeError> {
        Self::decode(&Bytes::from_owner(Arc::clone(input)))
    }

    /// Returns whether an encoded command can change who may access a key. It is cheap for commands
    /// on keys, which it does not decode. An unreadable command is never executed.
    pub fn changes_access(input: &Arc<[u8]>) -> bool {
        let mut from = Reader::new(input, 0);
        let tag = read_header(&mut from).and_then(|_| from.byte());
        if tag.is_ok_and(|tag| KEY_OP_TAGS.contains(&tag)) {
            return false;
        }
        match Self::decode_shared(input).map(|command| command.op) {
            Ok(Op::Keyspace(KeyspaceOp::Compact { .. })) => false,
            Ok(Op::Keyspace(KeyspaceOp::Move { step, .. })) => step.entries().is_empty(),
            Ok(Op::Auth(_) | Op::Keyspace(_) | Op::Switch(_)) => true,
            Ok(_) | Err(_) => false,
        }
    }

    /// Reads only the request ID, which is readable even if the operation exceeds a limit.
    pub(super) fn decode_request_id(input: &[u8]) -> Result<RequestId, DecodeError> {
        read_header(&mut Reader::new(input, 0)).map(|(_, request)| request)
    }
}

/// Reads the timestamp and the request ID.
fn read_header(from: &mut Reader<'_>) -> Result<(u64, RequestId), DecodeError> {
    from.format("command format", FORMAT)?;
    Ok((u64::from_le_bytes(from.read()?), from.read()?))
}

fn size_hint(op: &Op) -> usize {
    const HEAD: usize = 64;
    match op {
        Op::Put(put) => HEAD + put.key.len() + put.value.len(),
        Op::Txn(txn) => HEAD * (1 + txn.compare.len() + txn.success.len() + txn.failure.len()),
        _ => HEAD,
    }
}

codec! {
    struct RequestId { member, counter }

    enum Op {
        0 = Noop,
        1 = Put(put),
        2 = DeleteRange(delete),
        3 = Txn(txn),
        4 = Compact(compact),
        5 = Member(op),
        6 = BackupRecord(record),
        7 = Lease(op),
        8 = Auth(op),
        9 = Login(login),
        10 = Alarm { alarm, raised },
        11 = RaiseFeatureLevel(level),
        12 = Keyspace(op),
        13 = CorrectTime,
        14 = RaiseRevision(revision),
        15 = TrustAuthorities(trusted),
        16 = Switch(op),
    }

    struct Put { key, value, lease, prev_kv, ignore_value, ignore_lease }
    struct DeleteRange { interval, prev_kv }
    struct Txn { compare, success, failure }
    struct Compact { revision, physical }

    enum TxnOp {
        0 = Empty,
        1 = Range(range),
        2 = Put(put),
        3 = DeleteRange(delete),
        4 = Txn(txn),
    }

    struct RangeRequest {
        interval,
        limit,
        revision,
        sort_order,
        sort_target,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    }

    enum SortOrder { 0 = None, 1 = Ascend, 2 = Descend, 255 = Unknown }
    enum SortTarget { 0 = Key, 1 = Version, 2 = Create, 3 = Mod, 4 = Value, 255 = Unknown }

    struct Compare { interval, target, result }

    enum CompareTarget {
        0 = Version(version),
        1 = Create(revision),
        2 = Mod(revision),
        3 = Lease(lease),
        4 = Unknown,
        5 = Value(value),
    }

    enum CompareResult { 0 = Equal, 1 = Greater, 2 = Less, 3 = NotEqual, 255 = Unknown }

    enum Interval {
        0 = Key(key),
        1 = From(start),
        2 = Between { start, end },
    }

    struct Revision(revision)
    struct LeaseId(id)

    enum MemberOp {
        0 = Bootstrap { cluster, members },
        1 = Add(member),
        2 = Promote { id },
        3 = Remove { id },
        4 = Update { id, peer_urls },
        5 = Publish { id, name, client_urls },
    }
}
