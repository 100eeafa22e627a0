//! The names under which load is counted. They have a fixed size, so counting does not allocate.

use crate::client_host::Host;

const NAME_BYTES_MAX: usize = 64;
/// Two levels tell the resources of Kubernetes apart, as in `/registry/pods/`.
const PREFIX_LEVELS: usize = 2;

/// The start of a user name or of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Name {
    len: u8,
    bytes: [u8; NAME_BYTES_MAX],
}

impl Name {
    pub fn new(text: &[u8]) -> Self {
        let len = text.len().min(NAME_BYTES_MAX);
        let mut bytes = [0; NAME_BYTES_MAX];
        bytes[..len].copy_from_slice(&text[..len]);
        Self {
            len: len as u8,
            bytes,
        }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// The user to whom a row belongs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    /// Covers the complete name, so it separates long names that start alike.
    pub hash: u64,
    pub name: Name,
    /// False for a name that grants no access, such as that of a certificate that is not a user.
    is_user: bool,
    pub keyspace_id: Option<u64>,
}

impl Owner {
    pub fn user(name: &str, keyspace_id: Option<u64>) -> Self {
        Self {
            hash: mix(keyspace_id.unwrap_or(0), name.as_bytes()),
            name: Name::new(name.as_bytes()),
            is_user: true,
            keyspace_id,
        }
    }

    /// Returns an owner that is not a user. The label of an anonymous client is empty.
    pub fn labeled(label: &str) -> Self {
        Self {
            is_user: false,
            ..Self::user(label, None)
        }
    }
}

/// A client, which is a user at an address.
pub(super) struct Source {
    pub owner: Owner,
    pub address: Option<Host>,
}

impl Source {
    pub fn hash(&self) -> u64 {
        match self.address {
            Some(host) => mix(self.owner.hash, &host.number().to_le_bytes()),
            None => self.owner.hash,
        }
    }
}

/// Returns the first levels of a key, or the key itself if it has no parent. A leading slash does
/// not end a level.
pub(super) fn prefix_of(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(NAME_BYTES_MAX)];
    let slashes = (1..key.len()).filter(|at| key[*at] == b'/');
    slashes
        .take(PREFIX_LEVELS)
        .last()
        .map_or(key, |at| &key[..=at])
}

/// Hashes `bytes` in the same way on every run. A collision never merges two rows, and never makes
/// a lookup slower, so the hash needs no secret.
pub(super) fn mix(seed: u64, bytes: &[u8]) -> u64 {
    let step = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
        (product >> 64) as u64 ^ product as u64
    };

    let (words, rest) = bytes.as_chunks::<8>();
    let last = rest
        .iter()
        .fold(1, |word, byte| (word << 8) | u64::from(*byte));
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    step(words.fold(seed, step), last)
}
