//! Uploads a snapshot, as the base of a timeline or to be kept.
//!
//! A snapshot keeps its segments on the member's disk. The upload therefore gives up when the
//! bucket keeps failing or the disk gets full. It is throttled while clients are writing.

use super::Shared;
use crate::archive::Archive;
use crate::catalog::Timeline;
use crate::error::Error;
use crate::names::{Base, KEPT, Point, TimelineName};
use crate::prune;
use quorate_base::env::threads::sleep;
use quorate_kv::{Archive as SnapshotFile, CLOCK_TOLERANCE_MS};
use quorate_raft::mark;
use std::time::Duration;

const PUT_ATTEMPTS: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often to check whether the uploaded logs have reached a new base snapshot. The pause doubles
/// each time, to about a minute in total.
const LOG_WAITS: u32 = 10;
const LOG_PAUSE: Duration = Duration::from_millis(60);

/// Called with the bytes uploaded so far, and their total.
pub(super) type Progress<'a> = &'a dyn Fn(u64, u64);

/// Uploads a base snapshot for `timeline`. The upload continues if the member loses leadership.
/// It fails with `Interrupted` if the cluster has moved to another timeline. A failure leaves the
/// uploaded parts in the archive.
pub(super) fn upload_base(
    shared: &Shared,
    archive: &Archive,
    timeline: TimelineName,
) -> Result<Base, Error> {
    let folder = timeline.to_string();
    let (base, parts) = upload_parts(shared, archive, &folder, &|_, _| {})?;

    // Wait until the uploaded logs reach the base's position and time. Otherwise the archive would
    // appear to have a gap, or would offer a restore time whose last writes are missing.
    for waits in 0..LOG_WAITS {
        shared.signal(|signals| signals.is_hurried = true);
        sleep(LOG_PAUSE * (1 << waits));
        shared.check_running()?;

        if shared
            .record()
            .timeline
            .is_some_and(|recorded| recorded != timeline)
        {
            return Err(Error::Interrupted);
        }

        let logs = Timeline::list_logs(archive, timeline, base.at.position)?;
        if logs.iter().any(|log| log.to.unix_ms + 1 >= base.at.unix_ms) {
            put_marker(shared, archive, &folder, &base, parts)?;
            return Ok(base);
        }
        mark!("backup: a base waits for the logs");
    }

    let why = "the timeline's logs did not reach the new base, so the base was discarded";
    Err(Error::Member(why.to_owned()))
}

/// Uploads a snapshot that retention never deletes.
pub(super) fn upload_kept(
    shared: &Shared,
    name: &str,
    progress: Progress<'_>,
) -> Result<Base, Error> {
    // A new cluster cannot open the archive until its voters have agreed on the settings.
    let began_ms = shared.now_ms();
    while shared.expects_settings(began_ms) {
        shared.check_running()?;
        sleep(LOG_PAUSE);
    }

    let archive = shared.open()?;
    let folder = format!("{KEPT}/{name}");
    if !archive
        .list(&format!("{folder}/base"), None, None)?
        .is_empty()
    {
        return Err(Error::Target(format!(
            "{} already exists. Choose another name, or delete it with `quorate backup prune`",
            archive.url_of(&folder)
        )));
    }

    let (base, parts) = upload_parts(shared, &archive, &folder, progress)?;
    put_marker(shared, &archive, &folder, &base, parts)?;
    Ok(base)
}

/// Deletes the objects that are older than the retention period plus the clock skew. Does nothing
/// without a retention period, or while the cluster's time is uncertain.
pub(super) fn expire(shared: &Shared, archive: &Archive, timeline: TimelineName, base: &Base) {
    let time = shared.handle.time();
    let retention_ms = shared.gate.retention_ms(&shared.record());
    let Some(retention_ms) = retention_ms.filter(|_| time.is_settled) else {
        return;
    };

    let retention_ms = retention_ms.saturating_add(time.skew_ms.unsigned_abs());
    let result = prune::expire(archive, timeline, base, retention_ms, &mut |_, _| {
        shared.check_running()
    });

    match &result {
        Ok(0) | Err(Error::Interrupted) => {}
        Ok(objects) => tracing::info!(objects, "deleted expired objects from the archive"),
        Err(error) => {
            shared.metrics.backup.prune_failures.inc();
            tracing::warn!(%error, "failed to delete expired objects from the archive");
        }
    }
    shared.state.lock().prune_problem = result.err().map(|error| error.to_string());
}

/// Takes a snapshot and uploads it in parts. Returns its description and the number of parts. The
/// snapshot does not count as complete until the caller writes its marker.
fn upload_parts(
    shared: &Shared,
    archive: &Archive,
    folder: &str,
    progress: Progress<'_>,
) -> Result<(Base, u32), Error> {
    let (mut file, base) = take_snapshot(shared, archive)?;
    let mut parts = 0;
    let mut part = Vec::new();
    loop {
        let began_ns = shared.clock.monotonic_ns();
        part.clear();
        while part.len() < shared.tuning.part_bytes
            && let Some(piece) = file.next_piece()?
        {
            part.extend_from_slice(&piece);
        }

        // After the last part, store the count, so that a listing reveals a missing part.
        if part.is_empty() {
            let name = base.count(folder, parts);
            put(
                shared,
                archive,
                &name,
                &archive.seal(&name, &[], &shared.rng),
            )?;
            return Ok((base, parts));
        }

        // The pause below depends on the time to read and seal the part, not on the upload.
        let name = base.part(folder, parts);
        let sealed = archive.seal(&name, &part, &shared.rng);
        let took = Duration::from_nanos(shared.clock.monotonic_ns() - began_ns);
        put(shared, archive, &name, &sealed)?;
        parts += 1;
        progress(base.bytes - file.remaining_bytes(), base.bytes);

        // The snapshot keeps its segments on the disk, so give up before the disk is full.
        let volume = shared.handle.volume();
        if file.remaining_bytes() > 0 && volume.space().free_bytes < 2 * volume.reserve_bytes() {
            let why = "the member's disk is nearly full, so the snapshot was discarded. Enlarge it";
            return Err(Error::Member(why.to_owned()));
        }
        sleep(shared.handle.rest_after(took, part.len() as u64));
    }
}

/// Takes a snapshot of all applied entries, and returns it with its description as a base.
fn take_snapshot(shared: &Shared, archive: &Archive) -> Result<(SnapshotFile, Base), Error> {
    let reader = shared.trusted_reader()?;
    let backup = reader.backup();
    shared.await_durable(&reader.log())?;
    let file = backup.take()?;

    // No change in a base may be later than its time, but a timestamp far in the future is ignored.
    let now_ms = shared.unix_ms();
    let changed_ms = Some(reader.last_change_ms())
        .filter(|changed_ms| *changed_ms <= now_ms + CLOCK_TOLERANCE_MS);
    let base = Base {
        at: Point {
            position: file.snapshot().mark().into(),
            revision: file.snapshot().revision().max(1),
            unix_ms: now_ms.max(changed_ms.unwrap_or(0)),
        },
        bytes: file.remaining_bytes(),
        key: archive.keys.writing_id(),
        id: shared.rng.lock().next_u64(),
    };
    Ok((file, base))
}

/// Writes the marker object that completes a base. It holds the part count and the Quorate version.
fn put_marker(
    shared: &Shared,
    archive: &Archive,
    folder: &str,
    base: &Base,
    parts: u32,
) -> Result<(), Error> {
    let name = base.name(folder);
    let content = [&parts.to_le_bytes(), env!("CARGO_PKG_VERSION").as_bytes()].concat();
    put(
        shared,
        archive,
        &name,
        &archive.seal(&name, &content, &shared.rng),
    )
}

/// Uploads one object, with retries. Fails if the cluster's URL or key has changed.
fn put(shared: &Shared, archive: &Archive, name: &str, sealed: &bytes::Bytes) -> Result<(), Error> {
    let mut attempts = 1;
    loop {
        shared.check_running()?;
        shared.gate.check(&shared.known_record()?, archive)?;
        match archive.put(name, sealed.clone()) {
            // A write-once bucket rejects the retry of a request whose response was lost.
            Err(_) if attempts > 1 && archive.has(name) => return Ok(()),
            Err(_) if attempts < PUT_ATTEMPTS => attempts += 1,
            result => return result,
        }
        sleep(RETRY_PAUSE);
    }
}
