//! Decision tables that classify the state of the WAL at startup.
//!
//! The first table compares the first invalid position p in a segment with the watermark X.
//! Everything before X is known to have been synced. In the last segment, that gives two cases:
//!
//! ```text
//! torn     | valid records ... X ... p ...    p was never synced: truncate at p
//! corrupt  | valid records ... p ... X ...    synced data was lost: repair from a peer
//! ```
//!
//! The second table classifies the two copies of the term and vote. Each case has one row, with a
//! label and a reason. A test requires exactly one matching row for every combination of inputs.
//!
//! This module must not know about files or how the evidence was gathered.

use std::fmt;

/// The kind of data found at the first invalid position of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Flaw {
    /// Zeros, up to the end of the file.
    Zeros,
    /// Bytes that are not a record of this segment: damaged, or left from the file's previous use.
    Unreadable,
    /// A valid record header whose payload fails its checksum.
    BadPayload,
    /// A valid header whose payload would extend past the end of the file.
    PastEnd,
    /// A valid record that does not contain the previous record's checksum.
    ChainBroken,
    BadHeader,
    /// The file is shorter than its allocated length.
    Short,
    Missing,
    /// The segment does not continue where the one before it ended.
    Gap,
}

/// The position of a segment in the WAL, which determines whether it can have a torn end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// The last segment, which may hold an interrupted write.
    Last,
    /// Any other segment. It was fully synced before a record was written to the next one.
    Earlier,
}

/// The facts about the first invalid position in a WAL segment, as input to [`judge`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// Whether the segment is the last one of the WAL or an earlier one.
    pub place: Place,
    /// The flaw at the segment's first invalid position p.
    pub(crate) flaw: Flaw,
    /// Whether a valid record follows the first invalid position in the same segment.
    pub(crate) later_record: bool,
    /// Whether the first invalid position is in data that is known to have been synced.
    pub(crate) was_synced: bool,
}

/// The condition of a WAL or one of its segments at startup, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Only preallocated zeros follow the last valid record, so nothing needs repair.
    #[default]
    CleanEnd,
    /// The tail was never synced, and so never acknowledged. It is truncated.
    Torn,
    /// Synced records are damaged. Nothing is truncated. The member is *repairing*: it
    /// acknowledges nothing until it has the entries in doubt again.
    Corrupt,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CleanEnd => "clean end",
            Self::Torn => "torn end: the unsynced tail will be truncated at the next start",
            Self::Corrupt => "corrupt: the member must repair its log",
        })
    }
}

/// A rule in [`ROWS`] that maps a pattern of [`Evidence`] to a [`Verdict`].
#[derive(Debug)]
pub struct Row {
    /// A short name for the case, which `quorate wal inspect` prints.
    pub label: &'static str,
    place: Option<Place>,
    flaws: &'static [Flaw],
    later_record: Option<bool>,
    was_synced: Option<bool>,
    /// The verdict for a segment that matches this rule.
    pub verdict: Verdict,
}

const ANY: &[Flaw] = &[
    Flaw::Zeros,
    Flaw::Unreadable,
    Flaw::BadPayload,
    Flaw::PastEnd,
    Flaw::ChainBroken,
    Flaw::BadHeader,
    Flaw::Short,
    Flaw::Missing,
    Flaw::Gap,
];
const BAD_BYTES: &[Flaw] = &[
    Flaw::Unreadable,
    Flaw::BadPayload,
    Flaw::PastEnd,
    Flaw::ChainBroken,
];
const BYTES_OR_ZEROS: &[Flaw] = &[
    Flaw::Zeros,
    Flaw::Unreadable,
    Flaw::BadPayload,
    Flaw::PastEnd,
    Flaw::ChainBroken,
];
const BAD_FILE: &[Flaw] = &[Flaw::BadHeader, Flaw::Short, Flaw::Missing, Flaw::Gap];

const LAST: Option<Place> = Some(Place::Last);
const EARLIER: Option<Place> = Some(Place::Earlier);
const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);

/// The rules that classify a segment. `None` matches anything.
pub const ROWS: &[Row] = &[
    // Only preallocated zeros follow. This is the usual end of a log.
    row(
        "clean end",
        LAST,
        &[Flaw::Zeros],
        None,
        NO,
        Verdict::CleanEnd,
    ),
    // The last write did not complete, or old bytes of a recycled file start here. Nothing from the
    // invalid position on was synced, so nothing there was acknowledged.
    row("torn record", LAST, BAD_BYTES, NO, NO, Verdict::Torn),
    // A crash can keep a later unsynced record and lose an earlier one, so a valid record after the
    // invalid position does not prove that synced data was lost (W3).
    row("reordered batch", LAST, BAD_BYTES, YES, NO, Verdict::Torn),
    // The invalid position is known to have been synced, so acknowledged data may be lost.
    row(
        "synced bytes lost",
        LAST,
        BYTES_OR_ZEROS,
        None,
        YES,
        Verdict::Corrupt,
    ),
    // A crash cannot cause a bad header or a short file, as a segment is synced before its rename.
    row("damaged file", LAST, BAD_FILE, None, None, Verdict::Corrupt),
    // No record is written to a segment until the previous one is sealed and synced (W8).
    row(
        "earlier segment damaged",
        EARLIER,
        ANY,
        None,
        None,
        Verdict::Corrupt,
    ),
];

const fn row(
    label: &'static str,
    place: Option<Place>,
    flaws: &'static [Flaw],
    later_record: Option<bool>,
    was_synced: Option<bool>,
    verdict: Verdict,
) -> Row {
    Row {
        label,
        place,
        flaws,
        later_record,
        was_synced,
        verdict,
    }
}

impl Row {
    fn matches(&self, evidence: &Evidence) -> bool {
        self.place.is_none_or(|place| place == evidence.place)
            && self.flaws.contains(&evidence.flaw)
            && self
                .later_record
                .is_none_or(|later| later == evidence.later_record)
            && self
                .was_synced
                .is_none_or(|synced| synced == evidence.was_synced)
    }
}

/// Returns the one rule in [`ROWS`] that matches `evidence`.
pub fn judge(evidence: &Evidence) -> &'static Row {
    ROWS.iter()
        .find(|row| row.matches(evidence))
        .expect("the table has a row for every combination: a test goes through all of them")
}

/// The condition of the two on-disk copies of the Raft term and vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SlotsFound {
    /// Both copies are valid and equal.
    Equal,
    /// Both copies are valid but have different generations, because a write was interrupted.
    Different,
    /// One copy is valid. The other is damaged or missing.
    OneBad,
    /// At least one file exists, but neither copy is valid.
    BothBad,
    /// Neither of the two files exists.
    Missing,
}

/// The action to perform at startup, given the condition of the stored term and vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SlotsVerdict {
    /// Create a new log. This directory never stored a vote or an entry.
    Create,
    /// Use the newer valid copy, and repair the other one before sending any message.
    Use,
    /// Refuse to start, because a vote may be lost. The member can rejoin only under a new ID.
    Refuse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotsEvidence {
    pub found: SlotsFound,
    pub log_exists: bool,
    /// Whether this directory has belonged to a member. If so, it had a log and a vote file.
    pub was_member: bool,
    /// Whether the log has an entry whose term is above the term in the vote file. That is possible
    /// only if both copies of the vote file were rolled back.
    pub log_is_newer: bool,
}

#[derive(Debug)]
pub(crate) struct SlotsRow {
    pub label: &'static str,
    found: &'static [SlotsFound],
    log_exists: Option<bool>,
    was_member: Option<bool>,
    log_is_newer: Option<bool>,
    pub verdict: SlotsVerdict,
}

const GOOD: &[SlotsFound] = &[SlotsFound::Equal, SlotsFound::Different, SlotsFound::OneBad];

/// The rules that classify the stored term and vote. `None` matches anything.
pub(crate) const SLOTS_ROWS: &[SlotsRow] = &[
    // One copy is enough, even if the other file is missing. A vote is sent only after both copies
    // hold it, so the remaining copy has every vote that a candidate may have received.
    slots(
        "term and vote are good",
        GOOD,
        None,
        None,
        NO,
        SlotsVerdict::Use,
    ),
    slots(
        "the log holds entries of a later term than the vote file",
        GOOD,
        None,
        None,
        YES,
        SlotsVerdict::Refuse,
    ),
    slots(
        "both copies of term and vote are damaged",
        &[SlotsFound::BothBad],
        None,
        None,
        None,
        SlotsVerdict::Refuse,
    ),
    // The vote file is created before any segment, so a log without one has lost its vote (A4).
    slots(
        "term and vote are missing beside a log",
        &[SlotsFound::Missing],
        YES,
        None,
        None,
        SlotsVerdict::Refuse,
    ),
    // A directory joins a cluster only after its WAL is created, so a missing WAL was lost.
    slots(
        "the log of this member is gone, with its term and vote",
        &[SlotsFound::Missing],
        NO,
        YES,
        None,
        SlotsVerdict::Refuse,
    ),
    slots(
        "new",
        &[SlotsFound::Missing],
        NO,
        NO,
        None,
        SlotsVerdict::Create,
    ),
];

const fn slots(
    label: &'static str,
    found: &'static [SlotsFound],
    log_exists: Option<bool>,
    was_member: Option<bool>,
    log_is_newer: Option<bool>,
    verdict: SlotsVerdict,
) -> SlotsRow {
    SlotsRow {
        label,
        found,
        log_exists,
        was_member,
        log_is_newer,
        verdict,
    }
}

impl SlotsRow {
    fn matches(&self, evidence: &SlotsEvidence) -> bool {
        self.found.contains(&evidence.found)
            && self
                .log_exists
                .is_none_or(|exists| exists == evidence.log_exists)
            && self
                .was_member
                .is_none_or(|member| member == evidence.was_member)
            && self
                .log_is_newer
                .is_none_or(|newer| newer == evidence.log_is_newer)
    }
}

pub(crate) fn judge_slots(evidence: &SlotsEvidence) -> &'static SlotsRow {
    SLOTS_ROWS
        .iter()
        .find(|row| row.matches(evidence))
        .expect("the table has a row for every combination: a test goes through all of them")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: [bool; 2] = [false, true];

    #[test]
    fn f05_every_wal_damage_case_matches_exactly_one_recovery_rule() {
        for place in [Place::Last, Place::Earlier] {
            for &flaw in ANY {
                for later_record in BOTH {
                    for was_synced in BOTH {
                        let evidence = Evidence {
                            place,
                            flaw,
                            later_record,
                            was_synced,
                        };
                        let rows: Vec<_> =
                            ROWS.iter().filter(|row| row.matches(&evidence)).collect();
                        assert_eq!(rows.len(), 1, "{evidence:?}: {rows:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn f05_damage_to_synced_data_is_never_classified_as_torn() {
        for &flaw in ANY {
            for later_record in BOTH {
                let evidence = Evidence {
                    place: Place::Last,
                    flaw,
                    later_record,
                    was_synced: true,
                };
                assert_eq!(judge(&evidence).verdict, Verdict::Corrupt, "{evidence:?}");
            }
        }
    }

    #[test]
    fn f08_a_torn_end_is_accepted_in_the_last_segment_only() {
        for &flaw in ANY {
            for later_record in BOTH {
                for was_synced in BOTH {
                    let evidence = Evidence {
                        place: Place::Earlier,
                        flaw,
                        later_record,
                        was_synced,
                    };
                    assert_eq!(judge(&evidence).verdict, Verdict::Corrupt, "{evidence:?}");
                }
            }
        }
    }

    #[test]
    fn a04_every_vote_file_state_matches_exactly_one_recovery_rule() {
        use SlotsFound::{BothBad, Different, Equal, Missing, OneBad};
        for found in [Equal, Different, OneBad, BothBad, Missing] {
            for log_exists in BOTH {
                for was_member in BOTH {
                    for log_is_newer in BOTH {
                        let evidence = SlotsEvidence {
                            found,
                            log_exists,
                            was_member,
                            log_is_newer,
                        };
                        let rows: Vec<_> = SLOTS_ROWS
                            .iter()
                            .filter(|row| row.matches(&evidence))
                            .collect();
                        assert_eq!(rows.len(), 1, "{evidence:?}: {rows:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn a04_lost_vote_file_prevents_startup_instead_of_resetting_the_term() {
        for found in [SlotsFound::BothBad, SlotsFound::Missing] {
            for (log_exists, was_member) in [(true, false), (true, true), (false, true)] {
                let evidence = SlotsEvidence {
                    found,
                    log_exists,
                    was_member,
                    log_is_newer: false,
                };
                assert_eq!(
                    judge_slots(&evidence).verdict,
                    SlotsVerdict::Refuse,
                    "{evidence:?}"
                );
            }
        }
    }
}
