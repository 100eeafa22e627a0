//! The only place that reads or writes HTTP/2 frames besides h2.
//!
//! It corrects the header blocks that h2 would reject (`authority`), and sends the frames that
//! `windows` asks for. Everything else passes through unchanged.
//!
//! May assume: h2 flushes only between frames, and sends one SETTINGS frame.

use super::authority::Authorities;
use super::connection::HEADER_BYTES_MAX;
use super::windows::Windows;
use bytes::{Buf as _, Bytes, BytesMut};
use std::borrow::Cow;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// h2 rejects larger frames.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// A header block with more frames or more bytes is left for h2 to reject.
const BLOCK_FRAMES_MAX: usize = 256;
const BLOCK_BYTES_MAX: usize = 2 * HEADER_BYTES_MAX as usize;
const PRIORITY_BYTES: usize = 5;

// The types of frames.
const HEADERS: u8 = 1;
pub const SETTINGS: u8 = 4;
pub const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

// Their flags.
const ACK: u8 = 0x01;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The start of a frame (RFC 9113, section 4.1).
#[derive(Clone, Copy)]
struct Head {
    len: usize,
    kind: u8,
    flags: u8,
    stream: u32,
}

impl Head {
    fn parse(input: &[u8]) -> Option<Self> {
        let [high, middle, low, kind, flags, stream @ ..] = *input.first_chunk::<HEAD_BYTES>()?;
        Some(Self {
            len: u32::from_be_bytes([0, high, middle, low]) as usize,
            kind,
            flags,
            stream: u32::from_be_bytes(stream) & !(1 << 31),
        })
    }

    const fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

/// Returns whether one of the frames that start in `input` is a HEADERS frame.
pub fn has_headers(mut input: &[u8]) -> bool {
    while let Some(head) = Head::parse(input) {
        if head.kind == HEADERS {
            return true;
        }
        input = input.get(HEAD_BYTES + head.len..).unwrap_or_default();
    }
    false
}

/// Appends a frame to `output`.
pub fn encode(output: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    output.extend(&(payload.len() as u32).to_be_bytes()[1..]);
    output.extend([kind, flags]);
    output.extend(stream.to_be_bytes());
    output.extend(payload);
}

/// A HEADERS frame and its CONTINUATION frames.
enum Block<'a> {
    Incomplete,
    Malformed,
    /// The fields, which are copied only if there are several frames, and the size of all frames.
    Complete(Cow<'a, [u8]>, usize),
}

impl<'a> Block<'a> {
    /// Reads the block at the start of `input`, whose first frame has the head `first`.
    fn parse(first: Head, input: &'a [u8]) -> Self {
        let mut fields = Cow::Borrowed(&[][..]);
        let mut at = 0;
        for number in 0..BLOCK_FRAMES_MAX {
            let Some(head) = Head::parse(&input[at..]) else {
                return Self::Incomplete;
            };
            let start = at + HEAD_BYTES;
            at = start + head.len;

            let is_part = number == 0 || (head.kind, head.stream) == (CONTINUATION, first.stream);
            if !is_part || head.len > PAYLOAD_BYTES_MAX || at > BLOCK_BYTES_MAX {
                return Self::Malformed;
            }
            let Some(payload) = input.get(start..at) else {
                return Self::Incomplete;
            };

            if number > 0 {
                fields.to_mut().extend(payload);
            } else if let Some(fragment) = unpadded(head, payload) {
                fields = Cow::Borrowed(fragment);
            } else {
                return Self::Malformed;
            }
            if head.has(END_HEADERS) {
                return Self::Complete(fields, at);
            }
        }
        Self::Malformed
    }
}

/// Returns the payload of a HEADERS frame without its padding and priority.
fn unpadded(head: Head, payload: &[u8]) -> Option<&[u8]> {
    let (padding, rest) = match head.has(PADDED) {
        true => payload.split_first()?,
        false => (&0, payload),
    };
    let start = usize::from(head.has(PRIORITY)) * PRIORITY_BYTES;
    rest.get(start..rest.len().checked_sub(usize::from(*padding))?)
}

/// Returns a header block in as few frames as possible, because h2 accepts only a few.
fn reframed(first: Head, fields: &[u8]) -> Vec<u8> {
    let mut frames = Vec::new();
    let mut kind = HEADERS;
    let mut flags = first.flags & END_STREAM;
    let mut rest = fields;
    while rest.len() > PAYLOAD_BYTES_MAX {
        let (payload, more) = rest.split_at(PAYLOAD_BYTES_MAX);
        encode(&mut frames, kind, flags, first.stream, payload);
        (kind, flags, rest) = (CONTINUATION, 0, more);
    }
    encode(&mut frames, kind, flags | END_HEADERS, first.stream, rest);
    frames
}

/// What h2 gets of some input. The bytes after the replaced ones must be scanned again.
#[derive(Default)]
struct Scanned {
    unchanged_bytes: usize,
    replaced_bytes: usize,
    replacement: Vec<u8>,
}

/// Follows the frames of the client.
struct Scanner {
    /// The number of bytes to pass through before the next frame.
    skipped: usize,
    acknowledgments: usize,
    authorities: Authorities,
}

impl Scanner {
    /// Scans up to the first incomplete header block, or the first frames that must change.
    fn scan(&mut self, input: &[u8], windows: &Windows) -> Scanned {
        let mut scanned = Scanned::default();
        loop {
            let step = self.skipped.min(input.len() - scanned.unchanged_bytes);
            scanned.unchanged_bytes += step;
            self.skipped -= step;

            let rest = &input[scanned.unchanged_bytes..];
            let Some(head) = Head::parse(rest) else {
                return scanned;
            };
            let mut len = HEAD_BYTES + head.len;
            let replacement = match head.kind {
                HEADERS => match Block::parse(head, rest) {
                    Block::Incomplete => return scanned,
                    Block::Malformed => None,
                    Block::Complete(fields, all_bytes) => {
                        len = all_bytes;
                        self.corrected(head, fields)
                    }
                },
                SETTINGS if head.has(ACK) && head.len == 0 => {
                    // The second one acknowledges settings that h2 has not sent.
                    self.acknowledgments += 1;
                    (self.acknowledgments == 2 && windows.is_narrow()).then(Vec::new)
                }
                _ => None,
            };

            let Some(replacement) = replacement else {
                self.skipped = len;
                continue;
            };
            return Scanned {
                replaced_bytes: len,
                replacement,
                ..scanned
            };
        }
    }

    fn corrected(&mut self, first: Head, fields: Cow<[u8]>) -> Option<Vec<u8>> {
        let fields = match (self.authorities.corrected(&fields), fields) {
            (Some(fields), _) | (None, Cow::Owned(fields)) => fields,
            (None, Cow::Borrowed(_)) => return None,
        };
        Some(reframed(first, &fields))
    }
}

/// Wraps an HTTP/2 connection, from its first byte on.
pub struct Frames<S> {
    inner: S,
    windows: Arc<Windows>,
    scanner: Scanner,
    /// Input that h2 can have, followed by input that is not scanned yet.
    ready: Bytes,
    unscanned: BytesMut,
    unwritten: Bytes,
}

impl<S> Frames<S> {
    pub fn new(inner: S, windows: &Arc<Windows>) -> Self {
        Self {
            inner,
            windows: Arc::clone(windows),
            scanner: Scanner {
                skipped: PREFACE_BYTES,
                acknowledgments: 0,
                authorities: Authorities::default(),
            },
            ready: Bytes::new(),
            unscanned: BytesMut::new(),
            unwritten: Bytes::new(),
        }
    }

    /// Moves as much as possible from `unscanned` to `ready`, which must be empty.
    fn scan_buffered(&mut self) {
        let mut ready = Vec::new();
        loop {
            let scanned = self.scanner.scan(&self.unscanned, &self.windows);
            ready.extend(&self.unscanned[..scanned.unchanged_bytes]);
            ready.extend(scanned.replacement);
            self.unscanned
                .advance(scanned.unchanged_bytes + scanned.replaced_bytes);
            if scanned.replaced_bytes == 0 {
                break;
            }
        }

        self.ready = ready.into();
        if self.unscanned.is_empty() {
            self.unscanned = BytesMut::new();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Frames<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let start = buffer.filled().len();
        while this.ready.is_empty() {
            if !this.unscanned.is_empty() {
                this.scan_buffered();
                if !this.ready.is_empty() {
                    break;
                }
            }

            ready!(Pin::new(&mut this.inner).poll_read(task, buffer))?;
            let input = &buffer.filled()[start..];
            if input.is_empty() {
                return Poll::Ready(Ok(()));
            }

            // Usually, all input stays where it is.
            let scanned = match this.unscanned.is_empty() {
                true => this.scanner.scan(input, &this.windows),
                false => Scanned::default(),
            };
            let rest = &input[scanned.unchanged_bytes + scanned.replaced_bytes..];
            this.unscanned.extend_from_slice(rest);
            this.ready = scanned.replacement.into();
            buffer.set_filled(start + scanned.unchanged_bytes);
            if scanned.unchanged_bytes > 0 {
                return Poll::Ready(Ok(()));
            }
        }

        let len = this.ready.len().min(buffer.remaining());
        buffer.put_slice(&this.ready.split_to(len));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Frames<S> {
    fn poll_unwritten(&mut self, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_write(task, &self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => self.unwritten.advance(len),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Frames<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unwritten(task))?;
        self.unwritten = self.windows.take_frames().into();
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_unwritten(task))?;
        Pin::new(&mut self.inner).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_member::Limits;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        encode(&mut frame, kind, flags, 1, payload);
        frame
    }

    #[tokio::test]
    async fn only_the_frames_that_h2_would_reject_change_at_any_read_size() {
        let invalid = b"\x83\x41\x0ahttp://a:1";
        let corrected = frame(HEADERS, END_HEADERS, b"\x83\x41\x03a:1");
        let same = |frame: Vec<u8>| (frame.clone(), frame);
        let split = [
            frame(HEADERS, 0, &invalid[..5]),
            frame(CONTINUATION, END_HEADERS, &invalid[5..]),
        ];
        let cases = [
            same(vec![7; PREFACE_BYTES]),
            (frame(HEADERS, END_HEADERS, invalid), corrected.clone()),
            (split.concat(), corrected),
            same(frame(0, END_HEADERS, invalid)),
            same(frame(SETTINGS, ACK, b"")),
            (frame(SETTINGS, ACK, b""), Vec::new()),
            same(frame(HEADERS, END_HEADERS | PADDED, b"\x01\x41\x03a:1\0")),
            same([frame(HEADERS, 0, b""), frame(0, 0, b"")].concat()),
        ];
        let (sent, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
        let sent = sent.concat();

        let windows = Windows::new(&Limits::default(), 0);
        windows.narrow();
        for piece_bytes in 1..=sent.len() {
            let (mut client, server) = tokio::io::duplex(piece_bytes);
            let write = async {
                client.write_all(&sent).await.unwrap();
                client.shutdown().await.unwrap();
            };
            let mut server = Frames::new(server, &windows);
            let mut found = Vec::new();
            let ((), read) = tokio::join!(write, server.read_to_end(&mut found));

            read.unwrap();
            assert_eq!(found, expected.concat(), "{piece_bytes}");
        }
    }
}
