//! Opens the revision log and recovers it to the last complete mark.
//!
//! | Found | Proof that it was durable | Decision |
//! |---|---|---|
//! | Valid records after the last mark | Any | Incomplete batch: truncate after the mark |
//! | An invalid frame in the last segment | None past the frame | Torn: truncate after the mark |
//! | An invalid frame in the last segment | A later mark, a footer or the watermark | Corrupt |
//! | An invalid frame in the last segment | [`Options::synced_min`] | Corrupt |
//! | The last segment is too short | The watermark | Corrupt |
//! | The last segment has a footer | - | Interrupted roll: remove the footer and continue |
//! | The footer of an earlier segment is damaged | The manifest | Use its records (`survey.rs`) |
//! | An earlier segment is missing, or lacks a record | The manifest | Corrupt |
//! | An unlisted segment | - | Left by an incomplete change: remove it |
//!
//! A frame in a block that the device cannot read is an invalid frame.
//!
//! Truncation loses no data. The WAL is released only up to the entry synced here, and is replayed
//! from the mark. Every step can be repeated after a crash (N10, F9).
//!
//! This module must not know what a record means.

use super::damage::Damage;
use super::flush::{self, Flush};
use super::frame::{self, Kind, Mark};
use super::manifest::{self, Listed, Manifest};
use super::record::{AppliedMark, Location, Recovered};
use super::scan::{Opened, Scanner, Step};
use super::seal;
use super::segment::{self, HEADER_BYTES, Segment};
use super::shared::{Progress, Rows, Shared, View, note_row};
use super::survey::Survey;
use super::tail::Tail;
use super::watermark::{self, Durable};
use super::{Options, RevisionLog, snapshot, verify};
use crate::error::Error;
use crate::space::segment_bytes_max;
use quorate_base::checksum::crc32c_append;
use quorate_base::env::locks::{Condvar, Mutex, RwLock};
use quorate_base::env::threads::spawn;
use quorate_base::env::{Disk, File, OpenMode};
use quorate_raft::{LogIndex, mark};
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// The log's internal state, such as its metadata rows, as rebuilt from the records at startup.
#[derive(Default)]
struct Gathered {
    rows: Rows,
    /// The locations of metadata records that newer ones have superseded.
    dead: Vec<Location>,
    compacted: u64,
    revision: u64,
    mark: Option<AppliedMark>,
    segments: BTreeMap<u32, Arc<Segment>>,
    damage: Damage,
    /// The last entry and the last compaction in the sealed segments.
    sealed: (LogIndex, u64),
}

impl Gathered {
    fn visit(&mut self, found: Recovered<'_>, at: Location, visit: &mut dyn FnMut(Recovered<'_>)) {
        match found {
            Recovered::Meta { kind, key, bytes } => {
                self.dead
                    .extend(note_row(&mut self.rows, kind, key, at, bytes.is_empty()));
            }
            Recovered::Compaction { revision, .. } => self.compacted = self.compacted.max(revision),
            Recovered::Put { mod_rev, .. }
            | Recovered::Delete { mod_rev, .. }
            | Recovered::DeleteRange { mod_rev, .. } => {
                self.revision = self.revision.max(mod_rev.main);
            }
        }
        visit(found);
    }

    fn add(&mut self, segment: Segment) {
        self.segments.insert(segment.id, Arc::new(segment));
    }
}

pub(super) fn open(
    disk: Arc<dyn Disk>,
    dir: &str,
    mut options: Options,
    visit: &mut dyn FnMut(Recovered<'_>),
) -> Result<(RevisionLog, super::Opened), Error> {
    let space = disk.space().map_err(Error::read(dir))?;
    options.segment_bytes = options
        .segment_bytes
        .min(segment_bytes_max(space.total_bytes));
    disk.create_dir(dir).map_err(Error::write("create", dir))?;
    let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
    disk.sync_dir(parent)
        .map_err(Error::write("sync", parent))?;
    // A killed process may have renamed the manifest without syncing the directory. Make the rename
    // durable, because files that this manifest does not list are removed below.
    disk.sync_dir(dir).map_err(Error::write("sync", dir))?;
    let manifest = match Manifest::read(disk.as_ref(), dir)? {
        Some(manifest) => manifest,
        None => create(disk.as_ref(), dir, &options)?,
    };
    let mut gathered = Gathered::default();
    for listed in manifest.sealed() {
        let mut visit = |found: Recovered<'_>, at| gathered.visit(found, at, visit);
        let (mark, damage) = read_sealed(&*disk, dir, listed, options.repairs, &mut visit)?;
        if let Some(error) = damage {
            gathered.damage.note(listed.id, &error);
        }
        gathered.mark = mark.or(gathered.mark);
        gathered
            .add(Segment::new(dir, listed.id, listed.nonce, listed.len).ending_with(gathered.mark));
    }
    gathered.sealed = (
        gathered.mark.unwrap_or_default().applied.index,
        gathered.compacted,
    );
    let (watermark, claim) = watermark::open(disk.as_ref(), dir)?;
    let active = *manifest.active();
    let (file, end) = open_active(disk.as_ref(), dir, active, claim, &mut gathered, visit)?;
    let mark = gathered
        .mark
        .or(manifest.installed.as_ref().map(|i| i.mark))
        .unwrap_or_default();
    let is_replayable = mark.applied.index >= options.synced_min;
    truncate_active(file.as_ref(), dir, active, end, is_replayable)?;
    // Remove leftover files only now that the log is known to be intact.
    manifest::remove_orphans(disk.as_ref(), dir, &manifest.segments)?;
    snapshot::remove_left_overs(disk.as_ref(), dir, mark)?;
    let Listed { id, nonce, .. } = active;
    gathered.add(Segment::new(dir, id, nonce, end));
    let opened = super::Opened {
        mark,
        installed: manifest.installed.clone(),
    };
    let flush = Flush {
        file,
        id,
        nonce,
        written: end,
        watermark,
        has_warned: false,
    };
    Ok((
        assemble(disk, dir, options, manifest, flush, gathered, mark),
        opened,
    ))
}

fn assemble(
    disk: Arc<dyn Disk>,
    dir: &str,
    options: Options,
    manifest: Manifest,
    flush: Flush,
    gathered: Gathered,
    mark: AppliedMark,
) -> RevisionLog {
    let Gathered {
        rows,
        dead,
        compacted,
        revision,
        segments,
        damage,
        sealed: (sealed, sealed_compaction),
        ..
    } = gathered;
    let id = flush.id;
    let end = flush.written;
    let active = Arc::clone(&segments[&id]);
    let progress = Progress {
        allowed: mark.applied.index,
        synced: mark,
        synced_compaction: compacted,
        synced_revision: revision.max(compacted),
        appended_compaction: compacted,
        active: id,
        sealed,
        sealed_compaction,
        ..Progress::default()
    };
    let view = View {
        tail: Tail::new(id, end),
        segments,
        epoch: Arc::new(()),
        retired: VecDeque::new(),
    };
    let gone = rows.values().filter(|row| row.gone).map(|row| row.newest);
    for location in dead.into_iter().chain(gone) {
        let bytes = u64::from(location.disk_bytes());
        view.segments[&location.segment()]
            .dead
            .fetch_add(bytes, Ordering::Relaxed);
    }
    let shared = Arc::new(Shared {
        disk,
        dir: dir.to_owned(),
        options,
        view: RwLock::new(view),
        progress: Mutex::new(progress),
        wake: Condvar::new(),
        flush: Mutex::new(flush),
        next_segment: AtomicU32::new(manifest.next_segment),
        manifest: Mutex::new(manifest),
        handles: super::read::Handles::default(),
        recent: super::recent::Recent::default(),
        failure: OnceLock::new(),
        damage,
        suspicion: AtomicBool::new(false),
        lacks_room: AtomicBool::new(false),
        rows: Mutex::new(rows),
        defragmenting: AtomicU32::new(0),
        wants_seal: false.into(),
        seal_request: AtomicU32::new(0),
        hold: OnceLock::new(),
    });
    RevisionLog::assemble(shared, active, end, mark, compacted)
}

/// Creates the log in an empty directory. It is safe to repeat after a crash.
fn create(disk: &dyn Disk, dir: &str, options: &Options) -> Result<Manifest, Error> {
    for name in disk.list(dir).map_err(Error::read(dir))? {
        let Some(id) = segment::number(&name) else {
            continue;
        };
        let path = format!("{dir}/{name}");
        let file = disk
            .open(&path, OpenMode::ReadOnly)
            .map_err(Error::read(&path))?;
        // A crash during creation can leave a segment but no manifest. Such a segment is empty.
        if file.len().map_err(Error::read(&path))? > HEADER_BYTES {
            let path = manifest::path(dir);
            let what = "segments exist, but the manifest is missing";
            return Err(Error::Corrupt {
                path,
                segment: id,
                offset: 0,
                what,
            });
        }
    }
    manifest::remove_orphans(disk, dir, &[])?;
    let nonce = segment::nonce(options.identity, 1);
    segment::create(disk, &segment::path(dir, 1), 1, nonce)?;
    disk.sync_dir(dir).map_err(Error::write("sync", dir))?;
    let segments = vec![Listed {
        id: 1,
        nonce,
        len: 0,
        compacted_at: 0,
    }];
    let mut manifest = Manifest {
        next_segment: 2,
        is_replayable: options.repairs,
        segments,
        ..Manifest::default()
    };
    manifest.write(disk, dir)?;
    Ok(manifest)
}

/// Opens the file of a segment in the manifest, and checks that its nonce matches the manifest's.
pub(super) fn open_listed(
    disk: &dyn Disk,
    path: &str,
    listed: &Listed,
    mode: OpenMode,
) -> Result<Box<dyn File>, Error> {
    let corrupt = |what| Error::Corrupt {
        path: path.to_owned(),
        segment: listed.id,
        offset: 0,
        what,
    };
    if !disk.exists(path).map_err(Error::read(path))? {
        mark!("history: a segment is missing");
        return Err(corrupt("the segment file is missing"));
    }
    let file = disk.open(path, mode).map_err(Error::read(path))?;
    // Compare only the nonce. The header's segment number may be from another member's log.
    let (_, nonce) = segment::read_header(file.as_ref(), path, listed.id)?;
    match nonce == listed.nonce {
        true => Ok(file),
        false => Err(corrupt("the file contains a different segment")),
    }
}

/// Reports the records of a sealed segment from its footer, and returns its last mark. With
/// `repairs`, it works around damage if it can, and returns that too.
pub(super) fn read_sealed(
    disk: &dyn Disk,
    dir: &str,
    listed: &Listed,
    repairs: bool,
    visit: &mut dyn FnMut(Recovered<'_>, Location),
) -> Result<(Option<AppliedMark>, Option<Error>), Error> {
    let path = segment::path(dir, listed.id);
    let mut visited = None;
    let read = open_listed(disk, &path, listed, OpenMode::ReadOnly).and_then(|file| {
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let trailer = verify::outline(&opened, listed)?;
        seal::visit_index(&opened, &trailer, &mut |found, at| {
            visited = Some(at);
            visit(found, at);
        })?;
        Ok(trailer.last_mark)
    });
    let error = match read {
        Err(error) if repairs && error.is_damage() => error,
        read => return Ok((read?, None)),
    };
    let Ok(file) = disk.open(&path, OpenMode::ReadOnly) else {
        return Err(error);
    };
    let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
    let survey = Survey::of_damaged(&opened, listed)?;
    mark!("history: a footer is rebuilt from the records");
    let mut offset = HEADER_BYTES;
    while offset < survey.data_end {
        offset = survey.walk(&opened, offset, u64::MAX, &mut |header, body, at| {
            if header.kind.is_record() && Some(at) > visited {
                visit(seal::recovered(header, body, at)?, at);
            }
            Some(())
        })?;
    }
    // A read error may be transient. The scrubber finds one that is not.
    Ok((survey.last_mark, Some(error).filter(Error::is_corrupt)))
}

/// Opens the last segment, and reports the records of its complete batches. Returns the file and
/// the offset at which to append. All data before that offset is durable.
fn open_active(
    disk: &dyn Disk,
    dir: &str,
    listed: Listed,
    claim: Option<Durable>,
    gathered: &mut Gathered,
    visit: &mut dyn FnMut(Recovered<'_>),
) -> Result<(Box<dyn File>, u64), Error> {
    let path = segment::path(dir, listed.id);
    let file = open_listed(disk, &path, &listed, OpenMode::Existing)?;
    // Sync any data that a killed process left in the page cache, and fail if that fails. Then read
    // from the device, not from the cache (W6).
    file.sync_all().map_err(Error::write("sync", &path))?;
    file.drop_cache(0, 0).map_err(Error::read(&path))?;
    let len = file.len().map_err(Error::read(&path))?;
    let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
    let proved = Durable::proved_of(claim, listed.nonce);
    let tail = examine_tail(&opened, len, proved)?;
    visit_tail(&opened, tail.end, &mut |found, at| {
        gathered.visit(found, at, visit)
    })?;
    gathered.mark = tail.mark.or(gathered.mark);
    Ok((file, tail.end))
}

/// Removes a torn end or a footer after `end`. Unless the WAL can replay every entry from there,
/// those bytes were synced, and may be the only copy.
fn truncate_active(
    file: &dyn File,
    dir: &str,
    listed: Listed,
    end: u64,
    is_replayable: bool,
) -> Result<(), Error> {
    let path = segment::path(dir, listed.id);
    if file.len().map_err(Error::read(&path))? == end {
        return Ok(());
    }
    if !is_replayable {
        let opened = Opened::new(file, &path, listed.id, listed.nonce);
        return Err(opened.corrupt(end, "a batch that is no longer in the WAL is invalid"));
    }
    mark!("history: a torn end is cut off");
    file.set_len(end).map_err(Error::write("cut", &path))?;
    file.sync_all().map_err(Error::write("sync", &path))
}

/// Passes an unsealed segment's records up to `end`, as found by `examine_tail`, to `visit`.
pub(super) fn visit_tail(
    segment: &Opened<'_>,
    end: u64,
    visit: &mut dyn FnMut(Recovered<'_>, Location),
) -> Result<(), Error> {
    let mut scanner = segment.scan(HEADER_BYTES, end);
    while let Some(found) = scanner.frame()? {
        if found.header.kind != Kind::Mark {
            let frame_len = u32::try_from(found.bytes.len()).expect("frames are below 4 GiB");
            let at = Location::new(segment.id, found.offset, frame_len);
            let record = seal::recovered(&found.header, found.body(), at);
            let corrupt = || segment.corrupt(found.offset, "invalid record body");
            visit(record.ok_or_else(corrupt)?, at);
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WholeTail {
    pub mark: Option<AppliedMark>,
    pub end: u64,
    pub records: u64,
    pub marks: u64,
    /// The offset of the first invalid frame, if there is one.
    pub torn_at: Option<u64>,
}

/// Finds the last complete batch of an unsealed segment. Fails if synced data is damaged. The first
/// `proved` bytes are known to be synced, and later batch markers or a footer can prove more.
pub(super) fn examine_tail(
    segment: &Opened<'_>,
    len: u64,
    mut proved: u64,
) -> Result<WholeTail, Error> {
    let mut tail = WholeTail {
        mark: None,
        end: HEADER_BYTES,
        records: 0,
        marks: 0,
        torn_at: None,
    };
    let mut batch = Batch::default();
    let mut scanner = segment.scan_unsynced(HEADER_BYTES, len);
    let bad = loop {
        match scanner.next()? {
            Step::End => break None,
            Step::Bad { what } => break Some(what),
            Step::Frame(found) => match found.header.kind {
                Kind::Index | Kind::Chunks => {
                    mark!("history: a seal was interrupted");
                    // A footer is written only after all records before it are durable.
                    proved = proved.max(found.offset);
                    break None;
                }
                Kind::Mark => {
                    let mark = frame::decode_mark(found.body());
                    let Some(mark) = mark.filter(|mark| batch.is_ended_by(mark)) else {
                        return Err(segment.corrupt(found.offset, "apply batch checksum mismatch"));
                    };
                    proved = proved.max(mark.synced);
                    tail.mark = Some(mark.said);
                    tail.end = found.offset + found.bytes.len() as u64;
                    tail.records += u64::from(batch.records);
                    tail.marks += 1;
                    batch = Batch::default();
                }
                _ => batch.add(found.header.body_crc),
            },
        }
    };
    let position = scanner.position();
    if bad.is_some() {
        tail.torn_at = Some(position);
        proved = proved.max(proof_beyond(&mut scanner)?);
    }
    // Syncs always end at a batch boundary. If the last complete batch ends before the offset known
    // to be durable, synced data is damaged or missing.
    if tail.end < proved {
        mark!("history: synced bytes are damaged");
        let what = bad.unwrap_or("previously written data is missing");
        return Err(segment.corrupt(position, what));
    }
    Ok(tail)
}

/// Scans past an invalid frame (W3), and returns the offset that later batch markers and footers
/// prove was durable. A later record proves nothing, because a disk may reorder unsynced writes.
fn proof_beyond(scanner: &mut Scanner<'_>) -> Result<u64, Error> {
    let mut proved = 0;
    while scanner.resume()? {
        while let Step::Frame(found) = scanner.next()? {
            let body = found.body();
            match found.header.kind {
                Kind::Mark => {
                    proved = frame::decode_mark(body).map_or(proved, |m| proved.max(m.synced));
                }
                Kind::Index | Kind::Chunks => {
                    proved = seal::data_end(body).map_or(proved, |end| proved.max(end));
                }
                _ => {}
            }
        }
    }
    Ok(proved)
}

/// The record count and checksum of an apply batch, computed on both writing and reading.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Batch {
    pub records: u32,
    /// The checksum over the records' body checksums.
    pub crc: u32,
}

impl Batch {
    pub fn add(&mut self, body_crc: u32) {
        self.records += 1;
        self.crc = crc32c_append(self.crc, &body_crc.to_le_bytes());
    }

    fn is_ended_by(&self, mark: &Mark) -> bool {
        self.records == mark.records && self.crc == mark.batch_crc
    }
}

impl RevisionLog {
    fn assemble(
        shared: Arc<Shared>,
        active: Arc<Segment>,
        end: u64,
        mark: AppliedMark,
        compacted: u64,
    ) -> Self {
        let flusher = shared.options.background.then(|| {
            let shared = Arc::clone(&shared);
            spawn("revision-log", move || flush::run(&shared))
                .expect("a process that cannot start its flusher cannot run")
        });
        let frame = Vec::new();
        let batch = Batch::default();
        let revision = shared.progress.lock().synced_revision;
        let rolled = shared.progress.lock().sealed;
        Self {
            shared,
            active,
            end,
            frame,
            batch,
            mark,
            rolled,
            compacted,
            revision,
            flusher,
        }
    }

    /// Allows flushing only the batches up to log index `up_to` (W10). A WAL truncation can lower
    /// this limit. The caller must lower it before ending a batch that must not be flushed.
    pub fn allow_durable(&self, up_to: LogIndex) {
        let mut progress = self.shared.progress.lock();
        progress.allowed = up_to;
        let wake = progress.idle;
        drop(progress);
        if wake {
            self.shared.wake.notify_one();
        }
    }
}
