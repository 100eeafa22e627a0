//! Replaces an `:authority` that is not a host and a port, for which h2 would reset the request.
//!
//! etcd accepts any value. Its Go client 3.4 sends `http://HOST:PORT`, and gRPC's C core sends its
//! whole list of addresses or the path of a socket. The new value is the first address, if there
//! is one, so that `route` can tell which endpoint the client has dialed.
//!
//! The new value is not longer than the old one. Our HPACK table therefore keeps every entry that
//! the client's table keeps, and the client's references to it stay valid.

use super::huffman;
use http::uri::Authority;
use std::borrow::Cow;
use std::ops::Range;

const NAME: &[u8] = b":authority";
/// The index of that name in HPACK's static table, and the first index of the dynamic table.
const STATIC_INDEX: usize = 1;
const DYNAMIC_INDEX: usize = 62;
/// The replacement of a value that has no address.
const PLACEHOLDER: &str = "X";
/// The longest string whose length fits into the first byte of its literal.
const SHORT_BYTES_MAX: u8 = 126;

/// Follows the header blocks of one connection (RFC 7541, section 6).
#[derive(Default)]
pub struct Authorities {
    /// One bit for each entry of the dynamic table, starting with the newest, which is set if it is
    /// an `:authority`. The table has at most 128 entries, and evictions change no index.
    entries: u128,
}

impl Authorities {
    /// Returns the next header block with a valid authority, or `None` if it needs no change. A
    /// malformed block is left for h2 to reject.
    pub fn corrected(&mut self, block: &[u8]) -> Option<Vec<u8>> {
        let mut reader = Reader { block, at: 0 };
        let mut invalid = None;
        while reader.at < block.len() {
            let value = self.field(&mut reader)?;
            invalid = invalid.or(value.filter(Literal::is_invalid_authority));
        }

        let invalid = invalid?;
        let text = invalid.decoded().unwrap_or_default();
        let value = first_address(&text).unwrap_or(PLACEHOLDER);

        let Range { start, end } = invalid.place;
        let len = [u8::try_from(value.len()).ok()?];
        Some([&block[..start], &len, value.as_bytes(), &block[end..]].concat())
    }

    /// Reads one field, and returns its value if that is a literal authority.
    #[expect(
        clippy::option_option,
        reason = "`?` ends the block if it is malformed"
    )]
    fn field<'a>(&mut self, reader: &mut Reader<'a>) -> Option<Option<Literal<'a>>> {
        let (index_bits, is_literal, is_added) = match reader.block.get(reader.at)? {
            0x80.. => (7, false, false),
            0x40.. => (6, true, true),
            0x20.. => (5, false, false),
            _ => (4, true, false),
        };
        let index = reader.integer(index_bits)?;
        if !is_literal {
            return Some(None);
        }

        let is_authority = match index {
            0 => reader.string()?.is_name(),
            DYNAMIC_INDEX.. => {
                let age = u32::try_from(index - DYNAMIC_INDEX).ok()?;
                self.entries.checked_shr(age)? & 1 == 1
            }
            _ => index == STATIC_INDEX,
        };
        if is_added {
            self.entries = self.entries << 1 | u128::from(is_authority);
        }

        let value = reader.string()?;
        Some(is_authority.then_some(value))
    }
}

/// Returns the first host and port of a URL or a list. Newer versions of the C core escape commas.
fn first_address(value: &[u8]) -> Option<&str> {
    let text = str::from_utf8(value).ok()?;
    let text = text.split_once("://").map_or(text, |(_, rest)| rest);
    let first = text.split([',', '%']).next()?;

    let has_port = Authority::try_from(first).ok()?.port().is_some();
    (has_port && first.len() <= usize::from(SHORT_BYTES_MAX)).then_some(first)
}

/// A string literal of a header block.
struct Literal<'a> {
    bytes: &'a [u8],
    is_huffman: bool,
    /// Its position in the block, including its length.
    place: Range<usize>,
}

impl Literal<'_> {
    fn decoded(&self) -> Option<Cow<'_, [u8]>> {
        match self.is_huffman {
            true => huffman::decode(self.bytes).map(Cow::Owned),
            false => Some(Cow::Borrowed(self.bytes)),
        }
    }

    fn is_name(&self) -> bool {
        self.bytes.len() <= NAME.len() && self.decoded().is_some_and(|it| *it == *NAME)
    }

    /// An empty value does not count, because nothing is short enough to replace it.
    fn is_invalid_authority(&self) -> bool {
        let is_valid = |text: Cow<[u8]>| Authority::try_from(&*text).is_ok();
        !self.bytes.is_empty() && !self.decoded().is_some_and(is_valid)
    }
}

struct Reader<'a> {
    block: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<usize> {
        self.at += 1;
        self.block.get(self.at - 1).copied().map(usize::from)
    }

    /// Reads an integer that starts in the low `bits` of a byte. h2 allows it five bytes.
    fn integer(&mut self, bits: u32) -> Option<usize> {
        let mask = (1 << bits) - 1;
        let mut value = self.byte()? & mask;
        if value < mask {
            return Some(value);
        }

        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn string(&mut self) -> Option<Literal<'a>> {
        let start = self.at;
        let is_huffman = *self.block.get(start)? >= 0x80;
        let len = self.integer(7)?;
        let bytes = self.block.get(self.at..self.at + len)?;
        self.at += len;

        Some(Literal {
            bytes,
            is_huffman,
            place: start..self.at,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_h2_rejects_are_replaced() {
        for (text, replacement) in [
            ("a:1,b:2", Some("a:1")),
            ("a:1%2Cb:2", Some("a:1")),
            ("[::1]:1,[::1]:2", Some("[::1]:1")),
            ("run%2Fa.sock", Some("X")),
            ("/run/a.sock", Some("X")),
            ("http://a:1", Some("a:1")),
            ("localhost", None),
            ("[::1]:2379", None),
        ] {
            for (bit, value) in [(0, text.into()), (0x80, huffman::encode(text))] {
                let block = [&[0x83, 0x41, bit | value.len() as u8], &value[..], &[0x86]].concat();
                let expected = replacement
                    .map(|it| [&[0x83, 0x41, it.len() as u8], it.as_bytes(), &[0x86]].concat());
                assert_eq!(Authorities::default().corrected(&block), expected, "{text}");
            }
        }
    }

    #[test]
    fn address_that_needs_a_longer_literal_is_dropped() {
        let list = |len: usize| format!("{}:1,b:2", "a".repeat(len - 2));
        assert_eq!(first_address(list(126).as_bytes()).map(str::len), Some(126));
        assert_eq!(first_address(list(127).as_bytes()), None);
    }

    #[test]
    fn other_header_from_the_dynamic_table_keeps_its_value() {
        let mut authorities = Authorities::default();
        assert_eq!(authorities.corrected(b"\x41\x01a\x40\x01n\x01/"), None);

        assert_eq!(authorities.corrected(b"\x0f\x2f\x01/"), None);
        let corrected = authorities.corrected(b"\x0f\x30\x01/");
        assert_eq!(corrected.unwrap(), b"\x0f\x30\x01X");
    }
}
