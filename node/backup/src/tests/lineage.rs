//! Tests of the choice between timelines, and of restores from buckets that misbehave.

use super::*;
use crate::record::Record;
use crate::restore::replay::{digests, slice as replay};
use crate::{Error, branches};
use bytes::Bytes;
use quorate_base::env::locks::Mutex;
use quorate_base::env::sim::Tape;
use quorate_base::env::{Bucket, BucketError, Rng};
use quorate_storage::revision_log::{self, Revision};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Starts a timeline as its leader would, with a base and a log from revision `from` to `to`.
fn start(all: &mut Vec<Timeline>, kind: Kind, parent: Option<usize>, from: u64, to: u64) {
    let name = name(all.len() as u64 + 1, 1);
    let origin = Some(Origin {
        kind,
        parent: parent.map(|it| all[it].name),
        revision: 1,
        unix_ms: point(from).unix_ms,
    });
    let claims = catalog(all).due_claims(name, origin, point(from));
    all.push(Timeline {
        origin,
        claims,
        ..timeline(name, &[from], &[(from, from), (from, to)])
    });
}

fn first() -> Vec<Timeline> {
    let mut all = Vec::new();
    start(&mut all, Kind::Created, None, 1, 5);
    all
}

const COMPETING: &str = "competing histories";

#[test]
fn restore_is_ambiguous_if_an_unrelated_cluster_shares_the_archive() {
    let mut all = first();
    start(&mut all, Kind::Created, None, 9, 20);
    assert!(planned(&all, Target::End).contains(COMPETING));
    let claim = catalog(&all).claim(&all[1]);
    all[0].claims.push(claim);
    assert_eq!(
        planned(&all, Target::End),
        "1 [5]",
        "an administrator has chosen"
    );
    start(&mut all, Kind::Continued, Some(0), 6, 7);
    all.remove(0);
    assert_eq!(
        planned(&all, Target::End),
        "6 [7]",
        "the choice outlives its timeline"
    );
}

#[test]
fn restore_rejects_a_target_that_only_another_cluster_archived() {
    let mut all = first();
    start(&mut all, Kind::Created, None, 9, 20);
    assert_eq!(planned(&all, Target::Time(4000)), "1 [5]");
    assert!(planned(&all, Target::Time(10_000)).contains("is only in"));
    let claim = catalog(&all).claim(&all[1]);
    all[0].claims.push(claim);
    for target in [Target::Time(10_000), Target::Revision(10)] {
        assert!(planned(&all, target).contains("is only in"));
    }
}

#[test]
fn child_timeline_stops_superseding_a_parent_that_gets_new_logs() {
    let mut all = first();
    start(&mut all, Kind::Continued, Some(0), 5, 7);
    assert_eq!(catalog(&all).successor(all[0].name), all[1].name);
    all[0].logs.push(log(5, 6));
    assert_eq!(catalog(&all).successor(all[0].name), all[0].name);
}

#[test]
fn forced_recovery_marks_old_backup_timeline_ended_at_its_last_log() {
    let all = first();
    let origin = all[0].origin.map(|it| Origin {
        kind: Kind::Continued,
        parent: Some(all[0].name),
        ..it
    });
    let claimed = |epoch| catalog(&all).due_claims(name(2, epoch), origin, point(9))[0].index;
    assert_eq!([claimed(1), claimed(2)], [9, 5]);
}

#[test]
fn late_upload_by_a_fast_clock_does_not_revive_a_retimed_timeline() {
    let mut all = first();
    start(&mut all, Kind::Retimed, Some(0), 6, 8);
    let mut late = log(5, 6);
    late.to.unix_ms += 3_600_000;
    all[0].logs.push(late);
    assert_eq!(catalog(&all).head().unwrap().name, all[1].name);
    // A write that the new timeline lacks still does.
    all[0].logs.push(log(6, 7));
    assert!(catalog(&all).head().is_err());
}

#[test]
fn misnamed_log_fails_a_restore_only_if_it_follows_the_last_log() {
    let mut all = first();
    let folder = all[0].name.to_string();
    all[0]
        .misnamed
        .push(format!("{}.bak", log(1, 5).name(&folder)));
    assert_eq!(planned(&all, Target::End), "1 [5]");
    all[0]
        .misnamed
        .push(format!("{}.bak", log(5, 6).name(&folder)));
    assert!(planned(&all, Target::End).contains("its name is invalid"));
}

#[test]
fn restored_timeline_supersedes_older_ones_until_they_get_new_logs() {
    let mut all = first();
    start(&mut all, Kind::Restored, Some(0), 100, 101);
    start(&mut all, Kind::Restored, Some(0), 200, 201);
    assert_eq!(planned(&all, Target::End), "200 [201]");
    let mut heartbeat = log(5, 5);
    heartbeat.to.unix_ms += 1;
    all[0].logs.push(heartbeat);
    assert!(planned(&all, Target::End).contains(COMPETING));
    assert_eq!(catalog(&all).continuations(all[0].name).len(), 1);
}

#[test]
fn restore_fails_if_newest_backup_history_diverged_or_has_no_snapshot() {
    let mut all = first();
    start(&mut all, Kind::Diverged, Some(0), 2, 3);
    assert!(planned(&all, Target::End).contains(COMPETING));
    let mut all = first();
    start(&mut all, Kind::Continued, Some(0), 8, 9);
    assert_eq!(catalog(&all).continuations(all[0].name).len(), 2);
    all[1].bases.clear();
    assert!(planned(&all, Target::End).contains("It reaches revision 9"));
}

#[test]
fn restore_to_a_time_after_a_clock_jump_is_exact_or_rejected() {
    let mut all = first();
    let ahead = |from, to| {
        let mut log = log(from, to);
        log.to.unix_ms = 12 * HOUR_MS;
        log
    };
    all[0].logs.extend([ahead(5, 5), ahead(5, 7)]);
    assert_eq!(planned(&all, Target::Time(6000)), "1 [5, 5, 7]");
    let last_dated = catalog(&all).last_dated(&all[0], HOUR_MS);
    assert_eq!(last_dated, Some(point(5)));
    let mut expired = all[0].clone();
    expired.logs.drain(..2);
    assert_eq!(catalog(&all).last_dated(&expired, HOUR_MS), Some(point(1)));
    start(&mut all, Kind::Retimed, Some(0), 8, 9);
    assert!(planned(&all, Target::Time(6000)).contains("clock was wrong"));
    assert_eq!(planned(&all, Target::Time(4000)), "1 [5]");
    assert_eq!(planned(&all, Target::Time(8500)), "8 [9]");
}

#[test]
fn restore_rejects_a_time_made_uncertain_by_a_small_clock_correction() {
    let mut all = first();
    let mut ahead = log(5, 7);
    ahead.to.unix_ms = 30_000;
    all[0].logs.push(ahead);
    start(&mut all, Kind::Retimed, Some(0), 8, 9);
    assert!(planned(&all, Target::Time(6000)).contains("clock was wrong"));
    assert_eq!(planned(&all, Target::Time(8500)), "8 [9]");
}

#[test]
fn restore_skips_a_base_snapshot_with_a_missing_part() {
    let mut broken = timeline(name(1, 1), &[2], &[(1, 4), (4, 7)]);
    let folder = broken.name.to_string();
    let objects = [
        base(6).name(&folder),
        base(6).part(&folder, 0),
        base(6).count(&folder, 2),
    ];
    broken.broken = Timeline::of(broken.name, &objects.map(object)).broken;
    assert_eq!(broken.broken, [(base(6), base(6).part(&folder, 1))]);
    assert_eq!(planned(&[broken.clone()], Target::End), "2 [4, 7]");
    broken.logs.pop();
    assert!(planned(&[broken], Target::End).contains("000001 is missing"));
}

#[test]
fn backup_record_keeps_the_source_timeline_of_restored_data() {
    let own = Record {
        timeline: Some(name(1, 1)),
        origin: first()[0].origin,
        behind_ms: Some(5),
        ..Record::default()
    };
    assert_eq!(Record::parse(&format!("{own} later=word")), own);
    let restored = |timeline, revision| {
        crate::restore::handover(timeline, revision, quorate_kv::Raise::By(1)).backup_record
    };
    let twice = Record::parse(&format!("{own}{}{}", restored(None, 7), restored(None, 99)));
    assert_eq!(
        (twice.timeline, twice.restored, twice.behind_ms),
        (own.timeline, Some(7), None)
    );
    let other = Record::parse(&format!("{twice}{}", restored(Some(name(2, 2)), 9)));
    assert_eq!(
        (other.timeline, other.restored),
        (Some(name(2, 2)), Some(9))
    );
}

fn deletion(revision: u64, unix_ms: u64) -> revision_log::Record<'static> {
    revision_log::Record::Delete {
        key: b"k",
        mod_rev: Revision {
            main: revision,
            sub: 0,
        },
        made: unix_ms << 16,
    }
}

#[test]
fn restore_by_time_rejects_future_or_decreasing_record_timestamps() {
    let cut = |records: &[revision_log::Record<'_>]| {
        let mut log = log(10, 20);
        log.to.position.digest = *digests(&log, records).last().unwrap();
        replay(&log, records, point(10), Target::Time(15_000), true).map(|it| it.records.len())
    };
    assert_eq!(cut(&[deletion(11, 14_000), deletion(12, 16_000)]), Ok(1));
    assert!(cut(&[deletion(11, HOUR_MS), deletion(12, HOUR_MS)]).is_err());
    assert!(cut(&[deletion(11, 19_000), deletion(12, 11_000)]).is_err());
}

#[test]
fn forked_backup_history_is_rejected_until_a_branch_is_chosen() {
    let dir = tempfile::tempdir().unwrap();
    let archive = directory(&dir);
    let rng: Mutex<Box<dyn Rng>> = Mutex::new(Box::new(Tape::new(1)));
    // The main log has no records, so the only digest in it is that of its start.
    let mut main = log(1, 9);
    let mut shared = log(1, 4);
    let foreign = log(1, 5);
    main.to.position.digest = main.from.digest;
    shared.to.position.digest = main.from.digest;
    let mut timeline = timeline(name(1, 1), &[1], &[]);
    archive
        .put_empty(&main.name(&timeline.name.to_string()), &rng)
        .unwrap();
    timeline.logs = vec![shared, main];
    branches::check(&archive, &timeline, point(1), u64::MAX).unwrap();
    timeline.logs.insert(1, foreign);
    let why = branches::check(&archive, &timeline, point(1), u64::MAX)
        .unwrap_err()
        .to_string();
    let digest = format!("{:016x}", foreign.to.position.digest);
    assert!(why.contains(&format!("@{digest}")), "{why}");
    assert_eq!(timeline.branch(&digest).unwrap().logs, [foreign]);
    branches::check(&archive, &timeline, point(1), 1).unwrap();
}

/// A bucket with one file, whose first requests are throttled.
struct Throttled(AtomicU32);

impl Bucket for Throttled {
    fn get(&self, _: &str, _: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        match self.0.fetch_sub(1, Ordering::Relaxed) {
            0 => Ok("content".into()),
            _ => Err(BucketError::Failed("503 SlowDown".to_owned())),
        }
    }
    fn put(&self, _: &str, _: Bytes) -> Result<(), BucketError> {
        unreachable!("a download only reads")
    }
    fn size(&self, _: &str) -> Result<u64, BucketError> {
        unreachable!("the size is given")
    }
    fn list(&self, _: &str, _: Option<&str>, _: Option<&str>) -> Result<Vec<Object>, BucketError> {
        unreachable!("a download lists nothing")
    }
    fn children(&self) -> Result<Vec<String>, BucketError> {
        unreachable!("a download lists nothing")
    }
    fn delete(&self, _: &[String]) -> Result<(), BucketError> {
        unreachable!("a download only reads")
    }
}

#[test]
fn throttled_download_is_retried_unless_interrupted() {
    let download = |observer: crate::restore::Observer<'_>| {
        let dir = tempfile::tempdir().unwrap();
        let mut archive = Archive::new(
            "s3://b".into(),
            Arc::new(Throttled(4.into())),
            Keys::default(),
        );
        archive.on_retry = Some(|_| {});
        let disk = quorate_base::env::real::RealDisk::new(dir.path());
        crate::restore::download(&archive, 7, (&disk, "file"), observer)?;
        Ok(std::fs::read_to_string(dir.path().join("file"))?)
    };
    assert_eq!(download(&mut |_, _| Ok(())).unwrap(), "content");
    assert!(matches!(
        download(&mut |_, _| Err(Error::Interrupted)),
        Err(Error::Interrupted)
    ));
}
