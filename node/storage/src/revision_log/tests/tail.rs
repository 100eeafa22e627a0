//! Tests when records become readable and durable, in the in-memory tail and the flusher.

use super::harness::{Machine, small};
use crate::revision_log::tail::Tail;
use crate::revision_log::{Flushed, Options};
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_raft::LogIndex;

#[test]
fn a_record_is_readable_before_its_batch_ends_and_after_it_is_flushed() {
    let mut machine = Machine::open(&SimDisk::new(0)).unwrap();
    let location = machine.put("a", b"in memory");
    machine.check_values();
    machine.mark();
    machine.flush().unwrap();
    assert_eq!(machine.log.tail_bytes(), 0);
    assert_eq!(
        machine.log.read(location).unwrap().value(),
        &b"in memory"[..]
    );
}

#[test]
fn write_buffer_lookup_never_returns_data_of_another_segment() {
    let mut tail = Tail::new(1, 320);
    tail.push(&mut vec![1; 64]);
    tail.roll(2, 64);
    assert_eq!(tail.get(1, 320, 64).unwrap().bytes, vec![1; 64]);
    // Segment 9 represents a compacted segment. A lookup in it must not return segment 1's data.
    assert!(tail.get(9, 64, 64).is_none());
}

#[test]
fn appending_records_and_ending_batches_writes_nothing_to_disk() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    let before = disk.operations();
    for _ in 0..100 {
        machine.put("key", &[7; 100]);
        machine.mark();
    }
    assert_eq!(disk.operations(), before);
}

#[test]
fn w10_revision_log_is_never_synced_ahead_of_the_wal() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    for round in 0..8u8 {
        machine.put("key", &[round; 100]);
        machine.mark();
    }
    assert_eq!(machine.log.flush_step().unwrap(), Flushed::Idle);
    machine.log.allow_durable(LogIndex(3));
    while machine.log.flush_step().unwrap() == Flushed::Worked {}
    assert_eq!(machine.log.synced().index, LogIndex(3));
    drop(machine);
    disk.lose_power(Loss::Nothing);
    assert_eq!(
        Machine::open(&disk).unwrap().opened.mark.applied.index,
        LogIndex(3)
    );
}

#[test]
fn flushing_part_of_a_chunk_does_not_change_the_size() {
    let mut machine = Machine::open(&SimDisk::new(0)).unwrap();
    for key in ["flushed", "waiting"] {
        machine.put(key, b"1");
        machine.mark();
    }
    let before = machine.log.sizes();
    machine.log.allow_durable(LogIndex(1));
    while machine.log.flush_step().unwrap() == Flushed::Worked {}
    assert_eq!(machine.log.synced().index, LogIndex(1));
    assert_eq!(machine.log.sizes(), before);
    machine.check_values();
}

#[test]
fn w10_flush_stops_at_the_allowed_index_after_it_is_lowered() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.log.allow_durable(LogIndex(5));
    machine.log.allow_durable(LogIndex(1));
    for key in ["in the log", "in its place are others yet"] {
        machine.put(key, b"1");
        machine.mark();
    }
    while machine.log.flush_step().unwrap() == Flushed::Worked {}
    assert_eq!(machine.log.synced().index, LogIndex(1));
}

#[test]
fn f12_batches_wait_in_memory_until_the_disk_has_space() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("before", b"1");
    machine.mark();
    machine.flush().unwrap();
    disk.set_full(true);
    // Append more than one segment of data while the disk is full.
    for round in 0..8u8 {
        machine.put("key", &[round; 100]);
        machine.mark();
    }
    machine.log.allow_durable(LogIndex(machine.applied));
    for _ in 0..3 {
        assert_eq!(machine.log.flush_step().unwrap(), Flushed::NoRoom);
    }
    assert_eq!(machine.log.failure(), None);
    assert_eq!(machine.log.synced().index, LogIndex(1));
    machine.check_values();
    disk.set_full(false);
    machine.flush().unwrap();
    let expected = machine.index.plain();
    drop(machine);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), expected);
}

#[test]
fn f12_log_opens_on_a_full_disk_after_a_crash_during_segment_rollover() {
    let work = |disk: &SimDisk| {
        let mut machine = Machine::open(disk)?;
        // This value is larger than a segment, so the flush seals the segment.
        machine.put("key", &[7; 600]);
        machine.mark();
        machine.flush()
    };
    let new = SimDisk::new(0);
    drop(Machine::open(&new).unwrap());
    let whole = new.fork(0);
    work(&whole).unwrap();
    for stop in 0..whole.operations() - new.operations() {
        let disk = new.fork(0);
        disk.stop_after(stop);
        work(&disk).unwrap_err();
        disk.lose_power(Loss::Nothing);
        disk.set_full(true);
        let machine = Machine::open(&disk).unwrap_or_else(|error| panic!("{stop}: {error}"));
        machine.check_values();
    }
}

#[test]
fn unfinished_batch_is_discarded_on_restart() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("a", b"1");
    machine.mark();
    machine.put("b", b"2");
    machine.flush().unwrap();
    drop(machine);
    let machine = Machine::open(&disk).unwrap();
    assert_eq!(machine.index.keys.keys().collect::<Vec<_>>(), [b"a"]);
}

#[test]
fn full_write_buffer_signals_backpressure_until_it_is_flushed() {
    let options = Options {
        tail_bytes_max: 1000,
        ..small()
    };
    let mut machine = Machine::open_with(&SimDisk::new(0), options).unwrap();
    while !machine.log.is_over_limit() {
        machine.put("key", &[1; 64]);
        machine.mark();
    }
    assert!(machine.log.tail_bytes() > 1000);
    machine.flush().unwrap();
    assert!(!machine.log.is_over_limit());
    machine.check_values();
}

#[test]
fn f04_failed_sync_stops_the_log_even_if_the_disk_recovers() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("a", b"1");
    machine.mark();
    disk.stop_after(1); // the write succeeds, the sync does not
    assert!(machine.flush().unwrap_err().is_fatal());
    disk.lose_power(Loss::Nothing); // the disk works again: nothing is retried
    assert!(machine.flush().unwrap_err().is_fatal());
    assert!(machine.log.failure().unwrap().contains("sync"));
    assert_eq!(machine.log.synced().index, LogIndex(0));
}

#[test]
fn n05_damage_found_while_sealing_stops_the_log_and_is_reported() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("a", &[1; 60]);
    machine.mark();
    machine.flush().unwrap();
    disk.flip("log/00000001.rev", 100, 0);
    machine.put("b", &[2; 600]);
    machine.mark();
    assert!(machine.flush().unwrap_err().is_fatal());
    assert!(machine.log.failure().unwrap().contains("damaged"));
}

#[test]
fn a_record_larger_than_a_segment_is_kept_whole() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("large", &vec![9; 700_000]);
    machine.put("small", b"1");
    machine.mark();
    machine.put("next", b"2");
    machine.mark();
    machine.check_values();
    machine.flush().unwrap();
    let expected = machine.index.plain();
    drop(machine);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), expected);
}

#[test]
fn flusher_syncs_batches_that_the_wal_covers_before_it_exits() {
    let disk = SimDisk::new(0);
    let options = Options {
        background: true,
        flush_delay_ms: 1,
        ..small()
    };
    let mut machine = Machine::open_with(&disk, options).unwrap();
    for round in 0..50u8 {
        machine.put("key", &[round; 50]);
        machine.mark();
        machine.log.allow_durable(LogIndex(machine.applied));
    }
    let expected = machine.index.plain();
    drop(machine);
    disk.lose_power(Loss::Unsynced);
    let machine = Machine::open(&disk).unwrap();
    assert_eq!(machine.opened.mark.applied.index, LogIndex(50));
    assert_eq!(machine.index.plain(), expected);
}
