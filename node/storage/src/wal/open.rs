//! Opens the WAL: reads everything from the device, determines the verdict, and acts on it.
//!
//! Reading changes nothing. The writes of recovery can be interrupted at any point, any number of
//! times, and the next start still recovers the same log (N10, F9).

use super::fold::{DamagedRange, Folded, SegmentState, fold};
use super::record::{Position, RecordContext};
use super::remains::{self, Remains};
use super::segment::{self, SegmentHeader, Start};
use super::shape::LogShape;
use super::survey::{Survey, survey};
use super::{
    Files, VOTE_FILE, WATERMARK_FILE, Wal, WalOptions, files, scan, seed_for, segment_bytes_for,
};
use crate::error::{Error, IoContext, misplaced};
use crate::recovery::{
    Flaw, SlotsEvidence, SlotsFound, SlotsRow, SlotsVerdict, Verdict, judge_slots,
};
use crate::space::segment_bytes_max;
use crate::twin::{self, Claim, Twin};
use crate::unreadable::read_around;
use quorate_base::env::{Disk, OpenMode, resize_zeroed};
use quorate_raft::{Entry, EntryId, HardState, LogIndex, SnapshotMeta, entries_between, mark};
use std::collections::VecDeque;
use std::sync::Arc;

/// The state recovered from the WAL. All of it is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The Raft term and vote that were saved last, or the default for a new log.
    pub hard_state: HardState,
    /// The entry before the log's first one, and the membership at that entry. `None` for a log
    /// that starts at index 1.
    pub base: Option<SnapshotMeta>,
    /// The contiguous entries after `base`. Under repair, these are the entries before the damage
    /// and those that the leader has sent since.
    pub entries: Vec<Entry>,
    /// The newest entry known to be committed, which is one of `entries` or the base; 0/0 for none.
    pub commit: EntryId,
    /// The condition of the log. [`Verdict::Corrupt`] means that it is under repair: the member
    /// must not acknowledge entries before [`Wal::repaired`].
    pub verdict: Verdict,
    /// A description of each damaged file, with the position and the cause.
    pub damaged_files: Vec<String>,
    /// The index ranges lost to damage. This member may have held and acknowledged those entries.
    pub damaged: Vec<DamagedRange>,
    /// Valid entries found after damage, possibly with gaps. This member wrote each of them, but a
    /// lost record may have truncated or replaced it.
    pub salvaged: Vec<Entry>,
    /// What a log under repair can be restored from. It is empty for any other log.
    pub remains: Remains,
}

impl Recovered {
    /// Returns the entry before the first one.
    pub fn first_previous(&self) -> EntryId {
        self.base.as_ref().map(|base| base.last).unwrap_or_default()
    }

    /// Returns the last intact entry, or the base if there is none.
    pub fn last(&self) -> EntryId {
        let last = self.entries.last().map(|entry| entry.id);
        last.unwrap_or_else(|| self.first_previous())
    }

    /// Returns the intact entries after `id`, or `None` unless that is one of them or the base.
    pub fn intact_after(&self, id: EntryId) -> Option<&[Entry]> {
        let count = self
            .entries
            .partition_point(|entry| entry.id.index <= id.index);
        let (before, after) = self.entries.split_at(count);

        let found = before.last().map(|entry| entry.id);
        (found.unwrap_or_else(|| self.first_previous()) == id).then_some(after)
    }

    /// Returns all entries after `id`, or `None` if one of them may be lost. Damage loses nothing
    /// if it is only in earlier entries.
    pub fn all_after(&self, id: EntryId) -> Option<Vec<Entry>> {
        match self.verdict {
            Verdict::CleanEnd | Verdict::Torn => self.intact_after(id).map(<[Entry]>::to_vec),
            Verdict::Corrupt => {
                entries_between(self.remains.remnants.clone(), id, self.remains.end?)
            }
        }
    }
}

/// The contents of a WAL directory and their classification, before recovery changes anything.
pub(crate) struct Found {
    pub names: Vec<String>,
    pub dir_exists: bool,
    pub slots: twin::Found<HardState>,
    pub slots_found: SlotsFound,
    pub slots_row: &'static SlotsRow,
    /// The synced position as stored in the two watermark files, outside the segments.
    pub watermark_files: twin::Found<Position>,
    pub survey: Survey,
    pub folded: Folded,
    pub foreign: Option<String>,
}

impl Found {
    pub(crate) fn hard_state(&self) -> Option<HardState> {
        self.slots.newest().map(|record| record.content)
    }

    /// Describes each corrupt segment, with the position and the cause of its damage.
    pub(crate) fn damage(&self, disk: &dyn Disk, dir: &str) -> Vec<String> {
        let judged = self.survey.segments.iter();
        let corrupt = judged.filter(|judged| judged.verdict() == Verdict::Corrupt);
        let descriptions = corrupt.map(|judged| {
            let file = segment::file_name(judged.scan.id);
            let path = disk.display(&format!("{dir}/{file}"));
            let label = judged.row.map_or("damaged", |row| row.label);
            match judged.scan.flaw {
                Some(Flaw::Missing) => format!("{path} is missing"),
                Some(_) | None => format!("{path}, byte {}: {label}", judged.scan.end),
            }
        });
        descriptions.collect()
    }

    /// Moves the entries out of this value, and returns them with the rest of the log's state.
    pub(crate) fn take_recovered(&mut self, disk: &dyn Disk, dir: &str) -> Recovered {
        let verdict = self.verdict();
        let is_corrupt = verdict == Verdict::Corrupt;
        let damaged_files = is_corrupt.then(|| self.damage(disk, dir));
        let remains = is_corrupt.then(|| remains::collect(&self.survey));

        let hard_state = self.hard_state().unwrap_or_default();
        let folded = &mut self.folded;
        Recovered {
            hard_state,
            base: (folded.base.clone()).filter(|base| *base != SnapshotMeta::default()),
            entries: std::mem::take(&mut folded.entries),
            commit: folded.commit,
            verdict,
            damaged_files: damaged_files.unwrap_or_default(),
            damaged: std::mem::take(&mut folded.damaged),
            salvaged: std::mem::take(&mut folded.salvaged),
            remains: remains.unwrap_or_default(),
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.folded.needs_resume || !self.folded.damaged.is_empty() {
            return Verdict::Corrupt;
        }
        self.survey
            .segments
            .last()
            .map_or(Verdict::CleanEnd, super::survey::Judged::verdict)
    }
}

/// Reads and classifies the log in `dir`. With [`OpenMode::ReadOnly`], it does not even sync cached
/// data, so that a directory in use can be inspected. Damage is reported in the result, not as an
/// error. With `was_member`, a missing log counts as lost instead of new.
pub(crate) fn load(
    disk: &dyn Disk,
    dir: &str,
    log_id: [u8; 16],
    was_member: bool,
    mode: OpenMode,
) -> Result<Found, Error> {
    let shown = || disk.display(dir);
    let dir_exists = disk.exists(dir).context("look for", shown)?;
    let names = if dir_exists {
        disk.list(dir).context("list", shown)?
    } else {
        Vec::new()
    };

    let slots = twin::Found::read(disk, &format!("{dir}/{VOTE_FILE}"), Some(log_id), mode)?;
    let slots_found = classify_vote_copies(&slots);
    mark!("vote: one copy is bad", slots_found == SlotsFound::OneBad);
    mark!(
        "vote: the copies differ",
        slots_found == SlotsFound::Different
    );
    let hard_state = slots
        .newest()
        .map(|record: &twin::Record<HardState>| record.content);

    let mut scans = Vec::new();
    let mut bytes = Vec::new();
    for id in names
        .iter()
        .filter_map(|name| segment::parse_file_name(name))
    {
        read_segment(
            disk,
            &format!("{dir}/{}", segment::file_name(id)),
            mode,
            &mut bytes,
        )?;
        scans.push(scan::scan(&bytes, id, &log_id));
    }
    let foreign = scans
        .iter()
        .find(|scan| scan.is_foreign)
        .map(|scan| format!("{dir}/{}", segment::file_name(scan.id)));
    let log_exists = !scans.is_empty();

    let watermark_files =
        twin::Found::read(disk, &format!("{dir}/{WATERMARK_FILE}"), Some(log_id), mode)?;
    let stored_watermark = watermark_files.newest().map(|record| record.content);
    // A member that ever saved a term or a vote must have had a log.
    let has_saved_term = hard_state.is_some_and(|newest| newest != HardState::default());
    let log_expected = !slots.is_missing() && (was_member || has_saved_term);

    let survey = survey(scans, stored_watermark, log_expected);
    let folded = fold(&survey);

    // The vote file is judged last, because its term is compared with those of the entries.
    let term = hard_state.unwrap_or_default().term;
    let slots_row = judge_slots(&SlotsEvidence {
        found: slots_found,
        log_exists,
        was_member,
        log_is_newer: folded.term > term,
    });

    Ok(Found {
        names,
        dir_exists,
        slots,
        slots_found,
        slots_row,
        watermark_files,
        survey,
        folded,
        foreign,
    })
}

fn classify_vote_copies(found: &twin::Found<HardState>) -> SlotsFound {
    match &found.0 {
        _ if found.is_missing() => SlotsFound::Missing,
        _ if found.is_whole() => SlotsFound::Equal,
        [Ok(_), Ok(_)] => SlotsFound::Different,
        [Err(_), Err(_)] => SlotsFound::BothBad,
        _ => SlotsFound::OneBad,
    }
}

/// Reads an entire segment from the device, not from the page cache (W6). First syncs any unsynced
/// writes of an earlier process, because recovered data is treated as durable.
fn read_segment(
    disk: &dyn Disk,
    path: &str,
    mode: OpenMode,
    bytes: &mut Vec<u8>,
) -> Result<(), Error> {
    let shown = || disk.display(path);
    let file = disk.open(path, mode).context("open", shown)?;
    if mode == OpenMode::Existing {
        file.sync().context("sync", shown)?;
        file.drop_cache(0, 0).context("read", shown)?;
    }

    let length = file.len().context("read", shown)?.min(u64::from(u32::MAX));
    bytes.clear();
    resize_zeroed(bytes, usize::try_from(length).unwrap_or(usize::MAX));
    let unreadable = read_around(&*file, bytes, 0);
    mark!("log: a block is unreadable", !unreadable.is_empty());
    Ok(())
}

/// A log that was read and classified, but not changed. The caller can act on the verdict before
/// [`Examined::recover`] writes anything.
pub struct Examined {
    disk: Arc<dyn Disk>,
    dir: String,
    options: WalOptions,
    found: Found,
    recovered: Recovered,
}

/// Implements [`Wal::examine`].
pub(super) fn examine(
    disk: Arc<dyn Disk>,
    dir: &str,
    mut options: WalOptions,
) -> Result<Examined, Error> {
    assert!(
        options.segment_bytes >= super::SEGMENT_BYTES_MIN,
        "segments hold at least one block"
    );

    let space = disk.space().context("inspect", || disk.display(""))?;
    let bytes_max = u32::try_from(segment_bytes_max(space.total_bytes)).unwrap_or(u32::MAX);
    options.segment_bytes = options.segment_bytes.min(bytes_max);

    let mode = OpenMode::Existing;
    let mut found =
        load(&*disk, dir, options.log_id, options.was_member, mode).map_err(misplaced)?;
    check_usable(&*disk, dir, &options, &found)?;

    let recovered = found.take_recovered(&*disk, dir);
    Ok(Examined {
        disk,
        dir: dir.to_owned(),
        options,
        found,
        recovered,
    })
}

impl Examined {
    /// Returns the state that was found. It is durable only after [`Examined::recover`].
    pub const fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// Acts on the verdict: creates a new log, truncates a torn end, or resumes after damage. All
    /// recovered state is durable on return.
    ///
    /// # Errors
    /// [`Error::NoSpace`] if there is no space for the first segment. Device errors are fatal.
    pub fn recover(self) -> Result<(Wal, Recovered), Error> {
        let Self {
            disk,
            dir,
            options,
            found,
            recovered,
        } = self;

        if !found.dir_exists {
            disk.create_dir(&dir)
                .context("create", || disk.display(&dir))?;
            let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
            disk.sync_dir(parent)
                .context("sync", || disk.display(parent))?;
        }

        // The vote file must be durable before any segment, or a start would count it as lost.
        let name = format!("{dir}/{VOTE_FILE}");
        let mut slots = Twin::adopt(Arc::clone(&disk), &name, &found.slots).unwrap_or_else(|| {
            // Recovery accepts a missing vote file only for a new log, so start from term 0.
            Twin::new(
                Arc::clone(&disk),
                &name,
                options.log_id,
                HardState::default(),
            )
        });
        slots.repair()?;

        let name = format!("{dir}/{WATERMARK_FILE}");
        let watermark = Claim::open(&*disk, &name, options.log_id, &found.watermark_files)?;

        // From here on we rely on directory entries that an earlier process may not have synced.
        disk.sync_dir(&dir).context("sync", || disk.display(&dir))?;
        let mut wal = continue_log(&disk, &dir, options, &found, &recovered, slots, watermark)?;

        // Later damage to what this start has found must not pass for a torn end. This also reveals
        // the loss of a segment that begins a repair, because no seal names such a segment.
        wal.watermark.write_durably(&wal.context.synced)?;
        Ok((wal, recovered))
    }
}

/// Rejects a log that belongs to another directory, has lost its term and vote, or is newer than
/// the identity file.
fn check_usable(
    disk: &dyn Disk,
    dir: &str,
    options: &WalOptions,
    found: &Found,
) -> Result<(), Error> {
    if let Some(path) = &found.foreign {
        return Err(Error::Foreign {
            path: disk.display(path),
            found: "is a log segment of another data directory".to_owned(),
            remedy: "Restore this directory's own log, or join as a new member with an empty \
                     directory.",
        });
    }

    let lost = |why| {
        Err(Error::LostPromise {
            path: disk.display(dir),
            why,
        })
    };
    if found.slots_row.verdict == SlotsVerdict::Refuse {
        mark!("vote: lost");
        return lost(found.slots_row.label.to_owned());
    }

    let written = found.survey.incarnation;
    let now = options.incarnation;
    if written >= now {
        return lost(format!(
            "the log was written by incarnation {written} of this directory, but this start would \
             be incarnation {now}: the identity file was rolled back"
        ));
    }
    Ok(())
}

/// Recycles the files that are not part of the log, and opens the log for appending. Writing
/// continues in the last segment, or in a new one if the log is new or ends in damage.
fn continue_log(
    disk: &Arc<dyn Disk>,
    dir: &str,
    options: WalOptions,
    found: &Found,
    recovered: &Recovered,
    slots: Twin<HardState>,
    watermark: Claim<Position>,
) -> Result<Wal, Error> {
    let survey = &found.survey;
    let next_id = survey.next_id.max(1);
    let mut files = Files::new(
        Arc::clone(disk),
        dir,
        &found.names,
        next_id,
        options.segment_bytes,
    )?;

    for id in survey.leftovers.iter().chain(&survey.void) {
        files.recycle(*id)?;
    }
    if survey.void.is_some() {
        // Make the unused last segment's removal durable, because its number and file may be
        // reused. If its old name survived a power loss, a torn header would look like damage.
        disk.sync_dir(dir).context("sync", || disk.display(dir))?;
    }

    let mut shape = LogShape::new(recovered.base.clone().unwrap_or_default());
    for entry in &recovered.entries {
        shape.push(entry);
    }

    let (begun, offset) = match survey.segments.last() {
        Some(last) if !found.folded.needs_resume => reopen(&**disk, dir, last)?,
        _ => create_segment(&mut files, &options, found, &shape)?,
    };
    let files::NewSegment {
        file,
        path,
        header,
        chain,
    } = begun;
    let end = Position {
        segment: header.id,
        offset,
    };

    let mut segments: VecDeque<SegmentState> = found.folded.segments.iter().copied().collect();
    if segments.back().is_none_or(|last| last.id != header.id) {
        segments.push_back(SegmentState::new(&header));
    }

    Ok(Wal {
        written_bytes: 0,
        files,
        slots,
        watermark,
        file,
        path,
        capacity: header.capacity,
        context: RecordContext {
            seed: seed_for(&options, header.id),
            incarnation: options.incarnation,
            // `load` has synced every existing segment, and a new one is created durably.
            synced: end,
        },
        chain,
        end,
        buf: Vec::new(),
        data_end: end,
        // No record states yet that the recovered data is synced. `note_idle` writes one.
        marked: Position::default(),
        syncs_since_watermark: 0,
        segments,
        pending_release: None,
        kept_above: LogIndex(u64::MAX),
        bookmarks: VecDeque::new(),
        shape,
        commit: recovered.commit,
        commit_written: recovered.commit,
        repairing: recovered.verdict == Verdict::Corrupt,
        extent: Arc::default(),
        stopped: None,
        options,
    })
}

/// Creates the first segment of a new log, or a segment that resumes a log after damage. Returns it
/// with the offset for its first record.
fn create_segment(
    files: &mut Files,
    options: &WalOptions,
    found: &Found,
    shape: &LogShape,
) -> Result<(files::NewSegment, u32), Error> {
    let damaged = !found.survey.segments.is_empty();
    mark!("log: resumes behind damage", damaged);

    let id = files.next_id();
    let header = SegmentHeader {
        log_id: options.log_id,
        id,
        // `Files::begin` sets this to the length of the file that it uses.
        capacity: 0,
        incarnation: options.incarnation,
        start: if damaged {
            Start::Resume
        } else {
            Start::Continues
        },
        whole: !damaged,
        previous: 0,
        oldest: found
            .folded
            .segments
            .first()
            .map_or(id, |segment| segment.id),
        synced: if damaged {
            remains::watermark_for_repair(&found.survey)
        } else {
            found.survey.watermark
        },
        base: shape.meta(),
    };
    let offset = header.bytes() as u32;

    // Allocate first, so that a full disk fails this start with `NoSpace`, and not as a bad device.
    let at_least = segment_bytes_for(0, header.bytes());
    files.provide(&[options.segment_bytes.max(at_least)])?;
    Ok((files.begin(options, at_least, header)?, offset))
}

/// Opens the last segment for appending. A torn end is zeroed and synced before the new incarnation
/// writes anything there (W4). Returns the segment with the offset for its next record.
fn reopen(
    disk: &dyn Disk,
    dir: &str,
    last: &super::survey::Judged,
) -> Result<(files::NewSegment, u32), Error> {
    const PIECE_BYTES: usize = 64 * 1024;

    let path = format!("{dir}/{}", segment::file_name(last.scan.id));
    let shown = || disk.display(&path);
    let file = disk
        .open(&path, OpenMode::Existing)
        .context("open", shown)?;

    if last.scan.tail_is_dirty {
        mark!("log: a torn end is cut off");
        let zeros = vec![0; PIECE_BYTES];
        let mut at = u64::from(last.scan.end);
        while at < last.scan.file_bytes {
            let count = (last.scan.file_bytes - at).min(PIECE_BYTES as u64);
            file.write_all_at(&zeros[..count as usize], at)
                .context("write", shown)?;
            at += count;
        }
        file.sync().context("sync", shown)?;
    }

    let header = last
        .scan
        .header
        .clone()
        .expect("a segment without a header is not continued");
    let begun = files::NewSegment {
        file,
        path: disk.display(&path),
        header,
        chain: last.scan.chain,
    };
    Ok((begun, last.scan.end))
}
