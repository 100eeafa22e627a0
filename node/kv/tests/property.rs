//! Compares the state machine with the reference model under random commands, reads at any
//! revision, compactions and restarts.

use crate::model::Model;
use bytes::Bytes;
use proptest::prelude::*;
use quorate_base::env::real::RealDisk;
use quorate_kv::{
    Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, Exported, Import,
    Imported, Interval, KeyValue, LeaseId, Op, Pruned, Put, RangeRequest, Reader, RequestId,
    Response, Revision, SortOrder, SortTarget, Store, Txn, TxnOp, TxnOpResult, Unread, Write,
};
use quorate_raft::{EntryId, LogIndex, Term};
use quorate_storage::revision_log::{Flushed, Options, Record};
use std::sync::Arc;
use tempfile::TempDir;

/// One step of a test run.
#[derive(Clone, Debug)]
enum Step {
    Apply(Op),
    Range(RangeRequest),
    Read(Txn),
    /// Compacts at this many revisions before the latest one.
    Compact(i64),
    /// Runs the background phase of compaction.
    Prune,
    Restart,
    /// Export, change the old store, and continue with a new store from that export.
    Export,
}

fn keys() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        8 => prop::sample::select(vec!["a", "aa", "ab", "b", "b/", "b/1", "b/2", "c", "d", "\u{7f}"])
            .prop_map(Bytes::from),
        1 => prop::sample::select(vec![vec![0u8], vec![0xff], vec![b'a', 0xff], vec![b'a', 0]])
            .prop_map(Bytes::from),
        // These keys are numerous enough that a scan takes several chunks.
        3 => (0..400u32).prop_map(|n| Bytes::from(format!("many/{n:03}"))),
    ]
}

fn values() -> impl Strategy<Value = Bytes> {
    prop::sample::select(vec!["", "1", "2", "x"]).prop_map(Bytes::from)
}

fn intervals() -> impl Strategy<Value = Interval> {
    prop_oneof![
        4 => keys().prop_map(Interval::Key),
        1 => keys().prop_map(Interval::From),
        2 => (keys(), keys()).prop_map(|(key, end)| Interval::from_wire(key, end)),
        2 => prop::sample::select(vec!["a", "b/", "many/", "many/1", ""])
            .prop_map(|prefix| Interval::prefix(Bytes::from(prefix))),
    ]
}

fn puts() -> impl Strategy<Value = Put> {
    let flags = (
        any::<bool>(),
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.1),
    );
    (keys(), values(), flags, prop::bool::weighted(0.03)).prop_map(|(key, value, flags, lease)| {
        let (prev_kv, ignore_value, ignore_lease) = flags;
        let value = if ignore_value { Bytes::new() } else { value };
        let lease = LeaseId(i64::from(lease && !ignore_lease));
        Put {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        }
    })
}

fn deletes() -> impl Strategy<Value = DeleteRange> {
    (intervals(), any::<bool>()).prop_map(|(interval, prev_kv)| DeleteRange { interval, prev_kv })
}

/// Generates a revision bound, which is usually 0 (no bound).
fn bounds() -> impl Strategy<Value = Revision> {
    prop_oneof![4 => Just(0), 1 => 0..60i64].prop_map(Revision)
}

fn ranges() -> impl Strategy<Value = RangeRequest> {
    let sort = (0..3i32, 0..5i32);
    let limit = prop_oneof![2 => Just(0i64), 1 => -1..4i64, 1 => 4..300i64];
    let revision = prop_oneof![2 => Just(0i64), 2 => -2..40i64, 1 => 0..200i64];
    let flags = (prop::bool::weighted(0.2), prop::bool::weighted(0.2));
    let bounds = (bounds(), bounds(), bounds(), bounds());
    (intervals(), sort, limit, revision, flags, bounds).prop_map(
        |(interval, (order, target), limit, revision, (keys_only, count_only), bounds)| {
            let mut request = RangeRequest::new(interval);
            request.sort_order = SortOrder::from_wire(order);
            request.sort_target = SortTarget::from_wire(target);
            request.limit = limit;
            request.revision = Revision(revision);
            request.keys_only = keys_only;
            request.count_only = count_only;
            request.min_mod_revision = bounds.0;
            request.max_mod_revision = bounds.1;
            request.min_create_revision = bounds.2;
            request.max_create_revision = bounds.3;
            request
        },
    )
}

fn compares() -> impl Strategy<Value = Compare> {
    let target = prop_oneof![
        (0..4i64).prop_map(CompareTarget::Version),
        (0..40i64).prop_map(|r| CompareTarget::Create(Revision(r))),
        (0..40i64).prop_map(|r| CompareTarget::Mod(Revision(r))),
        (0..2i64).prop_map(|l| CompareTarget::Lease(LeaseId(l))),
        values().prop_map(CompareTarget::Value),
        Just(CompareTarget::Unknown),
    ];
    (intervals(), target, 0..5i32).prop_map(|(interval, target, result)| Compare {
        interval,
        target,
        result: CompareResult::from_wire(result),
    })
}

fn txns() -> impl Strategy<Value = Txn> {
    let leaf = prop_oneof![
        2 => ranges().prop_map(TxnOp::Range),
        4 => puts().prop_map(TxnOp::Put),
        2 => deletes().prop_map(TxnOp::DeleteRange),
    ];
    // Unlike the server, this test also applies transactions that validation rejects. A put and a
    // delete of the same key must then run in order.
    let op = leaf.prop_recursive(2, 8, 3, |inner| {
        let branch = || prop::collection::vec(inner.clone(), 0..3);
        (prop::collection::vec(compares(), 0..2), branch(), branch()).prop_map(
            |(compare, success, failure)| {
                TxnOp::Txn(Txn {
                    compare,
                    success,
                    failure,
                })
            },
        )
    });
    let branch = || prop::collection::vec(op.clone(), 0..5);
    (prop::collection::vec(compares(), 0..3), branch(), branch()).prop_map(
        |(compare, success, failure)| Txn {
            compare,
            success,
            failure,
        },
    )
}

fn reads() -> impl Strategy<Value = Txn> {
    let branch = || prop::collection::vec(ranges().prop_map(TxnOp::Range), 0..3);
    (prop::collection::vec(compares(), 0..3), branch(), branch()).prop_map(
        |(compare, success, failure)| Txn {
            compare,
            success,
            failure,
        },
    )
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => puts().prop_map(|put| Step::Apply(Op::Put(put))),
        3 => deletes().prop_map(|delete| Step::Apply(Op::DeleteRange(delete))),
        8 => txns().prop_map(|txn| Step::Apply(Op::Txn(txn))),
        10 => ranges().prop_map(Step::Range),
        2 => reads().prop_map(Step::Read),
        1 => (-1..30i64).prop_map(Step::Compact),
        2 => Just(Step::Prune),
        1 => Just(Step::Restart),
        1 => Just(Step::Export),
    ]
}

struct Subject {
    directory: TempDir,
    store: Option<Store>,
    index: u64,
}

fn open(directory: &TempDir) -> Store {
    // Use small segments, so that compaction has sealed segments to rewrite.
    let options = Options {
        background: false,
        segment_bytes: 16 << 10,
        ..Options::default()
    };
    Store::open(Arc::new(RealDisk::new(directory.path())), "log", options)
        .expect("opens")
        .0
}

impl Subject {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let store = Some(open(&directory));
        Self {
            directory,
            store,
            index: 0,
        }
    }

    fn store(&mut self) -> &mut Store {
        self.store.as_mut().expect("open between steps")
    }

    fn apply(&mut self, op: &Op) -> quorate_kv::Applied {
        self.index += 1;
        let entry = EntryId {
            term: Term(1),
            index: LogIndex(self.index),
        };
        let request = RequestId {
            member: 7,
            counter: self.index,
        };
        let command = Command::new(request, op.clone());
        let bytes = command.encode();
        let decoded =
            Command::decode(&Bytes::from_owner(Arc::clone(&bytes))).expect("no trouble in a test");
        assert_eq!(decoded, command, "a command must survive its bytes");
        let (answered, applied) = self
            .store()
            .apply(entry, &bytes)
            .expect("no trouble in a test");
        assert_eq!(answered, request);
        self.store().end_batch();
        let result = applied.result.map(|response| match response {
            Response::Unread(unread) => Response::of_write(read_both_ways(*unread)),
            complete => complete,
        });
        quorate_kv::Applied { result, ..applied }
    }

    fn flush(&mut self) {
        let index = LogIndex(self.index);
        let store = self.store();
        store.log().allow_durable(index);
        while store.log().flush_step().expect("no trouble in a test") == Flushed::Worked {}
    }

    fn export(&mut self) {
        let reader = self.store().reader();
        let export = reader.export();
        let hash = reader.hash_kv(Revision(0));
        let interval = Interval::prefix(Bytes::new());
        let prev_kv = false;
        let revision = self
            .apply(&Op::DeleteRange(DeleteRange { interval, prev_kv }))
            .revision;
        let physical = false;
        self.apply(&Op::Compact(Compact { revision, physical }));
        self.flush();
        let mut compactor = self.store().compactor();
        while compactor.step(1 << 20).expect("it compacts") == Pruned::Worked {}

        let directory = tempfile::tempdir().expect("a directory for the test");
        let disk = Arc::new(RealDisk::new(directory.path()));
        let mut import = Import::begin(disk, "log", Options::default()).expect("it opens");
        let mut unnamed = 0;
        let visited = export.visit(&mut |item| {
            match item {
                Exported::Record(record) => {
                    if let Record::DeleteRange { keys, .. } = record {
                        unnamed += keys;
                    }
                    import.add(Imported::Record(record)).expect("it is written");
                }
                Exported::Deleted(..) => unnamed -= 1,
            }
            Ok::<_, quorate_kv::Error>(())
        });
        assert_eq!((visited, unnamed), (Ok(()), 0));
        import.flush().expect("it is written");
        drop(import);
        self.store = Some(open(&directory));
        self.directory = directory;
        assert_eq!(self.store().reader().hash_kv(Revision(0)), hash);
    }

    fn restart(&mut self) {
        self.flush();
        let store = self.store();
        let before = (
            store.applied(),
            store.digest(),
            store.reader().hash_kv(Revision(0)),
        );
        self.store = None;
        let store = open(&self.directory);
        let after = (
            store.applied(),
            store.digest(),
            store.reader().hash_kv(Revision(0)),
        );
        assert_eq!(after, before);
        self.store = Some(store);
    }
}

/// Reads a response both whole and in small pieces, and checks that the results match.
fn read_both_ways(unread: Unread) -> TxnOpResult {
    fn fill(result: &mut TxnOpResult, next: &mut dyn FnMut() -> Vec<KeyValue>) {
        match result {
            TxnOpResult::Range(it) if !it.kvs.is_empty() => it.kvs = next(),
            TxnOpResult::Put { result, .. } if result.prev_kv.is_some() => {
                result.prev_kv = next().pop()
            }
            TxnOpResult::DeleteRange { result, .. } if !result.prev_kvs.is_empty() => {
                result.prev_kvs = next()
            }
            TxnOpResult::Txn(it) => it.responses.iter_mut().for_each(|it| fill(it, next)),
            _ => {}
        }
    }
    let (mut outline, lists) = unread
        .clone()
        .outline()
        .expect("the pinned state is readable");
    let mut lists = lists.into_iter();
    fill(&mut outline, &mut || {
        let mut list = lists.next().expect("the pinned state is readable");
        let pieces =
            std::iter::repeat_with(|| list.next(500).expect("the pinned state is readable"));
        pieces
            .take_while(|piece| !piece.is_empty())
            .flatten()
            .collect()
    });
    assert_eq!(
        outline,
        unread.read().expect("the pinned state is readable")
    );
    outline
}

/// Reads a revision's events both whole and in small pieces, and checks that the results match.
fn compare_events(reader: &Reader, revision: i64) {
    let mut cursor = reader
        .cursor(Revision(revision))
        .expect("the pinned state is readable");
    let all = Interval::From(Bytes::new());
    cursor.advance(Revision(revision));
    let mut whole = Vec::new();
    let visit = |write| match write {
        Write::Key(event) => whole.push(event),
        Write::Range(range) => cursor.expand(&range, &all, |event| whole.push(event)),
    };
    cursor.writes(visit).expect("the pinned state is readable");
    cursor
        .add_previous(&mut whole)
        .expect("the pinned state is readable");
    let mut events = cursor.events(all);
    let pieces = std::iter::repeat_with(|| {
        events
            .next(2000, true, &|_| true)
            .expect("the pinned state is readable")
    });
    let pieces = pieces.take_while(|piece| !piece.is_empty());
    assert_eq!(Vec::from_iter(pieces.flatten()), whole, "at {revision}");
}

/// Reads everything at every revision that is readable.
fn compare_history(subject: &mut Subject, model: &Model) {
    let reader = subject.store().reader();
    assert_eq!(reader.revision().0, model.revision);
    assert_eq!(reader.compact_revision().0, model.compacted);
    let everything = RangeRequest::new(Interval::prefix(Bytes::new()));
    let now = model.range(&everything).expect("no trouble in a test");
    assert_eq!(reader.keys_total(), now.count.unsigned_abs());
    for revision in model.compacted.max(1)..=model.revision {
        compare_events(&reader, revision);
        for limit in [0, 3] {
            let mut request = everything.clone();
            request.revision = Revision(revision);
            request.limit = limit;
            assert_eq!(
                reader.range(&request),
                model.range(&request),
                "at {revision}"
            );
        }
    }
}

/// Pages through a revision and counts what is left.
fn compare_pages(subject: &mut Subject, model: &Model, revision: i64, limit: i64) {
    let reader = subject.store().reader();
    let mut request = RangeRequest::new(Interval::From(Bytes::from_static(&[0])));
    request.revision = Revision(revision);
    request.limit = limit;
    loop {
        let page = reader.range(&request).expect("no trouble in a test");
        assert_eq!(page, model.range(&request).expect("no trouble in a test"));
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            return;
        };
        request.interval = Interval::From(Bytes::from([last.key.as_ref(), &[0]].concat()));
    }
}

fn run(steps: &[Step]) {
    let mut subject = Subject::new();
    let mut model = Model::default();
    // Start with many keys, so that even the first scans have work to do.
    let put = |n| {
        let key = Bytes::from(format!("many/{n:03}"));
        TxnOp::Put(Put {
            key,
            ..Put::default()
        })
    };
    let many = Op::Txn(Txn {
        success: (0..300).map(put).collect(),
        ..Txn::default()
    });
    assert_eq!(subject.apply(&many), model.apply(&many));
    for step in steps {
        match step {
            Step::Apply(op) => assert_eq!(subject.apply(op), model.apply(op), "{op:?}"),
            Step::Range(request) => {
                // The generated revisions are small. Shift them toward the latest ones.
                let mut request = request.clone();
                if request.revision.0 > 0 {
                    request.revision.0 += model.revision - 35;
                }
                let reader = subject.store().reader();
                assert_eq!(reader.range(&request), model.range(&request), "{request:?}");
                let in_pieces = reader.begin_range(&request).map(read_both_ways);
                assert_eq!(in_pieces, model.range(&request).map(TxnOpResult::Range));
            }
            Step::Read(txn) => {
                let read = subject.store().reader().txn(txn);
                let expected = model
                    .read(txn)
                    .map(|result| (Revision(model.revision), result));
                assert_eq!(read, expected, "{txn:?}");
            }
            Step::Compact(behind) => {
                let revision = Revision(model.revision - behind);
                let op = Op::Compact(Compact {
                    revision,
                    physical: false,
                });
                assert_eq!(subject.apply(&op), model.apply(&op));
            }
            Step::Prune => {
                let before = subject.store().reader().hash_kv(Revision(0));
                subject.flush();
                let mut compactor = subject.store().compactor();
                while compactor.step(1 << 20).expect("no trouble in a test") == Pruned::Worked {}
                let after = subject.store().reader().hash_kv(Revision(0));
                assert_eq!(after, before, "pruning must not change what is hashed");
            }
            Step::Restart => subject.restart(),
            Step::Export => subject.export(),
        }
    }
    let recent = model.compacted.max(model.revision - 9).max(1);
    compare_pages(&mut subject, &model, recent, 70);
    subject.flush();
    let mut compactor = subject.store().compactor();
    while compactor
        .step(1 << 20)
        .expect("the pinned state is readable")
        == Pruned::Worked
    {}
    let memory = subject.store().reader().memory();
    subject.restart();
    assert_eq!(subject.store().reader().memory(), memory, "after a restart");
    compare_history(&mut subject, &model);
}

#[test]
fn restart_keeps_the_memory_estimate_of_a_recreated_key() {
    let put = || Step::Apply(Op::Put(Put::new("k", "v")));
    let delete = Op::DeleteRange(DeleteRange {
        interval: Interval::Key("k".into()),
        prev_kv: false,
    });
    run(&[
        put(),
        Step::Apply(delete),
        Step::Compact(0),
        Step::Prune,
        put(),
    ]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quorate_support::effort::choose(12, 96), ..ProptestConfig::default() })]

    #[test]
    fn state_machine_matches_the_reference_model(
        steps in prop::collection::vec(steps(), 1..60),
    ) {
        run(&steps);
    }

    #[test]
    fn any_bytes_decode_to_a_command_or_an_error(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        op in steps(),
        cut in any::<prop::sample::Index>(),
        flip in any::<(prop::sample::Index, u8)>(),
    ) {
        let _ = Command::decode(&Bytes::from(bytes));
        let Step::Apply(op) = op else { return Ok(()) };
        let whole = Command::new(RequestId { member: 1, counter: 2 }, op).encode().to_vec();
        let short = &whole[..cut.index(whole.len())];
        prop_assert!(Command::decode(&Bytes::copy_from_slice(short)).is_err(), "cut short");
        let mut bad = whole.clone();
        let at = flip.0.index(bad.len());
        bad[at] ^= flip.1;
        // If the damaged bytes decode, the command must survive a round trip.
        if let Ok(command) = Command::decode(&Bytes::from(bad)) {
            let again = command.encode();
            prop_assert_eq!(Command::decode(&Bytes::from_owner(again)), Ok(command));
        }
        let mut long = whole;
        long.push(0);
        prop_assert!(Command::decode(&Bytes::from(long)).is_err(), "bytes at the end");
    }
}
