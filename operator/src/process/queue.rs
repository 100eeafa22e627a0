//! The work queue, which schedules the next pass of each cluster. Pure: time is an argument.
//!
//! Each cluster has at most one pass at a time, and the total is bounded. A cluster that never
//! becomes ready therefore delays no other (H54). The backoff grows with each failure.
//!
//! Must not know: what a pass does, what triggered it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::plan::Requeue;

/// The delay from the first watch event to the pass, so that a burst of events causes one pass.
const SETTLE: Duration = Duration::from_millis(50);
/// The first delay after a pass that has to wait. It doubles with each consecutive such pass.
const SOON: Duration = Duration::from_millis(250);
const SOON_MAX: Duration = Duration::from_secs(5);
/// The requeue delay while the planner rejects a change.
const REFUSED: Duration = Duration::from_secs(15);
/// The requeue delay when a cluster needs no work.
const IDLE: Duration = Duration::from_secs(60);
/// The first delay after a failed pass. It doubles with each consecutive failure.
const FAILED: Duration = Duration::from_secs(1);
const FAILED_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// How a pass ended, as far as the queue is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The pass completed, and specifies when the next one is due.
    Again(Requeue),
    Failed,
    Gone,
}

#[derive(Clone, Debug)]
struct Entry {
    due: Instant,
    running: bool,
    /// Whether a watch event arrived during the running pass, so that another must follow.
    touched: bool,
    /// The entry must be removed when its running pass ends.
    dropped: bool,
    /// The number of consecutive passes that repeated the previous outcome. It drives the backoff.
    streak: u32,
    last: Option<Ended>,
}

#[derive(Debug)]
pub struct Queue {
    entries: BTreeMap<Key, Entry>,
    running: usize,
    running_max: usize,
}

impl Queue {
    pub fn new(running_max: usize) -> Queue {
        Queue {
            entries: BTreeMap::new(),
            running: 0,
            running_max: running_max.max(1),
        }
    }

    /// Schedules a pass, because a cluster or one of its objects has changed.
    pub fn touch(&mut self, key: Key, now: Instant) {
        let due = now + SETTLE;
        let entry = self.entries.entry(key).or_insert(Entry {
            due,
            running: false,
            touched: false,
            dropped: false,
            streak: 0,
            last: None,
        });
        entry.dropped = false;
        if entry.running {
            entry.touched = true;
        } else if entry.last != Some(Ended::Failed) {
            // Watch events never shorten the failure backoff, as the failed pass may cause them.
            entry.due = entry.due.min(due);
        }
    }

    /// Schedules a reconcile pass for every queued resource in a namespace.
    pub fn touch_namespace(&mut self, namespace: &str, now: Instant) {
        let keys = self.entries.keys();
        let inside = keys.filter(|key| key.namespace == namespace && self.contains(key));
        for key in Vec::from_iter(inside.cloned()) {
            self.touch(key, now);
        }
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.entries.get(key).is_some_and(|entry| !entry.dropped)
    }

    /// Removes a cluster that this operator no longer manages, after any running pass has ended.
    pub fn drop_key(&mut self, key: &Key) {
        match self.entries.get_mut(key) {
            Some(entry) if entry.running => entry.dropped = true,
            _ => drop(self.entries.remove(key)),
        }
    }

    /// Returns the cluster that has been due longest, if a pass can start. The caller must call
    /// [`Queue::end`] after that pass.
    pub fn take(&mut self, now: Instant) -> Option<Key> {
        if self.running >= self.running_max {
            return None;
        }
        let waiting = self.entries.iter_mut().filter(|(_, entry)| !entry.running);
        let (key, entry) = waiting.min_by_key(|(_, entry)| entry.due)?;
        if entry.due > now {
            return None;
        }
        entry.running = true;
        entry.touched = false;
        self.running += 1;
        Some(key.clone())
    }

    /// Ends a pass and schedules the next. `jitter` lengthens the delay by up to a quarter.
    pub fn end(&mut self, key: &Key, ended: Ended, jitter: u8, now: Instant) {
        let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.running) else {
            return;
        };
        self.running -= 1;
        if entry.dropped || (ended == Ended::Gone && !entry.touched) {
            self.entries.remove(key);
            return;
        }
        entry.running = false;
        entry.streak = match entry.last == Some(ended) && !matches!(ended, Ended::Gone) {
            true => entry.streak.saturating_add(1),
            false => 0,
        };
        entry.last = Some(ended);
        let doubled = |first: Duration, max: Duration| {
            first.saturating_mul(1 << entry.streak.min(10)).min(max)
        };
        let pause = match ended {
            Ended::Again(Requeue::Now) | Ended::Gone => Duration::ZERO,
            Ended::Again(Requeue::Soon) => doubled(SOON, SOON_MAX),
            Ended::Again(Requeue::Refused) => REFUSED,
            Ended::Again(Requeue::Idle) => IDLE,
            Ended::Failed => doubled(FAILED, FAILED_MAX),
        };
        let spread = pause / 4 * u32::from(jitter) / 256;
        entry.due = now + pause + spread;
        if entry.touched && ended != Ended::Failed {
            entry.due = entry.due.min(now + SETTLE);
        }
    }

    /// Returns when the next pass is due, or `None` if none waits or the concurrency limit is
    /// reached.
    pub fn next(&self) -> Option<Instant> {
        if self.running >= self.running_max {
            return None;
        }
        let waiting = self.entries.values().filter(|entry| !entry.running);
        waiting.map(|entry| entry.due).min()
    }

    /// Returns the number of clusters whose pass is due but has not started.
    pub fn depth(&self, now: Instant) -> usize {
        let due = |entry: &&Entry| !entry.running && entry.due <= now;
        self.entries.values().filter(due).count()
    }

    pub fn running(&self) -> usize {
        self.running
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Key {
        Key {
            namespace: "data".to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns an arbitrary instant for the tests to count from.
    fn start() -> Instant {
        #[expect(
            clippy::disallowed_methods,
            reason = "an arbitrary moment to count from"
        )]
        Instant::from_std(std::time::Instant::now())
    }

    #[test]
    fn stuck_reconcile_delays_no_other_cluster_and_is_not_started_twice() {
        let now = start();
        let mut queue = Queue::new(2);
        queue.touch(key("stuck"), now);
        let later = now + SETTLE;
        assert_eq!(queue.take(later), Some(key("stuck")));
        for _ in 0..50 {
            queue.touch(key("stuck"), later);
            queue.touch(key("other"), later);
            assert_eq!(queue.take(later + SETTLE), Some(key("other")));
            assert_eq!(
                queue.take(later + SETTLE),
                None,
                "two passes of one cluster"
            );
            queue.end(&key("other"), Ended::Again(Requeue::Idle), 0, later);
        }
    }

    #[test]
    fn concurrent_reconciles_are_limited_and_longest_waiting_runs_first() {
        let now = start();
        let mut queue = Queue::new(2);
        for (index, name) in ["c", "b", "a"].into_iter().enumerate() {
            queue.touch(key(name), now + Duration::from_millis(index as u64));
        }
        let later = now + Duration::from_secs(1);
        assert_eq!(queue.depth(later), 3);
        assert_eq!(queue.take(later), Some(key("c")));
        assert_eq!(queue.take(later), Some(key("b")));
        assert_eq!(queue.take(later), None);
        assert_eq!(queue.next(), None);
        queue.end(&key("c"), Ended::Gone, 0, later);
        assert_eq!(queue.take(later), Some(key("a")));
    }

    #[test]
    fn change_during_a_reconcile_triggers_another_reconcile() {
        let now = start();
        let mut queue = Queue::new(1);
        queue.touch(key("a"), now);
        let now = now + SETTLE;
        assert!(queue.take(now).is_some());
        queue.touch(key("a"), now);
        queue.end(&key("a"), Ended::Again(Requeue::Idle), 0, now);
        assert_eq!(queue.next(), Some(now + SETTLE));
        assert!(queue.take(now + SETTLE).is_some());
        queue.touch(key("a"), now);
        // A pass that found the cluster deleted must be repeated if an event arrived during it.
        queue.end(&key("a"), Ended::Gone, 0, now);
        assert!(queue.next().is_some());
    }

    #[test]
    fn retries_back_off_even_if_the_object_changes() {
        let mut now = start();
        let mut queue = Queue::new(1);
        queue.touch(key("a"), now);
        now += SETTLE;
        let mut pauses = Vec::new();
        for _ in 0..8 {
            assert!(queue.take(now).is_some());
            queue.end(&key("a"), Ended::Failed, 0, now);
            queue.touch(key("a"), now);
            let due = queue.next().unwrap();
            pauses.push((due - now).as_secs());
            now = due;
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(queue.take(now).is_some());
        queue.end(&key("a"), Ended::Again(Requeue::Soon), 255, now);
        let due = queue.next().unwrap() - now;
        assert!(due > SOON && due < SOON * 2, "{due:?}");
    }
}
