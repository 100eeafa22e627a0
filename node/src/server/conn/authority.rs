//! Replaces the malformed `:authority` of old Go clients, for which h2 would reset the request.
//!
//! etcd's client 3.4 sends `http://HOST:PORT`, and 3.5.0 sends `#initially=[HOST:PORT]`. No gRPC
//! call depends on this header, so its bytes are overwritten before h2 reads them.
//!
//! The new value is not longer than the old one. Our HPACK table therefore keeps every entry that
//! the client's table keeps, and the client's references to it stay valid.

use bytes::{Buf as _, BytesMut};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// h2 rejects larger frames.
const FRAME_BYTES_MAX: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;
/// The most HPACK fields to scan for `:authority`: two table size updates and five pseudo-headers.
const FIELDS_MAX: usize = 7;
const MALFORMED: [&[u8]; 3] = [b"#i", b"http:/", b"https:/"];
/// The prefixes in `MALFORMED`, in HPACK's Huffman code.
const MALFORMED_HUFFMAN: [&[u8]; 3] = [b"\xff\xa3", b"\x9d\x29\xae\xe3", b"\x9d\x29\xad\x17\x18"];
const HUFFMAN_X: u8 = 0xfc;

/// Wraps an HTTP/2 connection, from its first byte on.
pub struct Authorities<S> {
    inner: S,
    /// The number of bytes to pass through unchanged before the next frame header.
    skipped: usize,
    /// Input that is buffered until its frame is complete. The first `checked` bytes are ready.
    held: BytesMut,
    checked: usize,
}

impl<S> Authorities<S> {
    pub fn new(inner: S) -> Self {
        Self {
            inner,
            skipped: PREFACE_BYTES,
            held: BytesMut::new(),
            checked: 0,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Authorities<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), buffer.filled().len());
        while this.checked == 0 {
            ready!(Pin::new(&mut this.inner).poll_read(task, buffer))?;
            let input = &mut buffer.filled_mut()[start..];
            if input.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let mut passed = 0;
            if this.held.is_empty() {
                passed = check_frames(input, &mut this.skipped);
                this.held.extend_from_slice(&input[passed..]);
            } else {
                this.held.extend_from_slice(input);
                this.checked = check_frames(&mut this.held, &mut this.skipped);
            }
            buffer.set_filled(start + passed);
            if passed > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let len = this.checked.min(buffer.remaining());
        buffer.put_slice(&this.held[..len]);
        this.held.advance(len);
        this.checked -= len;
        if this.held.is_empty() {
            this.held = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Authorities<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(task)
    }
}

/// Fixes `:authority` in each complete HEADERS frame. Returns the number of bytes ready for h2.
fn check_frames(input: &mut [u8], skipped: &mut usize) -> usize {
    let mut at = 0;
    loop {
        let step = (*skipped).min(input.len() - at);
        (at, *skipped) = (at + step, *skipped - step);
        let Some((head, rest)) = input[at..].split_first_chunk_mut::<HEAD_BYTES>() else {
            return at;
        };
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if head[3] == HEADERS && head[4] & PADDED_OR_PRIORITY == 0 && len <= FRAME_BYTES_MAX {
            let Some(block) = rest.get_mut(..len) else {
                return at;
            };
            correct(block);
        }
        *skipped = HEAD_BYTES + len;
    }
}

/// Overwrites a malformed authority in a header block (RFC 7541, section 6).
fn correct(block: &mut [u8]) -> Option<()> {
    let mut at = 0;
    for _ in 0..FIELDS_MAX {
        let (index_bits, is_literal) = match block.get(at)? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let index = integer(block, &mut at, index_bits)?;
        if !is_literal {
            continue;
        }
        let mut is_authority = index == AUTHORITY;
        if index == 0 {
            let len = integer(block, &mut at, 7)?;
            is_authority = block.get(at..at + len)? == b":authority";
            at += len;
        }
        let is_huffman = *block.get(at)? >= 0x80;
        let len = integer(block, &mut at, 7)?;
        if is_authority {
            let (malformed, filler) = match is_huffman {
                true => (MALFORMED_HUFFMAN, HUFFMAN_X),
                false => (MALFORMED, b'X'),
            };
            let value = block.get_mut(at..at + len)?;
            let is_malformed = malformed.iter().any(|start| value.starts_with(start));
            return is_malformed.then(|| value.fill(filler));
        }
        at += len;
    }
    None
}

/// Reads an integer that starts in the low `bits` of a byte, and takes at most three bytes.
fn integer(block: &[u8], at: &mut usize, bits: u32) -> Option<usize> {
    let mut next = || {
        *at += 1;
        block.get(*at - 1).map(|byte| usize::from(*byte))
    };
    let mask = (1 << bits) - 1;
    let mut value = next()? & mask;
    if value < mask {
        return Some(value);
    }
    for shift in [0, 7] {
        let byte = next()?;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Returns a frame with `:method`, `:path` and `authority`, which starts with its length byte.
    fn frame(kind: u8, authority: &[u8]) -> Vec<u8> {
        let block = [b"\x83\x00\x05:path\x02/a\x41", authority].concat();
        [&[0, 0, block.len() as u8, kind, 4, 0, 0, 0, 1], &block[..]].concat()
    }

    #[tokio::test]
    async fn only_malformed_authority_headers_are_rewritten_at_any_read_size() {
        // The examples of RFC 7541, appendix C: https://www.example.com and www.example.com.
        let url = b"\x91\x9d\x29\xad\x17\x18\x63\xc7\x8f\x0b\x97\xc8\xe9\xae\x82\xae\x43\xd3";
        let host = b"\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        let replaced = [&[0x91][..], &[HUFFMAN_X; 17]].concat();
        let cases: [(u8, &[u8], &[u8]); 5] = [
            (HEADERS, b"\x0ahttp://a:1", b"\x0aXXXXXXXXXX"),
            (0, b"\x0ahttp://a:1", b"\x0ahttp://a:1"),
            (HEADERS, b"\x06http:1", b"\x06http:1"),
            (HEADERS, url, &replaced),
            (HEADERS, host, host),
        ];
        let (mut sent, mut expected) = (vec![7; PREFACE_BYTES], vec![7; PREFACE_BYTES]);
        for (kind, before, after) in cases {
            sent.extend(frame(kind, before));
            expected.extend(frame(kind, after));
        }
        for piece_bytes in 1..=sent.len() {
            let ((mut client, server), mut found) = (tokio::io::duplex(piece_bytes), Vec::new());
            let write = async {
                client.write_all(&sent).await.unwrap();
                client.shutdown().await.unwrap();
            };
            let mut server = Authorities::new(server);
            tokio::join!(write, server.read_to_end(&mut found))
                .1
                .unwrap();
            assert_eq!(found, expected, "{piece_bytes}");
        }
    }
}
