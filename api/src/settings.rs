//! The format of the settings file, which holds the settings that a node reloads at runtime.
//!
//! The operator writes the file and nodes read it. The file's digest identifies the version that a
//! node has applied. Each line is `name=value`, where the name is a flag name. `#` starts a
//! comment.
//!
//! Must not know: what a value means, where the file is.
//!
//! Caveat: a node does not start if the file has an unknown name. A name that is added to [`NAMES`]
//! must therefore not be written for members of an older version.

use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The flags that take effect while a node runs. All others need a restart.
pub const NAMES: [&str; 7] = [
    "auto-compaction-mode",
    "auto-compaction-retention",
    "await-auth",
    "client-plaintext",
    "console",
    "log-level",
    "quota-backend-bytes",
];

/// The file beside the settings file that describes the pod's ServiceAccount: its name, its UID
/// and the Unix time of its creation, separated by spaces.
pub const ACCOUNT_FILE: &str = "account";
/// The file beside the settings file that has a token of that ServiceAccount.
pub const TOKEN_FILE: &str = "account-token";

pub const BYTES_MAX: usize = 16 << 10;

/// Why a settings file cannot be parsed. An error about a line includes its number and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("the file has {0} bytes, which exceeds the limit of {BYTES_MAX}")]
    Long(usize),
    #[error("the file is not UTF-8; save it as plain text")]
    Text,
    #[error(
        "line {line} has no =; write each line as name=value, or start it with # for a comment"
    )]
    Form { line: usize },
    #[error(
        "line {line}: \"{name}\" cannot change while the node runs. Remove it from the file and \
         pass it as a flag. The file accepts only {}",
        NAMES.join(", ")
    )]
    Name { line: usize, name: String },
    #[error("line {line}: {name} is set twice; remove one of the two lines")]
    Twice { line: usize, name: &'static str },
}

const SHOWN_MAX: usize = 60;

pub fn known(name: &str) -> Option<&'static str> {
    NAMES.into_iter().find(|known| *known == name)
}

/// Formats a settings file deterministically. Names that are not in [`NAMES`] are omitted, and each
/// value is cut at its first line break.
pub fn write(settings: &BTreeMap<String, String>) -> String {
    let mut text = String::from("# Settings that members take while they run, by flag name.\n");
    for (name, value) in settings {
        if known(name).is_some() {
            let value = value.lines().next().unwrap_or_default();
            text.push_str(&format!("{name}={value}\n"));
        }
    }
    text
}

/// Parses a settings file into its values by name.
pub fn read(bytes: &[u8]) -> Result<BTreeMap<&'static str, String>, ReadError> {
    if bytes.len() > BYTES_MAX {
        return Err(ReadError::Long(bytes.len()));
    }
    let text = crate::text::decode(bytes).map_err(|_| ReadError::Text)?;
    let mut settings = BTreeMap::new();
    for (line, content) in (1..).zip(text.lines()) {
        let content = content.trim();
        if content.is_empty() || content.starts_with('#') {
            continue;
        }
        let (name, value) = content.split_once('=').ok_or(ReadError::Form { line })?;
        let name = name.trim_end();
        let name = known(name).ok_or_else(|| ReadError::Name {
            line,
            name: name.chars().take(SHOWN_MAX).collect(),
        })?;
        if settings.insert(name, value.trim().to_owned()).is_some() {
            return Err(ReadError::Twice { line, name });
        }
    }
    Ok(settings)
}

/// Returns the digest that identifies a file's content, as 16 lowercase hex digits.
pub fn digest(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    let hex = digest.iter().take(8).map(|byte| format!("{byte:02x}"));
    hex.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_settings_round_trip_through_the_file() {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let settings = BTreeMap::from(
            [
                ("log-level", "debug"),
                ("quota-backend-bytes", "8589934592"),
                ("auto-compaction-retention", "1h30m"),
                ("heartbeat-interval", "50"),
            ]
            .map(owned),
        );
        let text = write(&settings);
        let read = read(text.as_bytes()).unwrap();
        let expected = [
            ("auto-compaction-retention", "1h30m".to_owned()),
            ("log-level", "debug".to_owned()),
            ("quota-backend-bytes", "8589934592".to_owned()),
        ];
        assert_eq!(read, BTreeMap::from(expected));
        assert_eq!(text, write(&settings));
        assert_ne!(digest(text.as_bytes()), digest(b""));
        assert_eq!(digest(b"").len(), 16);
    }

    #[test]
    fn a_value_cannot_smuggle_in_a_second_setting() {
        let value = "info\nquota-backend-bytes=1".to_owned();
        let text = write(&BTreeMap::from([("log-level".to_owned(), value)]));
        let expected = BTreeMap::from([("log-level", "info".to_owned())]);
        assert_eq!(read(text.as_bytes()), Ok(expected));
    }

    #[test]
    fn invalid_files_are_rejected_with_the_line_and_cause() {
        let table: [(&[u8], &str); 6] = [
            (b"log-level", "line 1 has no ="),
            (
                b"# fine\n\n  data-dir = /x",
                "line 3: \"data-dir\" cannot change",
            ),
            (
                b"log-level=info\nlog-level=debug\n",
                "line 2: log-level is set twice",
            ),
            (b"=", "line 1: \"\" cannot change"),
            (b"gr\xf6\xdfe", "not UTF-8"),
            (&[b'#'; BYTES_MAX + 1], "exceeds the limit of 16384"),
        ];
        for (bytes, part) in table {
            let said = read(bytes).unwrap_err().to_string();
            assert!(said.contains(part), "{said}");
        }
        assert_eq!(read(b"\n# nothing\n\r\n"), Ok(BTreeMap::new()));
    }
}
