//! Tests the WAL in a real directory: entries are read back as written, and files are as expected.

use super::*;
use crate::recovery::Verdict;
use quorate_base::env::real::RealDisk;
use quorate_raft::{MemberId, PersistId, Term};

const LOG_ID: [u8; 16] = *b"0123456789abcdef";

pub(super) fn options(incarnation: u64) -> WalOptions {
    WalOptions {
        segment_bytes: 2 * SEGMENT_BYTES_MIN,
        ..WalOptions::new(LOG_ID, incarnation)
    }
}

pub(super) fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term: Term(term),
        index: LogIndex(index),
    }
}

fn command(term: u64, index: u64, bytes: &[u8]) -> Entry {
    Entry {
        id: id(term, index),
        payload: Payload::Command(Arc::from(bytes)),
    }
}

pub(super) fn persist(term: u64, entries: Vec<Entry>) -> Persist {
    let hard_state = Some(HardState {
        term: Term(term),
        vote: Some(MemberId(1)),
    });
    Persist {
        id: PersistId(1),
        hard_state,
        entries,
    }
}

pub(super) fn entries(term: u64, range: std::ops::RangeInclusive<u64>, bytes: usize) -> Vec<Entry> {
    range
        .map(|index| command(term, index, &vec![index as u8; bytes]))
        .collect()
}

struct Home {
    root: tempfile::TempDir,
    starts: u64,
}

impl Home {
    fn new() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            starts: 0,
        }
    }

    fn open(&mut self) -> (Wal, Recovered) {
        self.try_open().unwrap()
    }

    fn try_open(&mut self) -> Result<(Wal, Recovered), Error> {
        self.starts += 1;
        let disk = Arc::new(RealDisk::new(self.root.path()));
        Wal::open(disk, "wal", options(self.starts))
    }

    fn file(&self, name: &str) -> std::path::PathBuf {
        self.root.path().join("wal").join(name)
    }

    fn corrupt(&self, name: &str, offset: usize) {
        let mut bytes = std::fs::read(self.file(name)).unwrap();
        bytes[offset] ^= 1;
        std::fs::write(self.file(name), bytes).unwrap();
    }
}

#[test]
fn appended_entries_are_recovered() {
    let mut home = Home::new();
    let (mut wal, recovered) = home.open();
    assert_eq!(recovered.verdict, Verdict::CleanEnd);
    assert_eq!(recovered.entries, []);
    let written = entries(1, 1..=300, 100);
    wal.append(&[persist(1, written.clone())]).unwrap();
    wal.note_commit(id(1, 250));
    wal.sync().unwrap();
    wal.note_idle().unwrap();
    assert!(wal.segment_count() > 3, "{}", wal.segment_count());
    drop(wal);
    let (_, recovered) = home.open();
    assert_eq!(recovered.entries, written);
    assert_eq!(
        recovered.hard_state,
        HardState {
            term: Term(1),
            vote: Some(MemberId(1))
        }
    );
    assert_eq!(recovered.commit, id(1, 250));
    assert_eq!(recovered.verdict, Verdict::CleanEnd);
}

#[test]
fn next_wal_segment_is_preallocated_in_steps_or_finished_by_an_append() {
    let home = Home::new();
    let piece = crate::space::UNSYNCED_BYTES_MAX;
    let options = |incarnation| WalOptions {
        segment_bytes: 3 * piece as u32,
        ..options(incarnation)
    };
    let disk = Arc::new(RealDisk::new(home.root.path()));
    let (mut wal, _) = Wal::open(disk.clone(), "wal", options(1)).unwrap();
    let zeroed = || std::fs::metadata(home.file("spare.new")).map_or(0, |it| it.len());
    let steps = [(); 4].map(|()| (wal.prepare_piece().unwrap(), zeroed()));
    assert_eq!(
        steps,
        [(false, piece), (false, 2 * piece), (false, 0), (true, 0)]
    );
    for index in 1..=6 {
        let written = entries(1, index..=index, 2 * piece as usize);
        wal.append(&[persist(1, written)]).unwrap();
        wal.sync().unwrap();
        wal.prepare_piece().unwrap();
    }
    drop(wal);
    assert_eq!(
        Wal::open(disk, "wal", options(2)).unwrap().0.last(),
        id(1, 6)
    );
}

#[test]
fn log_truncation_survives_a_restart() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(1, entries(1, 1..=10, 10))]).unwrap();
    wal.append(&[persist(3, entries(3, 6..=7, 20))]).unwrap();
    wal.sync().unwrap();
    assert_eq!(
        wal.last(),
        EntryId {
            term: Term(3),
            index: LogIndex(7)
        }
    );
    drop(wal);
    let (_, recovered) = home.open();
    let mut expected = entries(1, 1..=5, 10);
    expected.extend(entries(3, 6..=7, 20));
    assert_eq!(recovered.entries, expected);
}

#[test]
fn commit_hint_is_ignored_unless_its_term_and_index_match_an_entry() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(2, entries(1, 1..=4, 10))]).unwrap();
    for named in [id(1, 2), id(2, 4), id(1, 9)] {
        wal.put(Kind::Mark, named, |_| {}).unwrap();
    }
    wal.sync().unwrap();
    drop(wal);
    let (mut wal, recovered) = home.open();
    assert_eq!(recovered.commit, id(1, 2));
    // A truncated entry must not be recovered as committed, even if a commit hint names it.
    wal.append(&[persist(2, entries(2, 2..=4, 10))]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(home.open().1.commit, id(1, 1));
}

#[test]
#[should_panic(expected = "entry 2/2 is reported as committed")]
fn note_commit_panics_for_an_entry_not_in_the_log() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(2, entries(1, 1..=4, 10))]).unwrap();
    wal.note_commit(id(2, 2));
}

#[test]
fn entry_larger_than_the_segment_size_is_stored_in_a_longer_segment() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    let mut written = entries(1, 1..=2, 100_000);
    written.push(command(1, 3, b"small"));
    wal.append(&[persist(1, written.clone())]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(home.open().1.entries, written);
}

#[test]
fn f14_oversized_entry_is_rejected_and_nothing_is_written() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    let end = wal.end();
    let huge = vec![command(1, 1, &vec![0; PAYLOAD_BYTES_MAX + 1])];
    let refused = wal.append(&[persist(1, huge)]).unwrap_err();
    assert!(matches!(refused, Error::TooLarge { .. }), "{refused}");
    assert_eq!(wal.end(), end);
    assert_eq!(wal.hard_state(), HardState::default());
    wal.append(&[persist(1, entries(1, 1..=1, 10))]).unwrap();
}

#[test]
fn released_wal_segments_are_recycled_and_the_log_start_is_recovered() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    let membership = Membership::of_voters([MemberId(1), MemberId(2)]);
    let id = EntryId {
        term: Term(1),
        index: LogIndex(1),
    };
    let payload = Payload::Membership {
        membership: Arc::new(membership.clone()),
        context: Arc::from([]),
    };
    wal.append(&[persist(1, vec![Entry { id, payload }])])
        .unwrap();
    wal.append(&[persist(1, entries(1, 2..=300, 100))]).unwrap();
    wal.sync().unwrap();
    let before = wal.segment_count();
    wal.release(LogIndex(200)).unwrap();
    wal.sync().unwrap();
    assert!(wal.segment_count() < before);
    drop(wal);
    let (mut wal, recovered) = home.open();
    let base = recovered.base.unwrap();
    assert_eq!(base.membership, membership);
    assert_eq!(base.membership_index, LogIndex(1));
    assert!(
        base.last.index <= LogIndex(200) && base.last.index > LogIndex(100),
        "{base:?}"
    );
    assert_eq!(recovered.entries[0].id.index, base.last.index.next());
    assert_eq!(recovered.entries.last().unwrap().id.index, LogIndex(300));
    // Recycled files receive new records, and their old records never reappear (F6).
    wal.append(&[persist(1, entries(1, 301..=600, 100))])
        .unwrap();
    wal.sync().unwrap();
    drop(wal);
    let (_, recovered) = home.open();
    assert_eq!(recovered.entries.last().unwrap().id.index, LogIndex(600));
}

#[test]
fn snapshot_resets_the_wal_only_if_the_wal_lacks_its_last_entry() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(2, entries(1, 1..=10, 10))]).unwrap();
    let inside = EntryId {
        term: Term(1),
        index: LogIndex(5),
    };
    wal.save_base(&SnapshotMeta {
        last: inside,
        ..SnapshotMeta::default()
    })
    .unwrap();
    assert_eq!(wal.last().index, LogIndex(10));
    let meta = SnapshotMeta {
        last: EntryId {
            term: Term(2),
            index: LogIndex(40),
        },
        membership: Membership::of_voters([MemberId(7)]),
        membership_index: LogIndex(33),
    };
    wal.save_base(&meta).unwrap();
    wal.append(&[persist(2, entries(2, 41..=42, 10))]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    let (_, recovered) = home.open();
    assert_eq!(recovered.base, Some(meta));
    assert_eq!(recovered.entries, entries(2, 41..=42, 10));
    assert_eq!(recovered.verdict, Verdict::CleanEnd);
}

#[test]
fn f05_damage_to_synced_wal_data_is_repaired_not_truncated() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(1, entries(1, 1..=3, 10))]).unwrap();
    wal.sync().unwrap();
    wal.note_idle().unwrap();
    drop(wal);
    home.corrupt("00000001.wal", 4096 + 70);
    for _ in 0..2 {
        let (_, recovered) = home.open();
        assert_eq!(recovered.verdict, Verdict::Corrupt);
        assert_eq!(recovered.entries, entries(1, 1..=1, 10));
        let range = DamagedRange {
            from: LogIndex(2),
            to: Some(LogIndex(2)),
        };
        assert_eq!(recovered.damaged, [range]);
        assert_eq!(recovered.salvaged, entries(1, 3..=3, 10));
    }
    let (mut wal, _) = home.open();
    assert!(wal.is_repairing());
    wal.append(&[persist(2, entries(1, 2..=3, 10))]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    // The leader resent the entries, but the log stays under repair until `repaired` is called.
    let (mut wal, recovered) = home.open();
    assert_eq!(recovered.verdict, Verdict::Corrupt);
    assert_eq!(recovered.entries, entries(1, 1..=3, 10));
    wal.repaired().unwrap();
    drop(wal);
    let (_, recovered) = home.open();
    assert_eq!(recovered.verdict, Verdict::CleanEnd);
    assert_eq!(recovered.damaged, []);
    assert_eq!(recovered.entries, entries(1, 1..=3, 10));
}

#[test]
fn a04_a_log_without_its_vote_file_is_refused() {
    let mut home = Home::new();
    drop(home.open());
    for name in ["vote", "vote.copy"] {
        std::fs::remove_file(home.file(name)).unwrap();
    }
    let refused = home.try_open().err().unwrap();
    assert!(matches!(refused, Error::LostPromise { .. }), "{refused}");
}

#[test]
fn a02_damaged_or_missing_vote_copy_is_restored_from_the_other() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(7, Vec::new())]).unwrap();
    drop(wal);
    for name in ["vote", "vote.copy"] {
        home.corrupt(name, 33);
        let (wal, recovered) = home.open();
        assert_eq!(recovered.hard_state.term, Term(7));
        drop(wal);
        // The vote also survives the loss of one of its files.
        std::fs::remove_file(home.file(name)).unwrap();
        let (wal, recovered) = home.open();
        assert_eq!(recovered.hard_state.vote, Some(MemberId(1)));
        drop(wal);
    }
    home.corrupt("vote", 33);
    home.corrupt("vote.copy", 33);
    assert!(home.try_open().err().unwrap().is_refusal());
}

#[test]
fn opening_the_wal_without_a_higher_incarnation_is_rejected() {
    let mut home = Home::new();
    drop(home.open());
    home.starts = 0;
    let refused = home.try_open().err().unwrap();
    assert!(matches!(refused, Error::LostPromise { .. }), "{refused}");
}

#[test]
fn a_segment_of_another_directory_is_refused() {
    let mut home = Home::new();
    drop(home.open());
    let disk = Arc::new(RealDisk::new(home.root.path()));
    let foreign = WalOptions {
        segment_bytes: SEGMENT_BYTES_MIN,
        ..WalOptions::new([9; 16], 9)
    };
    let refused = Wal::open(disk, "wal", foreign).err().unwrap();
    assert!(matches!(refused, Error::Foreign { .. }), "{refused}");
}

fn hex(bytes: &[u8]) -> Vec<String> {
    let line = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    bytes.chunks(32).map(line).collect()
}

/// A change of these bytes is a change of the format: it needs a new magic, an upgrade function and
/// a line in `docs/internals/on-disk-format.md`.
#[test]
fn wal_encoding_matches_the_golden_bytes() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(
        2,
        vec![command(1, 1, b"hello"), command(2, 2, b"")],
    )])
    .unwrap();
    wal.append(&[persist(3, vec![command(3, 2, b"x")])])
        .unwrap();
    wal.sync().unwrap();
    let segment = std::fs::read(home.file("00000001.wal")).unwrap();
    let vote = std::fs::read(home.file("vote")).unwrap();
    assert_eq!(vote, std::fs::read(home.file("vote.copy")).unwrap());
    assert_eq!(hex(&segment[..96]), GOLDEN_HEADER);
    assert_eq!(hex(&segment[4096..4096 + 224]), GOLDEN_RECORDS);
    assert_eq!(hex(&vote[..64]), GOLDEN_VOTE);
    assert!(segment[4096 + 224..].iter().all(|byte| *byte == 0));
}

const GOLDEN_HEADER: [&str; 3] = [
    "5152542d57414c32010abdca0101303132333435363738396162636465660180",
    "8001010000000101000000000000000000000000000000000000000000000000",
    "0000000000000000000000000000000000000000000000000000000000000000",
];
const GOLDEN_RECORDS: [&str; 7] = [
    "c1adbfab18f7c968010abdca0500000201000000000000000100000000000000",
    "0100000000000000001000000100000068656c6c6f000000a9e0511293b3fcd0",
    "18f7c96800000002010000000000000002000000000000000200000000000000",
    "0010000001000000040efe404484247c93b3fcd0000000040100000000000000",
    "02000000000000000000000000000000001000000100000011548050b51fddbf",
    "4484247c01000002010000000000000002000000000000000300000000000000",
    "0010000001000000780000000000000000000000000000000000000000000000",
];
const GOLDEN_VOTE: [&str; 2] = [
    "5152542d564f540112118a0e1400000030313233343536373839616263646566",
    "0303010100000000000000000000000000000000000000000000000000000000",
];

fn read_back(wal: &mut Wal, first: EntryId, last: u64) -> std::io::Result<Vec<Entry>> {
    let mut found = Vec::new();
    let mut next = first.index.0;
    while next <= last {
        found.extend(wal.read(&quorate_raft::LoadWanted {
            to: MemberId(2),
            first: id(first.term.0, next),
            last: LogIndex(last),
            bytes_max: 1000,
        })?);
        next = first.index.0 + found.len() as u64;
    }
    Ok(found)
}

#[test]
fn released_entries_are_read_back_while_they_are_kept() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.keep_above(LogIndex(0)).unwrap();
    wal.append(&[persist(1, entries(1, 1..=150, 100))]).unwrap();
    wal.append(&[persist(2, entries(2, 101..=300, 90))])
        .unwrap();
    wal.sync().unwrap();
    let segments = wal.segment_count();
    wal.release(LogIndex(280)).unwrap();
    wal.sync().unwrap();
    assert!(wal.segment_count() < segments);
    let old = read_back(&mut wal, id(1, 1), 100);
    assert_eq!(old.unwrap(), entries(1, 1..=100, 100));
    let rewritten = read_back(&mut wal, id(2, 101), 300);
    assert_eq!(rewritten.unwrap(), entries(2, 101..=300, 90));

    wal.keep_above(LogIndex(250)).unwrap();
    assert!(read_back(&mut wal, id(1, 1), 1).is_err());
    let kept = read_back(&mut wal, id(2, 251), 300);
    assert_eq!(kept.unwrap(), entries(2, 251..=300, 90));
}

#[test]
fn damaged_entry_is_not_read_back() {
    let mut home = Home::new();
    let (mut wal, _) = home.open();
    wal.append(&[persist(1, entries(1, 1..=5, 100))]).unwrap();
    wal.sync().unwrap();
    let name = segment::file_name(1);
    let bytes = std::fs::read(home.file(&name)).unwrap();
    home.corrupt(
        &name,
        bytes.windows(100).position(|it| it == [3; 100]).unwrap(),
    );
    assert_eq!(read_back(&mut wal, id(1, 1), 2).unwrap().len(), 2);
    assert!(read_back(&mut wal, id(1, 1), 5).is_err());
}
