//! The messages on a connection that transfers a snapshot.

use super::frame::{FRAME_ITEMS_MAX, put_frame};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use quorate_raft::{LogIndex, SnapshotMeta, Term};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotMessage {
    Offer {
        /// The leader's term; a transfer of an older term is refused (D5).
        term: Term,
        meta: SnapshotMeta,
        /// The state machine's own description of the snapshot; opaque here.
        manifest: Arc<[u8]>,
    },
    /// The receiver lists the chunks it lacks, as (first, count); an empty list ends the sending.
    Wanted {
        /// Ranges of chunk numbers, ascending.
        ranges: Vec<(u32, u32)>,
    },
    /// A keep-alive from a receiver that is reading its existing data or installing. It is sent
    /// repeatedly, because a silent connection is closed.
    Wait,
    Chunk {
        snapshot: u64,
        number: u32,
        bytes: Arc<[u8]>,
    },
    /// From the sender: all requested chunks were sent. From the receiver: the snapshot is
    /// installed up to `last`, or was rejected if `last` is 0.
    End { last: LogIndex },
}

/// The most ranges in one [`SnapshotMessage::Wanted`]. The rest are requested in the next round.
pub const WANTED_RANGES_MAX: usize = 4096;

codec! {
    enum SnapshotMessage {
        11 = Offer { term, meta, manifest },
        12 = Wanted { ranges },
        13 = Chunk { snapshot, number, bytes },
        14 = End { last },
        15 = Wait,
    }
}

impl SnapshotMessage {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, |to| self.write(to));
    }

    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        Reader::new(frame, FRAME_ITEMS_MAX).read_all()
    }
}
