//! Executes a range request.
//!
//! It follows etcd's pipeline: fetch, filter, sort and limit. The pipeline works on index versions.
//! Values are read last, and only for the keys that are returned.

use super::counts::Counts;
use super::error::Error;
use super::index::Version;
use super::keyspace::Origins;
use super::state::Shared;
use super::types::{
    Interval, KeyValue, LeaseId, RangeRequest, RangeResult, Revision, SortOrder, SortTarget,
};
use super::unread::Read;
use super::walk::{self, Direction, View, Walk};
use bytes::{Bytes, BytesMut};
use quorate_storage::revision_log::{self, Pin, Record, Stored};
use std::cmp::Ordering;
use std::ops::ControlFlow;

/// A sorted read collects twice its limit plus this many keys before it discards the excess.
pub(super) const SELECTION_SLACK: usize = 1024;

/// The number of records that are sorted by location and read together.
const READ_BATCH: usize = 1024;

/// Returns the revision to read for a requested revision. 0 or less means the latest.
pub(super) fn resolve(wanted: i64, current: i64, compacted: i64) -> Result<i64, Error> {
    if wanted > current {
        return Err(Error::FutureRevision {
            current: Revision(current),
        });
    }
    let revision = if wanted <= 0 { current } else { wanted };
    if revision < compacted {
        return Err(Error::Compacted {
            compacted: Revision(compacted),
        });
    }
    Ok(revision)
}

/// A key that matched a read, with its value and lease once they are loaded.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) key: Bytes,
    pub(super) version: Version,
    record: Option<(Bytes, LeaseId)>,
}

impl Found {
    pub(super) fn new(key: Bytes, version: Version) -> Self {
        Self {
            key,
            version,
            record: None,
        }
    }

    fn load(&mut self, pin: &Pin) -> Result<(), revision_log::Error> {
        if self.record.is_none() {
            self.record = Some(read(pin, &self.version)?);
        }
        Ok(())
    }

    pub(super) fn into_kv(self, keep_value: bool) -> KeyValue {
        let (value, lease) = self.record.unwrap_or_default();
        KeyValue {
            key: self.key,
            create_revision: Revision(self.version.create),
            mod_revision: Revision(self.version.main),
            version: self.version.label.version(),
            value: if keep_value { value } else { Bytes::new() },
            lease,
        }
    }

    pub(super) fn read_cached(mut self, pin: &Pin) -> Option<KeyValue> {
        let stored = pin.read_cached(self.version.location)?;
        self.record = Some(content(&stored, &self.version));
        Some(self.into_kv(true))
    }
}

/// Reads the value and lease of a version.
///
/// # Panics
/// If the record is not a put at this revision, which means that the index and the log disagree.
pub(super) fn read(pin: &Pin, version: &Version) -> Result<(Bytes, LeaseId), revision_log::Error> {
    Ok(content(&pin.read(version.location)?, version))
}

/// Reads the values and leases that are not loaded yet.
pub(super) fn load_all(pin: &Pin, found: &mut [Found]) -> Result<(), revision_log::Error> {
    for batch in found.chunks_mut(READ_BATCH) {
        let missing = Vec::from_iter(batch.iter_mut().filter(|it| it.record.is_none()));
        let locations = Vec::from_iter(missing.iter().map(|it| it.version.location));
        for (found, stored) in missing.into_iter().zip(pin.read_many(&locations)?) {
            found.record = Some(content(&stored, &found.version));
        }
    }
    Ok(())
}

fn content(stored: &Stored, version: &Version) -> (Bytes, LeaseId) {
    match stored.record() {
        Record::Put { mod_rev, lease, .. } if mod_rev.main == version.main.cast_unsigned() => {
            (stored.value(), LeaseId(lease))
        }
        other => panic!(
            "at {} a put of revision {} was expected, not {other:?}",
            version.location, version.main
        ),
    }
}

/// Executes a range read. The caller fills in the result's `revision`.
///
/// The caller holds pins that keep the view from being pruned and its records readable.
pub(super) fn run(
    shared: &Shared,
    pin: &Pin,
    read: &Read,
) -> Result<RangeResult, revision_log::Error> {
    let request = &read.request;
    let mut result = RangeResult::default();
    if request.count_only {
        result.count = signed(count(shared, read));
        return Ok(result);
    }
    let plan = Plan::of(request);
    let mut selected = select(shared, pin, read, &plan)?;
    result.count = signed(selected.count);
    result.more = plan.limit.is_some_and(|limit| selected.matched > limit);
    if !request.keys_only {
        load_all(pin, &mut selected.found)?;
    }
    let found = selected.found.into_iter();
    result.kvs = found.map(|it| it.into_kv(!request.keys_only)).collect();
    Ok(result)
}

/// Builds the result of a single-key range from the version that was found.
pub(super) fn single(
    pin: &Pin,
    request: &RangeRequest,
    version: Option<Version>,
    revision: i64,
    origins: &Origins,
) -> Result<RangeResult, revision_log::Error> {
    let mut result = RangeResult {
        revision: Revision(revision),
        count: i64::from(version.is_some()),
        ..RangeResult::default()
    };
    if let Some(version) = version.filter(|v| !request.count_only && passes(request, v, origins)) {
        let mut found = Found::new(request.interval.start().clone(), version);
        if !request.keys_only || request.sort_target == SortTarget::Value {
            found.load(pin)?;
        }
        result.kvs.push(found.into_kv(!request.keys_only));
    }
    Ok(result)
}

pub(super) fn count(shared: &Shared, read: &Read) -> u64 {
    read.count
        .or_else(|| known_count(&shared.counts, read.view, &read.request.interval))
        .unwrap_or_else(|| walk::count(shared, &read.request.interval, read.view))
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).expect("fewer than 2^63 keys fit into memory")
}

pub(super) struct Plan {
    pub(super) limit: Option<usize>,
    pub(super) direction: Direction,
    /// The number of matches after which to stop collecting. It is set if the scan order is the
    /// response order, or if etcd would fetch no more keys.
    stop_after: Option<usize>,
    sort: Option<(SortTarget, SortOrder)>,
}

impl Plan {
    /// Returns whether a streamed response must select all of its keys first, in order to sort.
    pub(super) fn selects_in_advance(&self) -> bool {
        self.sort.is_some()
    }

    pub(super) fn of(request: &RangeRequest) -> Self {
        let limit = usize::try_from(request.limit)
            .ok()
            .filter(|&limit| limit > 0);
        let by_key = request.sort_target == SortTarget::Key;
        let direction = match (by_key, request.sort_order) {
            (true, SortOrder::Descend) => Direction::Backward,
            _ => Direction::Forward,
        };
        // With a sort target but no sort order, etcd sorts only the first limit + 1 keys.
        let quirk = request.sort_order == SortOrder::None && !request.has_revision_bounds();
        let stop_after = limit
            .filter(|_| by_key || quirk)
            .map(|limit| limit.saturating_add(1));
        let sort = (!by_key).then_some((request.sort_target, request.sort_order));
        Self {
            limit,
            direction,
            stop_after,
            sort,
        }
    }
}

pub(super) fn passes(request: &RangeRequest, version: &Version, origins: &Origins) -> bool {
    let [min_mod, max_mod, min_create, max_create] = request.revision_bounds().map(|bound| bound.0);
    (min_mod == 0 || origins.shown(version.main) >= min_mod)
        && (max_mod == 0 || origins.shown(version.main) <= max_mod)
        && (min_create == 0 || version.create >= min_create)
        && (max_create == 0 || version.create <= max_create)
}

pub(super) struct Selected {
    pub(super) found: Vec<Found>,
    /// The number of keys that passed the filters. Counting may stop at one more than the limit.
    pub(super) matched: usize,
    /// The number of live keys in the range.
    pub(super) count: u64,
}

pub(super) fn select(
    shared: &Shared,
    pin: &Pin,
    read: &Read,
    plan: &Plan,
) -> Result<Selected, revision_log::Error> {
    let request = &read.request;
    let view = read.view;
    let mut walk = Walk::new(&request.interval, view, plan.direction);
    let mut found = Vec::new();
    let mut matched = 0;
    let mut seen = 0;
    let count = read
        .count
        .or_else(|| known_count(&shared.counts, view, &request.interval));
    while !walk.is_done() {
        let mut chunk = Chunk::default();
        {
            let state = shared.state.read();
            walk.step(&state, |key, version| {
                seen += 1;
                if plan.stop_after.is_none_or(|stop| matched < stop)
                    && passes(request, version, &read.origins)
                {
                    matched += 1;
                    chunk.push(key, version);
                }
                // Unless the count is already known, continue in order to count the remaining keys.
                match plan.stop_after {
                    Some(stop) if matched >= stop && count.is_some() => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                }
            });
        }
        let fresh = found.len();
        chunk.into_found(&mut found);
        if let Some((target, order)) = plan.sort {
            if target == SortTarget::Value {
                found[fresh..]
                    .iter_mut()
                    .try_for_each(|found| found.load(pin))?;
            }
            let full = plan
                .limit
                .map(|limit| limit.saturating_mul(2).saturating_add(SELECTION_SLACK));
            if walk.is_done() || full.is_some_and(|full| found.len() > full) {
                found.sort_by(|a, b| compare(target, order, &read.origins, a, b));
                found.truncate(plan.limit.unwrap_or(usize::MAX));
            }
        }
    }
    found.truncate(plan.limit.unwrap_or(usize::MAX));
    let count = count.unwrap_or(seen);
    if let Some(last) = found.last() {
        remember_rest(
            shared,
            read,
            plan,
            &last.key,
            count.saturating_sub(found.len() as u64),
        );
    }
    Ok(Selected {
        found,
        matched,
        count,
    })
}

/// Returns the key count for a page of an old revision, if the previous page has cached it.
fn known_count(counts: &Counts, view: View, interval: &Interval) -> Option<u64> {
    match view {
        View::At(revision) => counts.get(revision, interval),
        View::Before(..) | View::Own => None,
    }
}

/// Caches the key count for the next page, if this read is a page of a listing in key order.
pub(super) fn remember_rest(shared: &Shared, read: &Read, plan: &Plan, last: &[u8], rest: u64) {
    let listing = plan.sort.is_none()
        && plan.direction == Direction::Forward
        && !read.request.has_revision_bounds();
    if let (View::At(revision), true) = (read.view, listing && rest > 0) {
        shared
            .counts
            .note(revision, &read.request.interval, last, rest);
    }
}

/// Compares two keys in response order. Ties are broken by key, so that all members agree.
fn compare(
    target: SortTarget,
    order: SortOrder,
    origins: &Origins,
    a: &Found,
    b: &Found,
) -> Ordering {
    let by_target = match target {
        SortTarget::Version => a.version.label.version().cmp(&b.version.label.version()),
        SortTarget::Create => a.version.create.cmp(&b.version.create),
        SortTarget::Mod => origins
            .shown(a.version.main)
            .cmp(&origins.shown(b.version.main)),
        SortTarget::Value => {
            let value = |found: &Found| found.record.as_ref().map(|(value, _)| value.clone());
            value(a).cmp(&value(b))
        }
        SortTarget::Key | SortTarget::Unknown => Ordering::Equal,
    };
    let by_target = match order {
        SortOrder::Descend => by_target.reverse(),
        SortOrder::None | SortOrder::Ascend | SortOrder::Unknown => by_target,
    };
    by_target.then_with(|| a.key.cmp(&b.key))
}

/// The keys of one chunk, copied into one buffer while the lock is held.
#[derive(Default)]
struct Chunk {
    keys: BytesMut,
    versions: Vec<(usize, Version)>,
}

impl Chunk {
    fn push(&mut self, key: &[u8], version: &Version) {
        self.keys.extend_from_slice(key);
        self.versions.push((key.len(), *version));
    }

    fn into_found(mut self, found: &mut Vec<Found>) {
        found.extend(
            self.versions
                .into_iter()
                .map(|(len, version)| Found::new(self.keys.split_to(len).freeze(), version)),
        );
    }
}
