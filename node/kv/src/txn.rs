//! Executes a transaction in three steps: choose the branches, check them, and run them.
//!
//! All compares, including nested ones, see the state before the transaction. The path through the
//! nested branches is therefore known before any operation runs. Each operation on that path is
//! then checked, taking the writes of earlier operations into account. An operation that passes the
//! check cannot fail, so a transaction has all of its effects or none, identically on every member
//! (G15).

use super::change::Change;
use super::error::{Error, Fatal};
use super::index::Version;
use super::interval_set::IntervalSet;
use super::keyspace::{Keyspace, Origins};
use super::range;
use super::state::Shared;
use super::types::{
    Compare, CompareResult, CompareTarget, DeleteRange, DeleteRangeResult, Interval, KeyValue,
    LeaseId, Put, PutResult, RangeRequest, RangeResult, Revision, Txn, TxnOp, TxnOpResult,
    TxnResult,
};
use super::unread::{PLACEHOLDER, Read};
use super::walk::{Direction, View, Walk};
use bytes::Bytes;
use quorate_storage::revision_log::{self, Pin};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

/// The branch that a transaction takes, and the paths of the transactions nested in it, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Path {
    pub(super) succeeded: bool,
    pub(super) nested: Vec<Path>,
}

impl Path {
    pub(super) fn branch<'a>(&self, txn: &'a Txn) -> &'a [TxnOp] {
        if self.succeeded {
            &txn.success
        } else {
            &txn.failure
        }
    }

    /// Calls [`read_kept`] for each put on this path.
    pub(super) fn read_kept(&self, shared: &Shared, txn: &Txn) -> Result<(), revision_log::Error> {
        let mut nested = self.nested.iter();
        self.branch(txn).iter().try_for_each(|op| match op {
            TxnOp::Put(put) => read_kept(shared, put),
            TxnOp::Txn(txn) => nested
                .next()
                .map_or(Ok(()), |path| path.read_kept(shared, txn)),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => Ok(()),
        })
    }
}

/// Reads the record whose value or lease a put keeps, so that damage is found before any write.
pub(super) fn read_kept(shared: &Shared, put: &Put) -> Result<(), revision_log::Error> {
    if !put.ignore_value && !put.ignore_lease {
        return Ok(());
    }
    let pin = shared.log.pin();
    let state = shared.state.read();
    let version = state
        .index
        .get(&put.key)
        .and_then(|it| View::Own.of(it))
        .copied();
    drop(state);
    version.map_or(Ok(()), |version| range::read(&pin, &version).map(drop))
}

/// Chooses the branches by evaluating the compares in `view`, including nested ones on that path.
pub(super) fn choose(
    shared: &Shared,
    txn: &Txn,
    view: View,
    origins: &Origins,
) -> Result<Path, revision_log::Error> {
    let mut path = Path {
        succeeded: true,
        nested: Vec::new(),
    };
    for compare in &txn.compare {
        if !holds(shared, compare, view, origins)? {
            path.succeeded = false;
            break;
        }
    }
    for op in path.branch(txn) {
        if let TxnOp::Txn(nested) = op {
            path.nested.push(choose(shared, nested, view, origins)?);
        }
    }
    Ok(path)
}

/// Whether a compare is true for every key of its interval.
fn holds(
    shared: &Shared,
    compare: &Compare,
    view: View,
    origins: &Origins,
) -> Result<bool, revision_log::Error> {
    let pin = needs_record(compare).then(|| shared.log.pin());
    let mut walk = Walk::new(&compare.interval, view, Direction::Forward);
    let mut exists = false;
    while !walk.is_done() {
        let mut to_read = Vec::new();
        let mut holds = true;
        walk.step(&shared.state.read(), |_, version| {
            exists = true;
            if pin.is_some() {
                to_read.push(*version);
            } else {
                let facts = Facts {
                    modified: origins.shown(version.main),
                    ..Facts::of(version)
                };
                holds = is_true(compare, &facts);
            }
            if holds {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        if let Some(pin) = &pin {
            holds = all_read_hold(compare, pin, &to_read)?;
        }
        if !holds {
            return Ok(false);
        }
    }
    if exists {
        return Ok(true);
    }
    // All numeric fields of a missing key are 0. A compare of its value is always false.
    Ok(!matches!(compare.target, CompareTarget::Value(_)) && is_true(compare, &Facts::default()))
}

/// Returns whether a compare must read records, because the index has no values or leases.
pub(super) fn needs_record(compare: &Compare) -> bool {
    matches!(
        compare.target,
        CompareTarget::Value(_) | CompareTarget::Lease(_)
    )
}

fn all_read_hold(
    compare: &Compare,
    pin: &Pin,
    versions: &[Version],
) -> Result<bool, revision_log::Error> {
    for version in versions {
        let (value, lease) = range::read(pin, version)?;
        if !is_true(
            compare,
            &Facts {
                value,
                lease,
                ..Facts::of(version)
            },
        ) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[derive(Default)]
struct Facts {
    version: i64,
    create: i64,
    modified: i64,
    value: Bytes,
    lease: LeaseId,
}

impl Facts {
    fn of(version: &Version) -> Self {
        Self {
            version: version.label.version(),
            create: version.create,
            ..Self::default()
        }
    }
}

fn is_true(compare: &Compare, facts: &Facts) -> bool {
    let order = match &compare.target {
        CompareTarget::Version(operand) => facts.version.cmp(operand),
        CompareTarget::Create(operand) => facts.create.cmp(&operand.0),
        CompareTarget::Mod(operand) => facts.modified.cmp(&operand.0),
        CompareTarget::Value(operand) => facts.value.cmp(operand),
        CompareTarget::Lease(operand) => facts.lease.cmp(operand),
        CompareTarget::Unknown => Ordering::Equal,
    };
    match compare.result {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
        CompareResult::Unknown => true,
    }
}

/// Checks operations in the order in which they will run.
pub(super) struct Check<'a> {
    shared: &'a Shared,
    /// The keyspace to which the caller is confined.
    keyspace: Option<&'a Keyspace>,
    current: i64,
    compacted: i64,
    /// The keys that earlier operations have put, and the ranges that they have deleted. A key in
    /// both was put after it was deleted.
    put: BTreeSet<&'a [u8]>,
    deleted: IntervalSet,
}

impl<'a> Check<'a> {
    pub(super) fn new(shared: &'a Shared, keyspace: Option<&'a Keyspace>) -> Self {
        let state = shared.state.read();
        let current = state.revision;
        let compacted = state.compacted;
        let compacted = keyspace.map_or(compacted, |keyspace| keyspace.compacted.0.max(compacted));
        Self {
            shared,
            keyspace,
            current,
            compacted,
            put: BTreeSet::new(),
            deleted: IntervalSet::default(),
        }
    }

    pub(super) fn txn(&mut self, txn: &'a Txn, path: &Path) -> Result<(), Error> {
        let mut nested = path.nested.iter();
        for op in path.branch(txn) {
            match op {
                TxnOp::Range(request) => self.range(request)?,
                TxnOp::Put(put) => self.put(put)?,
                TxnOp::DeleteRange(delete) => {
                    self.forget(&delete.interval);
                    self.deleted.add(&delete.interval);
                }
                TxnOp::Txn(txn) => {
                    let path = nested.next().expect("a path has one part per nested txn");
                    self.txn(txn, path)?;
                }
                TxnOp::Empty => return Err(Error::KeyNotFound),
            }
        }
        Ok(())
    }

    fn forget(&mut self, interval: &Interval) {
        let from = (Bound::Included(interval.start().as_ref()), Bound::Unbounded);
        let gone: Vec<&[u8]> = self
            .put
            .range::<[u8], _>(from)
            .take_while(|key| interval.contains(key))
            .copied()
            .collect();
        for key in gone {
            self.put.remove(key);
        }
    }

    /// Checks the revision of a range. As in etcd, a negative revision does not mean the latest one
    /// inside a transaction, and is compared unchanged.
    fn range(&self, request: &RangeRequest) -> Result<(), Error> {
        let wanted = request.revision.0;
        if wanted > self.current {
            return Err(Error::FutureRevision {
                current: Revision(self.current),
            });
        }
        if wanted != 0 && wanted < self.compacted {
            return Err(Error::Compacted {
                compacted: Revision(self.compacted),
            });
        }
        self.keyspace
            .map_or(Ok(()), |keyspace| keyspace.check_readable(wanted))
    }

    /// Checks a put, and notes that its key will exist.
    pub(super) fn put(&mut self, put: &'a Put) -> Result<(), Error> {
        if put.lease != LeaseId(0) && !self.may_attach(put) {
            return Err(Error::LeaseNotFound);
        }
        if (put.ignore_value || put.ignore_lease) && !self.exists(&put.key) {
            return Err(Error::KeyNotFound);
        }
        self.put.insert(&put.key);
        Ok(())
    }

    /// A keyspace's lease accepts only that keyspace's keys, even from root.
    fn may_attach(&self, put: &Put) -> bool {
        let lease = self
            .shared
            .state
            .read()
            .leases
            .visible(put.lease, self.keyspace);
        lease.is_some_and(|lease| {
            let owns_key = |keyspace: &Arc<Keyspace>| keyspace.id == lease.owner;
            lease.owner == 0
                || self
                    .shared
                    .keyspaces
                    .load()
                    .of_key(&put.key)
                    .is_some_and(owns_key)
        })
    }

    fn exists(&self, key: &[u8]) -> bool {
        if self.put.contains(key) {
            return true;
        }
        if self.deleted.contains(key) {
            return false;
        }
        let state = self.shared.state.read();
        state.index.get(key).is_some_and(|entry| entry.is_alive())
    }
}

pub(super) struct Run<'a> {
    pub(super) change: Change<'a>,
    /// The reads that the response needs, or `None` if no client of this member waits for it.
    pub(super) reads: Option<Vec<Read>>,
    /// The original mod revisions of a moved keyspace's keys, by which ranges filter and sort.
    pub(super) origins: Origins,
}

impl Run<'_> {
    /// Runs the operations on a path in order. Each one sees the writes of the earlier ones.
    pub(super) fn txn(&mut self, txn: &Txn, path: &Path) -> Result<TxnResult, Fatal> {
        let mut nested = path.nested.iter();
        let mut responses = Vec::with_capacity(path.branch(txn).len());
        for op in path.branch(txn) {
            responses.push(match op {
                TxnOp::Range(request) => self.range(request),
                TxnOp::Put(put) => self.put(put)?,
                TxnOp::DeleteRange(delete) => self.delete(delete),
                TxnOp::Txn(txn) => {
                    let path = nested.next().expect("a path has one part per nested txn");
                    TxnOpResult::Txn(self.txn(txn, path)?)
                }
                TxnOp::Empty => unreachable!("an empty operation does not pass the check"),
            });
        }
        Ok(TxnResult {
            succeeded: path.succeeded,
            responses,
        })
    }

    fn range(&mut self, request: &RangeRequest) -> TxnOpResult {
        let revision = self.change.revision();
        let view = self.change.view();
        let (outline, read) =
            outline_range(request, view, revision, self.origins.clone(), |keys| {
                Some(self.change.count(keys))
            });
        if let Some(reads) = &mut self.reads {
            reads.push(read);
        }
        outline
    }

    pub(super) fn put(&mut self, put: &Put) -> Result<TxnOpResult, Fatal> {
        let view = self.change.view();
        let is_wanted = self.change.put(put)?.is_some() && put.prev_kv;
        let key = is_wanted.then(|| Interval::Key(put.key.clone()));
        let prev_kv = self.previous(key, view);
        Ok(TxnOpResult::Put {
            revision: Revision(self.change.revision()),
            result: PutResult { prev_kv },
        })
    }

    pub(super) fn delete(&mut self, delete: &DeleteRange) -> TxnOpResult {
        let view = self.change.view();
        let deleted = self.change.delete(&delete.interval);
        let keys = (deleted > 0 && delete.prev_kv).then(|| delete.interval.clone());
        let prev_kvs = Vec::from_iter(self.previous(keys, view));
        TxnOpResult::DeleteRange {
            revision: Revision(self.change.revision()),
            result: DeleteRangeResult { deleted, prev_kvs },
        }
    }

    /// Queues a read of the previous pairs in `keys` for the response, and returns a placeholder.
    fn previous(&mut self, keys: Option<Interval>, view: View) -> Option<KeyValue> {
        let request = RangeRequest::new(keys?);
        self.reads.as_mut()?.push(Read {
            request,
            view,
            count: None,
            origins: Origins::default(),
        });
        Some(PLACEHOLDER)
    }
}

/// Returns a range's response without its pairs, and the read that completes it. The view is `now`
/// unless the request specifies a revision. `count` returns the number of keys, if known.
pub(super) fn outline_range(
    request: &RangeRequest,
    now: View,
    revision: i64,
    origins: Origins,
    count: impl FnOnce(&Interval) -> Option<u64>,
) -> (TxnOpResult, Read) {
    let view = match request.revision.0 {
        ..=0 => now,
        revision => View::At(revision),
    };
    let is_worth_counting = view == now && !matches!(request.interval, Interval::Key(_));
    let count = is_worth_counting
        .then(|| count(&request.interval))
        .flatten();
    let outline = RangeResult {
        revision: Revision(revision),
        ..RangeResult::default()
    };
    let request = request.clone();
    (
        TxnOpResult::Range(outline),
        Read {
            request,
            view,
            count,
            origins,
        },
    )
}
