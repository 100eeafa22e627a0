//! Tests which records compaction drops and keeps, and that it does not affect readers.

use super::harness::{DIR, Machine, small};
use crate::revision_log::{Compacted, Error, Fed, MetaKind, Options};
use quorate_base::env::sim::{Latency, Loss, SimDisk};
use quorate_raft::LogIndex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Fills segments with versions of a few keys, most of them obsolete.
fn churn(machine: &mut Machine, rounds: u8) {
    for round in 0..rounds {
        machine.put(&format!("key-{}", round % 4), &[round; 80]);
        machine.mark();
    }
    machine.flush().unwrap();
}

#[test]
fn compaction_frees_obsolete_versions_and_keeps_live_ones() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("forever", b"here");
    churn(&mut machine, 60);
    let before = machine.log.sizes();
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    machine.check_values();
    let after = machine.log.sizes();
    assert!(after.total < before.total / 3, "{before:?} -> {after:?}");
    assert!(after.in_use <= after.total);
    let expected = machine.index.plain();
    drop(machine);
    disk.lose_power(Loss::Unsynced);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), expected);
}

#[test]
fn a_paused_compactor_reports_its_work_and_writes_nothing() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    churn(&mut machine, 60);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    let mut compactor = machine.log.compactor();
    let contents = || Vec::from_iter(disk.files().iter().map(|path| disk.bytes(path)));
    loop {
        let before = contents();
        compactor.pause(true);
        if machine.compactor_step(&mut compactor).unwrap() == Compacted::Idle {
            break;
        }
        assert!(compactor.has_work());
        assert!(contents().iter().all(|it| before.contains(it)));
        compactor.pause(false);
        machine.compactor_step(&mut compactor).unwrap();
    }
    assert!(!compactor.has_work());
    machine.check_values();
}

#[test]
fn compaction_syncs_a_segment_in_small_steps_but_the_flusher_does_not() {
    let disk = SimDisk::new(0);
    let segment_bytes = 16 << 20;
    let mut machine = Machine::open_with(
        &disk,
        Options {
            segment_bytes,
            ..small()
        },
    )
    .unwrap();
    // With these latencies, the simulated cost equals the number of syncs.
    disk.set_latency(Latency {
        write_ns: 0,
        sync_ns: 1,
        jitter_ns: 0,
    });
    for key in 0..1100 {
        machine.put(&format!("{:016000}", key % 300), b"");
    }
    machine.mark();
    machine.flush().unwrap();
    let syncs = disk.take_cost_ns();
    assert!(
        syncs < 16,
        "the flusher has sealed a segment with {syncs} syncs"
    );
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    disk.take_cost_ns();
    machine.compact_fully().unwrap();
    // Compaction syncs the new segment's records 18 times, and its footer index another 18 times.
    let syncs = disk.take_cost_ns();
    assert!(syncs >= 2 * 18, "{syncs}");
}

#[test]
fn nothing_is_rewritten_when_nothing_is_obsolete() {
    let mut machine = Machine::open(&SimDisk::new(0)).unwrap();
    for round in 0..30 {
        machine.put(&format!("key-{round}"), &[1; 80]);
        machine.mark();
    }
    machine.flush().unwrap();
    let mut compactor = machine.log.compactor();
    assert_eq!(
        machine.compactor_step(&mut compactor).unwrap(),
        Compacted::Idle
    );
}

#[test]
fn f03_a_compaction_that_is_not_durable_removes_nothing() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    churn(&mut machine, 30);
    let before = machine.index.plain();
    machine.compact(machine.revision);
    machine.mark();
    let mut compactor = machine.log.compactor();
    let mut last = Compacted::Worked;
    while last == Compacted::Worked {
        last = machine.compactor_step(&mut compactor).unwrap();
    }
    assert_eq!(last, Compacted::Waiting);
    drop(compactor);
    drop(machine);
    disk.lose_power(Loss::Nothing);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), before);
}

#[test]
fn tombstone_is_kept_while_an_older_segment_still_has_the_key() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    // Put a key in a segment that keeps too much live data to be worth rewriting.
    machine.put("ghost", b"boo");
    for key in ["a", "b", "c", "d", "e"] {
        machine.put(key, &[1; 60]);
    }
    machine.mark();
    machine.flush().unwrap();
    // Delete the key in a later segment that is full of obsolete versions.
    machine.delete("ghost");
    churn(&mut machine, 20);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    let expected = machine.index.plain();
    assert!(!machine.index.keys.contains_key(&b"ghost"[..]));
    drop(machine);
    let mut machine = Machine::open(&disk).unwrap();
    assert_eq!(machine.index.plain(), expected, "a deleted key came back");
    // Once the earlier segment is rewritten as well, the tombstone can be dropped.
    for key in ["a", "b", "c", "d", "e"] {
        machine.put(key, b"new");
    }
    machine.compact(machine.revision);
    machine.mark();
    churn(&mut machine, 8);
    machine.compact_fully().unwrap();
    let expected = machine.index.plain();
    drop(machine);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), expected);
}

#[test]
fn compaction_keeps_latest_metadata_and_does_not_revive_deleted_rows() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.row(MetaKind::Membership, "", b"first");
    machine.row(MetaKind::Lease, "gone", b"granted");
    machine.row(MetaKind::Alarm, "", b"nospace");
    churn(&mut machine, 12);
    machine.row(MetaKind::Membership, "", b"second");
    machine.row(MetaKind::Lease, "gone", b"");
    churn(&mut machine, 12);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    let expected = machine.index.rows.clone();
    assert_eq!(expected.len(), 2);
    drop(machine);
    assert_eq!(Machine::open(&disk).unwrap().index.rows, expected);
}

#[test]
fn compaction_keeps_old_metadata_until_its_replacement_is_durable() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.row(MetaKind::Membership, "", b"durable");
    churn(&mut machine, 12);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.row(MetaKind::Membership, "", b"in memory");
    machine.mark();
    let mut compactor = machine.log.compactor();
    while machine.compactor_step(&mut compactor).unwrap() == Compacted::Worked {}
    drop(compactor);
    drop(machine);
    let rows = Machine::open(&disk).unwrap().index.rows;
    assert_eq!(rows[&(MetaKind::Membership, Vec::new())], b"durable");
}

#[test]
fn pinned_reader_can_still_read_records_that_compaction_moved() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    let location = machine.put("key-0", b"looked up under the pin");
    let never_read = machine.put("key-1", b"in the same segment");
    let pin = machine.log.reader().pin();
    churn(&mut machine, 20);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    assert_eq!(
        pin.read(location).unwrap().value(),
        &b"looked up under the pin"[..]
    );
    drop(pin);
    machine.compact_fully().unwrap();
    let error = machine.log.read(never_read).unwrap_err();
    assert!(matches!(error, Error::Moved { segment: 1 }), "{error}");
    let left = disk.files().contains(&format!("{DIR}/00000001.rev"));
    assert!(!left, "a file is left behind");
}

#[test]
fn reads_succeed_while_segments_are_rewritten() {
    let options = Options {
        background: true,
        flush_delay_ms: 1,
        ..small()
    };
    let mut machine = Machine::open_with(&SimDisk::new(0), options).unwrap();
    let location = machine.put("constant", &[5; 70]);
    machine.mark();
    let reader = machine.log.reader();
    let stop = Arc::new(AtomicBool::new(false));
    let reads = Arc::new(AtomicU64::new(0));
    let pin = reader.pin();
    let reading = {
        let stop = Arc::clone(&stop);
        let reads = Arc::clone(&reads);
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                assert_eq!(pin.read(location).unwrap().value(), &[5; 70][..]);
                reads.fetch_add(1, Ordering::Relaxed);
            }
        })
    };
    for _ in 0..10 {
        let before = reads.load(Ordering::Relaxed);
        churn(&mut machine, 12);
        machine.compact(machine.revision);
        machine.mark();
        machine.flush().unwrap();
        machine.compact_fully().unwrap();
        machine.check_values();
        // Wait for the reader thread, which may not have run yet on a busy machine.
        while reads.load(Ordering::Relaxed) == before && !reading.is_finished() {
            std::thread::yield_now();
        }
    }
    stop.store(true, Ordering::Relaxed);
    reading.join().unwrap();
}

#[test]
fn failed_write_aborts_compaction_and_leaves_the_log_readable() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    churn(&mut machine, 20);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    let mut compactor = machine.log.compactor();
    disk.stop_after(2);
    let mut step = machine.compactor_step(&mut compactor);
    while let Ok(Compacted::Worked) = step {
        step = machine.compactor_step(&mut compactor);
    }
    let error = step.unwrap_err();
    assert!(
        matches!(error, Error::Aborted { .. }) && !error.is_fatal(),
        "{error}"
    );
    disk.lose_power(Loss::Nothing);
    machine.check_values();
    machine.compact_fully().unwrap();
    machine.check_values();
}

#[test]
fn reads_succeed_after_a_write_fails_at_any_point_of_a_compaction() {
    let mut has_stopped_the_log = false;
    for operations in 0.. {
        let disk = SimDisk::new(0);
        let mut machine = Machine::open(&disk).unwrap();
        churn(&mut machine, 20);
        machine.compact(machine.revision - 10);
        machine.mark();
        machine.flush().unwrap();
        disk.stop_after(operations);
        let Err(error) = machine.compact_fully() else {
            break;
        };
        disk.go_on();
        has_stopped_the_log |= matches!(error, Error::Stopped { .. });

        let reader = machine.log.reader();
        let start = reader.seek(LogIndex(0)).unwrap().unwrap();
        let mut last = start;
        let fed = reader.feed(start, &mut |fed| {
            if let Fed::Mark(place) = fed {
                last = place;
            }
            ControlFlow::Continue(())
        });
        assert!(fed.unwrap());
        assert_eq!(last.mark, reader.durable().0, "after {operations}");
    }
    assert!(has_stopped_the_log);
}

#[test]
fn f10_damage_is_found_by_compaction_and_not_copied() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    churn(&mut machine, 20);
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    disk.flip("log/00000001.rev", 100, 0);
    let error = machine.compact_fully().unwrap_err();
    let Error::Corrupt {
        segment, offset, ..
    } = error
    else {
        panic!("{error}")
    };
    assert_eq!((segment, offset), (1, 64));
}
