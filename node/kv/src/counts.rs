//! Caches the number of remaining keys for clients that paginate an old revision.
//!
//! The tree only has counts for the latest revision. Without this cache, every page of an older
//! revision would have to scan all remaining keys to count them. The keys at a given revision never
//! change, so the count for the next page can be derived from the count for the current one.

use super::types::Interval;
use bytes::Bytes;
use quorate_base::env::locks::Mutex;
use std::collections::VecDeque;

/// The most cached key counts. Each paginated listing in progress needs one.
const PAGES_MAX: usize = 256;

#[derive(Debug, PartialEq, Eq)]
struct Page {
    revision: i64,
    start: Bytes,
    end: Option<Bytes>,
}

/// The cached key counts, with the most recent page last.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pages: Mutex<VecDeque<(Page, u64)>>,
}

fn page(revision: i64, start: Bytes, interval: &Interval) -> Option<Page> {
    let end = match interval {
        Interval::Key(_) => return None,
        Interval::From(_) => None,
        Interval::Between { end, .. } => Some(end.clone()),
    };
    Some(Page {
        revision,
        start,
        end,
    })
}

impl Counts {
    /// Returns the number of live keys in `interval` at `revision`, if an earlier page cached it.
    pub(super) fn get(&self, revision: i64, interval: &Interval) -> Option<u64> {
        let wanted = page(revision, interval.start().clone(), interval)?;
        let pages = self.pages.lock();
        pages
            .iter()
            .rev()
            .find(|(page, _)| *page == wanted)
            .map(|(_, count)| *count)
    }

    /// Caches that `interval` has `count` keys after the key `last` at `revision`.
    pub(super) fn note(&self, revision: i64, interval: &Interval, last: &[u8], count: u64) {
        // The client's next page starts at the smallest key after `last`.
        let start = Bytes::from([last, &[0]].concat());
        let Some(next) = page(revision, start, interval) else {
            return;
        };
        let mut pages = self.pages.lock();
        if pages.len() == PAGES_MAX {
            pages.pop_front();
        }
        pages.push_back((next, count));
    }
}
