//! Fuzzes recovery from damaged files. Recovery may reject the files, but it must never return data
//! that was not written.
//!
//! Random bytes would not pass the checksums. The input therefore describes the writes to a log,
//! and then the damage to its files.

use crate::commands::{encode, open, propose};
use crate::input_bytes::Input;
use quorate_base::env::sim::SimDisk;
use quorate_kv::{Compact, DeleteRange, Interval, Op, Put, RangeRequest, Revision, Store};
use quorate_raft::{Entry, EntryId, HardState, LogIndex, Payload, Persist, PersistId, Term};
use quorate_storage::wal::SEGMENT_BYTES_MIN;
use quorate_storage::{Wal, WalOptions};

const WRITES_MAX: u8 = 24;
const SECTOR_BYTES: usize = 512;

fn damage(disk: &SimDisk, input: &mut Input) {
    let files = disk.files();
    while !input.is_empty() && !files.is_empty() {
        let file = &files[usize::from(input.byte()) % files.len()];
        let mut bytes = disk.bytes(file);
        let at = input.below(bytes.len());
        let replacement = match input.byte() % 5 {
            0 => input.piece().to_vec(),
            1 => vec![0; SECTOR_BYTES],
            2 => {
                // Simulate a misdirected write: bytes copied from elsewhere keep a valid checksum.
                let other = disk.bytes(&files[usize::from(input.byte()) % files.len()]);
                let from = input.below(other.len());
                let len = input.below(8 * SECTOR_BYTES);
                other.into_iter().skip(from).take(len).collect()
            }
            3 => {
                bytes.truncate(at);
                Vec::new()
            }
            _ => return disk.remove_file(file),
        };
        let end = bytes.len().min(at + replacement.len());
        bytes.splice(at..end, replacement);
        disk.overwrite(file, bytes);
    }
}

/// Fuzzes recovery of the write-ahead log.
pub fn wal(bytes: &[u8]) {
    let disk = SimDisk::new(1);
    let mut input = Input(bytes);
    let mut written = Vec::new();
    let open = |incarnation| {
        let options = WalOptions {
            segment_bytes: 2 * SEGMENT_BYTES_MIN,
            ..WalOptions::new([1; 16], incarnation)
        };
        Wal::open(disk.door(), "wal", options)
    };
    let (mut wal, _) = open(1).expect("an empty disk");
    let mut term = Term(1);
    let mut index = LogIndex(0);
    for number in 0..input.byte() % WRITES_MAX {
        let choice = input.byte();
        // A new leader may replace the last entry.
        let is_replaced = choice & 1 == 1 && index.0 > 0;
        term.0 += u64::from(is_replaced);
        index.0 += u64::from(!is_replaced);
        let entry = Entry {
            id: EntryId { term, index },
            payload: Payload::Command(vec![number; 8 * usize::from(choice)].into()),
        };
        let persist = Persist {
            id: PersistId(number.into()),
            hard_state: Some(HardState { term, vote: None }),
            entries: vec![entry.clone()],
        };
        wal.append(&[persist]).expect("the disk has free space");
        if choice & 2 == 0 {
            wal.sync().expect("the disk works");
        }
        written.push(entry);
    }
    drop(wal);
    disk.kill_process();
    damage(&disk, &mut input);
    if let Ok((_, recovered)) = open(2) {
        let mut found = recovered.entries.iter().chain(&recovered.salvaged);
        assert!(found.all(|entry| written.contains(entry)));
        assert!(
            recovered
                .entries
                .iter()
                .zip(1..)
                .all(|(it, index)| it.id.index.0 == index)
        );
    }
}

/// Fuzzes recovery of the revision log.
pub fn history(bytes: &[u8]) {
    let disk = SimDisk::new(1);
    let mut input = Input(bytes);
    let state = |store: &Store| {
        let all = store
            .reader()
            .range(&RangeRequest::new(Interval::From("\0".into())));
        all.map(|all| (store.digest(), all.kvs))
    };
    let mut store = open(&disk).expect("an empty disk");
    let mut states = vec![state(&store)];
    for _ in 0..input.byte() % WRITES_MAX {
        let choice = input.byte();
        let key = vec![1 + choice / 8 % 4].into();
        let op = match choice % 8 {
            0 => Op::DeleteRange(DeleteRange {
                interval: Interval::From(key),
                prev_kv: false,
            }),
            1 => Op::Compact(Compact {
                revision: Revision(i64::from(choice / 16)),
                physical: false,
            }),
            _ => Op::Put(Put {
                key,
                value: vec![choice; 4 * usize::from(choice)].into(),
                ..Put::default()
            }),
        };
        propose(&mut store, &encode(op));
        if choice & 32 == 0 {
            store.log().flush_all().expect("the disk has free space");
        }
        states.push(state(&store));
    }
    drop(store);
    disk.kill_process();
    damage(&disk, &mut input);
    if let Ok(store) = open(&disk)
        && let found @ Ok(_) = state(&store)
    {
        assert_eq!(found, states[store.applied().index.0 as usize]);
    }
}
