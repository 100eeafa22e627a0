//! Tests the state that survives a keyspace's move or removal, and how its space is counted.

use super::*;
use quorate_kv::keyspace::{Changes, Footprint, MoveStep};
use quorate_kv::{Compare, CompareResult, CompareTarget, SortOrder, SortTarget};

/// Creates a cluster with the keyspaces `a` and `a0`, each with a client of the same name.
fn with_tenants() -> Cluster {
    let mut cluster = Cluster::at(FeatureLevel::LINEAGES);
    for name in ["a", "a0"] {
        cluster
            .save(name, &[name], Serving::Active)
            .expect("it is new");
    }
    cluster
}

/// Moves `a` to a new store, in several pages. The target is restarted.
fn moved(source: &Cluster) -> Cluster {
    let mut target = Cluster::at(FeatureLevel::LINEAGES);
    let reader = source.store.reader();
    let keyspace = source.keyspace();
    let mut steps = vec![MoveStep::PrepareExact {
        identity: keyspace.identity(1),
        progress: Bytes::new(),
    }];
    let changes = Changes {
        since: Revision(0),
        revision: Revision(0),
    };
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        let (page, modified);
        (page, modified, next) = reader
            .export_keys(&keyspace, changes, (&from, 200))
            .expect("it is readable");
        steps.push(MoveStep::ImportExact {
            page,
            modified,
            progress: Bytes::new(),
        });
    }
    steps.push(MoveStep::Serve {
        above: reader.revision(),
    });
    for step in steps {
        target.step(step).expect("the step is valid");
    }
    target
        .save("a", &["a"], Serving::Active)
        .expect("it is active");
    target.restarted()
}

#[test]
fn keyspace_moved_twice_keeps_its_identity_and_mod_revisions() {
    let mut source = with_tenants();
    for key in [
        "keyspaces/a/y",
        "keyspaces/a/z",
        "keyspaces/a/x",
        "keyspaces/a/y",
    ] {
        source.apply("a", put(key, 0)).unwrap();
    }
    let last = source.store.reader().revision();
    let mut target = moved(&moved(&source));
    assert_eq!(target.keyspace().identity(2), source.keyspace().identity(1));
    assert!(target.store.reader().revision() > last);
    let checksum = |cluster: &Cluster| {
        let reader = cluster.store.reader();
        reader.keyspace_checksum(&cluster.keyspace(), Revision(0), true)
    };
    assert_eq!(checksum(&target), checksum(&source));

    let earlier = RangeRequest {
        max_mod_revision: Revision(last.0 - 1),
        sort_target: SortTarget::Mod,
        sort_order: SortOrder::Ascend,
        ..RangeRequest::new(target.keyspace().keys())
    };
    let found = target.reader("a").range(&earlier).unwrap().kvs;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| &it.key)),
        ["keyspaces/a/z", "keyspaces/a/x"]
    );
    let swap = Op::Txn(Txn {
        compare: vec![Compare {
            interval: Interval::Key("keyspaces/a/y".into()),
            target: CompareTarget::Mod(last),
            result: CompareResult::Equal,
        }],
        success: vec![TxnOp::Put(Put::new("keyspaces/a/y", "new"))],
        failure: Vec::new(),
    });
    for expected in [true, false] {
        let response = target.apply("a", swap.clone());
        assert!(matches!(response, Ok(Response::Txn(result)) if result.succeeded == expected));
    }
}

#[test]
fn response_knows_the_original_revisions_even_after_its_keyspace_is_gone() {
    let mut source = with_tenants();
    source.apply("a", put("keyspaces/a/k", 0)).unwrap();
    let original = source.store.reader().revision();
    let key = Interval::Key("keyspaces/a/k".into());
    let replace = Put {
        prev_kv: true,
        ..Put::new("keyspaces/a/k", "new")
    };
    let delete = quorate_kv::DeleteRange {
        interval: key.clone(),
        prev_kv: true,
    };
    let txn = Txn {
        compare: Vec::new(),
        success: vec![TxnOp::Put(replace.clone())],
        failure: Vec::new(),
    };
    let range = RangeRequest::new(key);
    for op in [Op::Put(replace), Op::DeleteRange(delete), Op::Txn(txn)] {
        let mut target = moved(&source);
        let stored = target.reader("a").range(&range).unwrap().kvs[0].mod_revision;
        let read = target.reader("a").begin_range(&range).unwrap();
        let Ok(Response::Unread(written)) = target.apply("a", op) else {
            panic!("the response lacks the previous value");
        };
        target.remove("a", true).unwrap();
        for response in [read, *written] {
            let origins = &response.keyspace().unwrap().lineage.origins;
            assert_eq!(origins.shown(stored.0), original.0);
        }
    }
}

#[test]
fn user_removed_from_a_keyspace_does_not_regain_its_roles() {
    let mut cluster = with_tenants();
    let become_root = |cluster: &mut Cluster, user: &str| {
        let user = user.to_owned();
        let role = "root".to_owned();
        cluster
            .apply(
                "root",
                Op::Auth(AuthOp::AddUser {
                    user: user.clone(),
                    hash: None,
                }),
            )
            .unwrap();
        cluster
            .apply("root", Op::Auth(AuthOp::GrantRole { user, role }))
            .unwrap();
    };
    for user in ["a", "a0"] {
        become_root(&mut cluster, user);
    }
    let below = Revision(i64::MAX);
    let endpoints = vec!["http://there".to_owned()];
    cluster.step(MoveStep::Freeze).unwrap();
    cluster
        .step(MoveStep::Seal {
            below,
            endpoints: endpoints.clone(),
        })
        .unwrap();
    cluster.remove("a", true).unwrap();
    cluster.save("a0", &[], Serving::Active).unwrap();
    let mut cluster = cluster.restarted();
    assert_eq!(
        cluster.apply("a", put("k", 0)),
        Err(KeyspaceError::Moved(endpoints).into())
    );
    assert_eq!(cluster.apply("a0", put("k", 0)), DENIED);

    cluster.save("a0", &["a0"], Serving::Active).unwrap();
    cluster.apply("a0", put("keyspaces/a0/k", 0)).unwrap();
    cluster
        .apply(
            "root",
            Op::Auth(AuthOp::DeleteUser {
                user: "a".to_owned(),
            }),
        )
        .unwrap();
    become_root(&mut cluster, "a");
    cluster.restarted().apply("a", put("k", 0)).unwrap();
}

#[test]
fn a_keyspace_is_charged_for_its_history_until_the_cluster_compacts_it() {
    let mut cluster = with_tenants();
    let footprint = |cluster: &Cluster| cluster.store.reader().footprint(&cluster.keyspace());
    for _ in 0..10 {
        cluster
            .apply("a", Op::Put(Put::new("keyspaces/a/k", vec![0; 1000])))
            .unwrap();
    }
    let start = "keyspaces/a/k".into();
    let end = [&b"keyspaces/a/l"[..], &[0; 5000]].concat().into();
    let interval = Interval::Between { start, end };
    let prev_kv = false;
    cluster
        .apply("a", Op::DeleteRange(DeleteRange { interval, prev_kv }))
        .unwrap();
    cluster
        .apply("a0", Op::Put(Put::new("keyspaces/a0/k", vec![0; 9000])))
        .unwrap();
    let charged = footprint(&cluster);
    assert!(
        (15_000..17_000).contains(&charged.stored_bytes),
        "{charged:?}"
    );
    let mut cluster = cluster.restarted();
    assert_eq!(footprint(&cluster), charged);
    let revision = cluster.store.reader().revision();
    let physical = false;
    cluster
        .apply("root", Op::Compact(Compact { revision, physical }))
        .unwrap();
    assert_eq!(footprint(&cluster.restarted()), Footprint::default());
}

#[test]
fn keyspace_event_cursor_skips_revisions_of_other_keyspaces() {
    let mut cluster = with_tenants();
    let interval = Interval::prefix("keyspaces/".into());
    let prev_kv = false;
    let everything = Op::DeleteRange(DeleteRange { interval, prev_kv });
    let neighbor = || put("keyspaces/a0/k", 0);
    for op in [
        neighbor(),
        put("keyspaces/a/k", 0),
        neighbor(),
        put("k", 0),
        everything,
        neighbor(),
    ] {
        cluster.apply("root", op).unwrap();
    }
    for reader in [cluster.reader("a"), cluster.restarted().reader("a")] {
        let mut cursor = reader.cursor(Revision(2)).unwrap();
        let mut visited = Vec::new();
        while cursor.advance(Revision(i64::MAX)) {
            visited.push(cursor.revision().0);
        }
        assert_eq!((visited, cursor.revision().0), (vec![3, 6], 7));
    }
}

#[test]
fn clients_stay_redirected_if_moving_a_keyspace_back_is_canceled() {
    let mut cluster = with_tenants();
    let below = Revision(i64::MAX);
    let endpoints = Vec::new();
    cluster.step(MoveStep::Freeze).unwrap();
    cluster.step(MoveStep::Seal { below, endpoints }).unwrap();
    cluster.remove("a", true).unwrap();
    cluster
        .step(MoveStep::PrepareExact {
            identity: 1,
            progress: Bytes::new(),
        })
        .unwrap();
    cluster.save("a", &["a"], Serving::Active).unwrap();
    cluster.step(MoveStep::Discard).unwrap();
    assert_eq!(
        cluster.apply("a", put("k", 0)),
        Err(KeyspaceError::Moved(Vec::new()).into())
    );
}

#[test]
fn keyspace_identity_depends_on_the_cluster_id_at_feature_level_3() {
    let keyspace = Cluster::new().keyspace();
    assert_ne!(keyspace.identity(1), keyspace.identity(2));
}
