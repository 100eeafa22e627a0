//! Estimates the cost of a request from the index, before any value is read.
//!
//! The result is only an estimate. The state may change before the request is served, and keys that
//! a filter or sort might exclude are counted if the outcome is not known yet. This module must not
//! know about limits or the caller.

use super::index::Version;
use super::keyspace::Origins;
use super::range::{Plan, SELECTION_SLACK, passes};
use super::reader::Reader;
use super::state::Shared;
use super::types::{DeleteRange, Interval, Put, RangeRequest, SortTarget, Txn, TxnOp};
use super::walk::{View, Walk};
use std::ops::ControlFlow;

/// The memory that a key takes in a response in addition to its record, in bytes.
const KEY_BYTES: u64 = 128;

/// The estimated cost of building the response to a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// The number of keys scanned, including those that a filter excludes.
    pub keys: u64,
    /// The memory in bytes that reading the whole response at once needs.
    pub bytes: u64,
    /// The memory in bytes that even a chunked read needs, such as for sorting the keys.
    pub selected_bytes: u64,
}

impl Weight {
    /// The largest weight. As a bound, it lets counting run to the end.
    pub const MAX: Self = Self {
        keys: u64::MAX,
        bytes: u64::MAX,
        selected_bytes: u64::MAX,
    };

    /// Returns whether neither `keys` nor `bytes` exceeds its value in `bound`.
    #[must_use]
    pub fn is_within(self, bound: Self) -> bool {
        self.keys <= bound.keys && self.bytes <= bound.bytes
    }
}

/// A request whose response can contain keys.
pub trait Reads: Clone + Send + 'static {
    /// Adds the cost of this request to `weight`. Counting stops once `weight` exceeds `enough`.
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight);
}

impl Reader {
    /// Estimates the cost of serving `request`. Counting stops soon after it exceeds `enough`.
    pub fn weigh(&self, request: &impl Reads, enough: Weight) -> Weight {
        let mut weight = Weight::default();
        request.weigh(self, &mut weight, enough);
        weight
    }
}

impl Reads for RangeRequest {
    fn weigh(&self, reader: &Reader, weight: &mut Weight, enough: Weight) {
        // An unreadable revision costs nothing here. The read itself rejects it.
        let revision = reader.shared.state.read().resolve(self.revision.0);
        if let Ok(revision) = revision {
            weigh_range(
                &reader.shared,
                self,
                View::At(revision),
                &reader.origins(),
                weight,
                enough,
            );
        }
    }
}

pub(super) fn weigh_range(
    shared: &Shared,
    request: &RangeRequest,
    view: View,
    origins: &Origins,
    weight: &mut Weight,
    enough: Weight,
) {
    if request.count_only {
        return;
    }
    if let Interval::Key(key) = &request.interval {
        if let Some(version) = shared
            .state
            .read()
            .index
            .get(key)
            .and_then(|entry| view.of(entry))
        {
            weight.keys += 1;
            weight.bytes += pair_bytes(request, key, version);
        }
        return;
    }
    let plan = Plan::of(request);
    let by_key = request.sort_target == SortTarget::Key;
    // A sorted read holds at most twice its limit plus `SELECTION_SLACK` keys.
    let selection = plan
        .limit
        .map(|limit| limit.saturating_mul(2).saturating_add(SELECTION_SLACK));
    let held = |all: u64, largest: u64| {
        selection.map_or(all, |keys| all.min(largest.saturating_mul(keys as u64)))
    };
    let mut found = 0;
    let mut all = 0;
    let mut largest = 0;
    let mut key_bytes = 0;
    let before = weight.bytes;
    let mut walk = Walk::new(&request.interval, view, plan.direction);
    while !walk.is_done() && weight.is_within(enough) {
        walk.step(&shared.state.read(), |key, version| {
            weight.keys += 1;
            if passes(request, version, origins) {
                let one = pair_bytes(request, key, version);
                found += 1;
                all += one;
                largest = largest.max(one);
                key_bytes += KEY_BYTES + key.len() as u64;
            }
            match plan.limit {
                Some(limit) if by_key && found >= limit => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        });
        weight.bytes = before + held(all, largest);
    }
    if plan.selects_in_advance() {
        let by_value = request.sort_target == SortTarget::Value;
        // Sorting builds a second list of the keys, so count them twice.
        weight.selected_bytes += held(
            key_bytes + if by_value { all } else { key_bytes },
            2 * largest,
        );
    }
}

/// Returns the memory of one pair in a response.
pub(super) fn pair_bytes(request: &RangeRequest, key: &[u8], version: &Version) -> u64 {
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
