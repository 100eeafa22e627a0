//! Injects a power loss at every WAL operation, including during recovery. No durable data may be
//! lost.

use crate::wal_model::{Model, command, open, rng, work};
use quorate_base::env::sim::SimDisk;
use quorate_raft::{
    Entry, EntryId, HardState, LogIndex, MemberId, Membership, Payload, Persist, PersistId, Term,
};
use quorate_storage::{Error, Verdict, Wal};

const STEPS: usize = 40;
/// The number of random post-crash disk states that are tested at each crash point.
const IMAGES: u64 = 3;

/// Runs the workload of a seed until the machine stops after `stop_after` operations.
fn run(seed: u64, stop_after: u64) -> (SimDisk, Model, bool) {
    let disk = SimDisk::new(seed);
    disk.stop_after(stop_after);
    let mut model = Model::default();
    let finished = open(&disk, 1)
        .and_then(|(mut wal, _)| work(&mut wal, &mut model, &mut rng(seed, 1), STEPS))
        .is_ok();
    (disk, model, finished)
}

fn crash_everywhere(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut stop = 0;
        loop {
            let (disk, model, finished) = run(seed, stop);
            for image in 0..IMAGES {
                let crashed = disk.fork(seed ^ (image << 32) ^ stop);
                crashed.crash();
                let context = format!("seed {seed}, stopped after {stop}, image {image}");
                recover_under_crashes(&crashed, &model, &context, image);
            }
            if finished {
                break;
            }
            stop += 1;
        }
    }
}

/// Crashes recovery repeatedly, at a later operation each time, until it completes.
fn recover_under_crashes(disk: &SimDisk, model: &Model, context: &str, image: u64) {
    let mut start = 2;
    for operations in (image..).step_by(2) {
        disk.stop_after(operations);
        let result = open(disk, start);
        start += 1;
        if let Ok((_, recovered)) = result {
            assert_ne!(
                recovered.verdict,
                Verdict::Corrupt,
                "{context}: {recovered:?}"
            );
            model.check(&recovered, context);
            disk.crash();
            // A recovered state is durable, so an immediate second crash must not change it.
            let again = open(disk, start).map(|(_, again)| again);
            let again = again.unwrap_or_else(|error| panic!("{context}: {error}"));
            assert_eq!(again.entries, recovered.entries, "{context}");
            assert_eq!(again.hard_state, recovered.hard_state, "{context}");
            assert_ne!(again.verdict, Verdict::Corrupt, "{context}");
            return;
        }
        let error = result
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        assert!(error.contains("has stopped"), "{context}: {error}");
        disk.crash();
    }
}

#[test]
fn f07_f09_a_crash_at_any_operation_loses_nothing_durable() {
    crash_everywhere(0..quorate_support::effort::choose(2, 12));
}

#[test]
fn f15_log_recovers_from_repeated_crashes() {
    for seed in 0..60 {
        let disk = SimDisk::new(seed);
        let mut model = Model::default();
        let mut draw = rng(seed, 2);
        for start in 1..12 {
            let (mut wal, recovered) = open(&disk, start).unwrap();
            let context = format!("seed {seed}, start {start}");
            assert_ne!(recovered.verdict, Verdict::Corrupt, "{context}");
            model.check(&recovered, &context);
            model = Model::recovered(&recovered);
            disk.stop_after(draw.below(60));
            // The only possible error is that the machine has stopped.
            let _ = work(&mut wal, &mut model, &mut draw, STEPS);
            if draw.below(4) == 0 {
                disk.kill_process()
            } else {
                disk.crash()
            }
        }
    }
}

fn append(wal: &mut Wal, entry: Entry) -> Result<(), Error> {
    let hard_state = HardState {
        term: entry.id.term,
        vote: None,
    };
    wal.append(&[Persist {
        id: PersistId(0),
        hard_state: Some(hard_state),
        entries: vec![entry],
    }])?;
    wal.sync().map(drop)
}

/// An entry that makes the header of every later segment longer than a sector.
fn membership(index: LogIndex, voters: std::ops::Range<u64>) -> Entry {
    let term = Term(1);
    Entry {
        id: EntryId { term, index },
        payload: Payload::Membership {
            membership: Membership::of_voters(voters.map(MemberId)).into(),
            context: [].into(),
        },
    }
}

#[test]
fn f09_twice_interrupted_segment_roll_is_not_reported_as_corrupt() {
    let large = |index| command(Term(1), index, 6000);
    let mut pairs = 0;
    for first in 0.. {
        let disk = SimDisk::new(1);
        let (mut wal, _) = open(&disk, 1).unwrap();
        append(&mut wal, membership(LogIndex(1), 1..90)).unwrap();
        append(&mut wal, large(LogIndex(2))).unwrap();
        disk.stop_after(first);
        if append(&mut wal, large(LogIndex(3))).is_ok() {
            break;
        }
        for (second, image) in (0..20).flat_map(|second| (0..8).map(move |image| (second, image))) {
            let disk = disk.fork(image);
            disk.crash();
            let (mut wal, recovered) = open(&disk, 2).unwrap();
            let last = recovered.entries.last().unwrap().id.index;
            disk.stop_after(second);
            // The only possible error is that the machine has stopped.
            let _ = append(&mut wal, membership(last.next(), 101..190))
                .and_then(|()| append(&mut wal, large(last.next().next())));
            disk.crash();
            let (_, again) = open(&disk, 3).unwrap();
            let context = format!("stopped after {first}, then after {second}, image {image}");
            assert_ne!(again.verdict, Verdict::Corrupt, "{context}");
            assert!(again.entries.starts_with(&recovered.entries), "{context}");
            pairs += 1;
        }
    }
    assert!(pairs > 500, "{pairs} pairs");
}

#[test]
fn wal_files_are_identical_for_the_same_seed() {
    let digest = |seed| {
        let (disk, _, _) = run(seed, 90);
        disk.crash();
        disk.digest()
    };
    assert_eq!(digest(5), digest(5));
    assert_ne!(digest(5), digest(6));
}
