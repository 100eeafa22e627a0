//! Tests that every admitted command can be applied, at each size limit and with raised limits.

use crate::large_delete::open;
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::auth::{AuthError, AuthOp, AuthStatus, Permission, ROW_BYTES_MAX};
use quorate_kv::command::{TXN_DEPTH_MAX, TXN_ITEMS_MAX};
use quorate_kv::{
    Command, Error, Import, Imported, Interval, Op, Put, RequestId, Response, Store, Txn, TxnOp,
    admit, validate,
};
use quorate_raft::{EntryId, LogIndex, Term};
use std::sync::Arc;

/// A little more than the largest `--max-request-bytes`.
const REQUEST_BYTES_MAX: usize = 16 << 20;

fn encode(op: Op) -> Arc<[u8]> {
    let member = 1;
    let counter = 1;
    Command::new(RequestId { member, counter }, op).encode()
}

fn apply(store: &mut Store, command: &Arc<[u8]>) -> Result<Response, Error> {
    let entry = EntryId {
        term: Term(1),
        index: LogIndex(store.applied().index.0 + 1),
    };
    let (_, applied) = store
        .apply(entry, command)
        .expect("a committed command applies");
    store.end_batch();
    applied.result
}

fn raise_level(store: &mut Store) {
    let raise = encode(Op::RaiseFeatureLevel(FeatureLevel::BOUNDED_AUTH));
    apply(store, &raise).expect("this version supports the level");
}

fn txn(success: Vec<TxnOp>) -> Txn {
    Txn {
        success,
        ..Txn::default()
    }
}

fn put(key: Vec<u8>, value_bytes: usize) -> Put {
    Put {
        key: key.into(),
        value: vec![7; value_bytes].into(),
        ..Put::default()
    }
}

fn permit(key: impl Into<Bytes>, writes: bool) -> Op {
    let permission = Permission {
        interval: Interval::Key(key.into()),
        reads: true,
        writes,
    };
    let role = "r".to_owned();
    Op::Auth(AuthOp::Permit { role, permission })
}

/// Describes an operation by its size, because proptest prints the input of a failed case.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Value(usize),
    Key(usize),
    Items(usize),
    Depth(usize),
    /// Nested transactions that have this many children each, three levels deep.
    Cube(usize),
    RoleName(usize),
    Permission(usize),
}

impl Shape {
    fn op(self) -> Op {
        let write = || TxnOp::Put(put(vec![1], 0));
        let with_write = |ops: Vec<TxnOp>| Op::Txn(txn([ops, vec![write()]].concat()));
        let empty = TxnOp::Txn(Txn::default());
        match self {
            Self::Value(bytes) => Op::Put(put(vec![1], bytes)),
            Self::Key(bytes) => Op::Put(put(vec![1; bytes], 0)),
            Self::Items(count) => with_write(vec![empty; count]),
            Self::Depth(levels) => with_write(vec![
                (1..levels).fold(empty, |inner, _| TxnOp::Txn(txn(vec![inner]))),
            ]),
            Self::Cube(width) => with_write(vec![
                (0..3).fold(empty, |inner, _| TxnOp::Txn(txn(vec![inner; width]))),
            ]),
            Self::RoleName(bytes) => Op::Auth(AuthOp::AddRole {
                role: "n".repeat(bytes),
            }),
            Self::Permission(bytes) => permit(vec![bytes as u8 | 1; bytes], true),
        }
    }
}

fn shapes() -> impl Strategy<Value = Shape> {
    let near = |limit: usize, by: usize| limit - by..=limit + by;
    let bytes = || prop_oneof![near(REQUEST_BYTES_MAX - 32, 32), near(ROW_BYTES_MAX, 16)];
    prop_oneof![
        bytes().prop_map(Shape::Value),
        bytes().prop_map(Shape::Key),
        near(TXN_ITEMS_MAX, 3).prop_map(Shape::Items),
        near(TXN_DEPTH_MAX, 2).prop_map(Shape::Depth),
        near(40, 2).prop_map(Shape::Cube),
        bytes().prop_map(Shape::RoleName),
        bytes().prop_map(Shape::Permission),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quorate_support::effort::choose(3, 24), rng_seed: RngSeed::Fixed(28), ..ProptestConfig::default() })]
    #[test]
    fn commands_that_pass_admission_apply_and_survive_a_restart(
        shapes in prop::collection::vec(shapes(), 3),
        is_raised in any::<bool>(),
    ) {
        let directory = tempfile::tempdir().unwrap();
        let mut store = open(directory.path());
        if is_raised {
            raise_level(&mut store);
        }
        apply(&mut store, &encode(Op::Auth(AuthOp::AddRole { role: "r".into() }))).unwrap();
        for op in shapes.into_iter().map(Shape::op) {
            let is_valid = !matches!(&op, Op::Txn(txn) if validate::txn(txn, usize::MAX).is_err());
            let command = encode(op);
            if is_valid && admit(&command, 1, REQUEST_BYTES_MAX).is_ok() {
                let error = apply(&mut store, &command).err();
                prop_assert!(matches!(error, None | Some(Error::Auth(_))), "{error:?}");
            }
        }
        store.log().flush_all().unwrap();
        let digest = store.digest();
        drop(store);
        prop_assert_eq!(open(directory.path()).digest(), digest);
    }
}

#[test]
fn oversized_role_can_shrink_but_not_grow_at_feature_level_2() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path());
    let key = |byte| Bytes::from(vec![byte; ROW_BYTES_MAX / 2]);
    let role = || "r".to_owned();
    apply(
        &mut store,
        &encode(Op::Auth(AuthOp::AddRole { role: role() })),
    )
    .unwrap();
    for byte in 1..=3 {
        apply(&mut store, &encode(permit(key(byte), true))).unwrap();
    }
    raise_level(&mut store);
    let grown = apply(&mut store, &encode(permit("a", true)));
    assert_eq!(grown, Err(Error::Auth(AuthError::TooLarge)));
    let role = role();
    let interval = Interval::Key(key(1));
    apply(
        &mut store,
        &encode(Op::Auth(AuthOp::Forbid { role, interval })),
    )
    .unwrap();
}

#[test]
fn revoking_a_permission_removes_its_duplicates_at_feature_level_2() {
    for (is_raised, left) in [(false, 1), (true, 0)] {
        let directory = tempfile::tempdir().unwrap();
        let disk = Arc::new(quorate_base::env::real::RealDisk::new(directory.path()));
        let mut import = Import::begin(disk, "log", Default::default()).unwrap();
        let role = "r".to_owned();
        let interval = Interval::Key("a".into());
        let permission = Permission {
            interval: interval.clone(),
            reads: true,
            writes: true,
        };
        import.add(Imported::Auth(AuthStatus::default())).unwrap();
        import
            .add(Imported::Role(role.clone(), vec![permission; 2]))
            .unwrap();
        import.flush().unwrap();
        drop(import);
        let mut store = open(directory.path());
        if is_raised {
            raise_level(&mut store);
        }
        apply(
            &mut store,
            &encode(Op::Auth(AuthOp::Forbid { role, interval })),
        )
        .unwrap();
        assert_eq!(store.reader().auth().role("r").unwrap().len(), left);
    }
}
