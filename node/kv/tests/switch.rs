//! Tests a store that mirrors etcd, and the stored format of a switch.

use crate::large_delete::{apply, open, restart, try_apply};
use quorate_base::codec::encoded;
use quorate_base::env::real::RealDisk;
use quorate_kv::switch::{Plan, Stage, Step, Switch, SwitchError, SwitchOp, Takeover};
use quorate_kv::{
    Import, Imported, Interval, KeyValue, LeaseId, Op, Put, RangeRequest, Revision, Store,
};
use quorate_storage::revision_log::{MetaKind, Options, Record};
use std::path::Path;
use std::sync::Arc;

/// The row `switch` in format 1: the stage `Holding` of attempt 2.
const ROW: &[u8] = b"\x01\x03\x07\x02\x01r\x64\x01\x10\x01\x05\x01\x01f\x00\x00\x00\x00\x00";

fn holding(directory: &Path) -> Store {
    let disk = Arc::new(RealDisk::new(directory));
    let options = Options {
        background: false,
        ..Options::default()
    };
    let mut import = Import::begin(disk, "log", options).expect("a good disk");
    let row = Record::Meta {
        kind: MetaKind::Cluster,
        key: b"switch",
        bytes: ROW,
    };
    import
        .add(Imported::Record(row))
        .and_then(|()| import.flush())
        .expect("a good disk");
    drop(import);
    open(directory)
}

fn step(step: Step) -> Op {
    Op::Switch(Arc::new(SwitchOp::Step { attempt: 2, step }))
}

fn key(revision: i64) -> KeyValue {
    KeyValue {
        key: "k".into(),
        value: vec![1; 300].into(),
        create_revision: Revision(2),
        mod_revision: Revision(revision),
        version: revision - 1,
        lease: LeaseId(9),
    }
}

fn mirror(after: i64, revision: i64) -> SwitchOp {
    SwitchOp::Mirror {
        after: Revision(after),
        changes: vec![key(revision)],
    }
}

#[track_caller]
fn assert_rejects(store: &mut Store, op: Op, error: SwitchError) {
    assert_eq!(try_apply(store, op).err(), Some(error.into()));
}

#[test]
fn record_and_commands_keep_their_encoding() {
    let switch = Switch {
        stage: Stage::Holding,
        source: 7,
        attempt: 2,
        plan: Plan {
            request: "r".into(),
            deadline_ms: 100,
            ignores_direct_clients: true,
            fence_base: 16,
        },
        reported: [5].into(),
        failure: Some("f".into()),
        ..Switch::default()
    };
    assert_eq!(switch.encode(), ROW);
    assert_eq!(Switch::decode(ROW).unwrap(), switch);
    assert!(Switch::decode(&[&[2], &ROW[1..]].concat()).is_err());
    assert_eq!(
        encoded(&step(Step::Report(5, Stage::Holding))),
        b"\x10\x00\x02\x01\x05\x03"
    );
}

#[test]
fn large_revision_appears_with_its_last_part_across_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = holding(directory.path());
    for part in mirror(1, 2).split(100).unwrap() {
        assert_eq!(store.reader().revision(), Revision(1));
        apply(&mut store, Op::Switch(part.into()));
        store = restart(store, directory.path());
    }
    let found = store
        .reader()
        .range(&RangeRequest::new(Interval::Key("k".into())));
    assert_eq!(found.unwrap().kvs, [key(2)]);
    assert_rejects(
        &mut store,
        Op::Switch(mirror(1, 2).into()),
        SwitchError::Outdated,
    );
    assert_rejects(
        &mut store,
        Op::Switch(mirror(2, 4).into()),
        SwitchError::Differs(Revision(4)),
    );
}

#[test]
fn store_opens_only_when_it_has_the_revision_the_users_and_the_leases() {
    let directory = tempfile::tempdir().unwrap();
    let store = &mut holding(directory.path());
    let put = || {
        Op::Put(Put {
            key: "k".into(),
            ..Put::default()
        })
    };
    let auth_revision = store.reader().auth().status.revision;
    let activate = |has_auth, lease| {
        step(Step::Activate(Takeover {
            revision: Revision(2),
            auth: (has_auth, auth_revision),
            leases: [(LeaseId(lease), 60)].into(),
        }))
    };
    assert_rejects(store, activate(false, 9), SwitchError::Outdated);
    apply(store, Op::Switch(mirror(1, 2).into()));
    assert_rejects(store, activate(true, 9), SwitchError::AuthChanged);
    assert_rejects(
        store,
        activate(false, 8),
        SwitchError::MissingLease(LeaseId(9)),
    );
    assert_rejects(store, put(), SwitchError::Closed);

    apply(store, activate(false, 9));
    assert_eq!(store.reader().lease(LeaseId(9)).unwrap().ttl, 60);
    assert_rejects(
        store,
        Op::Switch(mirror(2, 3).into()),
        SwitchError::Outdated,
    );
    assert_rejects(
        store,
        step(Step::Abort("late".into())),
        SwitchError::Outdated,
    );
    apply(store, put());
}

#[test]
fn repaired_copy_must_be_verified_again() {
    let directory = tempfile::tempdir().unwrap();
    let store = &mut holding(directory.path());
    apply(store, step(Step::Verified(Revision(1))));
    let repair = SwitchOp::Repair {
        after: Revision(1),
        changes: vec![key(5)],
        end: Some(Revision(8)),
    };
    apply(store, Op::Switch(repair.into()));
    assert_eq!(store.reader().revision(), Revision(8));
    assert_eq!(store.reader().switch().unwrap().verified, Revision(0));
}
