//! Prints results as tables, JSON or plain lines.
//!
//! On a terminal, binary data is escaped and tables fit the window. In a pipe or a file, the layout
//! does not depend on the environment.

pub mod colours;
pub mod difference;
pub mod progress;
pub mod table;
pub mod text;

use std::io::{IsTerminal, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_api::mvccpb::KeyValue;
use serde_json::{Map, Value, json};

use crate::failure::Failure;
use crate::options::{Common, Format};
pub use crate::output::table::Table;
pub use crate::output::text::{escaped, shown};
use crate::output::text::{is_hidden, printable};

/// Prints a command's result to standard output in the selected format.
pub struct Printer {
    format: Format,
    terminal: bool,
}

impl Printer {
    /// Creates a printer for the format in `--output`, or for `default` if none was given.
    pub fn new(common: &Common, default: Format) -> Printer {
        Printer {
            format: common.output.unwrap_or(default),
            terminal: std::io::stdout().is_terminal(),
        }
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns whether standard output is a terminal, on which binary data is escaped.
    pub fn terminal(&self) -> bool {
        self.terminal
    }

    /// Writes bytes unchanged. If the pipe is closed, as by `| head`, the process exits silently
    /// like other tools.
    pub fn raw(&self, bytes: &[u8]) -> Result<(), Failure> {
        let mut out = std::io::stdout().lock();
        match out.write_all(bytes).and_then(|()| out.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => {
                crate::interrupt::exit(0)
            }
            Err(error) => Err(Failure::refused(format!(
                "cannot write to standard output: {error}. The request itself succeeded."
            ))),
        }
    }

    /// Writes one line, with control characters escaped.
    pub fn line(&self, line: impl AsRef<str>) -> Result<(), Failure> {
        self.painted_line(&printable(line.as_ref()))
    }

    /// Writes one line that may have color codes. Untrusted text in it must already be
    /// [`printable`].
    pub fn painted_line(&self, line: &str) -> Result<(), Failure> {
        self.raw(format!("{line}\n").as_bytes())
    }

    /// Writes bytes and a newline. On a terminal, control characters and invalid UTF-8 are escaped.
    pub fn bytes_line(&self, bytes: &[u8]) -> Result<(), Failure> {
        let mut line = if self.terminal {
            escaped(bytes).into_bytes()
        } else {
            bytes.to_vec()
        };
        line.push(b'\n');
        self.raw(&line)
    }

    pub fn json(&self, value: &Value) -> Result<(), Failure> {
        self.painted_line(&json_text(value))
    }

    /// Prints records in the selected format. The simple format separates the cells with tabs.
    pub fn records(
        &self,
        heading: &[&str],
        rows: Vec<Vec<String>>,
        json: &Value,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Json => self.json(json),
            Format::Simple => rows.iter().try_for_each(|row| {
                let cells: Vec<_> = row.iter().map(|cell| printable(cell)).collect();
                self.painted_line(&cells.join("\t"))
            }),
            Format::Table => {
                let mut table = Table::new(heading);
                rows.into_iter().for_each(|row| table.row(row));
                self.table(&table)
            }
        }
    }

    pub fn names(&self, field: &str, names: &[String]) -> Result<(), Failure> {
        let rows = names.iter().map(|name| vec![name.clone()]).collect();
        self.records(&[&field.to_uppercase()], rows, &json!({ field: names }))
    }

    /// Prints one record of numbers. Each column shows the field of `json` with its lowercase name.
    pub fn numbers(&self, heading: &[&str], json: &Value) -> Result<(), Failure> {
        let cell = |name: &&str| json[name.to_lowercase()].to_string();
        self.records(heading, vec![heading.iter().map(cell).collect()], json)
    }

    /// Prints `OK` to confirm a change.
    pub fn done(&self) -> Result<(), Failure> {
        let rows = vec![vec!["OK".to_owned()]];
        self.records(&["RESULT"], rows, &json!({"result": "OK"}))
    }

    /// Creates a printer for a command that streams its output. Rejects the table format.
    pub fn endless(common: &Common) -> Result<Printer, Failure> {
        if common.output == Some(Format::Table) {
            return Err(Failure::usage(
                "this command streams its output and cannot print a table. Use -o simple or -o \
                 json.",
            ));
        }
        Ok(Printer::new(common, Format::Simple))
    }

    pub fn table(&self, table: &Table) -> Result<(), Failure> {
        match self.terminal {
            true => self.raw(table.fitted(terminal_columns()).as_bytes()),
            false => self.raw(table.to_string().as_bytes()),
        }
    }
}

/// Returns the width of the terminal on standard output.
pub fn terminal_columns() -> usize {
    match rustix::termios::tcgetwinsize(std::io::stdout()) {
        Ok(size) if size.ws_col > 0 => size.ws_col.into(),
        _ => COLUMNS,
    }
}

/// Returns whether hints are printed, which requires both stdout and stderr to be terminals.
pub fn shows_hints() -> bool {
    std::io::stdout().is_terminal() && std::io::stderr().is_terminal()
}

/// Prints advice for an interactive user to standard error.
pub fn hint(text: &str) {
    if shows_hints() {
        eprintln!("{}", printable(text));
    }
}

/// The bytes with which a character that [`is_hidden`] can start in JSON text.
const HIDDEN_FIRST_BYTES: [u8; 4] = [0x7f, 0xc2, 0xd8, 0xe2];

/// Serializes JSON on one line that is safe to print to a terminal. It also escapes the control
/// characters above U+001F, which JSON encoders leave as they are.
pub fn json_text(value: &Value) -> String {
    let text = value.to_string();

    // JSON has no raw ASCII control character but DEL. Searching for bytes is fast even in this
    // crate, which is optimized for size.
    let bytes = text.as_bytes();
    if !HIDDEN_FIRST_BYTES.iter().any(|first| bytes.contains(first)) {
        return text;
    }

    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if is_hidden(c) {
            // Every character that is escaped here is below U+10000, so four hex digits suffice.
            shown.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Puts bytes into a JSON object: under `name` when they are UTF-8, else as `name_base64`.
pub fn put_bytes(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), json!(text)),
        Err(_) => object.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    };
}

/// Converts a key with its value, revisions, version and lease to a JSON object.
pub fn key_value(kv: &KeyValue, keys_only: bool) -> Value {
    let mut object = Map::new();
    put_bytes(&mut object, "key", &kv.key);
    if !keys_only {
        put_bytes(&mut object, "value", &kv.value);
    }
    object.insert("create_revision".into(), json!(kv.create_revision));
    object.insert("mod_revision".into(), json!(kv.mod_revision));
    object.insert("version".into(), json!(kv.version));
    if kv.lease != 0 {
        object.insert("lease".into(), json!(hex(kv.lease.cast_unsigned())));
    }
    Value::Object(object)
}

pub fn key_values(kvs: &[KeyValue], keys_only: bool) -> Value {
    kvs.iter().map(|kv| key_value(kv, keys_only)).collect()
}

/// Formats a 64-bit ID like etcd's tools, in lowercase hexadecimal without padding. IDs are strings
/// in JSON, because JSON numbers can lose their low bits.
pub fn hex(id: u64) -> String {
    format!("{id:x}")
}

pub fn header(header: Option<&quorate_api::etcdserverpb::ResponseHeader>) -> Value {
    header.map_or(Value::Null, |header| {
        json!({
            "cluster_id": hex(header.cluster_id),
            "member_id": hex(header.member_id),
            "revision": header.revision,
            "raft_term": header.raft_term,
        })
    })
}

/// Formats a count with its noun, such as `1 key` or `2 keys`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Formats a number of bytes in binary units, such as `1.5 KiB`.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut whole = bytes.max(0);
    let mut rest = 0;
    let mut unit = 0;
    while whole >= 1024 && unit + 1 < UNITS.len() {
        rest = whole % 1024 * 10 / 1024;
        whole /= 1024;
        unit += 1;
    }
    if unit == 0 {
        format!("{whole} B")
    } else {
        format!("{whole}.{rest} {}", UNITS[unit])
    }
}

/// The width of the narrowest terminal that the output is designed for.
pub const COLUMNS: usize = 80;

/// Wraps text between words at [`COLUMNS`]. A kubectl command is never split, so it can be copied.
pub fn wrapped(text: &str) -> String {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        // A command in backticks is part of a sentence, and is wrapped with it.
        let command = paragraph
            .find("kubectl ")
            .filter(|at| !paragraph[..*at].ends_with('`'));
        let (prose, command) = paragraph.split_at(command.unwrap_or(paragraph.len()));
        let mut line = String::new();
        for word in prose.split_inclusive(' ').chain([command]) {
            if !line.trim().is_empty()
                && line.chars().count() + word.trim_end().chars().count() > COLUMNS
            {
                lines.push(std::mem::take(&mut line).trim_end().to_owned());
            }
            line += word;
        }
        lines.push(line);
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["KEY", "VALUE"]);
        table.row(vec!["a".into(), "1".into()]);
        table.row(vec!["größer".into(), String::new()]);
        assert_eq!(table.to_string(), "KEY      VALUE\na        1\ngrößer\n");
    }

    #[test]
    fn control_characters_and_invalid_utf8_are_escaped() {
        assert_eq!(escaped("grün\n".as_bytes()), "grün\\n");
        assert_eq!(escaped(b"a\xff\x00\\"), "a\\xff\\u{0}\\\\");
    }

    /// Terminal injection: a window title sequence, an 8-bit CSI, and a right-to-left override.
    const HOSTILE: &str = "http://\u{1b}]0;owned\u{7}\u{9b}31m\u{202e}:1";

    #[test]
    fn untrusted_text_cannot_inject_terminal_control_sequences() {
        let shown = "http://\\u{1b}]0;owned\\u{7}\\u{9b}31m\\u{202e}:1";
        assert_eq!(printable(HOSTILE), shown);
        assert_eq!(escaped(HOSTILE.as_bytes()), shown);
        let mut table = Table::new(&["PEER URLS"]);
        table.row(vec![format!("{HOSTILE}\nforged row")]);
        assert_eq!(
            table.to_string(),
            format!("PEER URLS\n{shown}\\nforged row\n")
        );
        assert_eq!(printable("two\nlines, größer"), "two\nlines, größer");
    }

    #[test]
    fn json_escapes_control_characters_and_round_trips() {
        let value = json!({ "url": HOSTILE });
        let text = json_text(&value);
        assert!(
            text.is_ascii() && !text.contains(char::is_control),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }

    #[test]
    fn long_keys_are_cut_in_messages() {
        let text = shown(&[b'k'; 100]);
        assert!(text.ends_with("…\" (100 bytes)"), "{text}");
        assert_eq!(shown(b"k"), "\"k\"");
    }

    #[test]
    fn json_output_uses_base64_for_bytes_that_are_not_utf8() {
        let mut object = Map::new();
        put_bytes(&mut object, "key", b"text");
        put_bytes(&mut object, "value", b"\xff\xfe");
        assert_eq!(
            Value::Object(object),
            json!({"key": "text", "value_base64": "//4="})
        );
    }

    #[test]
    fn byte_sizes_are_formatted_in_binary_units() {
        assert_eq!(
            [size(0), size(1023), size(1536), size(3 << 30)],
            ["0 B", "1023 B", "1.5 KiB", "3.0 GiB"]
        );
    }

    #[test]
    fn json_text_escapes_every_hidden_character() {
        for hidden in ('\0'..=char::MAX).filter(|c| is_hidden(*c)) {
            assert!(!json_text(&json!(hidden)).contains(hidden), "{hidden:?}");
        }
    }
}
