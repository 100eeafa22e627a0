//! Tests the repair of sealed segments from other logs, and the discarding of the active segment.

use super::harness::{DIR, Machine, filled, small};
use crate::revision_log::frame;
use crate::revision_log::{
    Compacted, Error, Location, MetaKind, Options, Origin, Replayable, Scrubbed, find_values,
    segment, verify,
};
use quorate_base::env::sim::SimDisk;
use quorate_base::env::{Disk, OpenMode};
use quorate_raft::LogIndex;

fn repairing() -> Options {
    Options {
        repairs: true,
        ..small()
    }
}

fn open(disk: &SimDisk) -> Result<Machine, Error> {
    Machine::open_damaged(disk, repairing()).map(|(machine, _)| machine)
}

/// Scrubs a log, and passes it the values that `peers` have. Returns the missing revisions.
fn fetch(machine: &Machine, peers: &[&SimDisk]) -> Vec<u64> {
    let mut scrubber = machine.log.scrubber();
    while !matches!(scrubber.step(1 << 20), Ok(Scrubbed::Finished)) {}
    let log = machine.log.reader();
    let heads = Vec::from_iter(log.survey_damage().values.into_iter().map(|it| it.head));
    for peer in peers {
        for record in find_values(*peer, &[DIR.to_owned()], &heads, usize::MAX) {
            log.supply(&record, Origin::Copy);
        }
    }
    Vec::from_iter(log.survey_damage().values.iter().map(|it| it.revision.main))
}

/// Runs the compactor as a member does.
fn rewrite(machine: &mut Machine) -> Result<(), Error> {
    let mut compactor = machine.log.compactor();
    for _ in 0..1000 {
        if machine.compactor_step(&mut compactor)? == Compacted::Idle {
            return Ok(());
        }
        if machine.log.awaits_seal() {
            machine.mark();
        }
        machine.flush()?;
    }
    panic!("the rewriting does not end");
}

/// Returns a log with four values in a sealed segment. Its nonce differs for each member.
fn four_values(member: u64) -> (SimDisk, Machine, [Location; 4]) {
    let disk = SimDisk::new(member);
    let options = Options {
        identity: member,
        ..repairing()
    };
    let mut machine = Machine::open_with(&disk, options).unwrap();
    let values = ["a", "b", "c", "d"].map(|key| machine.put(key, key.repeat(60).as_bytes()));
    machine.mark();
    machine.flush().unwrap();
    (disk, machine, values)
}

fn flip(disk: &SimDisk, record: Location, byte: usize) {
    disk.flip(
        &segment::path(DIR, record.segment()),
        record.offset() as usize + byte,
        0,
    );
}

#[test]
fn n5_damaged_value_is_repaired_from_any_copy_or_reported() {
    let recovers = |case: &usize| {
        let mut members = [0, 1, 2].map(four_values);
        let disks = members.each_ref().map(|it| it.0.clone());
        for bit in (0..12).filter(|bit| case >> bit & 1 == 1) {
            // Alternate between the record's fields and its value.
            flip(
                &disks[bit / 4],
                members[bit / 4].2[bit % 4],
                [20, 100, 70][bit % 3],
            );
        }
        let everywhere = case & case >> 4 & case >> 8;
        let lost = Vec::from_iter((1..=4).filter(|it| everywhere >> (it - 1) & 1 == 1));
        for (_, machine, _) in &members {
            assert_eq!(fetch(machine, &disks.each_ref()), lost, "{case:012b}");
        }
        for (disk, machine, values) in &mut members {
            let files = disk.files();
            rewrite(machine).unwrap();
            if lost.is_empty() {
                machine.check_values();
                assert_eq!(verify(disk, DIR, LogIndex(1)), [""; 0]);
                continue;
            }
            assert_eq!(disk.files(), files);
            for (revision, value) in (1..).zip(values) {
                assert_eq!(machine.log.read(*value).is_err(), lost.contains(&revision));
            }
        }
        lost.is_empty()
    };
    assert_eq!((0..4096).filter(recovers).count(), 2401);
}

#[test]
fn n5_any_damaged_word_of_a_sealed_segment_is_found_and_repaired() {
    let peer = SimDisk::new(1);
    let intact = filled(&peer).index;
    let path = segment::path(DIR, 2);
    for byte in (0..peer.bytes(&path).len()).step_by(7) {
        let disk = peer.fork(2);
        disk.flip(&path, byte, 0);
        assert_eq!(verify(&disk, DIR, LogIndex(0)).len(), 1, "{byte}");
        let mut machine = open(&disk).unwrap();
        machine.index = intact.clone();
        assert_eq!(fetch(&machine, &[&peer]), [0; 0], "{byte}");
        rewrite(&mut machine).unwrap();
        assert_eq!(machine.log.reader().damage(), None, "{byte}");
        drop(machine);
        assert_eq!(verify(&disk, DIR, LogIndex(0)), [""; 0], "{byte}");
        assert_eq!(Machine::open(&disk).unwrap().index.plain(), intact.plain());
    }
}

#[test]
fn sealed_segment_opens_without_any_part_of_its_footer_after_the_first_header() {
    let original = SimDisk::new(1);
    let intact = filled(&original).index;
    let path = segment::path(DIR, 2);
    let bytes = original.bytes(&path);
    let data_end = u64::from_le_bytes(bytes[bytes.len() - 104..][..8].try_into().unwrap());

    for from in data_end as usize + frame::HEADER_BYTES..bytes.len() {
        let disk = original.fork(2);
        let mut zeroed = bytes.clone();
        zeroed[from..].fill(0);
        disk.overwrite(&path, zeroed);
        assert_eq!(open(&disk).unwrap().index.plain(), intact.plain(), "{from}");
    }
}

#[test]
fn n10_repair_of_a_segment_survives_a_crash_at_every_write() {
    let (peer, ..) = four_values(2);
    for operations in 0.. {
        let (disk, mut machine, values) = four_values(1);
        let intact = machine.index.clone();
        flip(&disk, values[1], 100);
        fetch(&machine, &[&peer]);
        disk.stop_after(operations);
        let is_complete = rewrite(&mut machine).is_ok();
        for disk in disk.crash_states(4) {
            let mut machine = open(&disk).unwrap();
            if machine.log.reader().damage().is_some() {
                machine.index = intact.clone();
                fetch(&machine, &[&peer]);
                rewrite(&mut machine).unwrap();
            }
            drop(machine);
            assert_eq!(Machine::open(&disk).unwrap().index.plain(), intact.plain());
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn value_of_a_diverged_peer_fails_the_surviving_checksum() {
    let (disk, machine, values) = four_values(1);
    let peer = SimDisk::new(2);
    let mut other = open(&peer).unwrap();
    other.put("a", &[b'x'; 60]);
    other.mark();
    other.flush().unwrap();
    flip(&disk, values[0], 100);
    assert_eq!(fetch(&machine, &[&peer]), [1]);
}

#[test]
fn lost_value_is_dropped_only_once_it_is_compacted() {
    let (disk, mut machine, values) = four_values(1);
    flip(&disk, values[0], 100);
    machine.put("a", b"new");
    machine.mark();
    assert_eq!(fetch(&machine, &[]), [1]);
    rewrite(&mut machine).unwrap();
    assert!(machine.log.reader().damage().is_some());
    machine.compact(5);
    machine.mark();
    rewrite(&mut machine).unwrap();
    assert_eq!(machine.log.reader().damage(), None);
    machine.check_values();
}

#[test]
fn n6_segment_that_lacks_a_record_and_its_footer_entry_does_not_open() {
    let (disk, machine, values) = four_values(1);
    drop(machine);
    flip(&disk, values[0], 100);
    flip(&disk, values[3], 300);
    assert!(open(&disk).is_err_and(|error| error.is_corrupt()));
}

#[test]
fn sealed_segments_are_a_complete_state_after_every_rewrite() {
    let disk = SimDisk::new(1);
    let mut machine = open(&disk).unwrap();
    let mut states = vec![machine.index.plain()];
    for round in 0..60_u8 {
        match round % 7 {
            6 => machine.compact(machine.revision),
            2 | 4 => machine.row(MetaKind::Lease, "1", &[round; 150]),
            _ => _ = machine.put(&format!("key-{}", round % 2), &[round; 90]),
        }
        machine.mark();
        machine.flush().unwrap();
        rewrite(&mut machine).unwrap();
        states.resize(machine.applied as usize + 1, machine.index.plain());
        let copy = disk.fork(2);
        let log = Replayable::find(&copy, DIR).unwrap();
        let sealed = log.applied.index;
        assert_eq!(sealed, machine.log.sealed());
        log.discard_active(&copy, 8, Some("kept.")).unwrap();
        let earlier = open(&copy).unwrap();
        assert_eq!(earlier.applied, sealed.0);
        assert_eq!(earlier.index.plain(), states[sealed.0 as usize], "{round}");
        assert!(copy.files().iter().any(|it| it.starts_with("kept.")));
    }
}

#[test]
fn batches_before_the_damage_in_the_active_segment_can_be_kept() {
    for damaged in 0..3 {
        let disk = SimDisk::new(1);
        let options = Options {
            segment_bytes: 4096,
            ..repairing()
        };
        let (mut machine, _) = Machine::open_damaged(&disk, options).unwrap();
        let mut states = vec![machine.index.plain()];
        let values = ["a", "b", "c"].map(|key| {
            let at = machine.put(key, &[7; 20]);
            machine.mark();
            machine.flush().unwrap();
            states.push(machine.index.plain());
            at
        });
        drop(machine);
        flip(&disk, values[damaged], 30);

        let log = Replayable::find(&disk, DIR).unwrap();
        let log = log.with_intact_batches(&disk);
        assert_eq!(log.applied.index.0, damaged as u64);
        log.discard_active(&disk, 8, Some("kept.")).unwrap();

        assert_eq!(open(&disk).unwrap().index.plain(), states[damaged]);
        assert!(disk.files().iter().any(|it| it.starts_with("kept.")));
    }
}

#[test]
fn active_segment_without_a_header_has_no_batches_to_keep() {
    let disk = SimDisk::new(1);
    drop(open(&disk).unwrap());
    let file = disk.open(&segment::path(DIR, 1), OpenMode::Existing);
    file.unwrap().set_len(3).unwrap();

    let log = Replayable::find(&disk, DIR).unwrap();
    assert_eq!(log.with_intact_batches(&disk).applied.index, LogIndex(0));
}

#[test]
fn rewrite_without_a_seal_forbids_the_replay() {
    let (disk, machine, _) = four_values(1);
    drop(machine);
    let mut machine = Machine::open(&disk).unwrap();
    for key in ["a", "b", "c", "d"] {
        machine.put(key, b"");
    }
    machine.compact(8);
    machine.mark();
    machine.flush().unwrap();
    assert!(Replayable::find(&disk, DIR).is_some());
    machine.compact_fully().unwrap();
    assert!(Replayable::find(&disk, DIR).is_none());
}

#[test]
fn damaged_frame_header_needs_no_peer() {
    for byte in 0..16 {
        let (disk, machine, values) = four_values(1);
        flip(&disk, values[0], byte);
        assert_eq!(fetch(&machine, &[]), [0; 0]);
        machine.check_values();
    }
}

#[test]
fn lost_value_does_not_stop_the_rewriting_of_later_segments() {
    let (disk, mut machine, values) = four_values(1);
    flip(&disk, values[0], 100);
    assert_eq!(fetch(&machine, &[]), [1]);
    machine.delete("b");
    for round in 0..20 {
        let key = format!("{round:0200}");
        machine.put(&key, &[1; 2000]);
        machine.delete(&key);
        machine.put("c", b"");
        machine.compact(machine.revision);
        machine.mark();
        machine.flush().unwrap();
        rewrite(&mut machine).unwrap();
    }
    assert!(machine.log.sizes().total < 20 * 2000);
}

#[test]
fn copy_replaces_a_damaged_manifest_unless_it_is_outdated() {
    let (disk, machine, _) = four_values(1);
    drop(machine);
    disk.flip("log/MANIFEST", 20, 0);
    assert_eq!(verify(&disk, DIR, LogIndex(1)).len(), 1);
    fetch(&open(&disk).unwrap(), &[]);
    assert_eq!(verify(&disk, DIR, LogIndex(1)), [""; 0]);
    // Like an earlier version, this log does not update the copy.
    drop(filled(&disk));
    disk.flip("log/MANIFEST", 20, 0);
    assert!(open(&disk).is_err_and(|error| error.is_corrupt()));
}
