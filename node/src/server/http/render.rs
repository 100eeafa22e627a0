//! Converts responses to text without delaying the requests of other clients.

use crate::service::{Client, Status};
use bytes::Bytes;

/// A larger response is converted outside the threads that serve requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Runs `convert`, which turns a response of `bytes` into text at most `growth` times as large.
///
/// A large response is converted on a blocking thread, and the text's maximum size is charged to
/// the client's memory budget until then. The caller charges the resulting text.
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
