//! Decides whether the keys and values of an import are text or base64.
//!
//! Quorate, etcd and Consul all write `key` and `value` fields. A heading, a header or a field that
//! only one of them writes identifies the format. Other records are classified by their content,
//! and are rejected if both encodings are plausible.

use clap::ValueEnum;
use quorate_api::text;

use super::spool::Field;

/// The program that wrote the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Dialect {
    /// Keys and values are text.
    Quorate,
    /// Keys and values are base64, as in `etcdctl get -w json`.
    Etcd,
    /// Keys are text and values are base64, as in `consul kv export`.
    Consul,
}

/// Counts of the records that have no field, heading or header that identifies their format.
#[derive(Clone, Copy, Default)]
pub struct Unmarked {
    all: u64,
    /// The number of records whose key and value are both valid base64.
    base64: u64,
    /// The number of base64 records whose key decodes to a plausible key name.
    encoded_names: u64,
}

impl Unmarked {
    pub fn note(&mut self, key: &Field, value: &Field) {
        let decoded = |field: &Field| match field {
            Field::Missing => Some(Vec::new()),
            Field::Plain(text) | Field::Base64(text) => text::base64(text),
        };
        self.all += 1;
        if let Some(key) = decoded(key).filter(|_| decoded(value).is_some()) {
            let in_names = |c: char| c.is_alphanumeric() || "/-_.:@ ".contains(c);
            let is_name = str::from_utf8(&key).is_ok_and(|key| key.chars().all(in_names));
            self.base64 += 1;
            self.encoded_names += u64::from(is_name);
        }
    }
}

/// Facts collected while parsing an import, used to detect its format and whether it is truncated.
#[derive(Default)]
pub struct Evidence {
    pub marks: Vec<Dialect>,
    /// Records with revision fields, which both `quorate export` and etcdctl write.
    pub stamped: Unmarked,
    /// Whether a record with revision fields does not start with `key`, which rules out etcdctl.
    pub is_reordered: bool,
    /// Records with only a key and a value.
    pub bare: Unmarked,
    /// Whether the input has a JSON object with `kvs` but no `header`.
    pub has_bare_document: bool,
    pub records: u64,
    /// The number of values that are not empty.
    pub values: u64,
    /// Whether the input is from `GET /key`, which shows empty values when only keys are requested.
    pub is_http_listing: bool,
    /// The sum of the `count` fields of the range responses in the input.
    pub counted: u64,
    /// The number of records that the heading lines of `quorate export` declare.
    pub announced: u64,
    pub is_partial: bool,
    pub has_consul_flags: bool,
}

impl Evidence {
    pub fn mark(&mut self, dialect: Dialect) {
        if !self.marks.contains(&dialect) {
            self.marks.push(dialect);
        }
    }

    /// Returns the input's format, or why it cannot be imported. `given` is the value of
    /// `--format`.
    pub fn dialect(&self, given: Option<Dialect>) -> Result<Dialect, String> {
        if self.records < self.announced {
            return Err(format!(
                "its first line announces {} keys, but it has {}. If you removed keys, remove the \
                 first line too. Otherwise, export again",
                self.announced, self.records
            ));
        }
        let name = |dialect: Dialect| format!("{dialect:?}").to_lowercase();
        let dialect = match (&self.marks[..], given) {
            ([], Some(given)) => return Ok(given),
            ([marked], Some(given)) if *marked == given => return Ok(given),
            ([marked], Some(given)) => {
                let marked = name(*marked);
                let given = name(given);
                return Err(format!(
                    "its format is {marked}, not {given}. Omit --format"
                ));
            }
            ([first, second, ..], _) => {
                let first = name(*first);
                let second = name(*second);
                return Err(format!(
                    "it mixes the formats {first} and {second}. Import each separately"
                ));
            }
            (marks, None) => self.guess(marks.first().copied()).ok_or(
                "it is ambiguous whether its keys and values are text or base64. Add --format \
                 quorate for text, --format etcd for etcdctl, or --format consul",
            )?,
        };
        let may_be_keys_only = dialect == Dialect::Etcd || self.is_http_listing;
        if may_be_keys_only && self.values == 0 && self.records > 0 {
            return Err(format!(
                "no record has a value. Export without --keys-only, or add --format {} to import \
                 empty values",
                name(dialect)
            ));
        }
        Ok(dialect)
    }

    fn guess(&self, marked: Option<Dialect>) -> Option<Dialect> {
        let stamped = self.stamped;
        let bare = self.bare;
        // Require only a majority, because short plain-text keys can be valid base64 by chance.
        let is_text = stamped.base64 < stamped.all && 2 * stamped.encoded_names < stamped.all;
        let is_quorates = (stamped.all == 0 || is_text)
            && (self.is_reordered || stamped.encoded_names == 0)
            && (bare.all == 0 || bare.base64 < bare.all || 2 * bare.encoded_names < bare.all);
        let is_etcdctls = bare.all == 0
            && stamped.base64 == stamped.all
            && 2 * stamped.encoded_names > stamped.all
            && !self.is_reordered;
        match marked {
            _ if self.has_bare_document => None,
            None | Some(Dialect::Quorate) if is_quorates => Some(Dialect::Quorate),
            None | Some(Dialect::Etcd) if is_etcdctls => Some(Dialect::Etcd),
            Some(marked) if stamped.all + bare.all == 0 => Some(marked),
            Some(_) | None => None,
        }
    }

    pub fn warnings(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            (self.records == 0, "the input has no keys"),
            (
                self.is_partial || self.records < self.counted,
                "the input has fewer keys than its query matched",
            ),
            (
                self.has_consul_flags,
                "Consul flags have no equivalent and are ignored",
            ),
        ];
        all.into_iter()
            .filter_map(|(applies, text)| applies.then_some(text))
    }
}
