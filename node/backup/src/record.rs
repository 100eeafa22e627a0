//! The backup's record in the cluster's replicated state, as space-separated `NAME=VALUE` pairs.
//!
//! The timeline's random name identifies the cluster. A cluster that is recreated with the same
//! flags lacks it, and so cannot be mistaken for the old one. Unknown pairs are skipped.

use crate::lineage::Origin;
use crate::names::TimelineName;
use std::fmt;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The backup timeline that the cluster writes, or the one that it was restored from.
    pub timeline: Option<TimelineName>,
    /// The origin of `timeline`, so that any leader can write it to the archive.
    pub origin: Option<Origin>,
    /// The revision restored from `timeline`. Set until the cluster starts a timeline of its own.
    pub restored: Option<u64>,
    /// While uploads fail: the time up to which every change is archived.
    pub behind_ms: Option<u64>,
}

impl Record {
    /// Parses a record. Later pairs override earlier ones, because a restore appends its pairs.
    pub fn parse(text: &str) -> Self {
        let mut record = Self::default();
        for (name, value) in text.split(' ').filter_map(|it| it.split_once('=')) {
            match name {
                "timeline" => {
                    (record.timeline, record.restored) = (TimelineName::parse(value), None);
                }
                "origin" => record.origin = Origin::parse(value),
                "behind" => record.behind_ms = value.parse().ok(),
                "restored" => {
                    record.restored = record.restored.or(value.parse().ok());
                    (record.origin, record.behind_ms) = (None, None);
                }
                _ => {}
            }
        }
        record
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
        ];
        f.write_str(&words.concat())
    }
}
