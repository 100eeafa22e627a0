//! Reads text as editors and shells save it.
//!
//! The input is UTF-8 or UTF-16, with or without a byte order mark (BOM). The result is UTF-8 with
//! LF line ends. Bytes that are not text are an error, and are never replaced.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};

const CHUNK_BYTES: usize = 16 << 10;

/// The reason why input is not text. Each message is meant to follow the name of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotText {
    #[error("is not valid UTF-8 at line {line}. Save it with the UTF-8 encoding")]
    Utf8 { line: u64 },
    #[error("is not valid UTF-16 at line {line}. Save it with the UTF-8 encoding")]
    Utf16 { line: u64 },
    #[error("is encoded as UTF-32. Save it with the UTF-8 encoding")]
    Utf32,
    #[error("is compressed with gzip. Decompress it first")]
    Gzip,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
}

/// Detects the encoding. Without a BOM, a zero byte in the first character indicates UTF-16.
fn detect(start: &[u8]) -> Result<Encoding, NotText> {
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::Utf32),
        [1..=255, 0, 0, 0, ..] | [0, 0, 0, 1..=255, ..] => Err(NotText::Utf32),
        [0x1f, 0x8b, ..] => Err(NotText::Gzip),
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => Ok(Encoding::Utf16Le),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => Ok(Encoding::Utf16Be),
        _ => Ok(Encoding::Utf8),
    }
}

/// Decodes a whole file. A file without any LF may also end its lines with CR.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut decoder = Decoder::default();
    decoder.undecoded.extend_from_slice(bytes);
    let text = decoder.decode(true)?;
    Ok(match text.contains('\n') {
        true => text,
        false => text.replace('\r', "\n"),
    })
}

/// Returns JSON as UTF-8 without a BOM. Input in that form is borrowed and not validated.
pub fn json(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotText> {
    if detect(bytes)? == Encoding::Utf8 && !bytes.starts_with("\u{feff}".as_bytes()) {
        return Ok(Cow::Borrowed(bytes));
    }
    Ok(Cow::Owned(decode(bytes)?.into_bytes()))
}

/// Decodes standard base64. Whitespace is skipped, because many encoders break long lines.
pub fn base64(text: &str) -> Option<Vec<u8>> {
    use base64::Engine as _;
    let engine = base64::engine::general_purpose::STANDARD;
    let joined = || engine.decode(text.replace(['\n', '\r', ' ', '\t'], ""));
    engine.decode(text).or_else(|_| joined()).ok()
}

/// Returns the start of a user's text, short enough to quote in a message.
pub fn excerpt(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(60) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

#[derive(Default)]
struct Decoder {
    encoding: Option<Encoding>,
    undecoded: Vec<u8>,
    complete_lines: u64,
    is_within_line: bool,
    /// The last character was a CR, which has not been returned because an LF may follow.
    has_cr: bool,
}

impl Decoder {
    /// Decodes all complete characters. At the end of the input, an incomplete one is an error.
    fn decode(&mut self, is_end: bool) -> Result<String, NotText> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None if self.undecoded.len() < 3 && !is_end => return Ok(String::new()),
            None => *self.encoding.insert(detect(&self.undecoded)?),
        };
        let (text, used, is_invalid) = match encoding {
            Encoding::Utf8 => utf8(&self.undecoded),
            Encoding::Utf16Le => utf16(&self.undecoded, u16::from_le_bytes),
            Encoding::Utf16Be => utf16(&self.undecoded, u16::from_be_bytes),
        };
        self.undecoded.drain(..used);
        self.complete_lines += text.matches('\n').count() as u64;
        let line = self.complete_lines + 1;
        match (is_invalid || is_end && !self.undecoded.is_empty(), encoding) {
            (true, Encoding::Utf8) => Err(NotText::Utf8 { line }),
            (true, _) => Err(NotText::Utf16 { line }),
            (false, _) => Ok(self.normalize(text, is_end)),
        }
    }

    /// A BOM is dropped at the start of every line, because `cat` leaves one for each file.
    fn normalize(&mut self, mut text: String, is_end: bool) -> String {
        if std::mem::take(&mut self.has_cr) {
            text.insert(0, '\r');
        }
        if !is_end && text.ends_with('\r') {
            self.has_cr = text.pop().is_some();
        }
        let mut normal = String::with_capacity(text.len());
        for mut line in text.split_inclusive('\n') {
            if !self.is_within_line {
                line = line.trim_start_matches('\u{feff}');
            }
            match line.strip_suffix('\n') {
                Some(line) => normal.extend([line.strip_suffix('\r').unwrap_or(line), "\n"]),
                None => normal.push_str(line),
            }
            self.is_within_line = !line.is_empty() && !line.ends_with('\n');
        }
        normal
    }
}

/// Returns the valid text at the start, its length in bytes, and whether an invalid byte follows.
fn utf8(bytes: &[u8]) -> (String, usize, bool) {
    let (used, is_invalid) = match std::str::from_utf8(bytes) {
        Ok(text) => return (text.to_owned(), bytes.len(), false),
        Err(error) => (error.valid_up_to(), error.error_len().is_some()),
    };
    let text = String::from_utf8_lossy(&bytes[..used]);
    (text.into_owned(), used, is_invalid)
}

/// Decodes the valid UTF-16 prefix of `bytes`. The result has the same meaning as in [`utf8`].
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> (String, usize, bool) {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let used = 2 * text.encode_utf16().count();
    // Up to three bytes may be the start of a surrogate pair.
    (text, used, bytes.len() - used > 3)
}

/// Decodes a stream in constant memory. An [`io::Error`] of the reader may contain [`NotText`].
pub struct TextReader<R> {
    source: R,
    decoder: Decoder,
    decoded: io::Cursor<String>,
    is_end: bool,
}

impl<R: Read> TextReader<R> {
    pub fn new(source: R) -> Self {
        Self {
            source,
            decoder: Decoder::default(),
            decoded: io::Cursor::default(),
            is_end: false,
        }
    }
}

impl<R: Read> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.decoded.fill_buf()?.is_empty() && !self.is_end {
            let mut chunk = vec![0; CHUNK_BYTES];
            let len = self.source.read(&mut chunk)?;
            self.decoder.undecoded.extend_from_slice(&chunk[..len]);
            self.is_end = len == 0;
            let text = self.decoder.decode(self.is_end);
            self.decoded = io::Cursor::new(text.map_err(io::Error::other)?);
        }
        self.decoded.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.decoded.consume(bytes);
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.decoded.read(into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct ByteByByte<'a>(&'a [u8]);

    impl Read for ByteByByte<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.0.read(&mut into[..1])
        }
    }

    #[test]
    fn utf8_and_utf16_decode_to_the_same_text_whole_or_streamed() {
        let text = "größe 😀\n\na\u{feff}b\rc\n";
        for saved in [
            text.to_owned(),
            format!("\u{feff}{}", text.replace('\n', "\r\n")),
            text.replace("\na", "\n\u{feff}a"),
        ] {
            for bytes in [
                saved.clone().into_bytes(),
                saved.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                saved.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            ] {
                assert_eq!(decode(&bytes).as_deref(), Ok(text));
                let streamed = io::read_to_string(TextReader::new(ByteByByte(&bytes)));
                assert_eq!(streamed.unwrap(), text);
            }
        }
        assert_eq!(decode(b"a\rb\r").as_deref(), Ok("a\nb\n"));
    }

    #[test]
    fn non_text_bytes_are_rejected_with_a_specific_error() {
        for (bytes, expected) in [
            (&b"a\ngr\xf6\xdfe"[..], NotText::Utf8 { line: 2 }),
            (b"cut \xc3", NotText::Utf8 { line: 1 }),
            (b"\xff\xfea\0b", NotText::Utf16 { line: 1 }),
            (b"\xff\xfe\0\xd8a\0", NotText::Utf16 { line: 1 }),
            (b"\xff\xfe\0\0a\0\0\0", NotText::Utf32),
            (b"\x1f\x8b\x08", NotText::Gzip),
        ] {
            assert_eq!(decode(bytes), Err(expected));
        }
    }
}
