//! Tests bit rot and lost bytes.
//!
//! The log must either return an error that names the location, or truncate data that was never
//! synced. It must never return wrong data or silently lose revisions.

use super::harness::{DIR, Machine, Plain, filled, small};
use crate::revision_log::{Error, MetaKind, Scrubbed, Scrubber};
use quorate_base::env::sim::{Loss, SimDisk};
use quorate_raft::LogIndex;

/// Opens a damaged log. All readable data must match `expected`, and the log must not end before
/// index `mark_min`. If it reaches the last batch without errors, nothing may be missing.
fn check(
    disk: &SimDisk,
    (expected, last): &(Plain, u64),
    mark_min: u64,
    what: &str,
) -> Option<Error> {
    let (machine, errors) = match Machine::open_damaged(disk, small()) {
        Ok(opened) => opened,
        Err(error) => return Some(error),
    };
    let mark = machine.opened.mark.applied.index.0;
    assert!(
        mark >= mark_min,
        "{what}: the history ends at {mark}, {mark_min} was synced"
    );
    let plain = machine.index.plain();
    for version in &plain.0 {
        assert!(
            expected.0.contains(version),
            "{what}: {version:?} was never written"
        );
    }
    for (row, bytes) in &plain.1 {
        assert_eq!(expected.1.get(row), Some(bytes), "{what}");
    }
    if errors.is_empty() && mark == *last {
        assert_eq!(
            plain.0.len(),
            expected.0.len(),
            "{what}: something is missing"
        );
    }
    errors.into_iter().next()
}

/// Returns the log's files: segments, manifest and watermark.
fn files(disk: &SimDisk) -> Vec<String> {
    disk.files()
        .into_iter()
        .filter(|path| path.starts_with(DIR))
        .collect()
}

#[test]
fn n08_adjacent_records_are_read_together_and_each_is_verified() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|key| machine.put(key, key.as_bytes()));
    machine.mark();
    machine.flush().unwrap();
    let pin = machine.log.reader().pin();
    let records = pin.read_many(&[c, a, b]).unwrap();
    let values = Vec::from_iter(records.iter().map(|it| it.value()));
    assert_eq!(values, ["c", "a", "b"]);
    let distance = values[0].as_ptr().addr() - values[1].as_ptr().addr();
    assert_eq!(distance as u64, c.offset() - a.offset());

    let path = format!("{DIR}/{:08}.rev", b.segment());
    disk.flip(&path, b.offset() as usize + b.disk_bytes() as usize / 2, 0);
    let error = pin.read_many(&[c, a, b]).unwrap_err();
    assert!(matches!(error, Error::Corrupt { offset, .. } if offset == b.offset()));
    assert!(machine.log.reader().damage().is_some());
}

#[test]
fn f10_n08_a_flipped_bit_anywhere_is_found_or_harmless() {
    let disk = SimDisk::new(0);
    let machine = filled(&disk);
    let mark = machine.applied;
    let expected = (machine.index.plain(), mark);
    drop(machine);
    let mut found = 0;
    let mut harmless = 0;
    let stride = quorate_support::effort::choose(5, 1);
    for path in files(&disk) {
        for offset in (0..disk.bytes(&path).len()).step_by(stride) {
            let damaged = disk.fork(0);
            damaged.flip(&path, offset, (offset % 8) as u8);
            let what = format!("bit flipped in {path} at {offset}");
            match check(&damaged, &expected, mark, &what) {
                Some(Error::Corrupt { path: named, .. }) => {
                    assert!(
                        named.ends_with(&path[4..]),
                        "{what}: the error names {named}"
                    );
                    found += 1;
                }
                Some(error) => panic!("{what}: {error}"),
                // A flip is harmless in the watermark, obsolete records and unread batch markers.
                None => harmless += 1,
            }
        }
    }
    assert!(found * stride > 1000, "{found} found, {harmless} harmless");
}

#[test]
fn f05_truncation_of_synced_data_is_detected() {
    let disk = SimDisk::new(0);
    let machine = filled(&disk);
    let mark = machine.applied;
    let expected = (machine.index.plain(), mark);
    drop(machine);
    for path in files(&disk)
        .into_iter()
        .filter(|path| !path.contains("WATERMARK"))
    {
        let bytes = disk.bytes(&path);
        for len in 0..bytes.len() {
            let damaged = disk.fork(0);
            damaged.overwrite(&path, &bytes[..len]);
            let what = format!("{path} cut to {len} of {} bytes", bytes.len());
            let error = check(&damaged, &expected, mark, &what);
            assert!(
                error.is_some_and(|error| error.is_corrupt()),
                "{what}: not noticed"
            );
        }
    }
}

/// A log whose last batches were written but not synced: the process stopped in between.
fn with_unsynced_tail() -> (SimDisk, (Plain, u64), u64) {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("synced", &[1; 60]);
    machine.mark();
    machine.flush().unwrap();
    machine.put("written", &[2; 60]);
    machine.mark();
    machine.put("written too", &[3; 60]);
    machine.mark();
    let synced = machine.log.synced().index.0;
    disk.stop_after(1);
    machine.flush().unwrap_err();
    disk.lose_power(Loss::Nothing);
    (disk, (machine.index.plain(), machine.applied), synced)
}

#[test]
fn f05_flipped_bit_in_unsynced_data_truncates_the_log() {
    let (disk, expected, synced) = with_unsynced_tail();
    let path = "log/00000001.rev";
    let mut cut = 0;
    let mut refused = 0;
    for offset in 0..disk.bytes(path).len() {
        let damaged = disk.fork(0);
        damaged.flip(path, offset, 3);
        match check(
            &damaged,
            &expected,
            synced,
            &format!("bit flipped at {offset}"),
        ) {
            Some(error) => {
                assert!(error.is_corrupt());
                refused += 1;
            }
            None => cut += 1,
        }
    }
    assert!(cut > 100 && refused > 100, "{cut} cut, {refused} refused");
}

#[test]
fn f05_log_recovers_from_truncation_anywhere_in_the_unsynced_tail() {
    let (disk, expected, synced) = with_unsynced_tail();
    let bytes = disk.bytes("log/00000001.rev");
    let mut marks = Vec::new();
    for len in (0..=bytes.len()).rev() {
        let damaged = disk.fork(0);
        damaged.overwrite("log/00000001.rev", &bytes[..len]);
        if check(&damaged, &expected, synced, &format!("cut to {len}")).is_none() {
            let machine = Machine::open(&damaged).unwrap();
            marks.push(machine.opened.mark.applied.index.0);
        }
    }
    marks.dedup();
    let last = expected.1;
    assert_eq!(marks, [last, last - 1, synced]);
}

#[test]
fn f06_truncated_records_never_reappear() {
    let (disk, ..) = with_unsynced_tail();
    disk.flip("log/00000001.rev", 300, 1);
    let mut machine = Machine::open(&disk).unwrap();
    machine.put("after the cut", b"1");
    machine.mark();
    machine.flush().unwrap();
    let expected = machine.index.plain();
    drop(machine);
    disk.lose_power(Loss::Unsynced);
    assert_eq!(Machine::open(&disk).unwrap().index.plain(), expected);
}

#[test]
fn damaged_synced_batch_is_reported_as_corrupt_without_the_watermark_file() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    for key in ["a", "b", "c"] {
        machine.put(key, &[1; 30]);
        machine.mark();
        machine.flush().unwrap();
    }
    drop(machine);
    // Erase the watermark file, as a power loss can. Only batch markers then show what was synced.
    disk.overwrite("log/WATERMARK", Vec::new());
    disk.overwrite("log/WATERMARK.copy", Vec::new());
    disk.flip("log/00000001.rev", 80, 2);
    let error = Machine::open(&disk).err().unwrap();
    let Error::Corrupt {
        segment, offset, ..
    } = error
    else {
        panic!("{error}")
    };
    assert_eq!((segment, offset), (1, 64));
}

#[test]
fn a_missing_segment_or_manifest_is_damage_and_not_an_empty_log() {
    let disk = SimDisk::new(0);
    drop(filled(&disk));
    for path in files(&disk)
        .into_iter()
        .filter(|path| !path.contains("WATERMARK"))
    {
        let damaged = disk.fork(0);
        damaged.door().remove(&path).unwrap();
        let error = Machine::open(&damaged).err().unwrap();
        assert!(error.is_corrupt(), "without {path}: {error}");
    }
}

#[test]
fn f11_misdirected_write_is_detected() {
    let disk = SimDisk::new(0);
    let machine = filled(&disk);
    let mark = machine.applied;
    let expected = (machine.index.plain(), mark);
    drop(machine);
    let first = "log/00000001.rev";
    let second = "log/00000002.rev";
    let one = disk.bytes(first);
    let mut other = disk.bytes(second);
    other[64..200].copy_from_slice(&one[64..200]);
    let damaged = disk.fork(0);
    damaged.overwrite(second, other);
    assert!(check(&damaged, &expected, mark, "records of another segment").is_some());
    let of_one = disk.bytes(first);
    let of_other = disk.bytes(second);
    let swapped = disk.fork(0);
    swapped.overwrite(first, of_other);
    swapped.overwrite(second, of_one);
    assert!(Machine::open(&swapped).err().unwrap().is_corrupt());
}

#[test]
fn f14_huge_record_length_is_reported_as_corrupt_without_allocating() {
    let disk = SimDisk::new(0);
    let mut machine = Machine::open(&disk).unwrap();
    machine.row(MetaKind::Lease, "a", b"b");
    machine.mark();
    machine.flush().unwrap();
    drop(machine);
    for at in [72, 73, 74, 75] {
        let damaged = disk.fork(0);
        let mut bytes = damaged.bytes("log/00000001.rev");
        bytes[at] = 0xff;
        damaged.overwrite("log/00000001.rev", bytes);
        assert!(Machine::open(&damaged).err().unwrap().is_corrupt());
    }
}

#[test]
fn losing_the_unsynced_tail_recovers_to_the_last_synced_batch() {
    let (disk, _, synced) = with_unsynced_tail();
    disk.lose_power(Loss::Unsynced);
    let machine = Machine::open(&disk).unwrap();
    assert_eq!(machine.opened.mark.applied.index, LogIndex(synced));
}

/// Scrubs until the pass ends, and returns the number of bytes read.
fn scrub(scrubber: &mut Scrubber) -> Result<u64, Error> {
    let mut bytes = 0;
    while let Scrubbed::Read(read) = scrubber.step(100)? {
        bytes += read;
    }
    Ok(bytes)
}

#[test]
fn f10_the_scrub_finds_a_flipped_bit_anywhere_in_a_sealed_segment() {
    let disk = SimDisk::new(0);
    let mut machine = filled(&disk);
    let mut sealed = files(&disk);
    sealed.retain(|path| path.ends_with(".rev"));
    sealed.pop();
    assert!(sealed.len() > 1, "{sealed:?}");
    let whole = scrub(&mut machine.log.scrubber()).unwrap();
    let len: usize = sealed.iter().map(|path| disk.bytes(path).len()).sum();
    // The scrubber's byte count excludes each segment's header and trailer (192 bytes).
    assert_eq!(whole, len as u64 - 192 * sealed.len() as u64);
    for path in &sealed {
        for at in 0..disk.bytes(path).len() {
            disk.flip(path, at, at as u8);
            let found = scrub(&mut machine.log.scrubber()).unwrap_err();
            assert!(found.is_corrupt(), "{path}, byte {at}: {found}");
            disk.flip(path, at, at as u8);
        }
    }
    assert!(machine.log.reader().damage().is_some());
    // A pass in progress tolerates compaction replacing its segments.
    let mut scrubber = machine.log.scrubber();
    scrubber.step(100).unwrap();
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    scrub(&mut scrubber).unwrap();
    assert!(scrub(&mut scrubber).unwrap() > 0, "the next pass");
}
