//! Limits the number of keys that a transaction scans and the number of bytes that it returns.
//!
//! No other command is applied while a transaction runs. As in etcd, one pass over the store is
//! always allowed, whatever its size. But a request of a few kilobytes can contain a thousand
//! passes, and is rejected.
//!
//! The member that serves the request checks the limits before proposing it. They are never checked
//! during apply, where every member would have to reach the same decision.

use super::error::Error;
use super::reader::Reader;
use super::state::{CHUNK_ENTRIES, Shared};
use super::txn::needs_record;
use super::types::{Compare, Interval, RangeRequest, SortOrder, SortTarget, Txn, TxnOp};
use super::walk::{self, Direction, View, Walk};
use std::ops::ControlFlow;

/// The number of keys that any transaction may scan, however small the store is.
const KEYS_MIN: u64 = 100_000;
/// The bytes that the ranges of any transaction may return, however small the store is. The serving
/// member holds all of them in memory at the same time.
const BYTES_MIN: u64 = 64 << 20;

/// The amount of data that a transaction reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// The number of keys that its compares and ranges scan.
    pub keys: u64,
    /// The stored bytes that its compares read. They are counted only in a keyspace.
    pub compared_bytes: u64,
}

/// Counts what the compares and ranges of `txn` read, including nested ones in both branches.
///
/// # Errors
/// [`Error::TooManyKeys`]: more than the store or the keyspace holds, and more than [`KEYS_MIN`].
/// [`Error::AnswerTooLarge`] and [`Error::ComparesTooLarge`]: the same in bytes, and [`BYTES_MIN`].
pub(super) fn check(reader: &Reader, txn: &Txn) -> Result<Scanned, Error> {
    let shared = &*reader.shared;
    let (keys, bytes) = match reader.keyspace().map(|it| reader.usage(it)) {
        Some(usage) => (usage.keys, usage.bytes),
        None => (reader.keys_total(), shared.log.sizes().in_use),
    };
    let mut scans = Scans {
        shared,
        keys: 0,
        keys_max: KEYS_MIN.max(keys),
        bytes: 0,
        bytes_max: BYTES_MIN.max(bytes),
        compared_bytes: reader.keyspace().map(|_| 0),
    };
    scans.txn(txn)?;
    Ok(Scanned {
        keys: scans.keys,
        compared_bytes: scans.compared_bytes.unwrap_or(0),
    })
}

struct Scans<'a> {
    shared: &'a Shared,
    keys: u64,
    keys_max: u64,
    bytes: u64,
    bytes_max: u64,
    compared_bytes: Option<u64>,
}

impl Scans<'_> {
    fn txn(&mut self, txn: &Txn) -> Result<(), Error> {
        for compare in &txn.compare {
            self.newest(&compare.interval, u64::MAX)?;
            self.compare(compare)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(request) if request.revision.0 > 0 => {
                    self.earlier(request)?;
                    self.answer(request, View::At(request.revision.0))?;
                }
                TxnOp::Range(request) => {
                    self.newest(&request.interval, listed_max(request))?;
                    self.answer(request, View::Own)?;
                }
                TxnOp::Txn(nested) => self.txn(nested)?,
                // Deletions are not counted, because each key can be deleted only once.
                TxnOp::Put(_) | TxnOp::DeleteRange(_) | TxnOp::Empty => {}
            }
        }
        Ok(())
    }

    fn compare(&mut self, compare: &Compare) -> Result<(), Error> {
        let Some(bytes) = self
            .compared_bytes
            .as_mut()
            .filter(|_| needs_record(compare))
        else {
            return Ok(());
        };
        let walk = Walk::new(&compare.interval, View::Own, Direction::Forward);
        walk.run(self.shared, |_, version| {
            *bytes += u64::from(version.location.disk_bytes());
            ControlFlow::Continue(())
        });
        let bytes_max = self.bytes_max;
        let fits = *bytes <= bytes_max;
        fits.then_some(())
            .ok_or(Error::ComparesTooLarge { bytes_max })
    }

    fn newest(&mut self, interval: &Interval, keys_max: u64) -> Result<(), Error> {
        let keys = match interval {
            Interval::Key(_) => 1,
            _ => walk::count(self.shared, interval, View::Own),
        };
        self.add(keys.min(keys_max))
    }

    /// Counts the keys that a range at an earlier revision scans. The index has no count for that
    /// revision, and skipping deleted keys takes time too, so every scanned chunk counts in full.
    fn earlier(&mut self, request: &RangeRequest) -> Result<(), Error> {
        let view = View::At(request.revision.0);
        let mut walk = Walk::new(&request.interval, view, Direction::Forward);
        while !walk.is_done() {
            let mut found = 0;
            walk.step(&self.shared.state.read(), |_, _| {
                found += 1;
                ControlFlow::Continue(())
            });
            self.add(if walk.is_done() {
                found
            } else {
                CHUNK_ENTRIES as u64
            })?;
        }
        Ok(())
    }

    /// Counts the bytes of the values that a range returns. A short range operation can select a
    /// large value, and a transaction can repeat that operation many times.
    fn answer(&mut self, request: &RangeRequest, view: View) -> Result<(), Error> {
        if request.count_only || request.keys_only {
            return Ok(());
        }
        let mut left = listed_max(request);
        let bytes_max = self.bytes_max;
        let bytes = &mut self.bytes;
        let walk = Walk::new(&request.interval, view, Direction::Forward);
        walk.run(self.shared, |_, version| {
            *bytes = bytes.saturating_add(version.location.disk_bytes().into());
            left -= 1;
            match left == 0 || *bytes > bytes_max {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        match self.bytes > bytes_max {
            true => Err(Error::AnswerTooLarge { bytes_max }),
            false => Ok(()),
        }
    }

    fn add(&mut self, keys: u64) -> Result<(), Error> {
        self.keys = self.keys.saturating_add(keys);
        if self.keys > self.keys_max {
            return Err(Error::TooManyKeys {
                keys_max: self.keys_max,
            });
        }
        Ok(())
    }
}

/// Returns the most keys that a range at the latest revision scans. Counting needs no scan, and a
/// range in key order stops at its limit.
fn listed_max(request: &RangeRequest) -> u64 {
    let in_order = request.sort_order == SortOrder::None && request.sort_target == SortTarget::Key;
    match request.limit {
        _ if request.count_only => 1,
        limit @ 1.. if in_order && !request.has_revision_bounds() => limit.unsigned_abs(),
        _ => u64::MAX,
    }
}
