//! Replaces an `:authority` that is not a host and a port, for which h2 would reset the request.
//!
//! etcd accepts any value. Its Go client 3.4 sends `http://HOST:PORT`, and gRPC's C core sends its
//! whole list of addresses or the path of a socket. No gRPC call depends on this header, so its
//! bytes are overwritten before h2 reads them.
//!
//! The new value is not longer than the old one. Our HPACK table therefore keeps every entry that
//! the client's table keeps, and the client's references to it stay valid.

use super::huffman;
use bytes::{Buf as _, BytesMut};
use http::uri::Authority;
use std::borrow::Cow;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// h2 rejects larger frames.
const FRAME_BYTES_MAX: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The index of `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;
/// The most HPACK fields to scan for `:authority`: two table size updates and five pseudo-headers.
const FIELDS_MAX: usize = 7;
/// The Huffman code of `X`, which is as long as the letter.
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
        let this = self.get_mut();
        let start = buffer.filled().len();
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
        at += step;
        *skipped -= step;
        let Some((head, rest)) = input[at..].split_first_chunk_mut::<HEAD_BYTES>() else {
            return at;
        };
        let len = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if head[3] == HEADERS && len <= FRAME_BYTES_MAX {
            let Some(payload) = rest.get_mut(..len) else {
                return at;
            };
            header_block(payload, head[4]).and_then(correct);
        }
        *skipped = HEAD_BYTES + len;
    }
}

/// Returns the payload of a HEADERS frame without its padding and priority (RFC 9113, section 6.2).
fn header_block(payload: &mut [u8], flags: u8) -> Option<&mut [u8]> {
    let is_padded = flags & PADDED != 0;
    let padding = if is_padded { *payload.first()? } else { 0 };
    let priority = if flags & PRIORITY == 0 {
        0
    } else {
        PRIORITY_BYTES
    };
    let end = payload.len().checked_sub(padding.into())?;
    payload.get_mut(usize::from(is_padded) + priority..end)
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
            is_authority = *string(block, &mut at)?.decoded()? == *b":authority";
        }
        let value = string(block, &mut at)?;
        if is_authority {
            let is_malformed = value
                .decoded()
                .is_none_or(|it| Authority::try_from(&*it).is_err());
            let filler = if value.is_huffman { HUFFMAN_X } else { b'X' };
            return is_malformed.then(|| value.bytes.fill(filler));
        }
    }
    None
}

/// A string literal of a header block.
struct Literal<'a> {
    bytes: &'a mut [u8],
    is_huffman: bool,
}

impl Literal<'_> {
    fn decoded(&self) -> Option<Cow<'_, [u8]>> {
        match self.is_huffman {
            true => huffman::decode(self.bytes).map(Cow::Owned),
            false => Some(Cow::Borrowed(self.bytes)),
        }
    }
}

fn string<'a>(block: &'a mut [u8], at: &mut usize) -> Option<Literal<'a>> {
    let is_huffman = *block.get(*at)? >= 0x80;
    let len = integer(block, at, 7)?;
    let bytes = block.get_mut(*at..*at + len)?;
    *at += len;
    Some(Literal { bytes, is_huffman })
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

    #[test]
    fn every_value_that_h2_rejects_is_replaced_in_every_form_of_frame() {
        #[rustfmt::skip]
        let values: [(&str, &[u8], bool); 7] = [
            ("a:1,b:2", b"\x1d\xc0\xfd\x47\x70\x5f", false),
            ("[::1]:1,[::1]:2", b"\xff\xdd\xcb\x81\xff\xe5\xc0\xfd\x7f\xee\xe5\xc0\xff\xf2\xe0\xbf", false),
            ("run%2Fa.sock", b"\xb2\xda\x95\x16\x11\xae\x83\x93\xaf", false),
            ("/run/a.sock", b"\x62\xcb\x6a\x60\x6b\xa0\xe4\xeb", false),
            ("#i=[a:1]", b"\xff\xa3\x41\xff\xb1\xdc\x0f\xff\x3f", false),
            ("localhost", b"\xa0\xe4\x1d\x13\x9d\x09", true),
            ("[::1]:2379", b"\xff\xdd\xcb\x81\xff\xe5\xc1\x32\xeb\xff", true),
        ];
        let forms: [(u8, &[u8], &[u8]); 4] = [
            (0, b"", b""),
            (PADDED, b"\x02", b"\0\0"),
            (PRIORITY, b"\0\0\0\0\x0f", b""),
            (PADDED | PRIORITY, b"\x01\0\0\0\0\x0f", b"\0"),
        ];
        for (text, huffman, is_valid) in values {
            for (bit, value, filler) in [(0, text.as_bytes(), b'X'), (0x80, huffman, HUFFMAN_X)] {
                for (flags, before, after) in forms {
                    let frame = |value: &[u8]| {
                        let payload =
                            [before, &[0x83, 0x41, bit | value.len() as u8], value, after];
                        let len = payload.concat().len() as u8;
                        [
                            &[0, 0, len, HEADERS, flags, 0, 0, 0, 1],
                            &payload.concat()[..],
                        ]
                        .concat()
                    };
                    let mut found = frame(value);
                    assert_eq!(check_frames(&mut found, &mut 0), found.len());
                    let expected = match is_valid {
                        true => frame(value),
                        false => frame(&vec![filler; value.len()]),
                    };
                    assert_eq!(found, expected, "{text} {bit} {flags}");
                }
            }
        }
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
        let mut sent = vec![7; PREFACE_BYTES];
        let mut expected = vec![7; PREFACE_BYTES];
        for (kind, before, after) in cases {
            sent.extend(frame(kind, before));
            expected.extend(frame(kind, after));
        }
        for piece_bytes in 1..=sent.len() {
            let (mut client, server) = tokio::io::duplex(piece_bytes);
            let mut found = Vec::new();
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
