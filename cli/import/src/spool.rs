//! Stores the records of an import in a temporary file until their encoding is known.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Seek as _, Write as _};

use bytes::Bytes;
use quorate_api::text;

use super::dialect::Dialect;

/// The position of a record in the input.
#[derive(Clone, Copy, Debug, Default)]
pub struct Place {
    pub line: u64,
    /// The record number, starting at 1.
    pub record: u64,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}, record {}", self.line, self.record)
    }
}

/// A key or a value as the input has it.
#[derive(Default)]
pub enum Field {
    #[default]
    Missing,
    /// The text of `key` or `value`. The dialect decides whether it is base64.
    Plain(String),
    /// The text of `key_base64` or `value_base64`.
    Base64(String),
}

/// A decoded record.
#[derive(Debug)]
pub struct Pair {
    /// Where the input has it.
    pub place: Place,
    /// The key, which is not empty.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Whether the key had a lease when it was exported.
    pub has_lease: bool,
}

impl Pair {
    /// Returns the size of the key and the value.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The temporary file with the records.
pub struct Spool(BufWriter<File>);

/// The decoded records of a [`Spool`].
pub struct Pairs<'a> {
    file: BufReader<&'a File>,
    dialect: Dialect,
}

impl Iterator for Pairs<'_> {
    type Item = Result<Pair, String>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.file.fill_buf() {
            Ok([]) => None,
            Ok(_) => Some(pair(&mut self.file, self.dialect)),
            Err(error) => Some(Err(failed(error))),
        }
    }
}

fn failed(error: io::Error) -> String {
    format!("cannot use a temporary file: {error}. Set TMPDIR to a directory with free space")
}

impl Spool {
    pub(crate) fn new() -> Result<Self, String> {
        Ok(Self(BufWriter::new(tempfile::tempfile().map_err(failed)?)))
    }

    pub(crate) fn push(
        &mut self,
        place: Place,
        has_lease: bool,
        fields: [&Field; 2],
    ) -> Result<(), String> {
        let mut bytes = [place.line, place.record, has_lease.into()]
            .map(u64::to_le_bytes)
            .concat();
        for field in fields {
            let (kind, text) = match field {
                Field::Missing => (0, ""),
                Field::Plain(text) => (1, text.as_str()),
                Field::Base64(text) => (2, text.as_str()),
            };
            bytes.extend([kind, text.len() as u64].map(u64::to_le_bytes).concat());
            bytes.extend_from_slice(text.as_bytes());
        }
        self.0.write_all(&bytes).map_err(failed)
    }

    /// Decodes all records, from the first one on.
    pub fn pairs(&mut self, dialect: Dialect) -> Result<Pairs<'_>, String> {
        self.0.rewind().map_err(failed)?;
        let file = BufReader::new(self.0.get_ref());
        Ok(Pairs { file, dialect })
    }
}

fn pair(file: &mut impl Read, dialect: Dialect) -> Result<Pair, String> {
    let place = Place {
        line: number(file)?,
        record: number(file)?,
    };
    let has_lease = number(file)? != 0;
    let mut decode = |name: &str, is_base64: bool, if_missing: Option<Vec<u8>>| {
        let base64 = |text: &str| {
            text::base64(text).ok_or_else(|| format!("{place}: the {name} is not valid base64"))
        };
        match field(file)? {
            Field::Missing => if_missing.ok_or_else(|| {
                format!(
                    "{place}: the {name} is missing. If the input comes from `quorate list`, \
                    add --values"
                )
            }),
            Field::Plain(text) if !is_base64 => Ok(text.into_bytes()),
            Field::Plain(text) | Field::Base64(text) => base64(&text),
        }
    };
    let key = decode("key", dialect == Dialect::Etcd, None)?;
    // etcdctl and Consul leave out an empty value.
    let is_foreign = dialect != Dialect::Quorate;
    let value = decode("value", is_foreign, is_foreign.then(Vec::new))?.into();
    if key.is_empty() {
        return Err(format!("{place}: the key is empty"));
    }
    Ok(Pair {
        place,
        key: key.into(),
        value,
        has_lease,
    })
}

fn number(file: &mut impl Read) -> Result<u64, String> {
    let mut bytes = [0; 8];
    file.read_exact(&mut bytes).map_err(failed)?;
    Ok(u64::from_le_bytes(bytes))
}

fn field(file: &mut impl Read) -> Result<Field, String> {
    let kind = number(file)?;
    let len = number(file)?;

    let mut text = String::with_capacity(len as usize);
    file.take(len).read_to_string(&mut text).map_err(failed)?;
    Ok(match kind {
        0 => Field::Missing,
        1 => Field::Plain(text),
        _ => Field::Base64(text),
    })
}
