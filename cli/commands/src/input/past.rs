//! Parses a point in the history (a revision, an age or a time), and resolves it to a revision.

use std::fmt;
use std::str::FromStr;

use clap::Args;
use quorate_api::client::{self as api, KeyRange, Kind};
use quorate_api::history::v1::RevisionAtRequest;
use quorate_api::moment::{Moment, shown};
use tonic::{Code, Status};

use crate::client::{Client, boxed, rpc};
use crate::failure::Failure;
use crate::input::described;

/// How far in the future a time may be, because a member's clock can be ahead of the local one.
const LEEWAY_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug)]
pub enum When {
    /// A revision that a user has typed, and that may never have existed.
    Revision(i64),
    /// A revision as etcd's API reads it. 0 is the latest.
    Unchecked(i64),
    Moment(Moment),
}

impl FromStr for When {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Accept thousands separators, because the web console shows revisions as `1,234`.
        let is_grouped = text.split(',').skip(1).all(|group| group.len() == 3);
        match text.replace(',', if is_grouped { "" } else { "," }).parse() {
            Ok(revision @ 1..) => Ok(Self::Revision(revision)),
            _ => text
                .parse()
                .map(Self::Moment)
                .map_err(|why| format!("{why}. A number, such as 42, is a revision")),
        }
    }
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revision(revision) | Self::Unchecked(revision) => {
                write!(f, "revision {revision}")
            }
            Self::Moment(Moment::At(unix_ms)) => f.write_str(&shown(*unix_ms)),
            Self::Moment(Moment::Ago(ago_ms)) => write!(f, "{ago_ms} ms ago"),
        }
    }
}

impl When {
    pub const NOW: Self = Self::Unchecked(0);

    /// Rejects a time in the future, which usually has the wrong time zone.
    pub fn check_is_past(self) -> Result<(), Failure> {
        let now_ms = crate::commands::backup::archive::now_ms();
        match self {
            Self::Moment(Moment::At(unix_ms)) if unix_ms > now_ms + LEEWAY_MS => {
                Err(Failure::refused(format!(
                    "{} is in the future. It is now {}. Check the time zone.",
                    shown(unix_ms),
                    shown(now_ms)
                )))
            }
            _ => Ok(()),
        }
    }

    /// Prepares a scan of a range, in which each partition is read at this point in its history.
    pub async fn scan(self, client: &Client, range: &KeyRange) -> Result<api::Scan, Failure> {
        let revision = match self {
            Self::Revision(revision) | Self::Unchecked(revision) => revision,
            Self::Moment(_) => 0,
        };
        let scan = client.api.scan(range, revision).await;
        let mut scan = scan.map_err(|error| match error.kind() {
            Kind::SpansPartitions => Failure::usage(
                "these keys are in several partitions, and each has its own revisions. Give a time \
                 instead, or a prefix that is in one partition.",
            ),
            _ => client.explain(&described(range))(error),
        })?;
        for (partition, revision) in scan.partitions() {
            let partition = Client::of(partition);
            if let Self::Revision(revision) = self {
                check_not_skipped(&partition, revision).await?;
            }
            *revision = self.revision(&partition).await?;
        }
        Ok(scan)
    }

    /// Returns the revision that was current at this point in the history.
    pub async fn revision(self, client: &Client) -> Result<i64, Failure> {
        let (unix_ms, ago_ms) = match self {
            Self::Revision(revision) | Self::Unchecked(revision) => return Ok(revision),
            Self::Moment(Moment::At(unix_ms)) => (unix_ms, 0),
            // Send at least 1 ms, because the server treats an `ago_ms` of 0 as unset.
            Self::Moment(Moment::Ago(ago_ms)) => (0, ago_ms.max(1)),
        };
        let request = RevisionAtRequest {
            unix_ms,
            ago_ms,
            revision: 0,
        };
        let call = rpc!(history.revision_at(request));
        let found = client
            .read("finding the revision for that time", call)
            .await?;
        // Older servers return no time. Omit revision 1, which can also stand for a compacted one.
        match (found.unix_ms.max(unix_ms), found.revision) {
            (0, _) => {}
            (unix_ms, ..=1) => eprintln!("Reading the state at {}.", shown(unix_ms)),
            (unix_ms, revision) => {
                eprintln!(
                    "Reading the state at {} (revision {revision}).",
                    shown(unix_ms)
                );
            }
        }
        Ok(found.revision)
    }
}

/// Rejects a revision inside a leap, such as a Unix time or one that has lost a digit. etcd's API
/// would read the state before the leap.
async fn check_not_skipped(client: &Client, revision: i64) -> Result<(), Failure> {
    let request = RevisionAtRequest {
        revision,
        ..RevisionAtRequest::default()
    };
    let asked = boxed::query(&client.api, rpc!(history.revision_at(request))).await;
    match asked {
        Err(error) if error.status().map(Status::code) != Some(Code::Unimplemented) => {
            Err(client.explain("finding that revision")(error))
        }
        _ => Ok(()),
    }
}

#[derive(Args, Debug)]
pub struct At {
    /// Read at a revision, an age (90s, 1h30m, 7d) or an RFC 3339 time.
    #[arg(long, alias = "rev", value_name = "WHEN")]
    pub at: Option<When>,
}

impl At {
    /// Returns the value of `--at`, or revision 0 (the latest) if it is not given.
    pub fn when(&self) -> When {
        self.at.unwrap_or(When::NOW)
    }
}
