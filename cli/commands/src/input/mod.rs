//! User input: keys, key ranges, and values from an argument, a file or standard input.
//!
//! Keys and values are bytes. They are passed through unchanged, regardless of the shell's
//! encoding.

pub mod password;
pub mod past;
pub mod revisions;
pub mod txn_script;
pub mod words;

use std::ffi::{OsStr, OsString};
use std::io::Read;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_api::client::KeyRange;

use crate::failure::Failure;

/// The largest value that is read. Members reject far smaller requests. This limit
/// only keeps a mistaken pipe from filling the memory.
const VALUE_MIB_MAX: u64 = 64;

/// The keys a command works on.
#[derive(Args, Debug)]
pub struct RangeArgs {
    /// The key, or the first key of the range.
    #[arg(value_name = "KEY")]
    pub key: OsString,
    /// The end of the range (exclusive).
    #[arg(value_name = "RANGE_END", conflicts_with_all = ["prefix", "from_key"])]
    pub range_end: Option<OsString>,
    /// Select all keys with the prefix KEY. An empty KEY selects all keys.
    #[arg(long, conflicts_with = "from_key")]
    pub prefix: bool,
    /// Select all keys that are greater than or equal to KEY, in byte order.
    #[arg(long)]
    pub from_key: bool,
}

impl RangeArgs {
    /// Validates the arguments, and returns the key range as the etcd API represents it.
    pub fn keys(&self) -> Result<KeyRange, Failure> {
        let key = self.key.as_bytes();
        if self.prefix {
            return Ok(KeyRange::prefix(key));
        }
        if self.from_key {
            return Ok(KeyRange::from_key(key));
        }
        let end = self.range_end.as_deref().map(OsStr::as_bytes);
        if key.is_empty() {
            return Err(Failure::usage(
                "the key is empty. Specify a key, or add --prefix to select all keys.",
            ));
        }
        match end {
            Some(end) if end <= key => Err(Failure::usage(format!(
                "the range from {} to {} is empty, because its end is not after its start.\n\
                 Swap the two keys, or use --prefix.",
                crate::output::text::shown(key),
                crate::output::text::shown(end)
            ))),
            end => Ok(KeyRange::new(key, end.unwrap_or_default())),
        }
    }
}

/// Describes a range for a message. A range that covers a prefix is shown as that prefix.
pub fn described(range: &KeyRange) -> String {
    if *range == KeyRange::prefix(b"") {
        "all keys".to_owned()
    } else if *range == KeyRange::prefix(&range.key) {
        format!("prefix {}", crate::output::text::shown(&range.key))
    } else {
        bounds(range)
    }
}

/// Describes a range by its start and end.
pub fn bounds(range: &KeyRange) -> String {
    let key = crate::output::text::shown(&range.key);
    match &range.range_end[..] {
        [] => format!("key {key}"),
        [0] => format!("keys from {key} on"),
        end => format!("keys from {key} to {}", crate::output::text::shown(end)),
    }
}

/// Returns the bytes of a key argument, or a usage error if it is empty.
pub fn key_bytes(key: &OsStr) -> Result<Vec<u8>, Failure> {
    if key.is_empty() {
        return Err(Failure::usage(
            "the key is empty. Specify a key as the first argument.",
        ));
    }
    Ok(key.as_bytes().to_vec())
}

/// The source of a value: an argument, standard input or a file. At most one can be given.
#[derive(Args, Debug)]
#[group(required = false, multiple = false)]
pub struct ValueSource {
    /// The value. Use `-` to read it from standard input.
    #[arg(value_name = "VALUE")]
    pub value: Option<OsString>,
    /// Read the value from a file, unchanged.
    #[arg(long, value_name = "PATH")]
    pub value_file: Option<PathBuf>,
}

impl ValueSource {
    /// Reads the value, or returns `None` if no source was given.
    pub fn read(&self) -> Result<Option<Vec<u8>>, Failure> {
        match (&self.value, &self.value_file) {
            (_, Some(path)) => read_file(path).map(Some),
            (Some(value), None) if value == "-" => read(None, VALUE_MIB_MAX).map(Some),
            (Some(value), None) => Ok(Some(value.as_bytes().to_vec())),
            (None, None) => Ok(None),
        }
    }
}

pub fn read_file(path: &Path) -> Result<Vec<u8>, Failure> {
    read(Some(path), VALUE_MIB_MAX)
}

/// Reads a file, or standard input if there is no path. It stops as soon as the limit is exceeded.
pub fn read(path: Option<&Path>, mib_max: u64) -> Result<Vec<u8>, Failure> {
    let Some(path) = path else {
        return read_bounded(Ok(std::io::stdin().lock()), "standard input", mib_max);
    };
    let name = format!("file {}", path.display());
    read_bounded(std::fs::File::open(path), &name, mib_max)
}

fn read_bounded(
    source: std::io::Result<impl Read>,
    name: &str,
    mib_max: u64,
) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let bytes_max = mib_max << 20;
    let why = match source.and_then(|reader| reader.take(bytes_max + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 <= bytes_max => return Ok(bytes),
        Ok(_) => {
            format!("is larger than the limit of {mib_max} MiB. Check that it is the right input.")
        }
        Err(error) => format!("cannot be read: {error}. Check the path. Nothing was sent."),
    };
    Err(Failure::usage(format!("{name} {why}")))
}

/// Parses a non-negative number, such as a revision or a limit.
pub fn parse_count(text: &str) -> Result<i64, String> {
    match text.parse::<i64>() {
        Ok(number) if number >= 0 => Ok(number),
        _ => Err("use a whole number, 0 or greater".to_owned()),
    }
}

/// Reads the time to live of a lease, in seconds.
pub fn parse_ttl(text: &str) -> Result<i64, String> {
    let why = "use whole seconds, such as 30, 30s or 1h30m";
    quorate_api::units::ttl_seconds(text).ok_or_else(|| why.to_owned())
}

/// Reads a lease ID in hexadecimal.
pub fn parse_lease(text: &str) -> Result<i64, String> {
    match u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16) {
        Ok(id) if id > 0 => Ok(id.cast_signed()),
        _ => Err("use the lease ID in hexadecimal, as `lease grant` prints it".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_larger_than_the_size_limit_is_rejected() {
        let endless = std::io::repeat(b'x');
        let refused = read_bounded(Ok(endless), "the pipe", 64);
        assert!(refused.unwrap_err().to_string().contains("limit of 64 MiB"));
    }

    #[test]
    fn lease_ids_are_hexadecimal() {
        assert_eq!(parse_lease("ff"), Ok(255));
        assert_eq!(parse_lease("0x10"), Ok(16));
        assert!(parse_lease("0").is_err() && parse_lease("x").is_err());
    }
}
