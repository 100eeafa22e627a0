//! Tests a disk that is full although it has just reported free space. That happens if another
//! program fills the volume, or if the file system has a quota that it does not report.

use super::harness::{Machine, filled, small};
use crate::revision_log::{Error, Flushed, Options, Scrubbed};
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_raft::LogIndex;

/// Enough space for a seal or a rewrite of a small segment.
const ENOUGH_BYTES: u64 = 4000;
const FIRST_SEGMENT: &str = "log/00000001.rev";

/// Opens the log as a member does, so that the manifest has a copy.
fn open(disk: &SimDisk) -> Machine {
    let options = Options {
        repairs: true,
        ..small()
    };
    let machine = Machine::open_with(disk, options).unwrap();
    assert!(machine.log.reader().damage().is_none());
    machine
}

fn count_segments(disk: &SimDisk) -> usize {
    disk.files()
        .iter()
        .filter(|it| it.ends_with(".rev"))
        .count()
}

/// Appends a batch that fills the segment, so that its flush also seals that segment.
fn fill_segment(machine: &mut Machine, value_bytes: usize) {
    machine.put("small", b"1");
    machine.put("large", &vec![7; value_bytes]);
    machine.mark();
    machine.log.allow_durable(LogIndex(machine.applied));
}

#[test]
fn flush_waits_for_space_wherever_the_disk_runs_out_of_it() {
    let mut has_finished = false;
    // The larger value is written separately, so its batch can be left half written.
    for (value_bytes, step) in [(600, 8), (300 << 10, 1000)] {
        for free_bytes in (0..ENOUGH_BYTES).step_by(step) {
            let disk = SimDisk::new(0);
            let mut machine = open(&disk);
            fill_segment(&mut machine, value_bytes);
            disk.set_quota(free_bytes);
            let empty_bytes = disk.bytes(FIRST_SEGMENT).len() as u64;
            let batch_bytes = machine.log.tail_bytes();
            for _ in 0..2 {
                let flushed = machine.log.flush_step();
                let flushed = flushed.unwrap_or_else(|error| panic!("{free_bytes}: {error}"));
                has_finished |= flushed == Flushed::Idle;
                assert_eq!(machine.log.lacks_room(), flushed == Flushed::NoRoom);
                if flushed == Flushed::NoRoom {
                    let synced_bytes = empty_bytes + batch_bytes - machine.log.tail_bytes();
                    assert_eq!(disk.bytes(FIRST_SEGMENT).len() as u64, synced_bytes);
                }
            }
            machine.check_values();

            disk.set_quota(u64::MAX);
            machine.flush().unwrap();
            assert!(!machine.log.lacks_room());
            assert_eq!(machine.log.sealed(), LogIndex(1), "{free_bytes}");
            machine.put("later", b"2");
            machine.mark();
            machine.flush().unwrap();
            let expected = machine.index.plain();
            drop(machine);
            disk.lose_power(Loss::Unsynced);
            assert_eq!(open(&disk).index.plain(), expected, "{free_bytes}");
        }
    }
    assert!(has_finished, "the last writes of a flush were not tested");
}

#[test]
fn power_loss_during_the_wait_for_space_keeps_what_was_synced() {
    for free_bytes in (0..ENOUGH_BYTES / 2).step_by(40) {
        for stop in 0.. {
            let disk = SimDisk::new(0);
            let mut machine = open(&disk);
            fill_segment(&mut machine, 600);
            disk.set_quota(free_bytes);
            disk.stop_after(stop);
            let first = machine.log.flush_step();
            disk.set_quota(u64::MAX);
            let flushed = first.and_then(|_| machine.flush());
            let has_stopped = disk.has_failed();
            assert!(has_stopped || flushed.is_ok(), "{free_bytes}: {flushed:?}");
            let is_synced = machine.log.synced().index == LogIndex(1);
            let expected = machine.index.plain();
            drop(machine);
            for loss in [Loss::Nothing, Loss::Unsynced, Loss::Torn] {
                let disk = disk.fork(0);
                disk.lose_power(loss);
                let found = open(&disk).index.plain();
                let is_right = found == expected || !is_synced && found.0.is_empty();
                assert!(is_right, "{free_bytes} bytes, stop {stop}, {loss:?}");
            }
            if !has_stopped {
                break;
            }
        }
    }
}

#[test]
fn rewrite_is_repeated_wherever_the_disk_runs_out_of_space() {
    let template = SimDisk::new(0);
    drop(filled(&template));
    let mut has_finished = false;
    for free_bytes in (0..ENOUGH_BYTES).step_by(16) {
        let disk = template.fork(0);
        let mut machine = open(&disk);
        machine.compact(machine.revision);
        machine.mark();
        machine.flush().unwrap();
        fill_segment(&mut machine, 600);
        machine.flush().unwrap();
        let segments = count_segments(&disk);
        disk.set_quota(free_bytes);
        match machine.compact_fully() {
            Ok(()) => has_finished = true,
            Err(Error::Aborted { .. }) => assert!(count_segments(&disk) <= segments),
            Err(error) => panic!("{free_bytes}: {error}"),
        }

        disk.set_quota(u64::MAX);
        machine.compact_fully().unwrap();
        machine.check_values();
        let expected = machine.index.plain();
        drop(machine);
        disk.lose_power(Loss::Unsynced);
        assert_eq!(open(&disk).index.plain(), expected, "{free_bytes}");
    }
    assert!(has_finished, "the last writes of a rewrite were not tested");
}

#[test]
fn damaged_manifest_is_rewritten_once_the_disk_has_space() {
    let disk = SimDisk::new(0);
    let machine = open(&disk);
    let scrub = || {
        let mut scrubber = machine.log.scrubber();
        while scrubber.step(1000).unwrap() != Scrubbed::Finished {}
    };
    disk.flip("log/MANIFEST", 20, 0);
    let damaged = disk.bytes("log/MANIFEST");
    disk.set_quota(0);
    scrub();
    assert_eq!(disk.bytes("log/MANIFEST"), damaged);
    disk.set_quota(u64::MAX);
    scrub();
    assert_eq!(disk.bytes("log/MANIFEST"), disk.bytes("log/MANIFEST.copy"));
}
