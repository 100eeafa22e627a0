//! The short codes of HPACK's Huffman code (RFC 7541, appendix B). h2 does not export its decoder.

/// The symbols for each code length in bits, from 5 on. The code is canonical, so the symbols have
/// consecutive codes in this order. They include every character that a URI's authority can have.
const SYMBOLS: [&[u8]; 9] = [
    b"012aceiost",
    b" %-./3456789=A_bdfghlmnpru",
    b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    b"&*,;XZ",
    b"",
    b"!\"()?",
    b"'+|",
    b"#>",
    b"\0$@[]~",
];
const BITS_MIN: usize = 5;

/// Decodes a string, and ignores its padding. Returns `None` if it has a symbol with a longer code.
pub fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    let mut length = 0;
    // The bits so far, minus the first code of their length.
    let mut index = 0;
    for bit in bytes
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1))
    {
        length += 1;
        index = 2 * index + usize::from(bit);
        if length < BITS_MIN {
            continue;
        }
        let symbols = SYMBOLS.get(length - BITS_MIN)?;
        if let Some(symbol) = symbols.get(index) {
            text.push(*symbol);
            length = 0;
            index = 0;
        } else {
            index -= symbols.len();
        }
    }
    Some(text)
}

/// Encodes a text whose symbols all have short codes.
#[cfg(test)]
pub fn encode(text: &str) -> Vec<u8> {
    let code_of = |symbol: u8| {
        let mut first = 0;
        for (length, symbols) in (BITS_MIN..).zip(SYMBOLS) {
            if let Some(index) = symbols.iter().position(|it| *it == symbol) {
                return format!("{:0length$b}", first + index);
            }
            first = 2 * (first + symbols.len());
        }
        panic!("{symbol} has a long code");
    };

    let bits = String::from_iter(text.bytes().map(code_of)) + "1111111";
    let (bytes, _) = bits.as_bytes().as_chunks();
    let byte = |bits: &[u8; 8]| bits.iter().fold(0, |byte, bit| byte << 1 | bit & 1);
    bytes.iter().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_with_codes_of_every_short_length_are_decoded() {
        // The first is an example of RFC 7541, appendix C.4.
        for (bytes, text) in [
            (
                &b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"[..],
                "www.example.com",
            ),
            (
                b"\x4a\x96\xdc\xf7\xfb\xfe\x7f\xcf\xfb\xff\xdf\xff\x7f",
                "t u:zZ?|>[~",
            ),
        ] {
            assert_eq!(decode(bytes).unwrap(), text.as_bytes());
            assert_eq!(encode(text), bytes);
        }
        assert_eq!(decode(b"\xff\xf3"), None, "the code of ^ has 14 bits");
    }
}
