//! Tests blocks that the device cannot read.
//!
//! Such a block is an invalid frame. It is a torn write if it was never synced, and damage if it
//! was.

use super::harness::{Machine, small};
use crate::revision_log::{Error, MetaKind, Options};
use quorate_base::env::sim::{Fault, Loss, SECTOR_BYTES, SimDisk};

const SEGMENT: &str = "log/00000001.rev";
const BLOCK_BYTES: usize = 4096;

fn one_segment() -> Options {
    Options {
        segment_bytes: 16 << 20,
        ..small()
    }
}

/// Returns a log with one synced batch for each value length.
fn synced(disk: &SimDisk, lengths: &[usize]) -> Machine {
    let mut machine = Machine::open_with(disk, one_segment()).unwrap();
    machine.row(MetaKind::Lease, "row", b"synced");
    for length in lengths {
        machine.put("synced", &vec![1; *length]);
        machine.mark();
        machine.flush().unwrap();
    }
    machine
}

fn lose_watermark(disk: &SimDisk) {
    disk.overwrite("log/WATERMARK", []);
    disk.overwrite("log/WATERMARK.copy", []);
}

#[test]
fn f05_blocks_that_a_failed_sync_left_unreadable_are_truncated() {
    // The synced data ends at different offsets of a block, and also beyond the first large read.
    for length in (3800..4200).step_by(8).chain([10, 1_100_000]) {
        let disk = SimDisk::new(length as u64);
        let mut machine = synced(&disk, &[length]);
        let expected = machine.index.plain();
        machine.put("unsynced", &[2; 3 * BLOCK_BYTES]);
        machine.mark();
        disk.inject(Fault::PoolIsFull);
        assert!(machine.flush().unwrap_err().is_fatal());
        drop(machine);

        let mut machine = Machine::open_with(&disk, one_segment()).unwrap();
        assert_eq!(machine.index.plain(), expected, "{length}");

        machine.put("later", &[3; 2 * BLOCK_BYTES]);
        machine.mark();
        machine.flush().unwrap();
        let expected = machine.index.plain();
        drop(machine);
        disk.lose_power(Loss::Unsynced);
        let machine = Machine::open_with(&disk, one_segment()).unwrap();
        assert_eq!(machine.index.plain(), expected, "{length}");
    }
}

#[test]
fn f05_unreadable_unsynced_block_is_truncated_whatever_it_held() {
    // No byte may stand in for the unreadable ones, because the checksum could then match.
    for byte in [0, 0xff] {
        let disk = SimDisk::new(0);
        let mut machine = synced(&disk, &[10]);
        let expected = machine.index.plain();
        machine.put("unsynced", &[byte; 3 * BLOCK_BYTES]);
        machine.mark();
        disk.stop_after(1);
        machine.flush().unwrap_err();
        disk.lose_power(Loss::Nothing);
        disk.make_unreadable(SEGMENT, BLOCK_BYTES / SECTOR_BYTES);
        let machine = Machine::open_with(&disk, one_segment()).unwrap();
        assert_eq!(machine.index.plain(), expected, "{byte}");
    }
}

#[test]
fn f05_unreadable_synced_block_is_damage_and_is_not_truncated() {
    // Either the watermark or a batch marker after the block proves that it was synced.
    for (lengths, has_watermark) in [(&[10_000][..], true), (&[10_000, 10], false)] {
        let disk = SimDisk::new(0);
        drop(synced(&disk, lengths));
        if !has_watermark {
            lose_watermark(&disk);
        }
        let before = disk.bytes(SEGMENT);
        disk.make_unreadable(SEGMENT, BLOCK_BYTES / SECTOR_BYTES);
        let error = Machine::open_with(&disk, one_segment()).err().unwrap();
        assert!(
            matches!(error, Error::Corrupt { what, .. } if what.contains("cannot read")),
            "{error}"
        );
        assert_eq!(disk.bytes(SEGMENT), before);
    }
}

#[test]
fn one_failed_read_truncates_nothing() {
    let original = SimDisk::new(0);
    drop(synced(&original, &[10_000]));
    lose_watermark(&original);
    for read in 0.. {
        let disk = original.fork(0);
        disk.inject(Fault::ReadFails(read));
        drop(Machine::open_with(&disk, one_segment()));
        assert_eq!(disk.bytes(SEGMENT), original.bytes(SEGMENT), "read {read}");
        if disk.has_fault() {
            assert!(read > 0);
            break;
        }
    }
}
