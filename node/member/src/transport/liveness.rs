//! Finds the peer connections that deliver nothing, even if a proxy acknowledges their packets.
//!
//! The receiver confirms arriving data with one byte on the same connection. The sender pings an
//! idle connection, and closes one whose data is not confirmed. Any part of a frame counts, so a
//! slow link that is full of entries stays open.

use super::frame::put_frame;
use super::message::number;
use super::outbound::Outbound;
use super::stream::PeerStream;
use crate::peer::{Capabilities, Protocol};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// The message of a ping. The receiver discards it.
pub(super) const PING: &[u8] = &[number::KEEP_ALIVE];
/// The sender pings after this long without a confirmation.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two confirmations of other data than pings.
const CONFIRMATION_MS: u64 = 200;

/// Returns whether a peer sends confirmations, and reads them.
pub(super) const fn is_supported(peer: &Capabilities) -> bool {
    peer.supports(Protocol::CONFIRMATIONS)
}

/// Closes `stream` when a ping has had no confirmation for `silence`. Returns once it is closed.
pub(super) fn watch(outbound: &Outbound, stream: &Arc<PeerStream>, silence: Duration) {
    // The content of a confirmation does not matter, so it is not decrypted.
    let socket = stream.socket();
    let mut buffer = [0; 1024];
    // Intervals are counted instead of measured, so that a pause of this process is excused.
    let mut unconfirmed = Duration::ZERO;

    while socket.set_read_timeout(PING_INTERVAL).is_ok() {
        match socket.read(&mut buffer) {
            Ok(1..) => unconfirmed = Duration::ZERO,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if is_timeout(&error) && unconfirmed < silence => {
                let mut frame = Vec::new();
                put_frame(&mut frame, |to| to.extend_from_slice(PING));
                outbound.send(frame, true);
                unconfirmed += PING_INTERVAL;
            }
            Ok(0) | Err(_) => break,
        }
    }

    outbound.close(stream);
}

pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}

/// The receiver's half.
pub(super) struct Confirmations<'a> {
    /// `None` if the sender would not read them.
    stream: Option<&'a PeerStream>,
    next_ms: u64,
}

impl<'a> Confirmations<'a> {
    pub const fn new(stream: Option<&'a PeerStream>) -> Self {
        Self { stream, next_ms: 0 }
    }

    /// Confirms that data has arrived, unless that was done recently.
    pub fn confirm(&mut self, now_ms: u64) {
        if now_ms >= self.next_ms {
            self.next_ms = now_ms + CONFIRMATION_MS;
            self.confirm_now();
        }
    }

    pub fn confirm_now(&self) {
        if let Some(mut stream) = self.stream {
            // The sender may have exited, and its last messages must still be read.
            let _ = stream.write_all(&[0]);
        }
    }
}
