//! Parses the JSON of an import one record at a time, so that memory does not grow with the input.
//!
//! The input is a sequence of records, headings, documents with `kvs`, and arrays of these.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, BufReader, Read};

use quorate_api::text::{TextReader, excerpt};
use serde::de::{
    self, DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::error::Category;

use super::dialect::{Dialect, Evidence};
use super::spool::{Field, Place, Spool};

/// The size limit of a record. It fits the largest value that a member can accept, in base64.
const RECORD_BYTES_MAX: usize = 24 << 20;
const RECORD: &str = r#"a record such as {"key": "a", "value": "1"}"#;

/// How far the parser has read.
#[derive(Default)]
struct Progress {
    lines: Cell<u64>,
    /// The bytes since the end of the last record.
    bytes: Cell<usize>,
}

/// A reader that returns at most one line per call, so that [`Progress`] has the parser's line.
struct Tracked<'a, R> {
    text: R,
    progress: &'a Progress,
    is_at_line_start: bool,
}

impl<R: BufRead> Read for Tracked<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Progress { lines, bytes } = self.progress;
        if bytes.get() > RECORD_BYTES_MAX {
            return Err(io::Error::other(format!(
                "has a record of more than {} MiB at line {}. Remove that record",
                RECORD_BYTES_MAX >> 20,
                lines.get()
            )));
        }
        let mut line = Vec::new();
        (&mut self.text)
            .take(into.len() as u64)
            .read_until(b'\n', &mut line)?;
        into[..line.len()].copy_from_slice(&line);
        lines.set(lines.get() + u64::from(self.is_at_line_start));
        bytes.set(bytes.get() + line.len());
        self.is_at_line_start = line.ends_with(b"\n");
        Ok(line.len())
    }
}

/// Writes every record into `spool`.
pub fn parse(source: impl Read, spool: &mut Spool) -> Result<Evidence, String> {
    let progress = &Progress::default();
    let tracked = Tracked {
        text: TextReader::new(source),
        progress,
        is_at_line_start: true,
    };
    let mut json = serde_json::Deserializer::from_reader(BufReader::new(tracked));
    let evidence = Evidence::default();
    let mut parser = Parser {
        spool,
        progress,
        evidence,
        is_in_document: false,
    };
    loop {
        let parsed = match json.end() {
            Ok(()) => return Ok(parser.evidence),
            Err(error) if error.is_io() => Err(error),
            Err(_) => (&mut parser).deserialize(&mut json),
        };
        parsed.map_err(|error| match error.classify() {
            Category::Io => format!("it {}", io::Error::from(error)),
            Category::Data => {
                let text = error.to_string();
                let (why, position) = text.rsplit_once(" at ").unwrap_or((&text, "the end"));
                format!("{position}: {why}")
            }
            Category::Syntax => format!("it is not valid JSON: {error}"),
            Category::Eof => format!("it is truncated at line {}. Export again", error.line()),
        })?;
    }
}

/// A JSON value that is not a list or an object.
enum Scalar {
    Null,
    Bool(bool),
    /// A number's magnitude. It is used for record counts, and otherwise only compared with zero.
    Number(u64),
    Text(String),
}

impl Scalar {
    fn is_zero(&self) -> bool {
        match self {
            Self::Null | Self::Bool(false) | Self::Number(0) => true,
            Self::Text(text) => text.is_empty() || text == "0",
            Self::Bool(true) | Self::Number(_) => false,
        }
    }
}

/// Reads the value of the field with this name.
struct ScalarOf<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for ScalarOf<'_> {
    type Value = Scalar;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Scalar, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ScalarOf<'_> {
    type Value = Scalar;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_unit<E>(self) -> Result<Scalar, E> {
        Ok(Scalar::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Scalar, E> {
        Ok(Scalar::Bool(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Scalar, E> {
        Ok(Scalar::Number(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Scalar, E> {
        Ok(Scalar::Number(value.unsigned_abs()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Scalar, E> {
        Ok(Scalar::Number(value.abs().ceil() as u64))
    }

    fn visit_str<E>(self, value: &str) -> Result<Scalar, E> {
        Ok(Scalar::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<Scalar, A::Error> {
        Err(not_a_string(self.0, "an array"))
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<Scalar, A::Error> {
        Err(not_a_string(self.0, "an object"))
    }
}

fn not_a_string<E: de::Error>(name: &str, found: &str) -> E {
    E::custom(format!("`{name}` is {found}. Write it as a JSON string"))
}

/// Detects the format from a response header, because each program writes its numbers differently.
struct Header;

impl<'de> Visitor<'de> for Header {
    type Value = Dialect;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object in `header`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Dialect, A::Error> {
        let mut has_text_id = false;
        let mut has_numeric_revision = false;
        while let Some(name) = fields.next_key::<String>()? {
            match (name.as_str(), fields.next_value_seed(ScalarOf("header"))?) {
                ("cluster_id", Scalar::Text(id)) => has_text_id = !id.starts_with("0x"),
                ("revision", Scalar::Number(_)) => has_numeric_revision = true,
                _ => {}
            }
        }
        // etcdctl writes the ID and revision as numbers, and etcd's gateway writes them as strings.
        Ok(if has_text_id && has_numeric_revision {
            Dialect::Quorate
        } else {
            Dialect::Etcd
        })
    }
}

impl<'de> DeserializeSeed<'de> for Header {
    type Value = Dialect;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Dialect, D::Error> {
        from.deserialize_map(self)
    }
}

/// The fields of one JSON object.
#[derive(Default)]
struct Object {
    names: Vec<String>,
    key: Field,
    value: Field,
    has_lease: bool,
    mark: Option<Dialect>,
}

impl Object {
    fn has(&self, names: &[&str]) -> bool {
        self.names.iter().any(|name| names.contains(&name.as_str()))
    }
}

struct Parser<'a> {
    spool: &'a mut Spool,
    progress: &'a Progress,
    evidence: Evidence,
    is_in_document: bool,
}

impl Parser<'_> {
    fn field<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        fields: &mut A,
        object: &mut Object,
    ) -> Result<(), A::Error> {
        let mut scalar = || fields.next_value_seed(ScalarOf(name));
        match name {
            "key" | "key_base64" | "value" | "value_base64" => {
                let field = if name.starts_with('k') {
                    &mut object.key
                } else {
                    &mut object.value
                };
                *field = match (scalar()?, &field) {
                    (_, Field::Plain(_) | Field::Base64(_)) => {
                        return Err(A::Error::custom(format!(
                            "`{name}` is given as text and as base64. Keep one"
                        )));
                    }
                    (Scalar::Text(text), _) if name.ends_with("64") => Field::Base64(text),
                    (Scalar::Text(text), _) => Field::Plain(text),
                    (Scalar::Null, _) => Field::Missing,
                    (Scalar::Number(_), _) => return Err(not_a_string(name, "a number")),
                    (Scalar::Bool(_), _) => return Err(not_a_string(name, "a boolean")),
                };
            }
            "lease" => object.has_lease = !scalar()?.is_zero(),
            "flags" => self.evidence.has_consul_flags |= !scalar()?.is_zero(),
            "more" => self.evidence.is_partial |= !scalar()?.is_zero(),
            "keys" => match scalar()? {
                Scalar::Number(keys) => {
                    self.evidence.announced = self.evidence.announced.saturating_add(keys)
                }
                _ => return Err(A::Error::custom("`keys` in a heading must be a number")),
            },
            "count" => {
                if let Scalar::Number(count) = scalar()? {
                    self.evidence.counted = self.evidence.counted.saturating_add(count);
                }
            }
            "create_revision" | "mod_revision" | "version" | "revision" => {
                fields.next_value::<IgnoredAny>()?;
            }
            "header" => object.mark = Some(fields.next_value_seed(Header)?),
            "kvs" if !self.is_in_document => {
                self.is_in_document = true;
                fields.next_value_seed(&mut *self)?;
                self.is_in_document = false;
            }
            _ => {
                return Err(A::Error::custom(format!(
                    "the field {:?} is unknown. Remove it, or use the output of `quorate export`, \
                     `etcdctl get -w json` or `consul kv export`",
                    excerpt(name)
                )));
            }
        }
        Ok(())
    }

    fn finish(&mut self, object: &Object, line: u64) -> Result<(), String> {
        let evidence = &mut self.evidence;
        let is_ours = object.has(&["keys", "revision", "key_base64", "value_base64"]);
        let marks = [
            object.mark,
            is_ours.then_some(Dialect::Quorate),
            object.has(&["flags"]).then_some(Dialect::Consul),
        ];
        marks
            .into_iter()
            .flatten()
            .for_each(|mark| evidence.mark(mark));
        let is_container = object.has(&["keys", "kvs", "header"]);
        match (&object.key, is_container) {
            (Field::Missing, true) if !object.has(&["value", "value_base64"]) => return Ok(()),
            (Field::Missing, _) => return Err(format!("an object has no `key`. Write {RECORD}")),
            (_, true) => return Err("an object has both a `key` and a list of keys".to_owned()),
            (_, false) => {}
        }
        evidence.records += 1;
        evidence.values += u64::from(
            matches!(&object.value, Field::Plain(it) | Field::Base64(it) if !it.is_empty()),
        );
        let is_marked = self.is_in_document
            || evidence.records <= evidence.announced
            || marks.iter().any(Option::is_some);
        if !is_marked && object.has(&["create_revision", "mod_revision", "version"]) {
            evidence.stamped.note(&object.key, &object.value);
            evidence.is_reordered |= object.names[0] != "key";
        } else if !is_marked {
            evidence.bare.note(&object.key, &object.value);
        }
        let place = Place {
            line,
            record: evidence.records,
        };
        self.spool
            .push(place, object.has_lease, [&object.key, &object.value])
    }
}

impl<'de> DeserializeSeed<'de> for &mut Parser<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Parser<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(RECORD)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        Err(E::invalid_type(de::Unexpected::Str(&excerpt(text)), &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let line = self.progress.lines.get();
        let mut object = Object::default();
        while let Some(name) = fields.next_key::<String>()? {
            if object.has(&[&name]) {
                return Err(A::Error::custom(format!(
                    "`{name}` appears twice in one object"
                )));
            }
            self.field(&name, &mut fields, &mut object)?;
            object.names.push(name);
        }
        self.evidence.has_bare_document |=
            object.has(&["kvs"]) && !object.has(&["header", "revision"]);
        self.evidence.is_http_listing |= object.has(&["kvs"]) && object.has(&["revision"]);
        self.progress.bytes.set(0);
        self.finish(&object, line).map_err(A::Error::custom)
    }
}
