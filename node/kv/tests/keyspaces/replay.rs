//! Compares a cursor that skips revisions with one that reads them all.

use super::{Cluster, compact};
use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv::{
    Compact, Cursor, DeleteRange, Event, Interval, Op, Pruned, Put, Reader, Revision, Txn, TxnOp,
    Write,
};

const PREFIXES: [&str; 4] = ["k/", "keyspaces/a/", "keyspaces/a0/", "z/"];
/// With this many keys under each prefix, a range deletion covers whole nodes of the index.
const KEYS: usize = 200;
const END: Revision = Revision(i64::MAX);

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<TxnOp>),
    /// Compacts the store or the keyspace `a`, this many revisions before the latest one.
    Compact {
        behind: i64,
        is_whole: bool,
    },
    Prune,
    Restart,
}

fn key(prefix: &str, number: usize) -> Bytes {
    format!("{prefix}{number:03}").into()
}

fn keys() -> impl Strategy<Value = Bytes> {
    let numbers = prop_oneof![0..3_usize, 0..KEYS];
    (prop::sample::select(&PREFIXES[..]), numbers).prop_map(|(prefix, number)| key(prefix, number))
}

fn intervals() -> impl Strategy<Value = Interval> {
    prop_oneof![
        2 => keys().prop_map(Interval::Key),
        1 => keys().prop_map(Interval::From),
        3 => (keys(), keys()).prop_map(|(key, end)| Interval::from_wire(key, end)),
        2 => prop::sample::select(&PREFIXES[..]).prop_map(|it| Interval::prefix(it.into())),
    ]
}

fn steps() -> impl Strategy<Value = Step> {
    let prev_kv = false;
    let op = prop_oneof![
        6 => keys().prop_map(|key| TxnOp::Put(Put::new(key, "v"))),
        1 => intervals().prop_map(move |interval| TxnOp::DeleteRange(DeleteRange { interval, prev_kv })),
    ];
    prop_oneof![
        24 => prop::collection::vec(op, 1..3).prop_map(Step::Write),
        2 => (0..12_i64, any::<bool>()).prop_map(|(behind, is_whole)| Step::Compact { behind, is_whole }),
        2 => Just(Step::Prune),
        1 => Just(Step::Restart),
    ]
}

fn write(cluster: &mut Cluster, ops: impl IntoIterator<Item = TxnOp>) {
    let txn = Txn {
        success: ops.into_iter().collect(),
        ..Txn::default()
    };
    cluster.apply("root", Op::Txn(txn)).expect("it is valid");
}

fn fill(cluster: &mut Cluster, prefix: &str, count: usize) {
    let put = |number| TxnOp::Put(Put::new(key(prefix, number), ""));
    write(cluster, (0..count).map(put));
}

fn take(mut cluster: Cluster, step: Step) -> Cluster {
    match step {
        Step::Write(ops) => write(&mut cluster, ops),
        Step::Compact { behind, is_whole } => {
            let revision = Revision(cluster.store.reader().revision().0 - behind);
            let physical = false;
            let op = match is_whole {
                true => Op::Compact(Compact { revision, physical }),
                false => compact("a", revision.0),
            };
            // It fails if that revision is already compacted.
            drop(cluster.apply("root", op));
        }
        Step::Prune => {
            cluster.store.log().flush_all().expect("the disk works");
            let mut compactor = cluster.store.compactor();
            while compactor.step(1 << 20).expect("the disk works") == Pruned::Worked {}
        }
        Step::Restart => return cluster.restarted(),
    }
    cluster
}

/// Reads up to `last`, and returns the number of revisions that this took.
fn read(cursor: &mut Cursor, watched: &Interval, last: Revision, events: &mut Vec<Event>) -> usize {
    let mut revisions = 0;
    while cursor.advance(last) {
        revisions += 1;
        let visited = cursor.writes(|write| match write {
            Write::Key(event) => events.extend(watched.contains(&event.kv.key).then_some(event)),
            Write::Range(range) => cursor.expand(&range, watched, |event| events.push(event)),
        });
        visited.expect("the disk works");
    }
    revisions
}

/// Replays in batches of `count` revisions. Also returns the number of revisions that were read.
fn skipping(
    reader: &Reader,
    watched: &Interval,
    mut from: Revision,
    count: usize,
) -> (Vec<Event>, usize) {
    let mut events = Vec::new();
    let mut revisions = 0;
    while from <= reader.revision() {
        let mut cursor = reader.cursor(from).expect("it is not compacted");
        let last = cursor.narrow(watched, END, count);
        revisions += read(&mut cursor, watched, last, &mut events);

        assert!(cursor.revision() >= from, "every batch makes progress");
        from = Revision(cursor.revision().0 + 1);
    }
    (events, revisions)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quorate_support::effort::choose(24, 2000)))]

    #[test]
    fn skipping_replay_has_the_events_of_a_full_scan(
        steps in prop::collection::vec(steps(), 1..50),
        watches in prop::collection::vec((intervals(), 0..50_i64, 1..6_usize), 8),
    ) {
        let mut cluster = Cluster::new();
        for prefix in PREFIXES {
            fill(&mut cluster, prefix, KEYS);
        }
        let cluster = steps.into_iter().fold(cluster, take);

        for reader in [cluster.store.reader(), cluster.reader("a")] {
            for (watched, behind, count) in &watches {
                let oldest = reader.compact_revision().0.max(2);
                let from = Revision(oldest.max(reader.revision().0 - behind));
                let mut scanned = Vec::new();
                read(&mut reader.cursor(from).unwrap(), watched, END, &mut scanned);

                prop_assert_eq!(skipping(&reader, watched, from, *count).0, scanned);
            }
        }
    }
}

#[test]
fn replay_reads_only_the_revisions_that_it_watches() {
    for unrelated in [10, 100] {
        let mut cluster = Cluster::new();
        for _ in 0..5 {
            fill(&mut cluster, "k/", 2);
            (0..unrelated).for_each(|_| fill(&mut cluster, "z/", 1));
        }

        let watched = Interval::prefix("k/".into());
        let (events, revisions) = skipping(&cluster.store.reader(), &watched, Revision(2), 3);
        assert_eq!((events.len(), revisions), (10, 5));
    }
}

#[test]
fn range_with_very_many_changes_is_scanned() {
    let mut cluster = Cluster::new();
    fill(&mut cluster, "k/", 34_000);
    fill(&mut cluster, "z/", 1);
    fill(&mut cluster, "k/", 1);

    let watched = Interval::prefix("k/".into());
    let (events, revisions) = skipping(&cluster.store.reader(), &watched, Revision(2), 1000);
    assert_eq!((events.len(), revisions), (34_001, 3));
}
