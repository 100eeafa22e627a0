//! The binary encoding of commands, peer messages and small on-disk records.
//!
//! A type is declared once, in a [`codec!`] table that generates both the encoder and the decoder.
//!
//! ```text
//! number              varint
//! byte string, list   length, then the bytes or items
//! enum variant        variant number, then the fields
//! ```
//!
//! Decoding never panics: any input produces a value or a [`DecodeError`]. It allocates in
//! proportion to the actual input, and no more list items than the caller allows. A type can
//! contain itself only through a list, so the nesting limit is enforced on lists.
//!
//! The codec does not know what a value means or where its bytes come from.

mod raft;
#[cfg(test)]
mod tests;

pub use raft::{LEAVE_CONTEXT_BYTES_MAX, MEMBERSHIP_IDS_MAX, membership_bytes_max, membership_ids};

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// The maximum nesting depth of lists. Deeper input is rejected.
pub const DEPTH_MAX: usize = 129;

/// The reason why bytes could not be decoded as a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends within a field, or claims more bytes than it has.
    #[error("the input is truncated in the field at byte {at}")]
    Truncated {
        /// The offset of the incomplete field, in bytes from the start of the input.
        at: usize,
    },
    /// A variant or version number is unknown to this binary.
    #[error("unknown {what} {number} at byte {at}")]
    Unknown {
        /// The type or format that the number belongs to, for the error message.
        what: &'static str,
        /// The unrecognized variant or version number.
        number: u64,
        /// The offset of the number, in bytes from the start of the input.
        at: usize,
    },
    /// A number is too large for the type of its field.
    #[error("the number at byte {at} is too large")]
    Overlong {
        /// The offset of the number, in bytes from the start of the input.
        at: usize,
    },
    /// The value exceeds the limit on list nesting or on the number of items.
    #[error("too many nested items at byte {at}")]
    TooMany {
        /// The offset of the list that exceeds the limit, in bytes from the start of the input.
        at: usize,
    },
    /// The value is well formed but exceeds a size limit of its type.
    #[error("it has {what}")]
    TooLarge {
        /// A description of the excess, which completes the message "it has ...".
        what: &'static str,
    },
    /// A string field is not valid UTF-8.
    #[error("the text at byte {at} is not UTF-8")]
    Text {
        /// The offset of the string's length prefix, in bytes from the start of the input.
        at: usize,
    },
    /// A set or map that is not in ascending order.
    #[error("the items at byte {at} are not in order")]
    Order {
        /// The offset of the set or map, in bytes from the start of the input.
        at: usize,
    },
    /// This many bytes remain after a value that must be the last one in the input.
    #[error("{0} unexpected bytes after the end of the value")]
    Trailing(usize),
}

/// A value that can be written as bytes and read back.
pub trait Codec: Sized {
    /// Appends the encoding of this value to `out`.
    fn write(&self, out: &mut Vec<u8>);

    /// Decodes one value and advances the reader past it. Fails on malformed input.
    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError>;
}

/// Returns the encoding of `value` in a new buffer.
pub fn encoded(value: &impl Codec) -> Vec<u8> {
    let mut out = Vec::new();
    value.write(&mut out);
    out
}

/// Decodes values from the front of a byte slice, and never reads past its end.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    /// The input buffer, if decoded byte strings are slices of it instead of copies.
    shared: Option<&'a Bytes>,
    len: usize,
    /// The number of further list items that are allowed.
    items: usize,
    /// The number of further levels of list nesting that are allowed.
    depth: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader that allows `items_max` list items in total, and copies byte strings.
    pub const fn new(bytes: &'a [u8], items_max: usize) -> Self {
        Self {
            rest: bytes,
            shared: None,
            len: bytes.len(),
            items: items_max,
            depth: DEPTH_MAX,
        }
    }

    /// Like [`Reader::new`], but decoded byte strings are slices of `bytes` instead of copies.
    pub fn sharing(bytes: &'a Bytes, items_max: usize) -> Self {
        Self {
            shared: Some(bytes),
            ..Self::new(bytes, items_max)
        }
    }

    /// Decodes the next value and leaves any bytes after it unread.
    pub fn read<T: Codec>(&mut self) -> Result<T, DecodeError> {
        T::read(self)
    }

    /// Decodes the next value. Fails with [`DecodeError::Trailing`] if any bytes follow it.
    pub fn read_all<T: Codec>(mut self) -> Result<T, DecodeError> {
        let value = T::read(&mut self)?;
        match self.rest {
            [] => Ok(value),
            rest => Err(DecodeError::Trailing(rest.len())),
        }
    }

    /// Consumes a format version byte. Fails unless it is `known`, the only supported version.
    pub fn format(&mut self, what: &'static str, known: u8) -> Result<(), DecodeError> {
        let at = self.position();
        match self.byte()? {
            number if number == known => Ok(()),
            number => Err(DecodeError::Unknown {
                what,
                number: number.into(),
                at,
            }),
        }
    }

    /// Returns the bytes that have not been read yet, without consuming them.
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the number of bytes consumed so far.
    pub const fn position(&self) -> usize {
        self.len - self.rest.len()
    }

    /// Consumes one byte. Fails with [`DecodeError::Truncated`] at the end of the input.
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        let at = self.position();
        let (byte, rest) = self
            .rest
            .split_first()
            .ok_or(DecodeError::Truncated { at })?;
        self.rest = rest;
        Ok(*byte)
    }

    /// Consumes the next `count` bytes. Fails with [`DecodeError::Truncated`] if fewer remain.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let at = self.position();
        let (taken, rest) = self
            .rest
            .split_at_checked(count)
            .ok_or(DecodeError::Truncated { at })?;
        self.rest = rest;
        Ok(taken)
    }

    fn string(&mut self) -> Result<&'a [u8], DecodeError> {
        let at = self.position();
        let len = usize::try_from(self.read::<u64>()?).unwrap_or(usize::MAX);
        self.take(len).map_err(|_| DecodeError::Truncated { at })
    }

    fn list<T: Codec>(&mut self) -> Result<Vec<T>, DecodeError> {
        let at = self.position();
        // Every item needs at least one byte, so reject a count that exceeds the remaining input.
        let count = usize::try_from(self.read::<u64>()?)
            .ok()
            .filter(|count| *count <= self.rest.len())
            .ok_or(DecodeError::Truncated { at })?;
        let (Some(items), Some(depth)) = (self.items.checked_sub(count), self.depth.checked_sub(1))
        else {
            return Err(DecodeError::TooMany { at });
        };
        self.items = items;
        self.depth = depth;
        let list = (0..count).map(|_| T::read(self)).collect();
        self.depth += 1;
        list
    }

    /// Reads a list that must be strictly ascending by `key`, so that a value has only one
    /// encoding.
    fn ordered<T: Codec, K: Ord>(&mut self, key: fn(&T) -> &K) -> Result<Vec<T>, DecodeError> {
        let at = self.position();
        let list = self.list::<T>()?;
        if list.is_sorted_by(|one, next| key(one) < key(next)) {
            Ok(list)
        } else {
            Err(DecodeError::Order { at })
        }
    }
}

/// Implements `Codec` for the listed types. A struct is encoded as its fields in order, and an enum
/// as its variant number and fields. Variant numbers must never change. Omitting a field from the
/// table is a compile error.
#[doc(hidden)]
#[macro_export]
macro_rules! codec_table {
    () => {};
    (struct $name:ident { $($field:ident),* $(,)? } $($more:tt)*) => {
        impl $crate::codec::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                let Self { $($field),* } = self;
                $($crate::codec::Codec::write($field, out);)*
            }

            fn read(
                from: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::DecodeError> {
                $(let $field = from.read()?;)*
                Ok(Self { $($field),* })
            }
        }
        $crate::codec::codec!($($more)*);
    };
    (struct $name:ident ($field:ident) $($more:tt)*) => {
        impl $crate::codec::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                $crate::codec::Codec::write(&self.0, out);
            }

            fn read(
                from: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::DecodeError> {
                from.read().map(Self)
            }
        }
        $crate::codec::codec!($($more)*);
    };
    (enum $name:ident {
        $($number:literal = $variant:ident
            $(($($item:ident),*))?
            $({ $($field:ident),* $(,)? })?
        ),* $(,)?
    } $($more:tt)*) => {
        impl $crate::codec::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($item),*))? $({ $($field),* })? => {
                        out.push($number);
                        $($($crate::codec::Codec::write($item, out);)*)?
                        $($($crate::codec::Codec::write($field, out);)*)?
                    })*
                }
            }

            fn read(
                from: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::DecodeError> {
                let at = from.position();
                match from.byte()? {
                    $($number => {
                        $($(let $item = from.read()?;)*)?
                        $($(let $field = from.read()?;)*)?
                        Ok(Self::$variant $(($($item),*))? $({ $($field),* })?)
                    })*
                    number => Err($crate::codec::DecodeError::Unknown {
                        what: stringify!($name),
                        number: number.into(),
                        at,
                    }),
                }
            }
        }
        $crate::codec::codec!($($more)*);
    };
}
#[doc(inline)]
pub use codec_table as codec;

/// Returns the little-endian `u32` at offset `at`, for headers that are read in place.
///
/// # Panics
/// If `bytes` is too short. The caller must have checked the length.
pub fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes make a u32"))
}

/// Returns the little-endian `u64` at offset `at`.
///
/// # Panics
/// If `bytes` is too short.
pub fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let bytes = bytes[at..at + 8].try_into();
    u64::from_le_bytes(bytes.expect("eight bytes make a u64"))
}

/// A varint: seven bits per byte, lowest first. The top bit is set if more bytes follow.
impl Codec for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        let mut number = *self;
        while number >= 0x80 {
            out.push(number as u8 | 0x80);
            number >>= 7;
        }
        out.push(number as u8);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = from.position();
        let mut number = 0;
        for shift in (0..Self::BITS).step_by(7) {
            let byte = from.byte().map_err(|_| DecodeError::Truncated { at })?;
            let bits = Self::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                break;
            }
            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(DecodeError::Overlong { at })
    }
}

/// Encoded as the `u64` with the same bits, which is compact if values are rarely negative.
impl Codec for i64 {
    fn write(&self, out: &mut Vec<u8>) {
        self.cast_unsigned().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read().map(u64::cast_signed)
    }
}

impl Codec for u32 {
    fn write(&self, out: &mut Vec<u8>) {
        u64::from(*self).write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = from.position();
        Self::try_from(from.read::<u64>()?).map_err(|_| DecodeError::Overlong { at })
    }
}

impl Codec for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = from.position();
        match from.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            number => Err(DecodeError::Unknown {
                what: "flag",
                number: number.into(),
                at,
            }),
        }
    }
}

/// Encoded as the raw bytes, without a length prefix.
impl<const N: usize> Codec for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(from.take(N)?);
        Ok(array)
    }
}

fn write_string(string: &[u8], out: &mut Vec<u8>) {
    (string.len() as u64).write(out);
    out.extend_from_slice(string);
}

impl Codec for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        write_string(self, out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let string = from.string()?;
        let end = from.position();
        Ok(match from.shared {
            Some(input) => input.slice(end - string.len()..end),
            None => Self::copy_from_slice(string),
        })
    }
}

impl Codec for Arc<[u8]> {
    fn write(&self, out: &mut Vec<u8>) {
        write_string(self, out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.string().map(Self::from)
    }
}

impl Codec for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_string(self.as_bytes(), out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let at = from.position();
        let text = std::str::from_utf8(from.string()?);
        text.map(str::to_owned)
            .map_err(|_| DecodeError::Text { at })
    }
}

impl Codec for Arc<str> {
    fn write(&self, out: &mut Vec<u8>) {
        write_string(self.as_bytes(), out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read::<String>().map(Self::from)
    }
}

codec! {
    enum IpAddr { 4 = V4(address), 6 = V6(address) }
}

impl Codec for Ipv4Addr {
    fn write(&self, out: &mut Vec<u8>) {
        self.octets().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read::<[u8; 4]>().map(Self::from)
    }
}

impl Codec for Ipv6Addr {
    fn write(&self, out: &mut Vec<u8>) {
        self.octets().write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read::<[u8; 16]>().map(Self::from)
    }
}

impl<T: Codec> Codec for Arc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read().map(Self::new)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.read::<bool>()?.then(|| from.read()).transpose()
    }
}

impl<T: Codec, E: Codec> Codec for Result<T, E> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_ok().write(out);
        match self {
            Ok(value) => value.write(out),
            Err(error) => error.write(out),
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(if from.read()? {
            Ok(from.read()?)
        } else {
            Err(from.read()?)
        })
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok((from.read()?, from.read()?))
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u64).write(out);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.list()
    }
}

impl<T: Codec + Ord> Codec for BTreeSet<T> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u64).write(out);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(from.ordered(|item: &T| item)?.into_iter().collect())
    }
}

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u64).write(out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let pairs = from.ordered(|(key, _): &(K, V)| key)?;
        Ok(pairs.into_iter().collect())
    }
}
