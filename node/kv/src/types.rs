//! The value types of the key-value service: requests, results and key ranges.
//!
//! They mirror etcd's messages field by field, but use enum variants where etcd uses magic values.
//! `server` decodes them from the wire, `command` carries them through the log, and `store`
//! executes them. This module must not know about protobuf, sockets or the Raft log.

use bytes::Bytes;
use std::fmt;

/// etcd's counter: one per changing transaction. A new store stands at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub i64);

/// No command raises the revision above this, which JSON clients can still represent exactly.
pub const REVISION_MAX: i64 = 1 << 52;

/// A restore assumes that the lost cluster has made fewer revisions than this after its backup.
pub const RESTORE_MARGIN: u64 = 1_000_000_000;

/// Returns a revision that no cluster has reached by this time: its microseconds since 1970.
///
/// A cluster makes less than one revision per microsecond, and it leaps only to this value or to
/// the revision of another cluster.
pub fn revision_by(unix_ms: u64) -> Revision {
    let micros = i64::try_from(unix_ms.saturating_mul(1000)).unwrap_or(i64::MAX);
    Revision(micros.min(REVISION_MAX))
}

/// Identity of a lease; 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

/// Which keys a request is about; compared bytewise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interval {
    /// One key. An empty one is refused by [`crate::validate`].
    Key(Bytes),
    /// All keys at or after this one.
    From(Bytes),
    /// `start <= key < end`; empty, and no error, when `end <= start`.
    Between {
        /// First key contained.
        start: Bytes,
        /// First key not contained.
        end: Bytes,
    },
}

impl Interval {
    /// Reads etcd's pair: no end is one key, an end of one zero byte is "all from here".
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

    /// As the revision log has it: an empty end is none.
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

    /// The first key behind all that may be contained; `None` when there is none.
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

/// One key as it stood at a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// Any bytes, but never none.
    pub key: Bytes,
    /// Revision of the put that (re-)created it.
    pub create_revision: Revision,
    /// Revision of the last put.
    pub mod_revision: Revision,
    /// Puts since the creation, counting that one.
    pub version: i64,
    /// The value; empty when only keys were asked for.
    pub value: Bytes,
    /// The lease with which it ends.
    pub lease: LeaseId,
}

/// The sort direction of a range result, as in etcd's `RangeRequest.SortOrder`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Key order, unless another target is named: then ascending by it.
    #[default]
    None,
    /// Returns keys with the smallest sort target first.
    Ascend,
    /// Returns keys with the largest sort target first.
    Descend,
    /// A number outside etcd's enumeration; refused by [`crate::validate`], in etcd's order.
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
    /// A number outside etcd's enumeration; refused by [`crate::validate`].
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
    /// Which keys.
    pub interval: Interval,
    /// At most so many keys; 0 or less: all.
    pub limit: i64,
    /// At which revision; 0 or less: the newest (inside a txn only 0 is).
    pub revision: Revision,
    /// Order of the answer.
    pub sort_order: SortOrder,
    /// What `sort_order` is about.
    pub sort_target: SortTarget,
    /// Answered from local state, without asking a quorum. Ignored by the store itself.
    pub serializable: bool,
    /// Leave values out.
    pub keys_only: bool,
    /// Only count.
    pub count_only: bool,
    /// Smallest modification revision to return; 0: no bound. The next three likewise.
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

    /// Least and greatest modification and creation that are asked for; 0 for no bound.
    pub fn revision_bounds(&self) -> [Revision; 4] {
        [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ]
    }

    /// Whether keys are left out by their revisions.
    pub fn has_revision_bounds(&self) -> bool {
        self.revision_bounds().iter().any(|bound| bound.0 != 0)
    }
}

/// The result of a [`RangeRequest`], as in etcd's `RangeResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The store's revision when it was read, also when an older one was asked for.
    pub revision: Revision,
    /// The matching key-value pairs in the requested order. Empty with `count_only`.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit cut something off.
    pub more: bool,
    /// Keys alive in the interval, independent of limit and filters.
    pub count: i64,
}

/// Writes one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key; must not be empty.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease to attach to; none detaches.
    pub lease: LeaseId,
    /// Return the previous pair.
    pub prev_kv: bool,
    /// Keep the current value; `value` must be empty and the key must exist.
    pub ignore_value: bool,
    /// Keep the current lease; `lease` must be 0 and the key must exist.
    pub ignore_lease: bool,
}

impl Put {
    /// Without a lease or any option.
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
    /// Which keys are to go.
    pub interval: Interval,
    /// Return what they held.
    pub prev_kv: bool,
}

/// The result of a [`DeleteRange`], as in etcd's `DeleteRangeResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeResult {
    /// The number of keys that were deleted.
    pub deleted: i64,
    /// What they held, in key order, if asked for.
    pub prev_kvs: Vec<KeyValue>,
}

/// Compares, then one of two lists of operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// All must hold for `success` to run.
    pub compare: Vec<Compare>,
    /// Run in order if all compares hold.
    pub success: Vec<TxnOp>,
    /// Run in order if one does not.
    pub failure: Vec<TxnOp>,
}

/// A condition on every key of an interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// Which keys; an empty interval behaves like one missing key.
    pub interval: Interval,
    /// What of the key, and the operand. An operand of another kind than the target is read as 0
    /// or empty: whoever decodes the wire puts that in.
    pub target: CompareTarget,
    /// How the key must stand to the operand.
    pub result: CompareResult,
}

/// What a [`Compare`] looks at, with its operand. A missing key has 0 everywhere and no value.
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
    /// By its number in etcd's messages.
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
    /// A transaction within: its compares see the state before the outermost one.
    Txn(Txn),
    /// A request without content, which is refused.
    Empty,
}

/// What a [`Txn`] has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnResult {
    /// Whether all compares held.
    pub succeeded: bool,
    /// One per operation run, in order.
    pub responses: Vec<TxnOpResult>,
}

/// Answer to one [`TxnOp`]. `revision` is that of its header: the revision before the txn, one
/// more as soon as the txn has changed something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOpResult {
    /// Of a range; the header's revision is in it.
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
    /// Of a txn within; its header carries revision 0.
    Txn(TxnResult),
}

impl Txn {
    /// Whether it may be answered without a log entry: every operation of both branches is a
    /// plain range. A txn within makes it a write even if that only reads.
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
