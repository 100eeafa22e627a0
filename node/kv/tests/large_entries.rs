//! Tests that a small entry which appends much to the revision log needs little memory.

use bytes::Bytes;
use quorate_base::env::real::RealDisk;
use quorate_kv::{
    Command, Compact, Interval, LeaseId, LeaseOp, Op, Pruned, Put, RangeRequest, RequestId,
    Revision, Store, Txn, TxnOp,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::Options;
use std::path::Path;
use std::sync::Arc;

const KEYS: usize = 128;
const VALUE_BYTES: usize = 20_000;
const TAIL_BYTES_MAX: u64 = 128 << 10;
const LEASE: LeaseId = LeaseId(7);

fn open(directory: &Path, tail_bytes_max: u64) -> Store {
    let options = Options {
        background: false,
        segment_bytes: 1 << 20,
        tail_bytes_max,
        ..Options::default()
    };
    let disk = Arc::new(RealDisk::new(directory));
    Store::open(disk, "log", options).expect("a good disk").0
}

fn apply(store: &mut Store, op: Op) {
    let counter = store.applied().index.0 + 1;
    let entry = EntryId {
        term: Term(1),
        index: LogIndex(counter),
    };
    let command = Command::new(RequestId { member: 1, counter }, op).encode();
    let (_, applied) = store.apply(entry, &command).expect("a good disk");
    applied.result.expect("the command is valid");
    store.end_batch();
}

fn key(number: usize) -> String {
    format!("k{number:03}")
}

/// The values differ in length, so that their records have every amount of padding.
fn value(number: usize) -> Bytes {
    vec![number as u8; VALUE_BYTES + number].into()
}

fn txn(success: impl Iterator<Item = TxnOp>) -> Txn {
    Txn {
        success: success.collect(),
        ..Txn::default()
    }
}

/// Opens a store with durable keys and a lease.
fn filled(directory: &Path, tail_bytes_max: u64) -> Store {
    let mut store = open(directory, tail_bytes_max);
    apply(&mut store, Op::Lease(LeaseOp::Grant { id: LEASE, ttl: 9 }));
    for number in 0..KEYS {
        apply(&mut store, Op::Put(Put::new(key(number), value(number))));
    }
    store.log().flush_all().expect("a good disk");
    store
}

/// Attaches all keys to the lease, in nested transactions of `ignore_value` puts.
fn attach_all() -> Op {
    let attach = |number| {
        TxnOp::Put(Put {
            lease: LEASE,
            ignore_value: true,
            ..Put::new(key(number), "")
        })
    };
    let nested = |first| TxnOp::Txn(txn((first..first + 16).map(attach)));
    Op::Txn(txn((0..KEYS).step_by(16).map(nested)))
}

fn assert_attached(store: &Store, version: i64) {
    let all = RangeRequest::new(Interval::prefix("k".into()));
    let found = store.reader().range(&all).expect("a good disk").kvs;
    assert_eq!(found.len(), KEYS);
    for (number, pair) in found.iter().enumerate() {
        assert!(pair.value == value(number), "the value of key {number}");
        assert_eq!((pair.lease, pair.version), (LEASE, version));
    }
}

#[test]
fn copied_values_are_readable_and_durable_without_being_buffered() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = filled(directory.path(), TAIL_BYTES_MAX);
    // The second entry copies the copies of the first, which are not on disk yet.
    for version in [2, 3] {
        apply(&mut store, attach_all());
        let memory_bytes = store.log().tail_memory_bytes();
        assert!(memory_bytes < TAIL_BYTES_MAX, "{memory_bytes}");
        assert!(store.log().is_over_limit(), "applying waits for the disk");
        assert_attached(&store, version);
    }
    store.log().flush_all().unwrap();
    assert_eq!(store.log().tail_memory_bytes(), 0);
    assert_attached(&store, 3);
    drop(store);
    assert_attached(&open(directory.path(), TAIL_BYTES_MAX), 3);
}

#[test]
fn copies_are_stored_identically_with_any_memory_limit() {
    let stored = [0, TAIL_BYTES_MAX, u64::MAX].map(|tail_bytes_max| {
        let directory = tempfile::tempdir().unwrap();
        let mut store = filled(directory.path(), tail_bytes_max);
        apply(&mut store, attach_all());
        store.log().flush_all().unwrap();
        let files = std::fs::read_dir(directory.path().join("log")).unwrap();
        let mut paths = Vec::from_iter(files.map(|file| file.unwrap().path()));
        paths.retain(|path| path.extension().is_some_and(|it| it == "rev"));
        paths.sort();
        let segments = paths.iter().map(|path| std::fs::read(path).unwrap());
        (store.digest(), Vec::from_iter(segments))
    });
    assert!(stored[0].1.len() > 2);
    assert!(stored[0] == stored[2] && stored[1] == stored[2]);
}

#[test]
fn copies_survive_a_rewrite_of_the_segments_that_hold_their_values() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path(), TAIL_BYTES_MAX);
    apply(&mut store, Op::Lease(LeaseOp::Grant { id: LEASE, ttl: 9 }));
    for number in 0..KEYS {
        apply(&mut store, Op::Put(Put::new(key(number), value(number))));
        apply(&mut store, Op::Put(Put::new("dead", vec![0; 60_000])));
    }
    let compact = Compact {
        revision: Revision(1 + 2 * KEYS as i64),
        physical: false,
    };
    apply(&mut store, Op::Compact(compact));
    store.log().flush_all().unwrap();
    apply(&mut store, attach_all());

    let before_bytes = store.log().sizes().total;
    let mut compactor = store.compactor();
    while compactor.step(1 << 20).unwrap() == Pruned::Worked {}
    assert!(store.log().sizes().total < before_bytes - (4 << 20));
    assert_attached(&store, 2);
    store.log().flush_all().unwrap();
    drop((compactor, store));
    assert_attached(&open(directory.path(), TAIL_BYTES_MAX), 2);
}

#[test]
fn revoking_a_lease_frees_more_memory_than_its_deletions_buffer() {
    for key_bytes in [8, 20_000] {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open(directory.path(), TAIL_BYTES_MAX);
        apply(&mut store, Op::Lease(LeaseOp::Grant { id: LEASE, ttl: 9 }));
        let attach = |number| {
            TxnOp::Put(Put {
                lease: LEASE,
                ..Put::new(format!("{number:0key_bytes$}"), "")
            })
        };
        apply(&mut store, Op::Txn(txn((0..KEYS).map(attach))));
        store.log().flush_all().unwrap();
        let before_bytes = store.reader().memory().bytes;
        apply(&mut store, Op::Lease(LeaseOp::Revoke(LEASE)));
        let after_bytes = store.reader().memory().bytes + store.log().tail_memory_bytes();
        assert!(after_bytes <= before_bytes, "{after_bytes} {before_bytes}");
    }
}
