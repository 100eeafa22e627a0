//! The peer protocol for fuzzing.

use crate::peer::PeerMessage;
use crate::transport::{HEADER_BYTES, Hello, HelloReply, SnapshotMessage};

/// Decodes the body of a frame of any kind and encodes it again. Returns `None` if it is malformed.
pub fn reencoded(body: &[u8]) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    if let Ok(message) = PeerMessage::decode(body) {
        message.put(&mut frame);
    } else if let Ok(message) = SnapshotMessage::decode(body) {
        message.put(&mut frame);
    } else if let Ok(reply) = HelloReply::decode(body) {
        reply.put(&mut frame);
    } else {
        Hello::decode(body).ok()??.put(&mut frame);
    }
    Some(frame.split_off(HEADER_BYTES))
}
