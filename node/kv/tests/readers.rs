//! Tests that a read on another thread sees exactly one revision, despite concurrent writes,
//! compaction and pruning.

use bytes::Bytes;
use quorate_base::env::real::RealDisk;
use quorate_kv::{
    self as kv, Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, Interval, Op,
    Pruned, Put, RangeRequest, Reader, RequestId, Response, Revision, SortOrder, SortTarget, Store,
    Txn, TxnOp,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::Options;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tempfile::TempDir;

/// Several times the number of keys that a reader scans before it releases the lock.
const KEYS: usize = 1_500;
const ROUNDS: u64 = 60;

struct Writer {
    store: Store,
    index: u64,
    _directory: TempDir,
}

impl Writer {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("no trouble in a test");
        let options = Options {
            background: false,
            ..Options::default()
        };
        let disk = Arc::new(RealDisk::new(directory.path()));
        let (store, _) = Store::open(disk, "log", options).expect("no trouble in a test");
        Self {
            store,
            index: 0,
            _directory: directory,
        }
    }

    fn apply(&mut self, op: Op) -> (Revision, Response) {
        self.index += 1;
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(self.index),
        };
        let request = RequestId {
            member: 1,
            counter: self.index,
        };
        let command = Command::new(request, op).encode();
        let (_, applied) = self
            .store
            .apply(entry, &command)
            .expect("no trouble in a test");
        self.store.end_batch();
        (
            applied.revision,
            applied
                .result
                .and_then(Response::read)
                .expect("no trouble in a test"),
        )
    }

    /// Gives all keys a new value in one transaction, which has a range request in its middle.
    fn write_all(&mut self, value: u64) -> Revision {
        let mut success: Vec<TxnOp> = (0..KEYS).map(|n| put(n, value)).collect();
        let mut middle = RangeRequest::new(Interval::prefix(Bytes::from("k")));
        middle.count_only = true;
        success.insert(KEYS / 2, TxnOp::Range(middle));
        self.apply(Op::Txn(Txn {
            success,
            ..Txn::default()
        }))
        .0
    }
}

fn put(n: usize, value: u64) -> TxnOp {
    let key = Bytes::from(format!("k{n:05}"));
    TxnOp::Put(Put {
        key,
        value: Bytes::from(value.to_string()),
        ..Put::default()
    })
}

fn everything() -> RangeRequest {
    RangeRequest::new(Interval::prefix(Bytes::from("k")))
}

/// Lists the keys in one of several ways, and checks that the result shows a single revision.
fn check_lists(reader: &Reader, turn: usize) {
    let mut request = everything();
    match turn % 4 {
        0 => {}
        1 => request.sort_order = SortOrder::Descend,
        2 => (request.sort_target, request.sort_order) = (SortTarget::Mod, SortOrder::Descend),
        _ => request.limit = 700,
    }
    let result = reader.range(&request).expect("no trouble in a test");
    let expected = if turn % 4 == 3 { 700 } else { KEYS };
    if result.count == 0 {
        assert!(result.kvs.is_empty());
        return;
    }
    assert_eq!((result.count, result.kvs.len()), (KEYS as i64, expected));
    let first = &result.kvs[0];
    for kv in &result.kvs {
        assert_eq!(
            (&kv.value, kv.mod_revision),
            (&first.value, first.mod_revision)
        );
    }
    assert!(first.mod_revision <= result.revision);
}

#[test]
fn long_range_sees_one_revision_during_writes_and_compaction() {
    let mut writer = Writer::new();
    writer.write_all(0);
    let stop = AtomicBool::new(false);
    let lists = AtomicU64::new(0);
    let reader = writer.store.reader();
    let mut compactor = writer.store.compactor();
    std::thread::scope(|scope| {
        for start in 0..2 {
            let reader = reader.clone();
            let stop = &stop;
            let lists = &lists;
            scope.spawn(move || {
                let mut turn = start;
                while !stop.load(Ordering::Relaxed) {
                    check_lists(&reader, turn);
                    lists.fetch_add(1, Ordering::Relaxed);
                    turn += 1;
                }
            });
        }
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                if compactor.step(1 << 20).expect("no trouble in a test") != Pruned::Worked {
                    std::thread::yield_now();
                }
            }
        });
        let mut round = 0;
        // Continue until both the writer and the readers have completed enough iterations.
        while round < ROUNDS || lists.load(Ordering::Relaxed) < ROUNDS {
            round += 1;
            let revision = writer.write_all(round);
            writer.apply(Op::Compact(Compact {
                revision,
                physical: false,
            }));
            if round % 8 == 0 {
                // The deletion covers many chunks too. Readers must see all of it or none.
                let interval = Interval::prefix(Bytes::from("k"));
                let delete = DeleteRange {
                    interval,
                    prev_kv: round % 16 == 0,
                };
                let (_, response) = writer.apply(Op::DeleteRange(delete));
                let Response::DeleteRange(result) = response else {
                    panic!("{response:?}")
                };
                assert_eq!(result.deleted, KEYS as i64);
                writer.write_all(round);
            }
        }
        stop.store(true, Ordering::Relaxed);
    });
    let mut compactor = writer.store.compactor();
    while compactor.step(1 << 20).expect("no trouble in a test") == Pruned::Worked {}
    assert!(
        reader.is_compacted_physically(reader.compact_revision()),
        "no pin is left behind"
    );
}

#[test]
fn txn_that_repeatedly_reads_large_values_is_rejected() {
    let mut writer = Writer::new();
    let value = Bytes::from(vec![b'x'; 1 << 20]);
    for key in 0..4 {
        writer.apply(Op::Put(Put {
            key: Bytes::from(format!("large{key}")),
            value: value.clone(),
            ..Put::default()
        }));
    }
    let reader = writer.store.reader();
    let listed = |keys_only, count| {
        let mut request = RangeRequest::new(Interval::prefix(Bytes::from("large")));
        request.keys_only = keys_only;
        Txn {
            success: vec![TxnOp::Range(request); count],
            ..Txn::default()
        }
    };
    assert_eq!(
        reader.check_scans(&listed(false, 15)).map(|it| it.keys),
        Ok(60)
    );
    let refused = Err(kv::Error::AnswerTooLarge {
        bytes_max: 64 << 20,
    });
    assert_eq!(
        reader.check_scans(&listed(false, 16)).map(|it| it.keys),
        refused
    );
    assert_eq!(
        reader.check_scans(&listed(true, 16)).map(|it| it.keys),
        Ok(64)
    );
}

#[test]
fn txn_that_scans_too_many_keys_is_rejected() {
    let mut writer = Writer::new();
    let first = writer.write_all(0);
    let reader = writer.store.reader();
    let all = || Interval::prefix(Bytes::from("k"));
    let compare = || Compare {
        interval: all(),
        target: CompareTarget::Version(0),
        result: CompareResult::Greater,
    };
    let listed = |change: fn(&mut RangeRequest)| {
        let mut request = RangeRequest::new(all());
        change(&mut request);
        TxnOp::Range(request)
    };
    // Test compares and ranges at the latest and an earlier revision, also after deleting the keys.
    let compares = |count| Txn {
        compare: (0..count).map(|_| compare()).collect(),
        ..Txn::default()
    };
    let ranges = |op: TxnOp, count| Txn {
        failure: vec![TxnOp::Txn(Txn {
            success: vec![op; count],
            ..Txn::default()
        })],
        ..Txn::default()
    };
    let earlier = |revision| {
        let mut request = RangeRequest::new(all());
        request.revision = revision;
        TxnOp::Range(request)
    };
    let refused = Err(kv::Error::TooManyKeys { keys_max: 100_000 });
    let keys = KEYS as u64;
    assert_eq!(
        reader.check_scans(&compares(60)).map(|it| it.keys),
        Ok(60 * keys)
    );
    assert_eq!(reader.check_scans(&compares(67)).map(|it| it.keys), refused);
    let sorted = listed(|request| (request.sort_target, request.limit) = (SortTarget::Mod, 1));
    assert_eq!(
        reader.check_scans(&ranges(sorted, 67)).map(|it| it.keys),
        refused
    );
    let page = listed(|request| request.limit = 10);
    assert_eq!(
        reader.check_scans(&ranges(page, 67)).map(|it| it.keys),
        Ok(670)
    );
    let counted = listed(|request| request.count_only = true);
    assert_eq!(
        reader.check_scans(&ranges(counted, 67)).map(|it| it.keys),
        Ok(67)
    );
    writer.apply(Op::DeleteRange(DeleteRange {
        interval: all(),
        prev_kv: false,
    }));
    assert_eq!(reader.check_scans(&compares(67)).map(|it| it.keys), Ok(0));
    assert_eq!(
        reader
            .check_scans(&ranges(earlier(first), 67))
            .map(|it| it.keys),
        refused
    );
}

#[test]
fn unfinished_range_response_delays_physical_compaction_until_expiry() {
    let mut writer = Writer::new();
    writer.write_all(0);
    let reader = writer.store.reader();
    let mut compactor = writer.store.compactor();
    let (_, mut lists) = reader
        .begin_range(&everything())
        .unwrap()
        .outline()
        .unwrap();
    let revision = writer.write_all(1);
    let physical = false;
    writer.apply(Op::Compact(Compact { revision, physical }));
    for is_expired in [false, true] {
        compactor.expire_responses();
        while compactor.step(1 << 20).unwrap() == Pruned::Worked {}
        assert_eq!(reader.is_compacted_physically(revision), is_expired);
        let value = lists[0].next(1).map(|pairs| pairs[0].value.clone());
        let expected = if is_expired {
            Err(kv::Error::Expired)
        } else {
            Ok("0".into())
        };
        assert_eq!(value, expected);
    }
}

#[test]
fn digests_match_only_after_the_same_commands() {
    let mut one = Writer::new();
    let mut two = Writer::new();
    // The state must not depend on which member builds the responses.
    two.store.answer_only(99);
    for round in 0..3 {
        one.write_all(round);
        two.write_all(round);
        assert_eq!(one.store.digest(), two.store.digest());
    }
    let delete = |key: &'static str| {
        let interval = Interval::Key(Bytes::from(key));
        Op::DeleteRange(DeleteRange {
            interval,
            prev_kv: true,
        })
    };
    let (_, told) = one.apply(delete("k00001"));
    let (_, silent) = two.apply(delete("k00001"));
    let (Response::DeleteRange(told), Response::DeleteRange(silent)) = (told, silent) else {
        panic!("a delete is answered as a delete");
    };
    assert_eq!((told.deleted, told.prev_kvs.len()), (1, 1));
    assert_eq!(
        (silent.deleted, silent.prev_kvs.len()),
        (1, 0),
        "no client waits on this member"
    );
    assert_eq!(one.store.digest(), two.store.digest());
    let hashes = [&one, &two].map(|w| {
        w.store
            .reader()
            .hash_kv(Revision(0))
            .expect("no trouble in a test")
    });
    assert_eq!(hashes[0], hashes[1]);
    one.apply(delete("k00002"));
    two.apply(delete("k00003"));
    assert_ne!(one.store.digest(), two.store.digest());
}
