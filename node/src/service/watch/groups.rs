//! Groups of watchers that want the same events.
//!
//! An event is matched once for each group, and all watchers of a group share one list of events.
//! The cost of a revision therefore depends on the kinds of watchers, not on their number.

use super::interests::Interests;
use super::types::Watch;
use bytes::Bytes;
use quorate_kv::{Event, Interval};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of (watcher group, event) matches in one revision.
const MATCHES_MAX: usize = 1 << 17;

/// What a group's watchers have in common: range start, range end, and the flags for a single key,
/// the two event filters and `prev_kv`.
type Kind = (Bytes, Option<Bytes>, [bool; 4]);

struct Group {
    /// The watch of the group's first watcher. Only the fields of [`Kind`] are used.
    watch: Watch,
    size: usize,
    live: BTreeSet<u64>,
}

/// The events of a revision that one group wants.
pub struct Match {
    pub group: u64,
    pub prev_kv: bool,
    /// The number of live watchers in the group.
    pub watchers: usize,
    /// Positions in the revision's list of events.
    pub events: Vec<usize>,
}

#[derive(Default)]
pub struct Groups {
    numbers: BTreeMap<Kind, u64>,
    groups: BTreeMap<u64, Group>,
    interests: Interests,
    /// The last group number assigned. Numbers are never reused, as the dispatcher caches them.
    last_number: u64,
}

fn kind(watch: &Watch) -> Kind {
    let interval = &watch.interval;
    let is_key = matches!(interval, Interval::Key(_));
    let end = if is_key { None } else { interval.end() };
    (
        interval.start().clone(),
        end,
        [is_key, watch.no_put, watch.no_delete, watch.prev_kv],
    )
}

impl Groups {
    /// Adds a watcher that is not live yet, and returns the number of its group.
    pub fn join(&mut self, watch: &Watch) -> u64 {
        let number = *self.numbers.entry(kind(watch)).or_insert_with(|| {
            self.last_number += 1;
            self.interests.add(&watch.interval, self.last_number);
            self.last_number
        });

        let new_group = || Group {
            watch: watch.clone(),
            size: 0,
            live: BTreeSet::new(),
        };
        self.groups.entry(number).or_insert_with(new_group).size += 1;
        number
    }

    pub fn leave(&mut self, number: u64, watcher: u64) {
        let group = self
            .groups
            .get_mut(&number)
            .expect("a group outlives its watchers");
        group.live.remove(&watcher);
        group.size -= 1;

        if group.size == 0 {
            self.numbers.remove(&kind(&group.watch));
            self.interests.remove(&group.watch.interval, number);
            self.groups.remove(&number);
        }
    }

    pub fn set_live(&mut self, number: u64, watcher: u64, is_live: bool) {
        let group = self
            .groups
            .get_mut(&number)
            .expect("a group outlives its watchers");
        if is_live {
            group.live.insert(watcher);
        } else {
            group.live.remove(&watcher);
        }
    }

    /// Returns the live watchers of a group, or none if the group no longer exists.
    pub fn live(&self, number: u64) -> Vec<u64> {
        let group = self.groups.get(&number);
        group
            .map(|group| Vec::from_iter(group.live.iter().copied()))
            .unwrap_or_default()
    }

    /// Returns the groups with live watchers that watch a key of `interval`.
    pub fn overlapping(&self, interval: &Interval) -> Vec<u64> {
        let all = self.groups.iter();
        let found = all
            .filter(|(_, group)| !group.live.is_empty() && group.watch.interval.overlaps(interval));
        found.map(|(number, _)| *number).collect()
    }

    /// Matches the events of one revision. Returns `None` if there are too many matches.
    pub fn matches(&self, events: &[Event]) -> Option<Vec<Match>> {
        let mut matches = BTreeMap::new();
        let mut count = 0;
        for (at, event) in events.iter().enumerate() {
            for number in self.interests.candidates(&event.kv.key) {
                let Group { watch, live, .. } = &self.groups[&number];
                if !live.is_empty() && watch.wants(event) {
                    let new_match = || Match {
                        group: number,
                        prev_kv: watch.prev_kv,
                        watchers: live.len(),
                        events: Vec::new(),
                    };
                    matches
                        .entry(number)
                        .or_insert_with(new_match)
                        .events
                        .push(at);
                    count += 1;
                }
            }

            if count > MATCHES_MAX {
                return None;
            }
        }
        Some(matches.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_kv::KeyValue;

    fn deletions(count: usize) -> Vec<Event> {
        let kv = |number| KeyValue {
            key: format!("s/{number}").into(),
            ..KeyValue::default()
        };
        Vec::from_iter((0..count).map(|number| Event {
            kv: kv(number),
            prev_kv: None,
        }))
    }

    #[test]
    fn identical_watchers_share_one_group_until_the_last_is_removed() {
        let mut groups = Groups::default();
        let watch = Watch::new(Interval::prefix("s/".into()));
        let mut number = 0;
        for watcher in 0..5000 {
            number = groups.join(&watch);
            groups.set_live(number, watcher, true);
        }
        let filtered = groups.join(&Watch {
            no_delete: true,
            ..watch
        });
        groups.set_live(filtered, 5000, true);
        let matches = groups.matches(&deletions(4000)).unwrap();
        let sizes = matches
            .iter()
            .map(|it| (it.group, it.watchers, it.events.len()));
        assert_eq!(Vec::from_iter(sizes), [(number, 5000, 4000)]);
        (0..5000).for_each(|watcher| groups.leave(number, watcher));
        groups.leave(filtered, 5000);
        assert!(groups.groups.is_empty() && groups.numbers.is_empty());
    }

    #[test]
    fn event_matching_gives_up_beyond_the_limit_of_watcher_event_pairs() {
        let mut groups = Groups::default();
        for watcher in 0..100 {
            let number = groups.join(&Watch::new(Interval::From(format!("a{watcher}").into())));
            groups.set_live(number, watcher, true);
        }
        assert!(groups.matches(&deletions(1000)).is_some());
        assert!(groups.matches(&deletions(4000)).is_none());
    }
}
