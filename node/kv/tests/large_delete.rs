//! Tests deleting a very large key range.
//!
//! The deletion writes one record and changes a few index nodes, so it does not block other
//! requests. It has the same guarantees as deleting a single key.

use bytes::Bytes;
use quorate_base::env::real::RealDisk;
use quorate_kv::{
    Command, Compact, DeleteRange, Interval, Op, Pruned, Put, RangeRequest, RequestId, Response,
    Revision, Store, Txn, TxnOp,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::{Flushed, Options};
use std::path::Path;
use std::sync::Arc;

const KEYS: i64 = 20_000;

pub fn open(directory: &Path) -> Store {
    let options = Options {
        background: false,
        ..Options::default()
    };
    let disk = Arc::new(RealDisk::new(directory));
    let (store, _) = Store::open(disk, "log", options).expect("no trouble in a test");
    store
}

/// Applies a command as the next entry, and returns its response.
pub fn apply(store: &mut Store, op: Op) -> Response {
    try_apply(store, op).expect("nothing refuses it")
}

pub fn try_apply(store: &mut Store, op: Op) -> Result<Response, quorate_kv::Error> {
    let counter = store.applied().index.0 + 1;
    let entry = EntryId {
        term: Term(1),
        index: LogIndex(counter),
    };
    let command = Command::new(RequestId { member: 1, counter }, op).encode();
    let (_, applied) = store.apply(entry, &command).expect("no trouble in a test");
    store.end_batch();
    applied.result
}

fn put(key: impl Into<Bytes>) -> Put {
    Put {
        key: key.into(),
        value: Bytes::from_static(b"v"),
        ..Put::default()
    }
}

fn all() -> Interval {
    Interval::prefix(Bytes::from_static(b"k"))
}

fn count(store: &Store, revision: i64) -> i64 {
    let mut request = RangeRequest::new(all());
    request.count_only = true;
    request.revision = Revision(revision);
    let found = store.reader().range(&request);
    found.expect("no trouble in a test").count
}

/// Makes the store durable, and reopens it as after a crash.
pub fn restart(store: Store, directory: &Path) -> Store {
    store.log().allow_durable(store.applied().index);
    while store.log().flush_step().expect("a good disk") == Flushed::Worked {}
    let digest = store.digest();
    drop(store);
    let store = open(directory);
    assert_eq!(store.digest(), digest);
    store
}

#[test]
fn deleting_very_many_keys_costs_one_record_and_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path());
    let success = (0..KEYS).map(|n| TxnOp::Put(put(format!("k{n:05}"))));
    let txn = Txn {
        success: success.collect(),
        ..Txn::default()
    };
    apply(&mut store, Op::Txn(txn));
    let before = store.log().tail_bytes();
    let delete = DeleteRange {
        interval: all(),
        prev_kv: false,
    };
    match apply(&mut store, Op::DeleteRange(delete)) {
        Response::DeleteRange(result) => assert_eq!(result.deleted, KEYS),
        other => panic!("{other:?}"),
    }
    assert!(store.log().tail_bytes() - before < 200);
    apply(&mut store, Op::Put(put("k12345")));

    for _ in 0..2 {
        assert_eq!([2, 3, 4].map(|at| count(&store, at)), [KEYS, 0, 1]);
        store = restart(store, directory.path());
    }
    let compact = Compact {
        revision: Revision(4),
        physical: false,
    };
    apply(&mut store, Op::Compact(compact));
    let mut compactor = store.compactor();
    while compactor.step(1 << 20).expect("a good disk") == Pruned::Worked {}
    assert_eq!(compactor.take_progress().removed, 2 * KEYS as u64);
    store = restart(store, directory.path());
    assert_eq!(count(&store, 0), 1);
}
