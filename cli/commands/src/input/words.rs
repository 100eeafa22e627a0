//! Splits a line of `quorate txn` or `quorate shell` into words.
//!
//! Single quotes preserve their content exactly. Double quotes support the escapes that `quorate`
//! prints. A quote that would be kept or dropped unexpectedly is an error.

use std::iter::Peekable;
use std::str::Chars;

/// The quoting rules, for `--help`.
pub const SUMMARY: &str = "Single quotes preserve text exactly, as in '{\"a\": 1}'. Double quotes \
    support the escapes \\n \\t \\r \\\\ \\\" \\xNN \\u{N}. A word that starts with # begins a \
    comment.";
const WORDS_MAX: usize = 4096;
const ESCAPES: &str = "use one of \\n \\t \\r \\\\ \\\" \\xNN \\u{N}, or single quotes";

/// One word of a line, without its quotes.
#[derive(Default)]
pub struct Word {
    pub bytes: Vec<u8>,
    pub quoted: bool,
}

impl Word {
    /// Returns the word as text, shortened if it is too long for a keyword or a number.
    pub fn text(&self) -> String {
        quorate_api::text::excerpt(&String::from_utf8_lossy(&self.bytes)).into_owned()
    }
}

type Line<'a> = Peekable<Chars<'a>>;

pub fn split(line: &str) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut line = line.chars().peekable();
    loop {
        while line.next_if(|c| c.is_whitespace()).is_some() {}
        match line.peek() {
            None | Some('#') => break,
            Some('\u{201c}'..='\u{201e}' | '\u{2018}'..='\u{201a}') => {
                return Err("a word starts with a curly quote; use straight quotes".to_owned());
            }
            Some(_) if words.len() == WORDS_MAX => {
                return Err(format!(
                    "the line has more than {WORDS_MAX} words; quote long values"
                ));
            }
            Some(_) => words.push(word(&mut line)?),
        }
    }
    if words
        .last()
        .is_some_and(|word| !word.quoted && word.bytes.ends_with(b";"))
    {
        return Err("the line ends with `;`; remove it, or quote the last word".to_owned());
    }
    Ok(words)
}

fn word(line: &mut Line<'_>) -> Result<Word, String> {
    let mut word = Word::default();
    let mut last = None;
    while let Some(c) = line.next_if(|c| !c.is_whitespace()) {
        let is_option = word.bytes.starts_with(b"-") && last == Some('=');
        let may_open = last.is_none() || is_option || word.quoted && last != Some(c);
        match c {
            '"' if may_open => double_quoted(line, &mut word.bytes)?,
            '\'' if may_open => single_quoted(line, &mut word.bytes)?,
            // A single quote after a letter or a digit is a literal apostrophe.
            '\'' if last.is_some_and(char::is_alphanumeric) => push(&mut word.bytes, c),
            '"' | '\'' => {
                return Err("a quote is inside a word; put the whole word in single quotes".into());
            }
            '\\' if matches!(line.peek(), Some(' ' | '"' | '\'')) => {
                word.bytes.extend(line.next().map(|c| c as u8));
            }
            _ if word.quoted => return Err("put a space after the closing quote".to_owned()),
            _ => push(&mut word.bytes, c),
        }
        word.quoted |= may_open && matches!(c, '"' | '\'');
        last = Some(c);
    }
    Ok(word)
}

fn push(bytes: &mut Vec<u8>, c: char) {
    bytes.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
}

fn next_quoted(line: &mut Line<'_>) -> Result<char, String> {
    line.next()
        .ok_or_else(|| "the closing quote is missing on this line".to_owned())
}

fn single_quoted(line: &mut Line<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    loop {
        match next_quoted(line)? {
            '\'' => return Ok(()),
            c => push(bytes, c),
        }
    }
}

fn double_quoted(line: &mut Line<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    loop {
        match next_quoted(line)? {
            '"' => return Ok(()),
            '\\' => escape(line, bytes)?,
            c => push(bytes, c),
        }
    }
}

fn escape(line: &mut Line<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    match next_quoted(line)? {
        'n' => bytes.push(b'\n'),
        't' => bytes.push(b'\t'),
        'r' => bytes.push(b'\r'),
        c @ ('\\' | '"' | '$' | '`') => push(bytes, c),
        'x' => {
            let mut digit = || line.next().and_then(|c| c.to_digit(16));
            let (Some(high), Some(low)) = (digit(), digit()) else {
                return Err(format!("\\x needs two hexadecimal digits; {ESCAPES}"));
            };
            bytes.push((high * 16 + low) as u8);
        }
        'u' if line.next_if_eq(&'{').is_some() => {
            let digits =
                String::from_iter(std::iter::from_fn(|| line.next_if(char::is_ascii_hexdigit)));
            let c = u32::from_str_radix(&digits, 16)
                .ok()
                .and_then(char::from_u32);
            let c = c.filter(|_| line.next() == Some('}'));
            push(
                bytes,
                c.ok_or_else(|| format!("\\u{{N}} is not a character; {ESCAPES}"))?,
            );
        }
        _ => return Err(format!("unknown escape; {ESCAPES}")),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_keep_their_content_unchanged() {
        for (line, expected) in [
            (
                r#"a '{"b": 1}' "c\td" # e"#,
                &["a", r#"{"b": 1}"#, "c\td"][..],
            ),
            (
                r"it's DOM\job a\ b a#b",
                &["it's", r"DOM\job", "a b", "a#b"],
            ),
            (
                r#"'it'\''s' --name="a b" '' "x;""#,
                &["it's", "--name=a b", "", "x;"],
            ),
        ] {
            let words = split(line).unwrap();
            assert_eq!(Vec::from_iter(words.iter().map(Word::text)), expected);
        }
    }

    #[test]
    fn ambiguous_or_invalid_quoting_is_rejected() {
        for (line, cause) in [
            (r#"{"a":1}"#, "inside a word"),
            ("k='v'", "inside a word"),
            ("'it''s'", "inside a word"),
            ("\u{201c}a\u{201d}", "curly quote"),
            ("put a 1;", "ends with `;`"),
            ("'a", "closing quote is missing"),
            (r#""C:\dir""#, "unknown escape"),
        ] {
            assert!(split(line).err().unwrap().contains(cause), "{line}");
        }
    }

    #[test]
    fn escaped_key_in_double_quotes_parses_to_the_original_bytes() {
        let key = [&b"a\xff\0\\\n \x1b"[..], "\u{202e}ü".as_bytes()].concat();
        let words = split(&format!("\"{}\"", crate::output::text::escaped(&key))).unwrap();
        assert_eq!(words[0].bytes, key);
    }
}
