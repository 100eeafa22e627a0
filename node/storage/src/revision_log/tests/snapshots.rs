//! Tests that snapshots are taken at a mark, accept chunks in any order, resume after a restart,
//! and are installed atomically.

use super::harness::{DIR, Machine, filled, small};
use crate::revision_log::receive::{Received, SYNC_EVERY_BYTES};
use crate::revision_log::snapshot::{Contents, id_of};
use crate::revision_log::{Error, Options, Snapshot, SnapshotId, SnapshotReceiver};
use quorate_base::checksum::crc32c;
use quorate_base::env::OpenMode;
use quorate_base::env::sim::{Fault, Loss, SimDisk};

/// A log of several chunks, and a snapshot of it.
fn large(disk: &SimDisk) -> (Machine, Snapshot) {
    with_segments(disk, 3 << 20, 12)
}

/// Like [`large`], with one segment that the receiver syncs before it is complete.
fn huge(disk: &SimDisk) -> (Machine, Snapshot) {
    with_segments(disk, 2 * SYNC_EVERY_BYTES, 15)
}

fn with_segments(disk: &SimDisk, segment_bytes: u64, puts: u8) -> (Machine, Snapshot) {
    let options = Options {
        segment_bytes: segment_bytes as _,
        ..small()
    };
    let mut machine = Machine::open_with(disk, options).unwrap();
    for round in 0..puts {
        machine.put(&format!("key-{round}"), &vec![round; 700_000]);
        machine.mark();
    }
    machine.flush().unwrap();
    let snapshot = machine
        .log
        .snapshotter()
        .take(|mark| vec![mark.applied.index.0 as u8])
        .unwrap();
    assert!(snapshot.chunk_count() > 6);
    (machine, snapshot)
}

fn begin(disk: &SimDisk, snapshot: &Snapshot) -> SnapshotReceiver {
    receive(disk, &snapshot.manifest()).unwrap()
}

fn receive(disk: &SimDisk, manifest: &[u8]) -> Result<SnapshotReceiver, Error> {
    SnapshotReceiver::begin(disk.door(), DIR, manifest, &mut || Ok(()))
}

/// Delivers the snapshot's chunks with these `numbers` to the receiver.
fn send(receiver: &mut SnapshotReceiver, snapshot: &Snapshot, numbers: &[u32]) {
    for number in numbers {
        let chunk = snapshot.chunk(*number, number % 2 == 0).unwrap();
        receiver
            .write_chunk(snapshot.id(), *number, &chunk)
            .unwrap();
    }
}

/// Delivers every chunk that the receiver still lacks.
fn send_missing(receiver: &mut SnapshotReceiver, snapshot: &Snapshot) {
    let missing: Vec<u32> = receiver.missing().collect();
    send(receiver, snapshot, &missing);
}

#[test]
fn installed_snapshot_replaces_the_data_applied_state_and_metadata() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (machine, snapshot) = large(&source);
    drop(filled(&target));
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    let installed = receiver.install(&small()).unwrap();
    assert_eq!(
        (installed.mark, installed.meta.as_slice()),
        (snapshot.mark(), &[12][..])
    );
    drop(receiver);
    let mut copy = Machine::open(&target).unwrap();
    assert_eq!(copy.opened.installed, Some(installed));
    assert_eq!(copy.opened.mark, snapshot.mark());
    assert_eq!(copy.index.plain(), machine.index.plain());
    // The installed log accepts writes like any other.
    copy.put("after", b"1");
    copy.mark();
    copy.flush().unwrap();
    let expected = copy.index.plain();
    drop(copy);
    assert_eq!(Machine::open(&target).unwrap().index.plain(), expected);
}

#[test]
fn snapshot_contains_only_durable_records() {
    let disk = SimDisk::new(0);
    let mut machine = filled(&disk);
    let expected = machine.index.plain();
    let synced = machine.log.synced();
    machine.put("later", b"1");
    machine.mark();
    let snapshot = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    assert_eq!(snapshot.mark().applied, synced);
    let target = SimDisk::new(0);
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    assert_eq!(Machine::open(&target).unwrap().index.plain(), expected);
}

#[test]
fn d09_snapshot_receiver_accepts_duplicate_and_reordered_chunks() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    let mut numbers: Vec<u32> = (0..snapshot.chunk_count()).rev().collect();
    numbers.rotate_left(3);
    send(&mut receiver, &snapshot, &numbers);
    for number in numbers {
        let chunk = snapshot.chunk(number, true).unwrap();
        let again = receiver.write_chunk(snapshot.id(), number, &chunk).unwrap();
        assert_eq!(again, Received::Duplicate);
    }
    receiver.install(&small()).unwrap();
    assert_eq!(
        Machine::open(&target).unwrap().index.plain(),
        machine.index.plain()
    );
}

#[test]
fn d09_invalid_snapshot_chunk_is_rejected_with_its_number_in_the_error() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    let mut refuse = |number: u32, wire: &[u8]| {
        let error = receiver
            .write_chunk(snapshot.id(), number, wire)
            .unwrap_err();
        let Error::ChunkRefused { number: named, .. } = error else {
            panic!("{error}")
        };
        assert_eq!(named, number);
    };
    for compress in [false, true] {
        let chunk = snapshot.chunk(2, compress).unwrap();
        for at in [0, 1, chunk.len() / 2, chunk.len() - 1] {
            let mut wrong = chunk.to_vec();
            wrong[at] ^= 0x40;
            refuse(2, &wrong);
        }
        refuse(2, &chunk[..chunk.len() - 1]);
        refuse(3, &snapshot.chunk(0, compress).unwrap());
        refuse(9999, &chunk);
    }
    refuse(2, b"");
    assert_eq!(receiver.missing().count(), snapshot.chunk_count() as usize);
}

#[test]
fn d05_a_chunk_of_another_transfer_is_refused() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    let other = SnapshotId(snapshot.id().0 ^ 1);
    let error = receiver.write_chunk(other, 0, &snapshot.chunk(0, false).unwrap());
    assert!(matches!(error.unwrap_err(), Error::SnapshotRefused { .. }));
}

#[test]
fn d09_transfer_resumes_after_a_restart_with_surviving_chunks() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    send(&mut receiver, &snapshot, &[0, 3, 5]);
    drop(receiver);
    target.lose_power(Loss::Nothing);
    // Opening the log during an interrupted transfer must keep the received chunks.
    drop(Machine::open(&target).unwrap());
    let mut receiver = begin(&target, &snapshot);
    let missing: Vec<u32> = receiver.missing().collect();
    assert_eq!(missing.len(), snapshot.chunk_count() as usize - 3);
    assert!(![0, 3, 5].iter().any(|number| missing.contains(number)));
    for path in target.files() {
        let file = target.door().open(&path, OpenMode::Existing);
        file.unwrap().sync().unwrap();
    }
    // Only part of this chunk reaches the disk before the power loss.
    send(&mut receiver, &snapshot, &[4]);
    drop(receiver);
    target.lose_power(Loss::Torn);
    let mut receiver = begin(&target, &snapshot);
    assert_eq!(
        Vec::from_iter(receiver.missing()),
        missing,
        "a torn chunk does not count as there"
    );
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    assert_eq!(
        Machine::open(&target).unwrap().index.plain(),
        machine.index.plain()
    );
}

#[test]
fn snapshot_receiver_syncs_chunks_as_they_arrive() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = huge(&source);
    let mut receiver = begin(&target, &snapshot);
    for number in 0..snapshot.chunk_count() {
        send(&mut receiver, &snapshot, &[number]);
        let unsynced = |path: &String| {
            target.bytes(path).len() - target.durable(path).map_or(0, |bytes| bytes.len())
        };
        let bytes: usize = target.files().iter().map(unsynced).sum();
        assert!(bytes as u64 <= SYNC_EVERY_BYTES, "{bytes} after {number}");
    }
}

#[test]
fn failed_sync_discards_all_received_snapshot_chunks() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = huge(&source);
    let mut receiver = begin(&target, &snapshot);
    send(&mut receiver, &snapshot, &[0]);
    target.inject(Fault::SyncFails);
    let failure = (1..snapshot.chunk_count()).find_map(|number| {
        let chunk = snapshot.chunk(number, false).unwrap();
        receiver.write_chunk(snapshot.id(), number, &chunk).err()
    });
    assert!(
        matches!(failure, Some(Error::Aborted { .. })),
        "{failure:?}"
    );
    let missing = begin(&target, &snapshot).missing().count();
    assert_eq!(missing, snapshot.chunk_count() as usize);
}

#[test]
fn interrupted_transfer_resumes_with_a_later_snapshot() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (mut machine, first) = large(&source);
    let mut receiver = begin(&target, &first);
    let half = first.chunk_count() / 2;
    let arrived: Vec<u32> = (0..half).collect();
    send(&mut receiver, &first, &arrived);
    drop((receiver, first));
    // The log grows, first in the segment that the first snapshot copied, and then in a new one.
    for round in 0..6u8 {
        machine.put(&format!("later-{round}"), &vec![round; 700_000]);
        machine.mark();
        machine.flush().unwrap();
        let second = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
        let mut receiver = begin(&target, &second);
        let missing: Vec<u32> = receiver.missing().collect();
        let count = second.chunk_count() as usize;
        assert!(
            missing.len() <= count - half as usize,
            "{missing:?} of {count} are missing, and {half} had arrived"
        );
        // Send all missing chunks but one, so that the transfer is interrupted again.
        send(&mut receiver, &second, &missing[..missing.len() - 1]);
    }
    let last = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    let mut receiver = begin(&target, &last);
    let missing = receiver.missing().count();
    assert!(missing <= 3, "{missing} chunks are missing at the end");
    send_missing(&mut receiver, &last);
    receiver.install(&small()).unwrap();
    assert_eq!(
        Machine::open(&target).unwrap().index.plain(),
        machine.index.plain()
    );
}

#[test]
fn snapshot_verification_reports_progress_per_chunk_and_can_be_aborted() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    let mut heard = 0;
    receiver
        .verify(&mut || {
            heard += 1;
            Ok(())
        })
        .unwrap();
    assert_eq!(heard, snapshot.chunk_count());
    let gone = &mut || Err(std::io::ErrorKind::BrokenPipe.into());
    let ended = SnapshotReceiver::begin(target.door(), DIR, &snapshot.manifest(), gone);
    assert!(matches!(ended.err(), Some(Error::Aborted { .. })));
}

#[test]
fn an_incomplete_snapshot_is_not_installed() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (_machine, snapshot) = large(&source);
    let old = filled(&target).index.plain();
    let mut receiver = begin(&target, &snapshot);
    send(&mut receiver, &snapshot, &[0]);
    let error = receiver.install(&small()).unwrap_err();
    assert!(
        matches!(error, Error::SnapshotIncomplete { first: 1, .. }),
        "{error}"
    );
    assert_eq!(Machine::open(&target).unwrap().index.plain(), old);
}

#[test]
fn d03_d08_crash_during_install_leaves_the_old_or_new_state() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let machine = filled(&source);
    let snapshot = machine
        .log
        .snapshotter()
        .take(|_| b"meta".to_vec())
        .unwrap();
    let new = machine.index.plain();
    let mut old = Machine::open(&target).unwrap();
    old.put("old", b"state");
    old.mark();
    old.flush().unwrap();
    let old = old.index.plain();
    let install = |disk: &SimDisk| {
        let mut receiver = receive(disk, &snapshot.manifest())?;
        let missing: Vec<u32> = receiver.missing().collect();
        for number in missing {
            receiver.write_chunk(snapshot.id(), number, &snapshot.chunk(number, true)?)?;
        }
        receiver.install(&small())
    };
    let mut kept = 0;
    let mut replaced = 0;
    for stop in 0.. {
        let disk = target.fork(0);
        disk.stop_after(stop);
        let result = install(&disk);
        if !disk.has_failed() {
            result.unwrap();
            break;
        }
        for loss in [Loss::Nothing, Loss::Unsynced, Loss::Torn] {
            let crashed = disk.fork(0);
            crashed.lose_power(loss);
            let machine = Machine::open(&crashed).unwrap();
            match machine.opened.installed {
                None => {
                    assert_eq!(
                        machine.index.plain(),
                        old,
                        "crash at change {stop}, {loss:?}"
                    );
                    kept += 1;
                }
                Some(_) => {
                    assert_eq!(machine.opened.mark, snapshot.mark());
                    assert_eq!(
                        machine.index.plain(),
                        new,
                        "crash at change {stop}, {loss:?}"
                    );
                    replaced += 1;
                }
            }
            drop(machine);
            // Whether the crash left the old or the new log, the installation can be repeated.
            install(&crashed).unwrap();
            assert_eq!(Machine::open(&crashed).unwrap().index.plain(), new);
        }
    }
    assert!(
        kept > 10 && replaced > 2,
        "{kept} kept, {replaced} replaced"
    );
}

#[test]
fn a_damaged_log_is_rebuilt_by_a_snapshot() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (machine, snapshot) = large(&source);
    drop(filled(&target));
    target.flip("log/MANIFEST", 20, 0);
    assert!(Machine::open(&target).err().unwrap().is_corrupt());
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    assert_eq!(
        Machine::open(&target).unwrap().index.plain(),
        machine.index.plain()
    );
}

#[test]
fn snapshot_transfer_skips_segments_that_the_receiver_already_has() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (mut machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    drop((receiver, snapshot));
    machine.put("new", b"1");
    machine.mark();
    machine.flush().unwrap();
    let snapshot = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    let mut receiver = begin(&target, &snapshot);
    let missing = receiver.missing().count();
    assert!(
        missing * 2 < snapshot.chunk_count() as usize,
        "{missing} are fetched again"
    );
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    assert_eq!(
        Machine::open(&target).unwrap().index.plain(),
        machine.index.plain()
    );
}

#[test]
fn later_snapshot_skips_segments_verified_for_an_earlier_snapshot() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let (mut machine, snapshot) = large(&source);
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    let unverified = receiver.verified();
    receiver.install(&small()).unwrap();
    let verified = receiver.verified();
    machine.put("new", b"1");
    machine.mark();
    machine.flush().unwrap();
    let snapshot = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    // Runs a transfer, and returns how many chunks were fetched and how many were read back.
    let transfer = |earlier, disk: SimDisk| {
        let manifest = snapshot.manifest();
        let mut read = 0;
        let count = &mut || {
            read += 1;
            Ok(())
        };
        let mut receiver =
            SnapshotReceiver::begin_after(earlier, disk.door(), DIR, &manifest, count).unwrap();
        let fetched = receiver.missing().count();
        send_missing(&mut receiver, &snapshot);
        receiver.verify(count).unwrap();
        receiver.install(&small()).unwrap();
        let copy = Machine::open(&disk).unwrap();
        assert_eq!(copy.index.plain(), machine.index.plain());
        (fetched, read)
    };
    let all = snapshot.chunk_count() as usize;
    let (new, read) = transfer(&unverified, target.fork(0));
    assert!(new < all);
    assert_eq!(read, new + 2 * (all - new));
    assert_eq!(transfer(&verified, target.fork(0)), (new, new));
    // A receiver that has lost its verified segments must fetch all of them again.
    assert_eq!(transfer(&verified, SimDisk::new(0)), (all, all));
}

#[test]
fn snapshot_survives_compaction_and_drop_removes_its_directory() {
    let disk = SimDisk::new(0);
    let mut machine = filled(&disk);
    let expected = machine.index.plain();
    let snapshot = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    machine.compact(machine.revision);
    machine.mark();
    machine.flush().unwrap();
    machine.compact_fully().unwrap();
    let target = SimDisk::new(0);
    let mut receiver = begin(&target, &snapshot);
    send_missing(&mut receiver, &snapshot);
    receiver.install(&small()).unwrap();
    assert_eq!(Machine::open(&target).unwrap().index.plain(), expected);
    assert!(
        disk.files()
            .iter()
            .any(|path| path.starts_with("log/snapshot-"))
    );
    drop(snapshot);
    assert!(
        !disk
            .files()
            .iter()
            .any(|path| path.starts_with("log/snapshot-"))
    );
}

#[test]
fn f10_snapshot_data_corrupted_on_the_sender_is_never_installed() {
    let disk = SimDisk::new(0);
    let machine = filled(&disk);
    let snapshot = machine.log.snapshotter().take(|_| Vec::new()).unwrap();
    disk.flip("log/00000001.rev", 100, 0);
    assert!(snapshot.chunk(0, false).unwrap_err().is_corrupt());
    let taken = machine.log.snapshotter().take(|_| Vec::new());
    assert!(taken.err().unwrap().is_corrupt());
    // Simulate a version 0.1.0 sender, which can send a damaged chunk with a matching checksum.
    let mut contents = Contents::decode(&snapshot.manifest()).unwrap();
    let damaged = [&[0], &disk.bytes("log/00000001.rev")[..]].concat();
    contents.files[0].sums[0] = crc32c(&damaged[1..]);
    let manifest = contents.encode();
    let mut receiver = receive(&SimDisk::new(0), &manifest).unwrap();
    receiver.write_chunk(id_of(&manifest), 0, &damaged).unwrap();
    for number in 1..snapshot.chunk_count() {
        let chunk = snapshot.chunk(number, false).unwrap();
        receiver
            .write_chunk(id_of(&manifest), number, &chunk)
            .unwrap();
    }
    assert!(receiver.install(&small()).unwrap_err().is_corrupt());
}

#[test]
fn f14_malformed_snapshot_manifest_is_rejected() {
    let source = SimDisk::new(0);
    let target = SimDisk::new(0);
    let snapshot = filled(&source)
        .log
        .snapshotter()
        .take(|_| Vec::new())
        .unwrap();
    let manifest = snapshot.manifest();
    let refused = |bytes: &[u8]| {
        let result = receive(&target, bytes);
        assert!(matches!(result.err(), Some(Error::SnapshotRefused { .. })));
    };
    for at in 0..manifest.len() {
        let mut wrong = manifest.to_vec();
        wrong[at] ^= 0x81;
        refused(&wrong);
        refused(&manifest[..at]);
    }
    target.set_free_bytes(1 << 20);
    refused(&manifest);
}
