//! Finds the watchers of a key without scanning all watchers.
//!
//! A key range is indexed by the prefix that all its keys share. Nearly all watched ranges are one
//! key or one prefix, and for these every candidate is a match.

use bytes::Bytes;
use quorate_kv::Interval;
use std::collections::{BTreeMap, BTreeSet};

/// An index from watched key ranges to the numbers of their watcher groups.
#[derive(Default)]
pub struct Interests {
    keys: BTreeSet<(Bytes, u64)>,
    /// The groups that watch a range, indexed by the length of its prefix.
    prefixes: BTreeMap<usize, BTreeSet<(Bytes, u64)>>,
}

impl Interests {
    pub fn add(&mut self, interval: &Interval, group: u64) {
        let prefix = shared_prefix(interval);
        let set = match interval {
            Interval::Key(_) => &mut self.keys,
            _ => self.prefixes.entry(prefix.len()).or_default(),
        };
        set.insert((prefix, group));
    }

    pub fn remove(&mut self, interval: &Interval, group: u64) {
        let entry = (shared_prefix(interval), group);
        self.keys.remove(&entry);
        if let Some(set) = self.prefixes.get_mut(&entry.0.len())
            && set.remove(&entry)
            && set.is_empty()
        {
            self.prefixes.remove(&entry.0.len());
        }
    }

    /// Returns all groups whose key range contains `key`, and possibly others.
    pub fn candidates(&self, key: &Bytes) -> impl Iterator<Item = u64> {
        let sets = self
            .prefixes
            .range(..=key.len())
            .map(|(len, set)| (*len, set));
        sets.chain([(key.len(), &self.keys)])
            .flat_map(|(len, set)| {
                let entries = set.range((key.slice(..len), 0)..=(key.slice(..len), u64::MAX));
                entries.map(|(_, group)| *group)
            })
    }
}

/// Returns a prefix that all keys of `interval` have.
fn shared_prefix(interval: &Interval) -> Bytes {
    match interval {
        Interval::Key(key) => key.clone(),
        Interval::From(_) => Bytes::new(),
        Interval::Between { start, end } => {
            let common_len = start.iter().zip(end).take_while(|(a, b)| a == b).count();
            // The range from `ab` to `ac` has exactly the keys that start with `ab`.
            let successor = start.get(common_len).and_then(|byte| byte.checked_add(1));
            let is_prefix = successor.is_some_and(|byte| end[common_len..] == [byte]);
            start.slice(..common_len + usize::from(is_prefix))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(prop::sample::select(vec![0, 1, 2, 255]), 0..4).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn watcher_index_finds_a_watcher_by_every_key_in_its_range(start in key(), end in key(), key in key()) {
            let mut interests = Interests::default();
            let interval = Interval::from_wire(start, end);
            interests.add(&interval, 7);
            prop_assert!(!interval.contains(&key) || interests.candidates(&key).eq([7]));
            interests.remove(&interval, 7);
            prop_assert!(interests.keys.is_empty() && interests.prefixes.is_empty());
        }
    }

    #[test]
    fn watcher_index_omits_watchers_of_other_prefixes() {
        let mut interests = Interests::default();
        interests.add(&Interval::prefix("pods/a".into()), 1);
        interests.add(&Interval::prefix("pods/b".into()), 2);
        assert!(interests.candidates(&"pods/b1".into()).eq([2]));
    }
}
