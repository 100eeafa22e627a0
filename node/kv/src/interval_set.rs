//! A set of key ranges that are merged on insertion.
//!
//! It allows a request with very many ranges to be checked in O(n log n).

use super::types::Interval;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maps the start of each disjoint range to its end. An end of `None` is unbounded.
#[derive(Debug, Default)]
pub(super) struct IntervalSet {
    merged: BTreeMap<Bytes, Option<Bytes>>,
}

impl IntervalSet {
    pub(super) fn add(&mut self, interval: &Interval) {
        match interval {
            Interval::Key(key) => {
                let end = Bytes::from([key.as_ref(), &[0]].concat());
                self.insert(key.clone(), Some(end));
            }
            Interval::From(start) => self.insert(start.clone(), None),
            Interval::Between { start, end } if start < end => {
                self.insert(start.clone(), Some(end.clone()));
            }
            Interval::Between { .. } => {}
        }
    }

    pub(super) fn add_all(&mut self, other: Self) {
        for (start, end) in other.merged {
            self.insert(start, end);
        }
    }

    /// Returns the ranges, which are disjoint and sorted.
    pub(super) fn intervals(&self) -> Vec<Interval> {
        let interval = |(start, end): (&Bytes, &Option<Bytes>)| match (start.clone(), end.clone()) {
            (start, Some(end)) => Interval::Between { start, end },
            (start, None) => Interval::From(start),
        };
        self.merged.iter().map(interval).collect()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.end_around(key).is_some()
    }

    /// The end of the interval that contains `key`, if one does.
    pub(super) fn end_around(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        let upto = (Bound::Unbounded, Bound::Included(key));
        let (_, end) = self.merged.range::<[u8], _>(upto).next_back()?;
        end.as_ref()
            .is_none_or(|end| key < end.as_ref())
            .then_some(end)
    }

    /// Returns whether the set has every key of `interval`, or its start key if it is empty.
    pub(super) fn covers(&self, interval: &Interval) -> bool {
        // Treat an empty start as the smallest possible key, which is one zero byte.
        let end = self.end_around(interval.start().as_ref().max(&[0]));
        end.is_some_and(|end| end.as_ref().is_none_or(|end| !interval.contains(end)))
    }

    fn insert(&mut self, mut start: Bytes, mut end: Option<Bytes>) {
        // Merge the ranges that touch or overlap. They are the last that start at or before `end`.
        loop {
            let upto = (
                Bound::Unbounded,
                end.as_ref().map_or(Bound::Unbounded, Bound::Included),
            );
            let Some((from, to)) = self.merged.range::<Bytes, _>(upto).next_back() else {
                break;
            };
            if to.as_ref().is_some_and(|to| *to < start) {
                break;
            }
            let from = from.clone();
            let to = to.clone();
            self.merged.remove(&from);
            start = start.min(from);
            // An unbounded end (`None`) is later than any other end.
            end = end.zip(to).map(|(ours, theirs)| ours.max(theirs));
        }
        self.merged.insert(start, end);
    }
}
