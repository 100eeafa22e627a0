//! Compares the protocol of each message with the codec tables of the released versions.

use super::codec::{bytes_of, every_message};
use crate::peer::{PROTOCOL_MAX, PeerMessage, Protocol};
use crate::transport::DecodeError;
use std::collections::BTreeSet;

/// A variant's number in one of the codec tables that have grown since the first release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Variant {
    Peer(u8),
    Raft(u8),
    ForwardRefusal(u8),
}

impl Variant {
    /// Returns the innermost variant of a message whose IDs and term each take one byte.
    fn of(encoded: &[u8]) -> Self {
        match *encoded {
            [3, _from, _to, _term, number, ..] => Self::Raft(number),
            [5, _term, number, ..] => Self::ForwardRefusal(number),
            _ => Self::Peer(encoded[0]),
        }
    }

    /// Returns the first protocol whose decoder knows this variant. Never edit a released row.
    fn first_protocol(self) -> u32 {
        match self {
            // Version 0.1.0.
            Self::Peer(3..=9 | 16..=21) | Self::Raft(1..=12) | Self::ForwardRefusal(1..=4) => 4,
            // Version 0.1.1.
            Self::Peer(22) => 5,
            // Version 0.2.0.
            Self::Peer(23..=26) | Self::Raft(13..=14) => 6,
            // Version 0.3.0.
            Self::Peer(27..=31) | Self::Raft(15..=17) | Self::ForwardRefusal(5) => 7,
            // Version 0.4.0.
            Self::Peer(33) | Self::Raft(18) => 8,
            _ => panic!("{self:?} is new: add it to the row of an unreleased protocol"),
        }
    }
}

#[test]
fn each_message_needs_the_first_protocol_that_could_decode_it() {
    for message in every_message() {
        let expected = Variant::of(&bytes_of(&message)).first_protocol();
        assert_eq!(message.protocol(), Protocol(expected), "{message:?}");
        assert!(expected <= PROTOCOL_MAX, "{message:?}");
    }
}

#[test]
fn every_variant_that_the_decoder_knows_has_a_sample_message() {
    let messages = every_message();
    let sampled = BTreeSet::from_iter(messages.iter().map(|it| Variant::of(&bytes_of(it))));

    // These frames end after the variant's number, so a known variant is at worst truncated.
    let mut frames = Vec::new();
    for number in 0..=u8::MAX {
        frames.extend([vec![3, 1, 2, 3, number], vec![5, 4, number]]);
        if !matches!(number, 3 | 5) {
            frames.push(vec![number]);
        }
    }
    frames.retain(|frame| !matches!(PeerMessage::decode(frame), Err(DecodeError::Unknown { .. })));

    let known = BTreeSet::from_iter(frames.iter().map(|frame| Variant::of(frame)));
    assert_eq!(sampled, known, "add the new variant to `every_message`");
}
