//! The value types of the key-value service: requests, results and key ranges.
//!
//! They mirror etcd's messages field by field, but use enum variants where etcd uses magic values.
//! `server` decodes them from the wire, `command` carries them through the log, and `store`
//! executes them. This module must not know about protobuf, sockets or the Raft log.

use bytes::Bytes;
use std::fmt;

/// etcd's revision, which increases with each transaction that changes keys. It starts at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub i64);

/// No command raises the revision above this, which JSON clients can still represent exactly.
pub const REVISION_MAX: i64 = 1 << 52;

/// Identity of a lease; 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

/// A key range. Keys are compared bytewise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interval {
    /// One key. [`crate::validate`] rejects an empty one.
    Key(Bytes),
    /// All keys at or after this one.
    From(Bytes),
    /// The keys with `start <= key < end`. If `end <= start`, the range is valid but empty.
    Between {
        /// First key contained.
        start: Bytes,
        /// First key not contained.
        end: Bytes,
    },
}

impl Interval {
    /// Converts etcd's `key` and `range_end`. An empty end selects one key, and an end of one zero
    /// byte selects all keys from `key` on.
    pub fn from_wire(key: Bytes, range_end: Bytes) -> Self {
        match range_end.as_ref() {
            [] => Self::Key(key),
            [0] => Self::From(key),
            _ => Self::Between {
                start: key,
                end: range_end,
            },
        }
    }

    /// Converts the bounds that the revision log stores, where an empty end means unbounded.
    pub(super) fn of_record(start: &[u8], end: &[u8]) -> Self {
        let [start, end] = [start, end].map(Bytes::copy_from_slice);
        if end.is_empty() {
            Self::From(start)
        } else {
            Self::Between { start, end }
        }
    }

    /// All keys that begin with `prefix`; all keys at all when it is empty.
    pub fn prefix(prefix: Bytes) -> Self {
        let kept = prefix.iter().rposition(|&byte| byte != 0xff);
        match kept {
            None if prefix.is_empty() => Self::From(Bytes::from_static(&[0])),
            None => Self::From(prefix),
            Some(last) => {
                let mut end = prefix[..=last].to_vec();
                end[last] += 1;
                Self::Between {
                    start: prefix,
                    end: Bytes::from(end),
                }
            }
        }
    }

    /// The first key that may be contained.
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Key(key) | Self::From(key) => key,
            Self::Between { start, .. } => start,
        }
    }

    /// Returns the exclusive end of the range, or `None` if it is unbounded.
    pub fn end(&self) -> Option<Bytes> {
        match self {
            Self::Key(key) => Some([key.as_ref(), &[0]].concat().into()),
            Self::From(_) => None,
            Self::Between { end, .. } => Some(end.clone()),
        }
    }

    /// Whether some key is contained in both.
    pub fn overlaps(&self, other: &Self) -> bool {
        let first = self.start().max(other.start());
        self.contains(first) && other.contains(first)
    }

    /// Whether `key` is contained.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(one) => one.as_ref() == key,
            Self::From(start) => start.as_ref() <= key,
            Self::Between { start, end } => start.as_ref() <= key && key < end.as_ref(),
        }
    }
}

/// The state of one key at a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key, which can be any bytes but is never empty.
    pub key: Bytes,
    /// Revision of the put that (re-)created it.
    pub create_revision: Revision,
    /// Revision of the last put.
    pub mod_revision: Revision,
    /// The number of puts since the key was created, including the first one.
    pub version: i64,
    /// The value, which is empty if only keys were requested.
    pub value: Bytes,
    /// The lease that the key is attached to, or 0 if there is none.
    pub lease: LeaseId,
}

/// The sort direction of a range result, as in etcd's `RangeRequest.SortOrder`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Returns keys in key order, or ascending by the sort target if that is not the key.
    #[default]
    None,
    /// Returns keys with the smallest sort target first.
    Ascend,
    /// Returns keys with the largest sort target first.
    Descend,
    /// A number outside etcd's enumeration. [`crate::validate`] rejects it, at the same point in
    /// the checks as etcd.
    Unknown,
}

/// The field that a range result is sorted by, as in etcd's `RangeRequest.SortTarget`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// Sorts by key, compared bytewise.
    #[default]
    Key,
    /// Sorts by the number of puts since the key was created.
    Version,
    /// Sorts by the revision that created the key.
    Create,
    /// Sorts by the revision that last modified the key.
    Mod,
    /// Sorts by value, compared bytewise.
    Value,
    /// A number outside etcd's enumeration. [`crate::validate`] rejects it.
    Unknown,
}

impl SortOrder {
    /// Converts etcd's protobuf enum number. An undefined number becomes `Unknown`.
    pub fn from_wire(number: i32) -> Self {
        match number {
            0 => Self::None,
            1 => Self::Ascend,
            2 => Self::Descend,
            _ => Self::Unknown,
        }
    }
}

impl SortTarget {
    /// Converts etcd's protobuf enum number. An undefined number becomes `Unknown`.
    pub fn from_wire(number: i32) -> Self {
        match number {
            0 => Self::Key,
            1 => Self::Version,
            2 => Self::Create,
            3 => Self::Mod,
            4 => Self::Value,
            _ => Self::Unknown,
        }
    }
}

/// Reads the keys of an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRequest {
    /// The key range to read.
    pub interval: Interval,
    /// The maximum number of keys to return. 0 or less means no limit.
    pub limit: i64,
    /// The revision to read at. 0 or less means the latest, but inside a transaction only 0 does.
    pub revision: Revision,
    /// The sort direction of the response.
    pub sort_order: SortOrder,
    /// The field to sort by.
    pub sort_target: SortTarget,
    /// Whether to serve the read from local state, without a quorum. The store itself ignores this.
    pub serializable: bool,
    /// Leave values out.
    pub keys_only: bool,
    /// Whether to return only the number of keys.
    pub count_only: bool,
    /// The smallest mod revision to return. For this and the next three fields, 0 means no bound.
    pub min_mod_revision: Revision,
    /// Largest modification revision to return.
    pub max_mod_revision: Revision,
    /// Smallest create revision to return.
    pub min_create_revision: Revision,
    /// Largest create revision to return.
    pub max_create_revision: Revision,
}

impl RangeRequest {
    /// Reads all of `interval` at the newest revision, in key order.
    pub fn new(interval: Interval) -> Self {
        Self {
            interval,
            limit: 0,
            revision: Revision(0),
            sort_order: SortOrder::None,
            sort_target: SortTarget::Key,
            serializable: false,
            keys_only: false,
            count_only: false,
            min_mod_revision: Revision(0),
            max_mod_revision: Revision(0),
            min_create_revision: Revision(0),
            max_create_revision: Revision(0),
        }
    }

    /// Returns the minimum and maximum mod revision, and then the same for the create revision. 0
    /// means no bound.
    pub fn revision_bounds(&self) -> [Revision; 4] {
        [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ]
    }

    /// Returns whether the request filters keys by their revisions.
    pub fn has_revision_bounds(&self) -> bool {
        self.revision_bounds().iter().any(|bound| bound.0 != 0)
    }
}

/// The result of a [`RangeRequest`], as in etcd's `RangeResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The store's revision at the time of the read, even if an older one was requested.
    pub revision: Revision,
    /// The matching key-value pairs in the requested order. Empty with `count_only`.
    pub kvs: Vec<KeyValue>,
    /// Whether more keys matched than the limit allowed.
    pub more: bool,
    /// The number of live keys in the range, regardless of the limit and filters.
    pub count: i64,
}

/// Writes one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key; must not be empty.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease to attach the key to. 0 detaches the key from its current lease.
    pub lease: LeaseId,
    /// Return the previous pair.
    pub prev_kv: bool,
    /// Keep the current value; `value` must be empty and the key must exist.
    pub ignore_value: bool,
    /// Keep the current lease; `lease` must be 0 and the key must exist.
    pub ignore_lease: bool,
}

impl Put {
    /// Creates a put without a lease or any options.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: value.into(),
            ..Self::default()
        }
    }
}

/// The result of a [`Put`], as in etcd's `PutResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutResult {
    /// The overwritten key-value pair. `None` if the key is new or `prev_kv` was not requested.
    pub prev_kv: Option<KeyValue>,
}

/// Deletes the keys of an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRange {
    /// The key range to delete.
    pub interval: Interval,
    /// Whether to return the deleted key-value pairs.
    pub prev_kv: bool,
}

/// The result of a [`DeleteRange`], as in etcd's `DeleteRangeResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeResult {
    /// The number of keys that were deleted.
    pub deleted: i64,
    /// The deleted key-value pairs in key order, if they were requested.
    pub prev_kvs: Vec<KeyValue>,
}

/// A transaction, whose compares select one of two lists of operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The conditions that must all hold for `success` to run.
    pub compare: Vec<Compare>,
    /// The operations that run, in order, if all compares hold.
    pub success: Vec<TxnOp>,
    /// The operations that run, in order, if any compare fails.
    pub failure: Vec<TxnOp>,
}

/// A condition on every key of an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The keys to compare. A range without keys behaves like one missing key.
    pub interval: Interval,
    /// The field to compare, and the operand. If a request's operand has another type than its
    /// target, the wire decoder substitutes 0 or an empty value.
    pub target: CompareTarget,
    /// The required relation between the key's field and the operand.
    pub result: CompareResult,
}

/// The field that a [`Compare`] tests, with its operand. A missing key has no value, and all of its
/// numeric fields are 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// Compares the number of puts since the key was created, including the first one.
    Version(i64),
    /// Compares the revision that created the key.
    Create(Revision),
    /// Compares the revision that last modified the key.
    Mod(Revision),
    /// The value; never true for a missing key, whatever the operator.
    Value(Bytes),
    /// Compares the ID of the lease attached to the key, which is 0 if there is none.
    Lease(LeaseId),
    /// A target outside etcd's enumeration: compares as equal.
    Unknown,
}

/// The operator of a [`Compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareResult {
    /// True if the key's target field equals the operand.
    Equal,
    /// True if the key's target field is greater than the operand.
    Greater,
    /// True if the key's target field is less than the operand.
    Less,
    /// True if the key's target field differs from the operand.
    NotEqual,
    /// An operator outside etcd's enumeration: always true.
    Unknown,
}

impl CompareResult {
    /// Converts etcd's protobuf enum number. An undefined number becomes `Unknown`.
    pub fn from_wire(number: i32) -> Self {
        match number {
            0 => Self::Equal,
            1 => Self::Greater,
            2 => Self::Less,
            3 => Self::NotEqual,
            _ => Self::Unknown,
        }
    }
}

/// One step of a [`Txn`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    /// Reads a key range, including the changes made earlier in the transaction.
    Range(RangeRequest),
    /// Creates or overwrites one key.
    Put(Put),
    /// Deletes all keys in a key range.
    DeleteRange(DeleteRange),
    /// A nested transaction. Its compares see the state before the outermost transaction.
    Txn(Txn),
    /// An operation without a request, which is rejected.
    Empty,
}

/// The result of a [`Txn`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResult {
    /// Whether all compares held.
    pub succeeded: bool,
    /// One response for each operation that ran, in order.
    pub responses: Vec<TxnOpResult>,
}

/// The response to one [`TxnOp`]. Its header `revision` is the revision before the transaction,
/// plus one once the transaction has changed something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOpResult {
    /// The response to a [`TxnOp::Range`], which includes its header revision.
    Range(RangeResult),
    /// The response to a [`TxnOp::Put`].
    Put {
        /// The header revision, at which the transaction's writes become visible.
        revision: Revision,
        /// The previous key-value pair, if it was requested.
        result: PutResult,
    },
    /// The response to a [`TxnOp::DeleteRange`].
    DeleteRange {
        /// The header revision. It is unchanged if the transaction has modified nothing so far.
        revision: Revision,
        /// The number of deleted keys and, if requested, their previous key-value pairs.
        result: DeleteRangeResult,
    },
    /// The response to a nested transaction. Its header has revision 0.
    Txn(TxnResult),
}

impl Txn {
    /// Returns whether the transaction can be served without a log entry, because both branches
    /// have only ranges. A nested transaction counts as a write, even if it only reads.
    pub fn is_read_only(&self) -> bool {
        self.ops().all(|op| matches!(op, TxnOp::Range(_)))
    }

    /// Whether a read-only txn may be answered from local state. etcd counts a txn without any
    /// operation as serializable; we run it linearizably, since its compares are reads.
    pub fn is_serializable(&self) -> bool {
        self.ops().next().is_some()
            && self
                .ops()
                .all(|op| matches!(op, TxnOp::Range(range) if range.serializable))
    }

    fn ops(&self) -> impl Iterator<Item = &TxnOp> {
        self.success.iter().chain(&self.failure)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Lower-case hexadecimal without padding, as etcd prints IDs.
impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}
