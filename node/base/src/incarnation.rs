//! Identifies one start of one data directory to peers, in a way that cannot be forged (W7).
//!
//! Each data directory has a secret. The member derives a different directory ID from it for each
//! peer, so an ID that one peer has learned is useless with another. Each start also carries a
//! *seal*, which only this directory can compute.
//!
//! A peer may report that it has seen a later start of this member. A single such report is enough
//! if it includes the seal of that start. Without the seal, the report is not trusted.
//!
//! This module uses no files or sockets.
//!
//! Caveat: without TLS, an eavesdropper can read directory IDs and seals.

use crate::codec::codec;
use sha2::{Digest, Sha256};
use std::fmt;

/// Identifies one startup of a member on its data directory, as presented to one peer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PeerStart {
    /// The start counter of the data directory, which increases each time it is opened.
    pub incarnation: u64,
    /// A random value for each start, which distinguishes processes on copies of one directory.
    pub boot_nonce: u64,
    /// A digest of `incarnation`, `boot_nonce`, the peer's ID and the data directory's secret.
    pub seal: [u8; 16],
}

/// The data directory ID and startup counter with which a peer identifies itself to this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerIncarnation {
    /// The ID of the peer's data directory. The peer presents this ID only to this member.
    pub directory: [u8; 16],
    /// Identifies the startup of the peer's current process.
    pub start: PeerStart,
}

/// This member's startup counter, nonce and secret, from which it derives an identity per peer.
#[derive(Clone, Copy)]
pub struct OwnIncarnation {
    secret: [u8; 16],
    incarnation: u64,
    boot_nonce: u64,
}

codec! {
    struct PeerIncarnation { directory, start }
    struct PeerStart { incarnation, boot_nonce, seal }
}

/// Omits the `seal` digest, which authenticates the value and must be shown only to the peer.
impl fmt::Debug for PeerStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "start {}", self.incarnation)
    }
}

/// Omits the secret, which must never be disclosed.
impl fmt::Debug for OwnIncarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "start {}", self.incarnation)
    }
}

impl OwnIncarnation {
    /// Combines the data directory's secret with the counter and random nonce of this start.
    pub const fn new(secret: [u8; 16], incarnation: u64, boot_nonce: u64) -> Self {
        Self {
            secret,
            incarnation,
            boot_nonce,
        }
    }

    /// Returns the identity that this member presents to the member with ID `peer`.
    pub fn told_to(&self, peer: u64) -> PeerIncarnation {
        PeerIncarnation {
            directory: self.digest(b"directory", peer, 0, 0),
            start: PeerStart {
                incarnation: self.incarnation,
                boot_nonce: self.boot_nonce,
                seal: self.seal(peer, self.incarnation, self.boot_nonce),
            },
        }
    }

    /// Returns whether `seen`, the incarnation that `peer` last recorded for this member, proves
    /// that this data directory was rolled back, or that another process runs on a copy of it.
    pub fn is_outlived_by(&self, peer: u64, seen: &PeerStart) -> bool {
        let later = seen.incarnation > self.incarnation
            || (seen.incarnation == self.incarnation && seen.boot_nonce != self.boot_nonce);
        later && seen.seal == self.seal(peer, seen.incarnation, seen.boot_nonce)
    }

    fn seal(&self, peer: u64, incarnation: u64, boot_nonce: u64) -> [u8; 16] {
        self.digest(b"start    ", peer, incarnation, boot_nonce)
    }

    /// Hashes the secret and the arguments. All have fixed lengths, so the encoding is unambiguous.
    fn digest(&self, what: &[u8; 9], peer: u64, incarnation: u64, boot_nonce: u64) -> [u8; 16] {
        let mut digest = Sha256::new();
        digest.update(self.secret);
        digest.update(what);
        for number in [peer, incarnation, boot_nonce] {
            digest.update(number.to_le_bytes());
        }
        let mut first = [0; 16];
        first.copy_from_slice(&digest.finalize()[..16]);
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn w7_only_an_authentic_later_incarnation_proves_a_directory_is_stale() {
        const PEER: u64 = 2;
        let start = |incarnation, boot_nonce| OwnIncarnation::new([7; 16], incarnation, boot_nonce);
        let ours = start(5, 50);
        let forged = PeerStart {
            incarnation: 1 << 40,
            ..ours.told_to(PEER).start
        };
        let cases = [
            ("a later start", start(6, 60).told_to(PEER), true),
            (
                "another process on a copy",
                start(5, 51).told_to(PEER),
                true,
            ),
            ("this very start", ours.told_to(PEER), false),
            ("an earlier start", start(4, 40).told_to(PEER), false),
            ("told to another peer", start(6, 60).told_to(3), false),
            (
                "of another directory",
                OwnIncarnation::new([8; 16], 6, 60).told_to(PEER),
                false,
            ),
        ];
        for (case, seen, expected) in cases {
            assert_eq!(ours.is_outlived_by(PEER, &seen.start), expected, "{case}");
        }
        assert!(!ours.is_outlived_by(PEER, &forged), "a forged number");
    }

    #[test]
    fn directory_id_is_stable_per_peer_and_differs_between_peers() {
        let named = |incarnation, peer| OwnIncarnation::new([7; 16], incarnation, 1).told_to(peer);
        assert_eq!(named(1, 2).directory, named(9, 2).directory);
        assert_ne!(named(1, 2).directory, named(1, 3).directory);
        let shown = format!("{:?}", OwnIncarnation::new([7; 16], 3, 1));
        assert_eq!(shown, "start 3", "no secret in the log");
    }
}
