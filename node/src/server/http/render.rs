//! Converts responses to text without delaying the requests of other clients.

use crate::service::{Client, Status};
use bytes::Bytes;

/// A larger response is converted outside the threads that serve requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Runs `convert` on a response of `bytes`, which becomes at most `growth` times as large.
///
/// That much counts against the client's budget while the response waits for a thread. The caller
/// counts the text.
pub async fn render(
    client: &Client,
    bytes: usize,
    growth: usize,
    convert: impl FnOnce() -> Result<Bytes, Status> + Send + 'static,
) -> Result<Bytes, Status> {
    if bytes <= INLINE_BYTES_MAX {
        return convert();
    }
    let _waiting = client.unsent.charge(growth * bytes);
    client.offload(convert).await
}
