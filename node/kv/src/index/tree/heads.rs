//! Narrows the search in a tree node before any key is read.
//!
//! Each key has its own allocation, so a binary search over 64 keys causes about twelve cache
//! misses. The keys of a node usually share a long prefix. The four bytes after it, a key's *head*,
//! are stored together and decide most comparisons.

use std::ops::Range;

/// The most keys in a node.
pub(super) const KEYS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Heads {
    /// All keys share a prefix of at least this length.
    shared: usize,
    len: usize,
    heads: [u32; KEYS_MAX],
}

impl Heads {
    /// Computes the search hints for `len` sorted keys, which `key_at` returns by position.
    pub fn new<'a>(len: usize, key_at: impl Fn(usize) -> &'a [u8]) -> Self {
        let shared = len.checked_sub(1).map_or(0, |last| {
            let pairs = key_at(0).iter().zip(key_at(last));
            pairs.take_while(|(one, other)| one == other).count()
        });
        let mut heads = [0; KEYS_MAX];
        for (at, slot) in heads[..len].iter_mut().enumerate() {
            *slot = head(key_at(at), shared);
        }
        Self { shared, len, heads }
    }

    /// Adds the key that was inserted at position `at`.
    pub fn insert<'a>(&mut self, at: usize, key_at: impl Fn(usize) -> &'a [u8]) {
        let key = key_at(at);
        // A key that sorts between two others always has their common prefix.
        let is_inside = 0 < at && at < self.len;
        let neighbor = || key_at(if at == 0 { 1 } else { at - 1 });
        if is_inside || (self.len > 0 && key.starts_with(&neighbor()[..self.shared])) {
            self.heads.copy_within(at..self.len, at + 1);
            self.heads[at] = head(key, self.shared);
            self.len += 1;
        } else {
            *self = Self::new(self.len + 1, key_at);
        }
    }

    pub fn remove(&mut self, at: usize) {
        self.heads.copy_within(at + 1..self.len, at);
        self.len -= 1;
    }

    /// Returns the possible positions of `key`. Earlier keys are smaller, and later ones larger.
    pub fn narrow<'a>(&self, key: &[u8], key_at: impl Fn(usize) -> &'a [u8]) -> Range<usize> {
        let Some(last) = self.len.checked_sub(1) else {
            return 0..0;
        };
        let heads = &self.heads[..self.len];
        let wanted = head(key, self.shared);
        let start = heads.partition_point(|it| *it < wanted);
        // Take the common prefix from the key that the caller is about to read anyway.
        let prefix = &key_at(start.min(last))[..self.shared];
        if key.starts_with(prefix) {
            let ties = heads[start..].iter().take_while(|head| **head == wanted);
            start..start + ties.count()
        } else if key < prefix {
            0..0
        } else {
            self.len..self.len
        }
    }
}

/// Missing bytes count as zeros, so a smaller key never has a larger head.
fn head(key: &[u8], shared: usize) -> u32 {
    let byte = |at: usize| key.get(shared + at).copied().unwrap_or(0);
    u32::from_be_bytes([byte(0), byte(1), byte(2), byte(3)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Generates keys from few distinct bytes, for long shared prefixes, ties and trailing zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let rest = prop::collection::vec(prop::sample::select(vec![0, 0, 0, 1, 255]), 0..8);
        (0..=3_usize, rest).prop_map(|(len, rest)| [&b"pod"[..(3 * len).min(3)], &rest].concat())
    }

    proptest! {
        #[test]
        fn search_narrowed_by_key_hints_matches_a_full_binary_search(
            changes in prop::collection::vec(key(), 0..KEYS_MAX),
            probes in prop::collection::vec(key(), 8),
        ) {
            let mut keys = Vec::<Vec<u8>>::new();
            let mut heads = Heads::new(0, |_| &[]);
            for key in changes {
                match keys.binary_search(&key) {
                    Ok(at) => {
                        keys.remove(at);
                        heads.remove(at);
                    }
                    Err(at) => {
                        keys.insert(at, key);
                        heads.insert(at, |at| &keys[at]);
                    }
                }
                for probe in probes.iter().chain(keys.first()).chain(keys.last()) {
                    let range = heads.narrow(probe, |at| &keys[at]);
                    prop_assert!(keys[..range.start].iter().all(|it| it < probe));
                    prop_assert!(keys[range.end..].iter().all(|it| it > probe));
                }
            }
        }
    }
}
