//! Steers clients to other members: it closes their connections, and delays new HTTP/2 handshakes.
//!
//! A gRPC library sends no call before the server's half of the handshake, and uses its other
//! endpoints in the meantime. The port stays open, because after a refused connection the library
//! would stay away for up to two minutes. A client that sends a request anyway, as `quorate status`
//! does, is served at once.

use super::frames;
use super::route::Route;
use crate::server::context::Context;
use crate::service::{Clients, Serving};
use bytes::BytesMut;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The delay on a member that still serves the clients which have no other endpoint. It is long
/// enough for a client to prefer another one, and shorter than etcdctl's dial timeout.
const HANDSHAKE_DELAY: Duration = Duration::from_millis(500);
/// The most bytes that a waiting client may send. Its settings take a few dozen.
const BYTES_MAX: usize = 4096;

/// Waits until the handshake may continue. `read` has the client preface, and gains what follows.
pub async fn hold(
    context: &Context,
    io: &mut (impl AsyncRead + Unpin),
    read: &mut BytesMut,
) -> io::Result<()> {
    let preface_bytes = read.len();
    let delayed = Instant::now() + HANDSHAKE_DELAY;
    let mut states = context.service.watch_serving();
    loop {
        let clients = context.clients(*states.borrow_and_update());
        if clients == Clients::Stay || has_request(&read[preface_bytes..]) {
            return Ok(());
        }
        tokio::select! {
            _ = states.changed() => {}
            () = sleep_until(delayed), if clients == Clients::Move => return Ok(()),
            count = io.read_buf(read) => if count? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            },
        }
    }
}

/// Waits until a connection should close gracefully, so that its next call goes to another member.
/// `quorum_use` is canceled by the connection's first call that needs a quorum.
pub fn must_move(
    context: &Context,
    route: &Route,
    quorum_use: CancellationToken,
) -> impl Future<Output = ()> {
    // The state is read now, because requests can be served before the future is first polled.
    let mut states = context.service.watch_serving();
    let mut state = *states.borrow_and_update();

    async move {
        let mut has_changed = false;
        let mut has_lost_quorum = false;
        loop {
            let clients = context.clients(state);
            // Only calls that need a quorum suffer in these states, also on a later connection.
            let is_slow = matches!(state.0, Serving::Behind | Serving::CutOff);
            if has_changed && clients != Clients::Stay && !is_slow {
                return;
            }

            // From the loss of its quorum until it serves again, this member cannot know whether a
            // load balancer has any member left.
            has_lost_quorum |= matches!(state.0, Serving::CutOff | Serving::NoQuorum);
            has_lost_quorum &= state.0 != Serving::Serving;
            let may_close = async {
                quorum_use.cancelled().await;
                if has_lost_quorum && !route.is_direct(&context.service.member().members) {
                    std::future::pending::<()>().await;
                }
            };

            tokio::select! {
                () = may_close, if is_slow && clients == Clients::Move => return,
                changed = states.changed() => match changed {
                    Ok(()) => has_changed = true,
                    Err(_) => return,
                },
            }
            state = *states.borrow_and_update();
        }
    }
}

/// Returns whether these frames show that the client does not wait for the handshake.
fn has_request(input: &[u8]) -> bool {
    input.len() > BYTES_MAX || frames::has_headers(input)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_headers_frame_or_a_flood_ends_the_wait() {
        let settings = [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 1];
        let headers = [0, 0, 200, 1, 4, 0, 0, 0, 1];
        for bytes in 0..=settings.len() {
            assert!(!has_request(&settings[..bytes]));
        }
        assert!(has_request(&[&settings[..], &headers].concat()));
        assert!(has_request(&settings.repeat(BYTES_MAX)));
    }
}
