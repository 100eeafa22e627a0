//! The reasons for which an incoming connection is closed.

use super::frame::FrameError;
use super::receiver::{FRAME_MS_MAX, HELLO_MS_MAX, UNFINISHED_BYTES_MAX};
use crate::peer::HelloRefusal;
use quorate_api::tls::HandshakeFailure;
use quorate_base::codec::DecodeError;
use quorate_raft::MemberId;
use std::io;

#[derive(Debug, thiserror::Error)]
pub(super) enum Closed {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("malformed message: {0}")]
    Decode(#[from] DecodeError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("TLS: {0}")]
    Tls(HandshakeFailure),
    #[error("rejected: {0}")]
    Refused(HelloRefusal),
    #[error("received a message from member {found} on the connection of member {expected}")]
    Impostor { found: MemberId, expected: MemberId },
    #[error("received a message addressed to another member, {0}")]
    Misdelivered(MemberId),
    #[error(
        "timed out receiving a frame (limit {FRAME_MS_MAX} ms) or a handshake (limit \
         {HELLO_MS_MAX} ms)"
    )]
    Slow,
    #[error(
        "incomplete frames on all peer connections reached the limit of {UNFINISHED_BYTES_MAX} \
         bytes"
    )]
    NoRoom,
    #[error("the node is stopping")]
    Stopping,
}
