//! Tests what remains of a damaged WAL, and the scrubbing of an open one.

use super::tests::{entries, id, options, persist};
use super::{Remains, Wal};
use crate::Verdict;
use crate::revision_log::Scrubbed;
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_raft::{EntryId, LogIndex, SnapshotMeta, entries_between};

const FIRST: &str = "wal/00000001.wal";

/// Returns a log in which the entries 3 and 4 of term 2 have replaced 3 to 5 of term 3.
fn truncated() -> (SimDisk, Wal) {
    let disk = SimDisk::new(1);
    let (mut wal, _) = Wal::open(disk.door(), "wal", options(1)).unwrap();
    for (term, indexes) in [(1, 1..=2), (3, 3..=5), (2, 3..=4)] {
        wal.append(&[persist(4, entries(term, indexes, 100))])
            .unwrap();
        wal.sync().unwrap();
    }
    wal.note_idle().unwrap();
    (disk, wal)
}

fn remains(disk: &SimDisk, incarnation: u64) -> Remains {
    let (_, recovered) = Wal::open(disk.door(), "wal", options(incarnation)).unwrap();
    assert_eq!(recovered.verdict, Verdict::Corrupt);
    recovered.remains
}

#[test]
fn end_of_the_log_survives_damage_to_any_record_and_later_starts() {
    let (intact, wal) = truncated();
    let expected = [entries(1, 1..=2, 100), entries(2, 3..=4, 100)].concat();
    for byte in (4090..wal.synced().offset as usize).step_by(5) {
        let disk = intact.fork(1);
        if byte % 2 == 0 {
            disk.flip(FIRST, byte, 0);
        } else {
            let mut bytes = disk.bytes(FIRST);
            bytes[byte..byte + 400].fill(0xff);
            disk.overwrite(FIRST, &bytes);
        }
        for incarnation in 2..4 {
            let Remains { end, remnants } = remains(&disk, incarnation);
            assert_eq!(end, Some(id(2, 4)), "{byte}");
            let restored = entries_between(remnants, EntryId::default(), id(2, 4));
            assert!(restored.is_none_or(|it| it == expected), "{byte}");
        }
    }
}

#[test]
fn end_of_the_log_is_unknown_if_no_record_follows_the_damage() {
    let (intact, wal) = truncated();
    let kept = intact.bytes(FIRST)[..wal.synced().offset as usize - 152].to_vec();
    let mut zeroed = kept.clone();
    zeroed.resize(intact.bytes(FIRST).len(), 0);
    for content in [kept, zeroed, Vec::new()] {
        let disk = intact.fork(1);
        disk.overwrite(FIRST, &content);
        assert_eq!([2, 3].map(|start| remains(&disk, start).end), [None; 2]);
    }
}

#[test]
fn damage_that_may_hide_a_repair_makes_the_end_unknown() {
    for byte in [20, 4096 + 20] {
        let (disk, _) = truncated();
        disk.flip(FIRST, 4096 + 60, 0);
        let (mut wal, _) = Wal::open(disk.door(), "wal", options(2)).unwrap();
        wal.append(&[persist(4, entries(1, 1..=2, 100))]).unwrap();
        wal.sync().unwrap();
        wal.note_idle().unwrap();
        assert_eq!(remains(&disk, 3).end, Some(id(2, 4)));
        disk.flip("wal/00000002.wal", byte, 0);
        assert_eq!(remains(&disk, 4).end, None);
    }
}

/// Returns a log that ends at 2/6, and its length. No watermark covers the last two entries.
fn killed_after_a_sync() -> (SimDisk, usize) {
    let (disk, mut wal) = truncated();
    wal.append(&[persist(4, entries(2, 5..=6, 100))]).unwrap();
    wal.sync().unwrap();
    (disk, wal.synced().offset as usize)
}

#[test]
fn end_of_a_truncated_segment_is_unknown_also_without_its_header() {
    let (intact, end) = killed_after_a_sync();
    for kept in (end - 600..end).step_by(3) {
        let disk = intact.fork(1);
        disk.overwrite(FIRST, &intact.bytes(FIRST)[..kept]);
        disk.flip(FIRST, 20, 0);
        assert_eq!(remains(&disk, 2).end, None, "{kept}");
    }
}

#[test]
fn records_that_are_lost_during_a_repair_do_not_pass_for_a_torn_end() {
    let (intact, end) = killed_after_a_sync();
    let flipped = intact.fork(1);
    flipped.flip(FIRST, 4096 + 60, 0);
    let shortened = intact.fork(1);
    shortened.overwrite(FIRST, &intact.bytes(FIRST)[..end - 8]);
    for (repairing, known) in [(flipped, Some(id(2, 6))), (shortened, None)] {
        assert_eq!(remains(&repairing, 2).end, known);
        assert_eq!(remains(&repairing, 3).end, known);
        for byte in (end - 600..end - 8).step_by(7) {
            let disk = repairing.fork(1);
            let mut bytes = disk.bytes(FIRST);
            bytes.truncate(byte);
            bytes.resize(intact.bytes(FIRST).len(), 0);
            disk.overwrite(FIRST, &bytes);
            let found = remains(&disk, 4).end;
            assert!(found.is_none() || found == known, "{byte}: {found:?}");
        }
    }
}

#[test]
fn entry_that_a_start_has_found_does_not_pass_for_a_torn_end() {
    let (disk, end) = killed_after_a_sync();
    drop(Wal::open(disk.door(), "wal", options(2)).unwrap());
    disk.lose_power(Loss::Unsynced);
    disk.flip(FIRST, end - 20, 0);
    assert_eq!(remains(&disk, 3).end, Some(id(2, 6)));
}

#[test]
fn interrupted_start_of_a_repair_keeps_the_end_of_the_log() {
    let repairing = SimDisk::new(1);
    let (mut wal, _) = Wal::open(repairing.door(), "wal", options(1)).unwrap();
    for (index, bytes) in [(1, 8000), (2, 5000), (3, 100)] {
        wal.append(&[persist(1, entries(1, index..=index, bytes))])
            .unwrap();
        wal.sync().unwrap();
    }
    let end = wal.synced().offset as usize;
    repairing.flip(FIRST, 4096 + 60, 0);
    assert_eq!(remains(&repairing, 2).end, Some(id(1, 3)));
    for stop in 0.. {
        let disk = repairing.fork(1);
        disk.stop_after(stop);
        let has_started = Wal::open(disk.door(), "wal", options(3)).is_ok();
        disk.lose_power(Loss::Unsynced);
        disk.flip("wal/00000002.wal", end - 20, 0);
        assert_eq!(remains(&disk, 4).end, Some(id(1, 3)), "{stop}");
        if has_started {
            break;
        }
    }
}

#[test]
fn missing_segment_of_a_finished_repair_makes_the_end_unknown() {
    let (disk, _) = truncated();
    disk.flip(FIRST, 4096 + 60, 0);
    let (mut wal, _) = Wal::open(disk.door(), "wal", options(2)).unwrap();
    wal.append(&[persist(4, entries(4, 1..=5, 100))]).unwrap();
    wal.repaired().unwrap();
    disk.lose_power(Loss::Unsynced);
    disk.remove_file("wal/00000002.wal");
    for lost in ["wal/watermark", "wal/watermark.copy"] {
        let disk = disk.fork(1);
        disk.remove_file(lost);
        assert_eq!(remains(&disk, 3).end, None, "{lost}");
    }
}

#[test]
fn repaired_log_is_intact_after_the_release_of_its_damaged_segment() {
    let (disk, _) = truncated();
    disk.flip(FIRST, 4096 + 900, 0);
    let (mut wal, recovered) = Wal::open(disk.door(), "wal", options(2)).unwrap();
    let last_intact = recovered.entries.last().unwrap().id;
    let fetched = entries(4, last_intact.index.0 + 1..=7, 100);
    wal.append(&[persist(4, fetched.clone())]).unwrap();
    wal.repaired().unwrap();

    wal.release(LogIndex(7)).unwrap();
    wal.sync().unwrap();
    assert!(!disk.files().contains(&FIRST.to_owned()));

    let (_, recovered) = Wal::open(disk.fork(1).door(), "wal", options(3)).unwrap();
    assert_eq!(recovered.verdict, Verdict::CleanEnd);
    assert_eq!(recovered.base.unwrap().last, last_intact);
    assert_eq!(recovered.entries, fetched);
}

#[test]
fn lost_segment_before_an_unfinished_repair_keeps_the_log_in_doubt() {
    let (disk, _) = truncated();
    disk.flip(FIRST, 4096 + 900, 0);
    Wal::open(disk.door(), "wal", options(2)).unwrap();

    disk.remove_file(FIRST);

    assert_eq!(remains(&disk, 3).end, None);
}

#[test]
fn n8_scrub_finds_damage_and_its_segment_goes_once_the_state_covers_it() {
    let (disk, mut wal) = truncated();
    let mut scrubber = wal.scrubber();
    let mut scrub = || {
        while scrubber.step(200) != Scrubbed::Finished {}
        scrubber.damage()
    };
    assert_eq!(scrub(), None);
    disk.flip(FIRST, 4096 + 900, 0);
    assert!(scrub().unwrap().starts_with(FIRST));
    assert_eq!(wal.release_damaged(LogIndex(3)).unwrap(), Some(LogIndex(4)));
    assert!(scrub().is_some());
    assert_eq!(wal.release_damaged(LogIndex(4)).unwrap(), None);
    assert_eq!(scrub(), None);
    let (_, recovered) = Wal::open(disk.door(), "wal", options(2)).unwrap();
    assert_ne!(recovered.verdict, Verdict::Corrupt);
    assert_eq!(recovered.base.unwrap().last, id(2, 4));
}

#[test]
fn damaged_segment_goes_after_a_snapshot_that_shortens_the_log() {
    for has_restarted in [false, true] {
        let (disk, mut wal) = truncated();
        let bytes = options(1).segment_bytes as usize - 8000;
        wal.append(&[persist(4, entries(2, 5..=6, bytes))]).unwrap();
        let snapshot = SnapshotMeta {
            last: id(4, 3),
            ..SnapshotMeta::default()
        };
        wal.save_base(&snapshot).unwrap();
        if has_restarted {
            (wal, _) = Wal::open(disk.door(), "wal", options(2)).unwrap();
        }

        disk.flip(FIRST, 4096 + 20, 0);
        let mut scrubber = wal.scrubber();
        scrubber.step(u32::MAX);
        assert!(scrubber.damage().is_some());

        assert_eq!(wal.release_damaged(LogIndex(3)).unwrap(), None);
        assert_eq!(scrubber.damage(), None);
        let (_, recovered) = Wal::open(disk.door(), "wal", options(3)).unwrap();
        assert_eq!(recovered.base, Some(snapshot));
    }
}

#[test]
fn search_finds_payloads_after_damage_and_in_released_segments() {
    let (disk, mut wal) = truncated();
    let count = || super::payloads(&*disk.door(), "wal", options(1).log_id).count();
    assert_eq!(count(), 7);
    disk.flip(FIRST, 4096 + 20, 0);
    assert_eq!(count(), 6);
    wal.scrubber().step(u32::MAX);
    assert_eq!(wal.release_damaged(LogIndex(4)).unwrap(), None);
    assert!(!disk.files().contains(&FIRST.to_owned()));
    assert_eq!(count(), 6);
}

#[test]
fn end_of_the_log_survives_damage_to_the_last_entry_of_a_full_segment() {
    let room = options(1).segment_bytes as usize - 4096;
    for bytes in (room - 300..room).step_by(8) {
        let disk = SimDisk::new(1);
        let (mut wal, _) = Wal::open(disk.door(), "wal", options(1)).unwrap();
        wal.append(&[persist(1, entries(1, 1..=1, bytes))]).unwrap();
        wal.sync().unwrap();
        let file = super::segment::file_name(wal.synced().segment);
        wal.note_idle().unwrap();
        disk.flip(&format!("wal/{file}"), 4096 + 20, 0);
        assert_eq!(remains(&disk, 2).end, Some(id(1, 1)), "{bytes}");
    }
}

#[test]
fn end_of_the_log_survives_damage_to_the_last_entry_before_a_release() {
    let (disk, mut wal) = truncated();
    let bytes = options(1).segment_bytes as usize - 8000;
    wal.append(&[persist(4, entries(2, 5..=5, bytes))]).unwrap();
    wal.sync().unwrap();
    wal.release(LogIndex(5)).unwrap();
    wal.note_idle().unwrap();
    disk.flip("wal/00000002.wal", 4096 + 20, 0);
    assert_eq!(remains(&disk, 2).end, Some(id(2, 5)));
}

#[test]
fn n8_scrub_rewrites_a_damaged_copy_of_the_vote() {
    let (disk, mut wal) = truncated();
    disk.flip("wal/vote", 20, 0);
    wal.scrub_vote().unwrap();
    assert_eq!(disk.durable("wal/vote"), disk.durable("wal/vote.copy"));
}

/// Returns the disks that a power loss can leave after `roll`, with damage to the first segment.
fn damaged_before_an_empty_segment(roll: impl FnOnce(&SimDisk, &mut Wal)) -> Vec<SimDisk> {
    let (disk, mut wal) = truncated();
    let seal = wal.end().offset as usize;
    // The watermark files are not synced, so they can be from before the new segment.
    let watermarks = ["wal/watermark", "wal/watermark.copy"].map(|path| (path, disk.bytes(path)));
    roll(&disk, &mut wal);
    for (path, bytes) in &watermarks {
        disk.overwrite(path, bytes);
    }
    let overwritten_up_to = |end: usize| {
        let mut bytes = disk.bytes(FIRST);
        bytes[4096..end].fill(0xff);
        bytes
    };
    let contents = [
        overwritten_up_to(4096 + 20),
        overwritten_up_to(seal),
        overwritten_up_to(seal + 100),
        disk.bytes(FIRST)[..seal].to_vec(),
    ];
    Vec::from_iter(contents.iter().map(|content| {
        let damaged = disk.fork(1);
        damaged.overwrite(FIRST, content);
        damaged
    }))
}

#[test]
fn end_of_the_log_survives_damage_before_an_empty_segment() {
    let disks = damaged_before_an_empty_segment(|disk, wal| {
        disk.flip(FIRST, 4096 + 20, 0);
        wal.scrubber().step(u32::MAX);
        assert_eq!(wal.release_damaged(LogIndex(3)).unwrap(), Some(LogIndex(4)));
        disk.flip(FIRST, 4096 + 20, 0);
    });
    for (case, disk) in disks.iter().enumerate() {
        let ends = [2, 3].map(|start| remains(disk, start).end);
        assert_eq!(ends, [Some(id(2, 4)); 2], "{case}");
    }
}

#[test]
fn log_starts_at_a_snapshot_despite_damage_before_its_empty_segment() {
    let snapshot = SnapshotMeta {
        last: id(4, 40),
        ..SnapshotMeta::default()
    };
    let disks = damaged_before_an_empty_segment(|_, wal| wal.save_base(&snapshot).unwrap());
    for (case, disk) in disks.iter().enumerate() {
        for start in 2..4 {
            let (_, recovered) = Wal::open(disk.door(), "wal", options(start)).unwrap();
            assert_eq!(recovered.verdict, Verdict::CleanEnd, "{case}");
            assert_eq!(recovered.base.as_ref(), Some(&snapshot), "{case}");
            assert_eq!(recovered.entries, [], "{case}");
        }
    }
}

#[test]
fn recorded_loss_survives_a_crash_at_every_write_and_ends_with_the_repair() {
    for operations in 0.. {
        let (disk, mut wal) = truncated();
        disk.stop_after(operations);
        let is_recorded = wal.lose_end().is_ok();

        for disk in disk.crash_states(4) {
            let (mut wal, found) = Wal::open(disk.door(), "wal", options(2)).unwrap();
            assert_eq!((found.last(), found.remains.end), (id(2, 4), None));
            assert!(found.verdict == Verdict::Corrupt || !is_recorded);

            wal.repaired().unwrap();
            let (_, found) = Wal::open(disk.door(), "wal", options(3)).unwrap();
            assert_eq!((found.last(), found.verdict), (id(2, 4), Verdict::CleanEnd));
        }
        if is_recorded {
            break;
        }
    }
}
