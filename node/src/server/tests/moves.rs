//! Tests requests that wait while their keyspace leaves and returns.

use super::*;
use crate::service::Terms;
use bytes::Bytes;
use futures_util::future::{join3, poll_immediate};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::auth::AuthOp;
use quorate_kv::keyspace::{self, Entry, KeyspaceOp, MoveStep, Page};
use quorate_kv::{Browse, Caller, Identity, Interval, Op, RangeRequest, Revision};
use std::pin::pin;
use std::sync::atomic::Ordering;

/// The mod revision that the key has in the other cluster.
const ORIGINAL: Revision = Revision(2);

async fn apply(solo: &Solo, op: Op) {
    solo.handle.propose(op).await.unwrap().result.unwrap();
}

fn generation(solo: &Solo) -> u64 {
    let keyspaces = solo.handle.reader().unwrap().keyspaces();
    keyspaces.get("a").map_or(0, |keyspace| keyspace.generation)
}

/// Moves the keyspace `a` here, with the key `k` and the client `a`.
async fn arrive(solo: &Solo, move_id: u64) {
    let entry = Entry {
        key: "keyspaces/a/k".into(),
        created: ORIGINAL,
        version: 1,
        ..Entry::default()
    };
    let page = Page {
        entries: vec![entry],
        ..Page::default()
    };
    for step in [
        MoveStep::PrepareExact {
            identity: 1,
            progress: Bytes::new(),
        },
        MoveStep::ImportExact {
            page,
            modified: vec![ORIGINAL],
            progress: Bytes::new(),
        },
        MoveStep::Serve { above: ORIGINAL },
    ] {
        let step = KeyspaceOp::Move {
            name: "a".into(),
            generation: generation(solo),
            move_id,
            step: Arc::new(step),
        };
        apply(solo, Op::Keyspace(step)).await;
    }
    let settings = keyspace::Settings {
        clients: [Arc::from("a")].into(),
        ..Default::default()
    };
    let set = KeyspaceOp::Set {
        name: "a".into(),
        generation: generation(solo),
        settings,
        routes: None,
    };
    apply(solo, Op::Keyspace(set)).await;
}

#[tokio::test]
async fn waiting_reads_show_the_original_revision_after_their_keyspace_returns() {
    let solo = Solo::joined();
    solo.raise_feature_level(FeatureLevel::LINEAGES).await;
    let root = || "root".to_owned();
    for op in [
        Op::Auth(AuthOp::AddUser {
            user: root(),
            hash: None,
        }),
        Op::Auth(AuthOp::GrantRole {
            user: root(),
            role: root(),
        }),
        Op::Auth(AuthOp::Enable),
    ] {
        apply(&solo, op).await;
    }
    arrive(&solo, 1).await;
    let caller = Caller {
        identity: Identity::User("a".into()),
        address: None,
    };
    let client = service(&solo, None, |_| {}).client(caller);
    let call = client.call(Terms::default());
    let read = |keys| {
        call.range(RangeRequest::new(keys), |found, _| {
            found.kvs[0].mod_revision
        })
    };
    let mut reads = pin!(join3(
        read(Interval::Key("k".into())),
        read(Interval::prefix("k".into())),
        call.children(Browse::default(), Bytes::new()),
    ));
    solo.hold_reads.store(true, Ordering::Relaxed);
    assert!(poll_immediate(reads.as_mut()).await.is_none());

    let remove = KeyspaceOp::Remove {
        name: "a".into(),
        generation: generation(&solo),
        deletes_keys: true,
    };
    apply(&solo, Op::Keyspace(remove)).await;
    arrive(&solo, 2).await;
    solo.hold_reads.store(false, Ordering::Relaxed);
    let (key, range, page) = reads.await;
    let listed = page.unwrap().children[0].mod_revision;
    assert_eq!([key.unwrap(), range.unwrap(), listed], [ORIGINAL; 3]);
}
