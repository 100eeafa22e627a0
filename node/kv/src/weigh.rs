//! Estimates the cost of a request from the index, before any value is read.
//!
//! The result is only an estimate. The state may change before the request is served, and keys that
//! a filter or sort might exclude are counted if the outcome is not known yet. This module must not
//! know about limits or the caller.

use super::index::Version;
use super::range::{SELECTION_SLACK, passes};
use super::reader::Reader;
use super::types::{DeleteRange, Interval, Put, RangeRequest, SortOrder, SortTarget, Txn, TxnOp};
use super::walk::{Direction, View, Walk};
use std::ops::ControlFlow;

/// Memory that a key takes in an answer besides its record.
const KEY_BYTES: u64 = 128;

/// The estimated cost of building the response to a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// The number of keys scanned, including those that a filter excludes.
    pub keys: u64,
    /// Bytes that are held at once.
    pub bytes: u64,
}

impl Weight {
    /// The largest weight. As a bound, it lets counting run to the end.
    pub const MAX: Self = Self {
        keys: u64::MAX,
        bytes: u64::MAX,
    };

    /// Returns whether neither `keys` nor `bytes` exceeds its value in `bound`.
    #[must_use]
    pub fn is_within(self, bound: Self) -> bool {
        self.keys <= bound.keys && self.bytes <= bound.bytes
    }
}

/// A request whose answer has keys in it.
pub trait Reads: Clone + Send + 'static {
    /// Adds what this request takes to `weight`, until that is beyond `enough`.
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight);
}

impl Reader {
    /// What answering `request` takes; counting ends soon after it is beyond `enough`.
    pub fn weigh(&self, request: &impl Reads, enough: Weight) -> Weight {
        let mut weight = Weight::default();
        request.weigh(self, &mut weight, enough);
        weight
    }
}

impl Reads for RangeRequest {
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight) {
        if self.count_only {
            return;
        }
        let shared = &reader.shared;
        let state = shared.state.read();
        // A revision that cannot be read is refused when it is read.
        let Ok(revision) = state.resolve(self.revision.0) else {
            return;
        };
        if let Interval::Key(key) = &self.interval {
            let entry = state.index.get(key);
            if let Some(version) = entry.and_then(|entry| entry.at(revision)) {
                weight.keys += 1;
                weight.bytes += bytes(self, key, version);
            }
            return;
        }
        drop(state);
        let by_key = self.sort_target == SortTarget::Key;
        let direction = match (by_key, self.sort_order) {
            (true, SortOrder::Descend) => Direction::Backward,
            _ => Direction::Forward,
        };
        let limit = u64::try_from(self.limit).ok().filter(|&limit| limit > 0);
        let (mut found, mut all, mut largest) = (0, 0, 0);
        let before = weight.bytes;
        let mut walk = Walk::new(&self.interval, View::At(revision), direction);
        while !walk.is_done() && weight.is_within(enough) {
            walk.step(&shared.state.read(), |key, version| {
                weight.keys += 1;
                if passes(self, version) {
                    let one = bytes(self, key, version);
                    found += 1;
                    all += one;
                    largest = largest.max(one);
                }
                match limit {
                    Some(limit) if by_key && found >= limit => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                }
            });
            // Of a sorted answer no more is held than its selection.
            let selected = limit.map_or(u64::MAX, |limit| {
                let keys = limit
                    .saturating_mul(2)
                    .saturating_add(SELECTION_SLACK as u64);
                keys.saturating_mul(largest)
            });
            weight.bytes = before + all.min(selected);
        }
    }
}

fn bytes(request: &RangeRequest, key: &[u8], version: &Version) -> u64 {
    let is_read = !request.keys_only || request.sort_target == SortTarget::Value;
    let record = if is_read {
        version.location.disk_bytes().into()
    } else {
        key.len() as u64
    };
    KEY_BYTES + record
}

impl Reads for Put {
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight) {
        if self.prev_kv {
            RangeRequest::new(Interval::Key(self.key.clone())).weigh(reader, weight, enough);
        }
    }
}

impl Reads for DeleteRange {
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight) {
        if self.prev_kv {
            RangeRequest::new(self.interval.clone()).weigh(reader, weight, enough);
        }
    }
}

/// Both branches are counted, although one runs. The depth was checked by validation.
impl Reads for Txn {
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight) {
        for op in self.success.iter().chain(&self.failure) {
            match op {
                TxnOp::Range(range) => range.weigh(reader, weight, enough),
                TxnOp::Put(put) => put.weigh(reader, weight, enough),
                TxnOp::DeleteRange(delete) => delete.weigh(reader, weight, enough),
                TxnOp::Txn(txn) => txn.weigh(reader, weight, enough),
                TxnOp::Empty => {}
            }
        }
    }
}
