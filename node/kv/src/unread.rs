//! Responses whose keys and values have not been read yet.
//!
//! Applying a command only notes which reads its response needs, so a slow disk or a large range
//! never delays the next command. The thread that serves the request does the reads, from a pinned
//! revision. It reads a small response at once, and a large one in pieces.

use super::command::Response;
use super::error::Error;
use super::keyspace::{Keyspace, Origins};
use super::listing::Pairs;
use super::range;
use super::state::{ResponsePin, Shared};
use super::types::{KeyValue, RangeRequest, RangeResult, Revision, TxnOpResult};
use super::walk::View;
use super::weigh::{Weight, weigh_range};
use bytes::Bytes;
use quorate_storage::revision_log::Pin;
use std::sync::Arc;

/// Stands in for key-value pairs that have not been read yet. No stored pair has its `version`.
pub const PLACEHOLDER: KeyValue = KeyValue {
    key: Bytes::new(),
    create_revision: Revision(0),
    mod_revision: Revision(0),
    version: -1,
    value: Bytes::new(),
    lease: super::types::LeaseId(0),
};

/// One read that a response needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) request: RangeRequest,
    pub(super) view: View,
    /// The number of keys in the range. The index knows it only while the view is the latest.
    pub(super) count: Option<u64>,
    /// The original mod revisions of a moved keyspace's keys, by which the read filters and sorts.
    pub(super) origins: Origins,
}

/// A response, and the reads that complete it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unread {
    /// The response without its pairs. Each range and each [`PLACEHOLDER`] consumes the next read.
    outline: TxnOpResult,
    reads: Vec<Read>,
    pin: Arc<ResponsePin>,
    keyspace: Option<Arc<Keyspace>>,
}

impl Unread {
    pub(super) fn new(
        outline: TxnOpResult,
        reads: Vec<Read>,
        pin: ResponsePin,
        keyspace: Option<&Arc<Keyspace>>,
    ) -> Self {
        let pin = Arc::new(pin);
        Self {
            outline,
            reads,
            pin,
            keyspace: keyspace.cloned(),
        }
    }

    /// Returns the caller's keyspace, as it was when the request was executed.
    pub fn keyspace(&self) -> Option<&Arc<Keyspace>> {
        self.keyspace.as_ref()
    }

    /// Estimates the cost of the reads. It stops counting soon after that exceeds `enough`.
    pub fn weigh(&self, enough: Weight) -> Result<Weight, Error> {
        let shared = self.pin.shared()?;
        let mut weight = Weight::default();
        for Read {
            request,
            view,
            origins,
            ..
        } in &self.reads
        {
            weigh_range(&shared, request, *view, origins, &mut weight, enough);
        }
        Ok(weight)
    }

    /// Reads the whole response.
    pub fn read(self) -> Result<TxnOpResult, Error> {
        self.complete(|shared, log, read| Ok(range::run(shared, log, &read)?))
    }

    /// Returns the response with a [`PLACEHOLDER`] for each non-empty list of key-value pairs, and
    /// a reader for each of those lists in the same order.
    pub fn outline(self) -> Result<(TxnOpResult, Vec<Pairs>), Error> {
        let pin = Arc::clone(&self.pin);
        let mut lists = Vec::new();
        let outline = self.complete(|shared, log, read| {
            let (mut result, pairs) = Pairs::begin(shared, log, &pin, read)?;
            result.kvs.extend(pairs.as_ref().map(|_| PLACEHOLDER));
            lists.extend(pairs);
            Ok(result)
        })?;
        Ok((outline, lists))
    }

    fn complete(
        self,
        mut run: impl FnMut(&Shared, &Pin, Read) -> Result<RangeResult, Error>,
    ) -> Result<TxnOpResult, Error> {
        let mut outline = self.outline;
        let mut reads = self.reads.into_iter();
        self.pin.read(|shared, log| {
            let mut next = || run(shared, log, reads.next().expect("each list has a read"));
            fill(&mut outline, &mut next)
        })?;
        Ok(outline)
    }
}

fn fill(
    outline: &mut TxnOpResult,
    next: &mut dyn FnMut() -> Result<RangeResult, Error>,
) -> Result<(), Error> {
    match outline {
        TxnOpResult::Range(result) => {
            let revision = result.revision;
            *result = RangeResult {
                revision,
                ..next()?
            };
        }
        TxnOpResult::Put { result, .. } if result.prev_kv.is_some() => {
            result.prev_kv = next()?.kvs.pop();
        }
        TxnOpResult::DeleteRange { result, .. } if !result.prev_kvs.is_empty() => {
            result.prev_kvs = next()?.kvs;
        }
        TxnOpResult::Put { .. } | TxnOpResult::DeleteRange { .. } => {}
        TxnOpResult::Txn(result) => {
            for response in &mut result.responses {
                fill(response, next)?;
            }
        }
    }
    Ok(())
}

impl Response {
    /// Returns this response with all of its keys and values.
    pub fn read(self) -> Result<Self, Error> {
        match self {
            Self::Unread(unread) => unread.read().map(Self::of_write),
            complete => Ok(complete),
        }
    }

    /// Converts the result of a put, delete or transaction into a command response.
    pub fn of_write(result: TxnOpResult) -> Self {
        match result {
            TxnOpResult::Put { result, .. } => Self::Put(result),
            TxnOpResult::DeleteRange { result, .. } => Self::DeleteRange(result),
            TxnOpResult::Txn(result) => Self::Txn(result),
            TxnOpResult::Range(_) => unreachable!("a range is not a command"),
        }
    }
}
