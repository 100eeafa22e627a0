//! The backup's record in the cluster's replicated state, as space-separated `NAME=VALUE` pairs.
//!
//! The timeline's random name identifies the cluster. A cluster that is recreated with the same
//! flags lacks it, and so cannot be mistaken for the old one. Unknown pairs are skipped.

use crate::lineage::Origin;
use crate::names::{TimelineName, fields};
use std::fmt;

/// The most retired keys that the record remembers.
const RETIRED_KEYS_MAX: usize = 64;

/// The settings that decide what a member writes to the archive, and what it deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The archive's URL, without a final slash.
    pub url: String,
    /// The ID of the key that encrypts, or 0.
    pub key: u64,
    /// The retention in milliseconds, or 0 if nothing expires.
    pub retention_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The backup timeline that the cluster writes, or the one that it was restored from.
    pub timeline: Option<TimelineName>,
    /// The origin of `timeline`, so that any leader can write it to the archive.
    pub origin: Option<Origin>,
    /// The revision restored from `timeline`. Set until the cluster starts a timeline of its own.
    pub restored: Option<u64>,
    /// While uploads fail: the time up to which every change is archived.
    pub behind_ms: Option<u64>,
    /// The cluster's settings. A restore clears them, and so does a leader before version 0.3.0.
    pub settings: Option<Settings>,
    /// The IDs of the keys that have encrypted before, oldest first.
    pub retired_keys: Vec<u64>,
}

impl Record {
    /// Parses a record. Later pairs override earlier ones, because a restore appends its pairs.
    pub fn parse(text: &str) -> Self {
        let mut record = Self::default();
        for (name, value) in text.split(' ').filter_map(|field| field.split_once('=')) {
            match name {
                "timeline" => {
                    record.timeline = TimelineName::parse(value);
                    record.restored = None;
                }
                "origin" => record.origin = Origin::parse(value),
                "behind" => record.behind_ms = value.parse().ok(),
                "restored" => {
                    record.restored = record.restored.or(value.parse().ok());
                    record.origin = None;
                    record.behind_ms = None;
                    record.settings = None;
                    record.retired_keys.clear();
                }
                "settings" => record.settings = Settings::parse(value),
                "retired" => record.retired_keys.extend(u64::from_str_radix(value, 16)),
                _ => {}
            }
        }
        record
    }

    /// Returns whether the cluster's backup is encrypted.
    pub fn is_encrypted(&self) -> bool {
        let own = self.timeline.filter(|_| self.restored.is_none());
        let by_timeline = own.is_some_and(|timeline| timeline.is_encrypted);
        self.settings
            .as_ref()
            .map_or(by_timeline, |settings| settings.key != 0)
    }

    /// Replaces the settings, and retires the key that they no longer use.
    pub fn adopt(&mut self, settings: Settings) {
        let key = settings.key;
        let before = self.settings.replace(settings);
        self.retired_keys.extend(before.map(|it| it.key));
        self.retired_keys.retain(|it| ![0, key].contains(it));
        let excess = self.retired_keys.len().saturating_sub(RETIRED_KEYS_MAX);
        self.retired_keys.drain(..excess);
    }
}

impl Settings {
    fn parse(text: &str) -> Option<Self> {
        let [key, retention_ms, url] = fields(text)?;
        Some(Self {
            url: url.replace("%20", " ").replace("%25", "%"),
            key: u64::from_str_radix(key, 16).ok()?,
            retention_ms: retention_ms.parse().ok()?,
        })
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.url.replace('%', "%25").replace(' ', "%20");
        write!(f, "{:016x}-{}-{url}", self.key, self.retention_ms)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn word(name: &str, value: Option<impl fmt::Display>) -> String {
            value.map(|it| format!(" {name}={it}")).unwrap_or_default()
        }
        let words = [
            word("timeline", self.timeline),
            word("origin", self.origin),
            word("restored", self.restored),
            word("behind", self.behind_ms),
            word("settings", self.settings.as_ref()),
        ];
        f.write_str(&words.concat())?;
        let mut retired = self.retired_keys.iter();
        retired.try_for_each(|key| write!(f, " retired={key:016x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_and_retired_keys_are_stored_until_a_restore() {
        let mut record = Record::default();
        for key in [0, 1, 2, 3, 2] {
            record.adopt(Settings {
                url: "file:///my 100%20-archive".to_owned(),
                key,
                retention_ms: 7,
            });
        }
        let text = " settings=0000000000000002-7-file:///my%20100%2520-archive \
                    retired=0000000000000001 retired=0000000000000003";
        assert_eq!(record.to_string(), text);
        assert_eq!(Record::parse(text), record);
        let restored = Record::parse(&format!("{text} restored=5"));
        assert_eq!((restored.settings, restored.retired_keys), (None, vec![]));
    }
}
