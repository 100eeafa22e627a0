//! Iterates over the keys in a range at a revision, in bounded chunks.

use super::index::{Entry, Version, Want};
use super::state::{CHUNK_ENTRIES, Shared, State};
use super::types::Interval;
use std::ops::ControlFlow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    At(i64),
    /// The state partway through a revision, just before the write with this sub-revision.
    Before(i64, u32),
    /// The writer's view, which has everything in the index, including its unfinished command.
    Own,
}

impl View {
    /// The version of `entry` in this view, if the key exists there.
    pub(super) fn of(self, entry: Entry<'_>) -> Option<&Version> {
        match self {
            Self::At(revision) => entry.at(revision),
            Self::Before(main, sub) => {
                let earlier = entry
                    .since(main)
                    .take_while(|version| (version.main, version.sub) < (main, sub));
                let version = earlier.last().or_else(|| entry.at(main - 1));
                version.filter(|version| !version.is_deletion())
            }
            Self::Own => Some(entry.latest()).filter(|version| !version.is_deletion()),
        }
    }

    /// Returns the revision that a reader of this view must pin.
    pub(super) fn oldest_revision(self) -> i64 {
        match self {
            Self::At(revision) => revision,
            Self::Before(main, _) => main - 1,
            Self::Own => i64::MAX,
        }
    }

    /// Returns whether the key counts stored in the index tree are valid for this view.
    pub(super) fn is_counted(self, state: &State) -> bool {
        match self {
            Self::At(revision) => state.is_exactly(revision),
            Self::Before(..) => false,
            Self::Own => true,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

/// A walk that can be interrupted between chunks, while the lock is not held.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    interval: &'a Interval,
    view: View,
    direction: Direction,
    /// The position at which to continue. Going forward, it is an inclusive lower bound. Going
    /// backward, it is an exclusive upper bound, and `None` means the end of the index.
    next: Option<Vec<u8>>,
    done: bool,
}

impl<'a> Walk<'a> {
    pub(super) fn new(interval: &'a Interval, view: View, direction: Direction) -> Self {
        let next = match (direction, interval) {
            (Direction::Forward, _) => Some(interval.start().to_vec()),
            (Direction::Backward, Interval::Between { end, .. }) => Some(end.to_vec()),
            (Direction::Backward, Interval::Key(_) | Interval::From(_)) => None,
        };
        Self {
            interval,
            view,
            direction,
            next,
            done: false,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.done
    }

    /// Passes the keys of one chunk to `found`. If `found` breaks, the whole walk ends.
    pub(super) fn step(
        &mut self,
        state: &State,
        mut found: impl FnMut(&[u8], &Version) -> ControlFlow<()>,
    ) {
        if let Interval::Key(key) = self.interval {
            if let Some(version) = state.index.get(key).and_then(|entry| self.view.of(entry)) {
                let _ = found(key, version);
            }
            self.done = true;
            return;
        }
        let want = Want::LiveSince(self.view.oldest_revision());
        let from = self.next.take();
        let mut left = CHUNK_ENTRIES;
        // The walk is done, unless the visitor below stops at the end of the chunk.
        self.done = true;
        let mut visit = |entry: Entry<'_>| {
            if !self.interval.contains(entry.key()) {
                return ControlFlow::Break(());
            }
            if left == 0 {
                self.done = false;
                self.next = Some(entry.key().to_vec());
                return ControlFlow::Break(());
            }
            left -= 1;
            match self.view.of(entry) {
                Some(version) => found(entry.key(), version),
                None => ControlFlow::Continue(()),
            }
        };
        match self.direction {
            Direction::Forward => {
                state
                    .index
                    .visit(from.as_deref().unwrap_or_default(), want, &mut visit);
            }
            Direction::Backward => {
                state.index.visit_back(from.as_deref(), want, &mut visit);
            }
        }
        if self.direction == Direction::Backward
            && let Some(next) = &mut self.next
        {
            // `next` has not been visited and the bound is exclusive, so use its successor.
            next.push(0);
        }
    }

    /// Walks to the end, taking the lock for each chunk.
    pub(super) fn run(
        mut self,
        shared: &Shared,
        mut found: impl FnMut(&[u8], &Version) -> ControlFlow<()>,
    ) {
        while !self.done {
            self.step(&shared.state.read(), &mut found);
        }
    }
}

/// How many keys of `interval` exist in `view`. O(log n) when the view is the newest state.
pub(super) fn count(shared: &Shared, interval: &Interval, view: View) -> u64 {
    let mut walk = Walk::new(interval, view, Direction::Forward);
    let mut count = 0;
    {
        let state = shared.state.read();
        if view.is_counted(&state) {
            return state.index.count(interval);
        }
        walk.step(&state, |_, _| {
            count += 1;
            ControlFlow::Continue(())
        });
    }
    walk.run(shared, |_, _| {
        count += 1;
        ControlFlow::Continue(())
    });
    count
}
