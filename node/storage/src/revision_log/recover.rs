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

use super::batches::{Batch, examine_tail, visit_tail};
use super::damage::Damage;
use super::flush::{self, Flush};
use super::manifest::{self, Listed, Manifest};
use super::record::{AppliedMark, Location, Recovered};
use super::scan::Opened;
use super::seal;
use super::segment::{self, HEADER_BYTES, Segment};
use super::shared::{Progress, Rows, Shared, View, note_row};
use super::survey::Survey;
use super::tail::Tail;
use super::watermark::{self, Durable};
use super::{Options, RevisionLog, snapshot, verify};
use crate::error::Error;
use crate::space::segment_bytes_max;
use crate::twin;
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
    fn visit(
        &mut self,
        record: Recovered<'_>,
        location: Location,
        visit: &mut dyn FnMut(Recovered<'_>),
    ) {
        match record {
            Recovered::Meta { kind, key, bytes } => {
                self.dead.extend(note_row(
                    &mut self.rows,
                    kind,
                    key,
                    location,
                    bytes.is_empty(),
                ));
            }
            Recovered::Compaction { revision, .. } => self.compacted = self.compacted.max(revision),
            Recovered::Put { mod_rev, .. }
            | Recovered::Delete { mod_rev, .. }
            | Recovered::DeleteRange { mod_rev, .. } => {
                self.revision = self.revision.max(mod_rev.main);
            }
        }
        visit(record);
    }

    fn add(&mut self, segment: Segment) {
        self.segments.insert(segment.id, Arc::new(segment));
    }
}

/// A log that was read and checked, but not changed. [`Examined::open`] recovers it.
pub struct Examined {
    disk: Arc<dyn Disk>,
    dir: String,
    options: Options,
    /// The manifest, or `None` if the log has not been created yet.
    manifest: Option<Manifest>,
    watermark: twin::Found<Durable>,
    gathered: Gathered,
    /// The end of the last complete batch in the active segment.
    end: u64,
    found: super::Opened,
}

/// Reads and checks the log without changing it, and reports every record to `visit`.
pub(super) fn examine(
    disk: Arc<dyn Disk>,
    dir: &str,
    options: Options,
    mode: OpenMode,
    visit: &mut dyn FnMut(Recovered<'_>),
) -> Result<Examined, Error> {
    let exists = disk.exists(dir).map_err(Error::read(dir))?;
    let manifest = match exists {
        true => read_manifest(&*disk, dir)?,
        false => None,
    };

    let mut log = Examined {
        watermark: watermark::read(&*disk, dir, mode)?,
        disk,
        dir: dir.to_owned(),
        options,
        manifest: None,
        gathered: Gathered::default(),
        end: HEADER_BYTES,
        found: super::Opened::default(),
    };

    if let Some(manifest) = &manifest {
        log.read_sealed_segments(manifest, visit)?;
        log.read_active_segment(manifest, mode, visit)?;
    }
    Ok(Examined { manifest, ..log })
}

impl Examined {
    /// Returns the state that the log has once it is open.
    pub const fn found(&self) -> &super::Opened {
        &self.found
    }

    /// Reports the records of all sealed segments, and notes the damage that can be repaired.
    fn read_sealed_segments(
        &mut self,
        manifest: &Manifest,
        visit: &mut dyn FnMut(Recovered<'_>),
    ) -> Result<(), Error> {
        let dir = &self.dir;
        let gathered = &mut self.gathered;
        for listed in manifest.sealed() {
            let mut visit = |record: Recovered<'_>, at| gathered.visit(record, at, visit);
            let repairs = self.options.repairs;
            let (mark, damage) = read_sealed(&*self.disk, dir, listed, repairs, &mut visit)?;
            if let Some(error) = damage {
                gathered.damage.note(listed.id, &error);
            }

            // A segment without a mark ends with the same applied state as the one before it.
            gathered.mark = mark.or(gathered.mark);
            let segment = Segment::new(dir, listed.id, listed.nonce, listed.len);
            gathered.add(segment.ending_with(gathered.mark));
        }

        let applied = gathered.mark.unwrap_or_default().applied;
        gathered.sealed = (applied.index, gathered.compacted);
        Ok(())
    }

    /// Reports the records of the last segment's complete batches, and finds where they end.
    fn read_active_segment(
        &mut self,
        manifest: &Manifest,
        mode: OpenMode,
        visit: &mut dyn FnMut(Recovered<'_>),
    ) -> Result<(), Error> {
        let listed = manifest.active();
        let path = segment::path(&self.dir, listed.id);
        let file = open_listed(&*self.disk, &path, listed, mode)?;

        // Sync any data that a killed process left in the page cache, and fail if that fails. Then
        // read from the device, not from the cache (W6).
        if mode == OpenMode::Existing {
            file.sync_all().map_err(Error::write("sync", &path))?;
            file.drop_cache(0, 0).map_err(Error::read(&path))?;
        }

        let len = file.len().map_err(Error::read(&path))?;
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let tail = examine_tail(&opened, len, Durable::proved(&self.watermark, listed.nonce))?;

        // Report the records in a second pass, when it is known which batches are complete.
        let gathered = &mut self.gathered;
        visit_tail(&opened, tail.end, &mut |record, at| {
            gathered.visit(record, at, visit)
        })?;

        let installed = manifest.installed.clone();
        let mark = tail
            .mark
            .or(gathered.mark)
            .or(installed.as_ref().map(|it| it.mark));
        self.found = super::Opened {
            mark: mark.unwrap_or_default(),
            installed,
        };
        self.end = tail.end;

        // Unless the WAL can replay every later entry, the rest was synced and may be the only
        // copy.
        if len != tail.end && self.found.mark.applied.index < self.options.synced_min {
            let what = "a batch that is no longer in the WAL is invalid";
            return Err(opened.corrupt(tail.end, what));
        }
        Ok(())
    }

    /// Creates the log if it is new, and removes a torn end and leftover files. The log must have
    /// been examined with [`OpenMode::Existing`].
    ///
    /// # Errors
    /// If the device fails, or has no space for a new log.
    pub fn open(mut self) -> Result<(RevisionLog, super::Opened), Error> {
        let disk = &*self.disk;
        let dir = self.dir.as_str();

        // Limit the size of new segments on a small disk.
        let space = disk.space().map_err(Error::read(dir))?;
        let bytes_max = segment_bytes_max(space.total_bytes);
        self.options.segment_bytes = self.options.segment_bytes.min(bytes_max);

        disk.create_dir(dir).map_err(Error::write("create", dir))?;
        let parent = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
        disk.sync_dir(parent)
            .map_err(Error::write("sync", parent))?;

        // A killed process may have renamed the manifest without syncing the directory. Make the
        // rename durable, because files that this manifest does not list are removed below.
        disk.sync_dir(dir).map_err(Error::write("sync", dir))?;

        let manifest = match self.manifest {
            Some(manifest) => manifest,
            None => create(disk, dir, &self.options)?,
        };

        // This only opens or creates the watermark's files. `examine` has used their content.
        let watermark = watermark::open(disk, dir, &self.watermark)?;
        let Listed { id, nonce, .. } = *manifest.active();
        let file = truncate_active(disk, &segment::path(dir, id), self.end)?;
        let mark = self.found.mark;
        manifest::remove_orphans(disk, dir, &manifest.segments)?;
        snapshot::remove_left_overs(disk, dir, mark)?;

        let mut gathered = self.gathered;
        gathered.add(Segment::new(dir, id, nonce, self.end));
        let flush = Flush {
            file,
            id,
            nonce,
            written: self.end,
            watermark,
            has_warned: false,
        };
        let log = assemble(
            self.disk,
            dir,
            self.options,
            manifest,
            flush,
            gathered,
            mark,
        );
        Ok((log, self.found))
    }
}

/// Builds the open log from the recovered state, and starts its flusher thread if it has one.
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

    // Count superseded metadata records and row tombstones as obsolete, as an append does.
    let tombstones = rows
        .values()
        .filter(|row| row.is_deleted)
        .map(|row| row.newest);
    for location in dead.into_iter().chain(tombstones) {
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

/// Returns the manifest, or `None` if the directory has no records.
fn read_manifest(disk: &dyn Disk, dir: &str) -> Result<Option<Manifest>, Error> {
    if let Some(manifest) = Manifest::read(disk, dir)? {
        return Ok(Some(manifest));
    }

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
    Ok(None)
}

/// Creates the log in a directory without records. It is safe to repeat after a crash.
fn create(disk: &dyn Disk, dir: &str, options: &Options) -> Result<Manifest, Error> {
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

    // Reading the footer can fail partway. Remember the last record, so that none is reported
    // twice.
    let mut last_visited = None;
    let read = open_listed(disk, &path, listed, OpenMode::ReadOnly).and_then(|file| {
        let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
        let trailer = verify::outline(&opened, listed)?;
        seal::visit_index(&opened, &trailer, &mut |record, at| {
            last_visited = Some(at);
            visit(record, at);
        })?;
        Ok(trailer.last_mark)
    });
    let error = match read {
        Err(error) if repairs && error.is_damage() => error,
        read => return Ok((read?, None)),
    };

    // The segment is damaged, so combine the intact parts of its records and of its footer.
    let Ok(file) = disk.open(&path, OpenMode::ReadOnly) else {
        return Err(error);
    };
    let opened = Opened::new(file.as_ref(), &path, listed.id, listed.nonce);
    let survey = Survey::of_damaged(&opened, listed)?;
    mark!("history: a footer is rebuilt from the records");

    let mut offset = HEADER_BYTES;
    while offset < survey.data_end {
        offset = survey.walk(&opened, offset, u64::MAX, &mut |header, body, at| {
            if header.kind.is_record() && Some(at) > last_visited {
                visit(seal::recovered(header, body, at)?, at);
            }
            Some(())
        })?;
    }

    // A read error may be transient. The scrubber finds one that is not.
    Ok((survey.last_mark, Some(error).filter(Error::is_corrupt)))
}

/// Opens the last segment for appending, and removes a torn end or a footer after `end`.
fn truncate_active(disk: &dyn Disk, path: &str, end: u64) -> Result<Box<dyn File>, Error> {
    let file = disk
        .open(path, OpenMode::Existing)
        .map_err(Error::read(path))?;

    if file.len().map_err(Error::read(path))? != end {
        mark!("history: a torn end is cut off");
        file.set_len(end).map_err(Error::write("cut", path))?;
        file.sync_all().map_err(Error::write("sync", path))?;
    }
    Ok(file)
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
