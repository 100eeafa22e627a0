//! `quorate wal inspect DIR`: reports the contents of a data directory and the recovery verdict.
//!
//! The command only reads, so it is safe to run on a damaged directory. It rejects a directory that
//! a member is using.

use super::error::{Error, IoContext};
use super::identity::{self, Copies, Identity};
use super::lock;
use super::peers::PeersSeen;
use super::recovery::{Flaw, Place, SlotsFound, SlotsVerdict, Verdict};
use super::revision_log;
use super::wal::record::Item;
use super::wal::segment::{SegmentHeader, Start, file_name, parse_file_name};
use super::wal::survey::Judged;
use super::wal::{DamagedRange, Found, load};
use quorate_base::env::{Disk, OpenMode, read_full};
use quorate_raft::{Entry, LogIndex};
use serde::Serialize;
use std::fmt;

/// The result of [`inspect`]. It prints as an aligned table, and serializes for `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The path of the data directory that was inspected.
    pub directory: String,
    /// The content and condition of the identity file.
    pub identity: IdentityReport,
    /// The stored Raft term and vote, and the condition of their two copies.
    pub vote: VoteReport,
    /// The position before which all data is known to have been synced (`segment+offset`).
    pub watermark: String,
    /// The synced position from the watermark file, or `None` if neither of its copies is valid.
    pub watermark_copy: Option<String>,
    /// The segments that belong to the WAL, oldest first.
    pub segments: Vec<SegmentReport>,
    /// Files of segments that are no longer part of the log.
    pub leftovers: Vec<String>,
    /// The entry that precedes the log's first entry (`term/index`).
    pub base: String,
    /// The last intact entry (`term/index`).
    pub last: String,
    /// The number of intact, contiguous entries after `base`.
    pub entries: u64,
    /// The highest log index that the WAL records as committed, or 0 for none.
    pub commit: u64,
    /// The log indexes whose entries may have been lost to damage.
    pub damaged: Vec<DamagedRange>,
    /// The number of intact entries found after the damage.
    pub salvaged: u64,
    /// The condition of the WAL as a whole, which determines how a start recovers it.
    pub verdict: Verdict,
    /// A description of each file of either log that must be repaired from another copy.
    pub damaged_files: Vec<String>,
    /// The reason why a start would reject the directory, whatever other members have.
    pub refused: Option<String>,
    /// How a start would repair the directory. `None` if it needs no repair, or is rejected.
    pub repair: Option<String>,
}

/// The content and condition of a data directory's identity file.
#[derive(Clone, Debug, Serialize)]
pub struct IdentityReport {
    /// One of `unjoined`, `member`, `removed`, `stale`, `recovering`, `missing`, `damaged`,
    /// `of two directories` or `newer format`.
    pub state: &'static str,
    /// Whether both copies of the identity file are valid and equal.
    pub copies_equal: bool,
    /// The cluster's UUID in hexadecimal, or `None` without a readable member identity.
    pub cluster_uuid: Option<String>,
    /// The etcd cluster ID in hexadecimal, or `None` without a readable member identity.
    pub cluster_id: Option<String>,
    /// The etcd member ID in hexadecimal, or `None` without a readable member identity.
    pub member_id: Option<String>,
    /// The directory's ID in hexadecimal, or `None` if the identity file is unusable.
    pub directory_id: Option<String>,
    /// The directory's start counter, or `None` if the identity file is unusable.
    pub incarnation: Option<u64>,
}

/// The stored Raft term and vote, and whether a start would accept them.
#[derive(Clone, Debug, Serialize)]
pub struct VoteReport {
    /// The condition of the two copies of the vote file.
    pub slots: SlotsFound,
    /// The term in the latest valid copy, or `None` if neither copy is valid.
    pub term: Option<u64>,
    /// The hexadecimal ID of the member voted for in `term`, or `None` if no vote is recorded.
    pub vote: Option<String>,
    /// The label of the recovery rule that matched, such as "term and vote are good".
    pub judged: &'static str,
    /// The action that startup would take, given the condition of the vote file.
    pub verdict: SlotsVerdict,
}

/// The content and condition of one WAL segment file.
#[derive(Clone, Debug, Serialize)]
pub struct SegmentReport {
    /// The file name within the WAL directory, such as `00000001.wal`.
    pub file: String,
    /// The length of the file, including preallocated space that is still unused.
    pub bytes: u64,
    /// How the segment relates to the previous one: `continues`, `reset`, `resume` or `unknown`.
    pub start: &'static str,
    /// The number of valid records from the start of the segment up to the first invalid one.
    pub records: u64,
    /// The number of valid records after the first invalid position.
    pub later_records: u64,
    /// The log index of the first entry among `records`, or `None` if there is no entry.
    pub first: Option<u64>,
    /// The log index of the last entry among `records`, or `None` if there is no entry.
    pub last: Option<u64>,
    /// The byte offset at which the chain of valid records ends.
    pub end: u32,
    /// Whether this is the last segment of the WAL or an earlier one.
    pub place: Place,
    /// The label of the recovery rule that matched, or `sealed` for an intact, sealed segment.
    pub judged: &'static str,
}

/// Inspects the data directory at the root of `disk`, whose WAL is in the subdirectory `dir`.
/// Changes nothing.
///
/// # Errors
/// [`Error::Io`] if the directory cannot be listed or read. Damage goes into the report instead.
pub fn inspect(disk: &dyn Disk, dir: &str) -> Result<Report, Error> {
    let _lock = lock::for_reading(disk)?;
    examine(disk, dir).map(|(report, ..)| report)
}

/// Reads the identity and the WAL, and returns the report with the evidence for it. The caller
/// holds the lock.
fn examine(disk: &dyn Disk, dir: &str) -> Result<(Report, Copies, Found), Error> {
    let copies = Copies::of(&identity::read(disk, OpenMode::ReadOnly)?);
    let member = match &copies {
        Copies::Good(record, _) => identity::member_identity(record),
        Copies::None | Copies::Bad | Copies::Mixed | Copies::Newer(_) => None,
    };
    let log_id = match &copies {
        Copies::Good(record, _) => record.owner,
        Copies::None | Copies::Bad | Copies::Mixed | Copies::Newer(_) => {
            log_id_of_segments(disk, dir)?
        }
    };

    let found = load(disk, dir, log_id, member.is_some(), OpenMode::ReadOnly)?;
    let mut report = report(disk.display(""), &copies, member, &found);
    if report.verdict == Verdict::Corrupt {
        report.damaged_files = found.damage(disk, dir);
    }
    Ok((report, copies, found))
}

/// Like [`inspect`], and also checks the identity, the peer list and every synced byte of the
/// revision log in `history`.
pub fn verify(disk: &dyn Disk, dir: &str, history: &str) -> Result<Report, Error> {
    let _lock = lock::for_reading(disk)?;
    let (mut report, copies, found) = examine(disk, dir)?;

    let refused = match &copies {
        Copies::Good(record, _) => {
            let is_member = identity::member_identity(record).is_some();
            let peers = PeersSeen::examine(disk, record.owner, is_member);
            peers.err().map(|error| error.to_string())
        }
        Copies::None | Copies::Bad | Copies::Mixed | Copies::Newer(_) => Some(format!(
            "its identity is unusable ({})",
            report.identity.state
        )),
    };
    report.refused = report.refused.or(refused);

    let base = found.folded.base.unwrap_or_default().last.index;
    report
        .damaged_files
        .extend(revision_log::verify(disk, history, base));
    Ok(report)
}

/// Reads the log ID from the segment headers, for a directory without a valid identity.
pub(crate) fn log_id_of_segments(disk: &dyn Disk, dir: &str) -> Result<[u8; 16], Error> {
    let shown = || disk.display(dir);
    if !disk.exists(dir).context("look for", shown)? {
        return Ok([0; 16]);
    }

    for name in disk.list(dir).context("list", shown)? {
        let Some(id) = parse_file_name(&name) else {
            continue;
        };
        let path = format!("{dir}/{}", file_name(id));
        let file = disk
            .open(&path, OpenMode::ReadOnly)
            .context("open", || disk.display(&path))?;
        let mut head = vec![0; 64 * 1024];
        let count = read_full(&*file, &mut head, 0).unwrap_or(0);
        if let Some((header, _)) = SegmentHeader::decode(&head[..count]) {
            return Ok(header.log_id);
        }
    }
    Ok([0; 16])
}

/// Builds the report, except for `damaged_files` and `repair`, which callers fill in.
fn report(directory: String, copies: &Copies, member: Option<Identity>, found: &Found) -> Report {
    let folded = &found.folded;
    let stored_watermark = found.watermark_files.newest();
    let refused = if let Some(path) = &found.foreign {
        Some(format!("{path} is a log segment of another data directory"))
    } else {
        (found.slots_row.verdict == SlotsVerdict::Refuse).then(|| found.slots_row.label.to_owned())
    };

    Report {
        directory,
        identity: identity_report(copies, member),
        vote: vote_report(found),
        watermark: found.survey.watermark.to_string(),
        watermark_copy: stored_watermark.map(|record| record.content.to_string()),
        segments: found.survey.segments.iter().map(segment_report).collect(),
        leftovers: found
            .survey
            .leftovers
            .iter()
            .map(|id| file_name(*id))
            .collect(),
        base: folded
            .base
            .as_ref()
            .map(|base| base.last)
            .unwrap_or_default()
            .to_string(),
        last: folded.last().to_string(),
        entries: folded.entries.len() as u64,
        commit: folded.commit.index.0,
        damaged: folded.damaged.clone(),
        salvaged: folded.salvaged.len() as u64,
        verdict: match found.verdict() {
            // Recovery treats a recycled file's old content as torn, even after an idle log's mark.
            Verdict::Torn if found.survey.segments.last().is_some_and(ends_idle) => {
                Verdict::CleanEnd
            }
            verdict => verdict,
        },
        damaged_files: Vec::new(),
        refused,
        repair: None,
    }
}

fn identity_report(copies: &Copies, member: Option<Identity>) -> IdentityReport {
    let (state, copies_equal, record) = match copies {
        Copies::Good(record, equal) => {
            let state = match member {
                None => "unjoined",
                Some(member) if member.removed => "removed",
                Some(member) if member.stale => "stale",
                Some(member) if member.recovering => "recovering",
                Some(_) => "member",
            };
            (state, *equal, Some(record))
        }
        Copies::None => ("missing", false, None),
        Copies::Bad => ("damaged", false, None),
        Copies::Mixed => ("of two directories", false, None),
        Copies::Newer(_) => ("newer format", false, None),
    };

    IdentityReport {
        state,
        copies_equal,
        cluster_uuid: member.map(|member| hex(&member.cluster_uuid)),
        cluster_id: member.map(|member| format!("{:x}", member.cluster_id)),
        member_id: member.map(|member| member.member_id.to_string()),
        directory_id: record.map(|record| hex(&record.owner)),
        incarnation: record.map(|record| record.content.incarnation),
    }
}

fn vote_report(found: &Found) -> VoteReport {
    let newest = found.hard_state();
    VoteReport {
        slots: found.slots_found,
        term: newest.map(|newest| newest.term.0),
        vote: newest
            .and_then(|newest| newest.vote)
            .map(|vote| vote.to_string()),
        judged: found.slots_row.label,
        verdict: found.slots_row.verdict,
    }
}

/// Returns whether only the old content of a recycled file follows the mark of an idle log.
fn ends_idle(judged: &Judged) -> bool {
    let scan = &judged.scan;
    judged.verdict() == Verdict::Torn
        && scan.flaw == Some(Flaw::Unreadable)
        && scan.later.is_empty()
        && matches!(scan.items.last(), Some(Item::Mark { .. }))
}

fn segment_report(judged: &Judged) -> SegmentReport {
    let scan = &judged.scan;
    let entries = || {
        scan.items.iter().filter_map(|item| match item {
            Item::Entry(Entry { id, .. }) => Some(id.index),
            _ => None,
        })
    };

    SegmentReport {
        file: file_name(scan.id),
        bytes: scan.file_bytes,
        start: match scan.header.as_ref().map(|header| header.start) {
            Some(Start::Continues) => "continues",
            Some(Start::Reset) => "reset",
            Some(Start::Resume) => "resume",
            None => "unknown",
        },
        records: scan.items.len() as u64,
        later_records: scan.later.len() as u64,
        first: entries().next().map(|index: LogIndex| index.0),
        last: entries().next_back().map(|index: LogIndex| index.0),
        end: scan.end,
        place: judged.place,
        judged: match ends_idle(judged) {
            true => "clean end",
            false => judged.row.map_or("sealed", |row| row.label),
        },
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn or_dash<T: fmt::Display>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = &self.identity;
        writeln!(f, "directory    {}", self.directory)?;
        writeln!(
            f,
            "identity     {}, member {} of cluster {}, directory {}, start {}{}",
            identity.state,
            or_dash(identity.member_id.as_ref()),
            or_dash(identity.cluster_id.as_ref()),
            or_dash(identity.directory_id.as_ref()),
            or_dash(identity.incarnation),
            if identity.copies_equal {
                ""
            } else {
                " (copies differ)"
            },
        )?;
        writeln!(
            f,
            "vote         term {}, vote {} ({})",
            or_dash(self.vote.term),
            or_dash(self.vote.vote.as_ref()),
            match self.vote.slots {
                SlotsFound::OneBad if self.refused.is_none() =>
                    "one copy is damaged, and a start rewrites it",
                _ => self.vote.judged,
            },
        )?;

        let copy = or_dash(self.watermark_copy.as_ref());
        writeln!(
            f,
            "synced to    {} (watermark file: {copy})",
            self.watermark
        )?;
        writeln!(
            f,
            "log          {} entries from {} to {}, commit {} seen",
            self.entries, self.base, self.last, self.commit
        )?;

        writeln!(f)?;
        writeln!(
            f,
            "{:<14} {:>10} {:<10} {:>8} {:>6} {:>10} {:>10} {:>10}  RESULT",
            "SEGMENT", "BYTES", "START", "RECORDS", "LATER", "FIRST", "LAST", "END"
        )?;
        for segment in &self.segments {
            writeln!(
                f,
                "{:<14} {:>10} {:<10} {:>8} {:>6} {:>10} {:>10} {:>10}  {}",
                segment.file,
                segment.bytes,
                segment.start,
                segment.records,
                segment.later_records,
                or_dash(segment.first),
                or_dash(segment.last),
                format!("{:#x}", segment.end),
                segment.judged,
            )?;
        }
        for leftover in &self.leftovers {
            writeln!(f, "{leftover:<14} released; the file will be reused")?;
        }

        writeln!(f)?;
        self.write_verdict(f)
    }
}

impl Report {
    fn write_verdict(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for range in &self.damaged {
            let to = or_dash(range.to);
            writeln!(f, "in doubt     indexes {} to {to}", range.from)?;
        }
        for damage in &self.damaged_files {
            writeln!(f, "damaged      {damage}")?;
        }
        if let Some(how) = &self.repair {
            writeln!(f, "repair       {how}")?;
        }

        if let Some(why) = &self.refused {
            return writeln!(f, "verdict      the member cannot start: {why}");
        }
        // If the WAL is not corrupt, the damaged files belong to the revision log.
        if self.verdict != Verdict::Corrupt && !self.damaged_files.is_empty() {
            return writeln!(f, "verdict      the revision log is damaged");
        }
        writeln!(f, "verdict      {}", self.verdict)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Wal, WalOptions};
    use quorate_base::env::real::RealDisk;
    use quorate_raft::{EntryId, HardState, MemberId, Payload, Persist, PersistId, Term};
    use std::sync::Arc;

    fn directory() -> (tempfile::TempDir, Arc<RealDisk>) {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(root.path()));
        let options = WalOptions {
            segment_bytes: 16384,
            ..WalOptions::new([7; 16], 1)
        };
        let (mut wal, _) = Wal::open(Arc::clone(&disk) as _, "wal", options).unwrap();
        let entry = |index| Entry {
            id: EntryId {
                term: Term(2),
                index: LogIndex(index),
            },
            payload: Payload::Command(Arc::from(&b"value"[..])),
        };
        let hard_state = Some(HardState {
            term: Term(2),
            vote: Some(MemberId(0x2f)),
        });
        let entries = (1..=3).map(entry).collect();
        wal.append(&[Persist {
            id: PersistId(1),
            hard_state,
            entries,
        }])
        .unwrap();
        wal.sync().unwrap();
        wal.note_idle().unwrap();
        (root, disk)
    }

    #[test]
    fn wal_inspect_reports_identity_vote_segments_and_log_health() {
        let (root, disk) = directory();
        let text = inspect(&*disk, "wal").unwrap().to_string();
        let text = text.replace(&root.path().display().to_string(), "DIR");
        let expected = "\
directory    DIR
identity     missing, member - of cluster -, directory -, start - (copies differ)
vote         term 2, vote 2f (term and vote are good)
synced to    00000001+0x10a8 (watermark file: 00000001+0x10a8)
log          3 entries from 0/0 to 2/3, commit 0 seen

SEGMENT             BYTES START       RECORDS  LATER      FIRST       LAST        END  RESULT
00000001.wal        16384 continues         5      0          1          3     0x2040  clean end

verdict      clean end
";
        assert_eq!(text, expected);
    }

    #[test]
    fn inspecting_a_damaged_directory_changes_nothing() {
        let (root, disk) = directory();
        let path = root.path().join("wal/00000001.wal");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[4096 + 60] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        let before = std::fs::read_dir(root.path().join("wal")).unwrap().count();
        let report = inspect(&*disk, "wal").unwrap();
        assert_eq!(report.verdict, Verdict::Corrupt);
        assert!(
            report.to_string().contains("in doubt     indexes 2 to 2"),
            "{report}"
        );
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["segments"][0]["judged"], "synced bytes lost");
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
        assert_eq!(
            std::fs::read_dir(root.path().join("wal")).unwrap().count(),
            before
        );
    }

    #[test]
    fn wal_inspect_reports_an_empty_directory() {
        let root = tempfile::tempdir().unwrap();
        let report = inspect(&RealDisk::new(root.path()), "wal").unwrap();
        assert_eq!(report.vote.judged, "new");
        assert!(report.segments.is_empty());
    }
}
