//! Moves the DATA frames of a request stream into one buffer as soon as they arrive.
//!
//! h2 closes a connection that has thousands of small unread frames, because each takes far more
//! memory than its payload. A client with many leases sends that many in a burst. The buffer is
//! bounded by the flow-control window, which is released only when the call reads it.

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use h2::RecvStream;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    error: Option<h2::Error>,
    has_ended: bool,
    reader: Option<Waker>,
}

/// Returns the contents of `body`, and the future that must be polled to receive them.
pub fn read_ahead(
    mut body: RecvStream,
) -> (
    BoxStream<'static, Result<Bytes, h2::Error>>,
    impl Future<Output = Infallible>,
) {
    let buffer = Arc::new(Mutex::new(Buffer::default()));
    let mut window = body.flow_control().clone();
    let filled = Arc::clone(&buffer);
    let receive = poll_fn(move |task| {
        let mut buffer = filled.lock();
        while !buffer.has_ended
            && let Poll::Ready(frame) = body.poll_data(task)
        {
            match frame.transpose() {
                Ok(Some(piece)) => buffer.bytes.extend_from_slice(&piece),
                end => (buffer.has_ended, buffer.error) = (true, end.err()),
            }
            if let Some(reader) = buffer.reader.take() {
                reader.wake();
            }
        }
        Poll::Pending
    });
    let contents = stream::poll_fn(move |task| {
        let mut buffer = buffer.lock();
        if !buffer.bytes.is_empty() {
            // This fails only if the stream has been reset.
            let _ = window.release_capacity(buffer.bytes.len());
            return Poll::Ready(Some(Ok(std::mem::take(&mut buffer.bytes).into())));
        }
        if buffer.has_ended {
            return Poll::Ready(buffer.error.take().map(Err));
        }
        buffer.reader = Some(task.waker().clone());
        Poll::Pending
    });
    (contents.boxed(), receive)
}
