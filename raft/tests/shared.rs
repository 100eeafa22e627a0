//! Makes copies of a cluster cheap to create and to compare, by sharing their unchanged parts.

use std::cell::OnceCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

/// A value that is copied only when it changes, and that remembers its fingerprint.
#[derive(Clone, Default)]
pub struct Shared<T>(Rc<(T, OnceCell<u128>)>);

impl<T> Shared<T> {
    pub fn new(value: T) -> Self {
        Self(Rc::new((value, OnceCell::new())))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        let (value, known) = Rc::make_mut(&mut self.0);
        known.take();
        value
    }
}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (value, known) = &*self.0;
        known.get_or_init(|| fingerprint(value)).hash(state);
    }
}

/// Returns a 128-bit hash. With 64 bits, two of a hundred million states could collide.
pub fn fingerprint(value: &impl Hash) -> u128 {
    let mut bytes = Bytes(Vec::with_capacity(1000));
    value.hash(&mut bytes);
    let mut hasher = DefaultHasher::new();
    hasher.write(&bytes.0);
    // The hasher's state has 256 bits, so further input yields another 64.
    let low = hasher.finish();
    hasher.write_u8(0);
    u128::from(hasher.finish()) << 64 | u128::from(low)
}

/// Collects the input of a hash. Most of it is small numbers, which take one byte each.
struct Bytes(Vec<u8>);

impl Hasher for Bytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn write_u64(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn finish(&self) -> u64 {
        unreachable!("`fingerprint` hashes the collected bytes")
    }
}

#[test]
fn changing_a_copy_changes_only_its_own_fingerprint() {
    let original = Shared::new((128u64, 1u64));
    let before = fingerprint(&original);
    let mut copy = original.clone();
    *copy = (0, 129);
    assert_ne!(fingerprint(&copy), before);
    assert_eq!(fingerprint(&original), before);
    *copy = *original;
    assert_eq!(fingerprint(&copy), before);
}
