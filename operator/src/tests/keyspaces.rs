//! Tests the decisions about a keyspace with two partitions, starting from the stored fixture.

use quorate_api::keyspace::v1 as pb;
use serde_json::{Value, json};

use crate::crd::{CredentialsStatus, KvKeyspace, RetentionPolicy};
use crate::ids::UnixMs;
use crate::keyspace::*;
use crate::seen::Seen;
use crate::sim::api::merge;

const FIXTURE: &str = include_str!("../../tests/fixtures/kvkeyspace-v1alpha1.yaml");

pub(super) fn stored_with(change: Value) -> KvKeyspace {
    let mut object: Value = serde_saphyr::from_str(FIXTURE).unwrap();
    merge(&mut object, &change);
    serde_json::from_value(object).unwrap()
}

const CLIENT: &str = "shop.keyspace.0b6f4e0e-7d0c-4c5e-9a51-3f1d2c8b7a64";

pub(super) fn cluster(cluster_id: u64, keyspace: Option<pb::Keyspace>) -> Home {
    Home::Found(Box::new(Cluster {
        is_deleting: false,
        exists: true,
        rest: None,
        trusted: vec!["pool".to_owned()],
        signer: "pool".to_owned(),
        grace_ms: 1000,
        authority: Some("pool-ca".to_owned()),
        archived: None,
        endpoints: Vec::new(),
        listed: Seen::Known(pb::ListResponse {
            keyspaces: Vec::from_iter(keyspace),
            cluster_id,
            ..pb::ListResponse::default()
        }),
    }))
}

fn row(partition: &str, quota_bytes: u64) -> pb::Keyspace {
    let entry = |name: &str| pb::Partition {
        name: name.to_owned(),
        endpoints: vec![format!("https://shop-{name}.data.svc:2379")],
        prefixes: Vec::new(),
    };
    pb::Keyspace {
        name: "shop".to_owned(),
        generation: 7,
        settings: Some(pb::Settings {
            clients: vec![CLIENT.to_owned()],
            quota_bytes,
            requests_per_second: 500,
            write_bytes_per_second: 256 << 10,
            suspended: false,
        }),
        routes: Some(pb::Routes {
            partition: partition.to_owned(),
            partitions: vec![entry("main"), entry("events")],
        }),
        keys: 3,
        used_bytes: 1024,
        ..pb::Keyspace::default()
    }
}

fn serving() -> Observed {
    let homes = [
        ("pool-a", cluster(1, Some(row("main", 512 << 20)))),
        ("pool-b", cluster(2, Some(row("events", 1 << 30)))),
        ("pool-c", cluster(3, None)),
    ];
    Observed {
        homes: homes.map(|(name, home)| (name.to_owned(), home)).into(),
        ..Observed::default()
    }
}

fn change(observed: &mut Observed, name: &str, change: impl FnOnce(&mut Cluster)) {
    if let Some(Home::Found(cluster)) = observed.homes.get_mut(name) {
        change(cluster);
    }
}

fn with_first(edit: impl FnOnce(&mut Cluster)) -> Observed {
    let mut observed = serving();
    change(&mut observed, "pool-a", edit);
    observed
}

fn calls(plan: &Plan) -> Vec<String> {
    let shown = |step: &Step| match step {
        Step::Call(call) => match &**call {
            Call::Set(cluster, _) => format!("set {cluster}"),
            Call::Remove(cluster, _) => format!("remove {cluster}"),
            Call::Move { from, to, order } => format!("move {from} {to} {}", order.is_wanted),
        },
        other => other.name().to_owned(),
    };
    plan.steps.iter().map(shown).collect()
}

/// Plans one pass, and stores its status.
fn pass(keyspace: &mut KvKeyspace, observed: &Observed) -> (Vec<String>, Reason) {
    let plan = plan(keyspace, observed);
    let (status, reason) = status(keyspace, observed, &plan, UnixMs(0));
    keyspace.status = Some(status);
    (calls(&plan), reason)
}

fn reasons(plan: &Plan) -> Vec<Reason> {
    plan.problems.iter().map(|it| it.reason).collect()
}

#[test]
fn up_to_date_keyspace_plans_no_step_and_keeps_its_status() {
    let keyspace = stored_with(json!({}));
    let observed = serving();
    let plan = plan(&keyspace, &observed);
    assert_eq!(plan, Plan::default());
    let (status, _) = status(&keyspace, &observed, &plan, UnixMs(0));
    assert_eq!(Some(status), keyspace.status);
}

#[test]
fn a_cluster_that_is_down_delays_only_its_own_partition() {
    let keyspace = stored_with(json!({"spec": {"suspend": true}}));
    let observed = with_first(|it| it.listed = Seen::Unknown("no quorum".to_owned()));
    let plan = plan(&keyspace, &observed);
    assert_eq!(calls(&plan), ["set pool-b"]);
    assert_eq!(reasons(&plan), [Reason::Unreachable]);
    let (status, _) = status(&keyspace, &observed, &plan, UnixMs(0));
    assert_eq!(status.partitions, keyspace.status.unwrap().partitions);
}

#[test]
fn keyspace_across_clusters_with_different_client_cas_is_reported() {
    let observed = with_first(|it| it.authority = Some("other".to_owned()));
    let plan = plan(&stored_with(json!({})), &observed);
    assert_eq!(reasons(&plan), [Reason::ClusterNotInPool]);
    assert!(plan.problems[0].message.contains("KvCluster pool-b"));
}

#[test]
fn keyspace_deletion_waits_for_a_temporarily_unreachable_cluster() {
    let mut keyspace =
        stored_with(json!({"metadata": {"deletionTimestamp": "2026-12-28T05:00:00Z"}}));
    keyspace.spec.when_deleted = RetentionPolicy::Delete;
    let mut observed = with_first(|it| it.listed = Seen::Unknown("no quorum".to_owned()));
    assert_eq!(calls(&plan(&keyspace, &observed)), ["remove pool-b"]);
    observed.homes.remove("pool-b");
    let waiting = plan(&keyspace, &observed);
    assert_eq!(reasons(&waiting), [Reason::Unreachable]);
    assert_eq!(waiting.steps, []);
    observed.homes.remove("pool-a");
    assert_eq!(plan(&keyspace, &observed).steps, [Step::DropFinalizer]);

    let orphaning = Observed {
        orphans: true,
        ..serving()
    };
    assert_eq!(plan(&keyspace, &orphaning).steps, [Step::DropFinalizer]);
}

#[test]
fn invalid_keyspace_spec_reports_the_field_and_changes_nothing() {
    let main = json!({"name": "main", "cluster": "pool-a"});
    let events = |more: Value| {
        let mut events = json!({"name": "events", "cluster": "pool-b"});
        merge(&mut events, &more);
        json!({"partitions": [main, events]})
    };
    let secret = |name, format| json!({"clientSecrets": [{"name": name, "format": format}]});
    for (spec, field) in [
        (json!({"partitions": [main]}), "partitions:"),
        (
            events(json!({"cluster": "pool-a"})),
            "partitions[1].cluster:",
        ),
        (events(json!({"prefixes": ["a", "ab"]})), "partitions:"),
        (
            events(json!({"prefixes": ["a"], "resources": ["/pods"]})),
            "partitions:",
        ),
        (events(json!({"quota": "0"})), "partitions[1].quota:"),
        (
            events(json!({"resources": ["/pods", "/pods"]})),
            "partitions[1].resources:",
        ),
        (
            json!({"limits": {"writeBytesPerSecond": "99999999999Ti"}}),
            "limits.writeBytesPerSecond:",
        ),
        (secret("a", "Kamaji"), "clientSecrets[0].format:"),
        (
            secret("shop-credentials", "VCluster"),
            "clientSecrets[0].name:",
        ),
    ] {
        let keyspace = stored_with(json!({"spec": spec}));
        let observed = serving();
        let plan = plan(&keyspace, &observed);
        assert_eq!(plan.steps, [], "{field}");
        let message = &plan.problems[0].message;
        assert!(message.starts_with(&format!("spec.{field}")), "{message}");
        let (status, reason) = status(&keyspace, &observed, &plan, UnixMs(0));
        assert_eq!(reason, Reason::InvalidSpec);
        assert_eq!(status.partitions, keyspace.status.unwrap().partitions);
    }
}

/// Returns the fixture with its first partition moving to `pool-c`, and the ID of the move.
fn moving(observed: &Observed) -> (KvKeyspace, u64) {
    let mut keyspace = stored_with(json!({}));
    "pool-c".clone_into(&mut keyspace.spec.partitions[0].cluster);
    assert_eq!(
        pass(&mut keyspace, observed),
        (vec![], Reason::Moving),
        "the intent comes first"
    );
    assert_eq!(pass(&mut keyspace, observed).0, ["move pool-a pool-c true"]);
    let id = placed(&keyspace, observed).remove(0).move_id.unwrap();
    (keyspace, u64::from_str_radix(&id, 16).unwrap())
}

fn put(observed: &mut Observed, name: &str, stage: pb::Stage, move_id: u64) {
    let row = pb::Keyspace {
        stage: stage.into(),
        move_id: if stage == pb::Stage::Active {
            0
        } else {
            move_id
        },
        arrived_by: if name == "pool-c" { move_id } else { 0 },
        created_revision: if name == "pool-c" { 1000 } else { 1 },
        ..row("main", 512 << 20)
    };
    observed.homes.insert(
        name.to_owned(),
        cluster(u64::from(name.as_bytes()[5]), Some(row)),
    );
}

#[test]
fn old_copy_of_moved_partition_is_deleted_after_client_redirect_and_backup() {
    let mut observed = serving();
    let (mut keyspace, id) = moving(&observed);
    put(&mut observed, "pool-a", pb::Stage::Moved, id);
    put(&mut observed, "pool-c", pb::Stage::Active, id);
    assert_eq!(pass(&mut keyspace, &observed), (vec![], Reason::Ready));
    assert_eq!(placed(&keyspace, &observed)[0].cluster, "pool-c");
    observed.now_ms = 60_000;
    change(&mut observed, "pool-c", |it| it.archived = Some(999));
    assert_eq!(pass(&mut keyspace, &observed), (vec![], Reason::Ready));
    change(&mut observed, "pool-c", |it| it.archived = Some(1000));
    assert_eq!(pass(&mut keyspace, &observed).0, ["remove pool-a"]);

    // A restore of the old cluster revives its copy.
    put(&mut observed, "pool-a", pb::Stage::Active, 0);
    let Step::Call(call) = plan(&keyspace, &observed).steps.remove(0) else {
        panic!("it is a call")
    };
    let Call::Set(_, request) = *call else {
        panic!("it is never removed")
    };
    assert!(request.settings.as_ref().unwrap().suspended);
    let suspended = pb::Keyspace {
        settings: request.settings,
        ..row("main", 0)
    };
    observed
        .homes
        .insert("pool-a".to_owned(), cluster(1, Some(suspended)));
    assert_eq!(
        pass(&mut keyspace, &observed),
        (vec![], Reason::DuplicatePartition)
    );
}

#[test]
fn canceled_move_stays_in_status_until_the_target_copy_is_removed() {
    let mut observed = serving();
    let (mut keyspace, id) = moving(&observed);
    put(&mut observed, "pool-c", pb::Stage::Filling, id);
    let mut deleted = keyspace.clone();
    deleted.metadata.deletion_timestamp =
        serde_json::from_value(json!("2026-12-28T05:00:00Z")).unwrap();
    assert_eq!(
        pass(&mut deleted, &observed).0,
        ["move pool-a pool-c false", "set pool-b"]
    );
    "pool-a".clone_into(&mut keyspace.spec.partitions[0].cluster);
    assert_eq!(
        pass(&mut keyspace, &observed).0,
        ["move pool-a pool-c false"]
    );
    change(&mut observed, "pool-c", |cluster| {
        cluster.listed = Seen::Unknown("no quorum".to_owned())
    });
    assert_eq!(
        pass(&mut keyspace, &observed),
        (vec![], Reason::Unreachable)
    );
    assert_eq!(pass(&mut keyspace, &serving()), (vec![], Reason::Ready));
}

#[test]
fn spec_that_swaps_the_clusters_of_two_partitions_starts_no_move() {
    let mut keyspace = stored_with(json!({}));
    let [main, events] = &mut keyspace.spec.partitions[..] else {
        panic!("it has two")
    };
    std::mem::swap(&mut main.cluster, &mut events.cluster);
    assert_eq!(
        pass(&mut keyspace, &serving()),
        (vec![], Reason::ClusterOccupied)
    );
}

#[test]
fn keyspace_without_status_creates_no_duplicate_partition() {
    let mut keyspace = stored_with(json!({"status": null}));
    "pool-c".clone_into(&mut keyspace.spec.partitions[0].cluster);
    let down = with_first(|it| it.listed = Seen::Unknown("no quorum".to_owned()));
    for (observed, reason) in [
        (down, Reason::Unreachable),
        (serving(), Reason::AdoptionRequired),
    ] {
        pass(&mut keyspace, &observed);
        assert_eq!(pass(&mut keyspace, &observed), (vec![], reason));
    }
}

#[test]
fn routing_table_is_committed_only_after_all_partitions_prepared_it() {
    let mut main = row("main", 0);
    let mut events = row("events", 0);
    let mut wanted = main.routes.clone().unwrap().partitions;
    wanted[1].prefixes.push("events/".into());
    let change = |stored: [Option<&pb::Keyspace>; 2]| routing::route_change(&wanted, &stored, 1);
    let first = change([Some(&main), Some(&events)]).unwrap();
    assert!(!first.commit);
    events.next_routes = first.routes;
    assert_eq!(change([Some(&main), Some(&events)]), None);
    assert_eq!(change([None, Some(&events)]), None);
    main.next_routes = routing::route_change(&wanted, &[Some(&main), None], 0)
        .unwrap()
        .routes;
    assert!(change([Some(&main), Some(&events)]).unwrap().commit);
}

#[test]
fn h84_partition_switches_to_a_restored_cluster_only_after_the_old_one_stops() {
    let unknown =
        |cluster: &mut Cluster| cluster.listed = Seen::Unknown("no member is ready".to_owned());
    let hibernated = with_first(|cluster| {
        unknown(cluster);
        cluster.rest = Some(Reason::Hibernated);
    });
    let mut abandoned = serving();
    abandoned.homes.remove("pool-a");
    abandoned.abandoned.push("pool-a".to_owned());
    for (mut observed, adopt, home, reason) in [
        (serving(), true, "pool-a", Reason::ClusterOccupied),
        (with_first(unknown), true, "pool-a", Reason::Unreachable),
        (abandoned, true, "pool-a", Reason::ClusterNotFound),
        (hibernated.clone(), false, "pool-a", Reason::ClusterOccupied),
        (hibernated, true, "pool-c", Reason::Ready),
    ] {
        put(&mut observed, "pool-c", pb::Stage::Active, 0);
        let mut keyspace = stored_with(json!({"spec": {"adopt": adopt}}));
        "pool-c".clone_into(&mut keyspace.spec.partitions[0].cluster);
        assert_eq!(pass(&mut keyspace, &observed), (vec![], reason));
        assert_eq!(placed(&keyspace, &observed)[0].cluster, home);
    }
}

#[test]
fn a_keyspace_that_rejects_writes_is_not_ready() {
    let full = pb::Keyspace {
        full_reason: "it has reached its quota".to_owned(),
        ..row("main", 512 << 20)
    };
    let mut keyspace = stored_with(json!({}));
    let mut observed = serving();
    observed
        .homes
        .insert("pool-a".to_owned(), cluster(1, Some(full)));
    assert_eq!(pass(&mut keyspace, &observed), (vec![], Reason::Full));
    let ready = keyspace.status.unwrap().conditions.remove(0);
    assert_eq!(ready.status, "False");
    assert!(
        ready.message.contains("reached its quota"),
        "{}",
        ready.message
    );
}

#[test]
fn partition_move_rejects_a_terminating_target_and_warns_if_it_has_no_backup() {
    let mut keyspace = stored_with(json!({}));
    let mut observed = with_first(|it| it.archived = Some(1));
    "pool-c".clone_into(&mut keyspace.spec.partitions[0].cluster);
    assert_eq!(warnings(&keyspace, &observed)[0].0, "NoBackup");
    change(&mut observed, "pool-c", |it| it.is_deleting = true);
    assert_eq!(
        pass(&mut keyspace, &observed),
        (vec![], Reason::ClusterNotFound)
    );
}

#[test]
fn move_waits_until_client_credentials_work_in_the_target() {
    let credentials = |issuer: &str, trusted: &[&str]| {
        Some(CredentialsStatus {
            issuer: issuer.to_owned(),
            trusted: trusted.iter().map(|it| (*it).to_owned()).collect(),
            ..CredentialsStatus::default()
        })
    };
    for before in [
        credentials("own", &["own", "pool"]),
        credentials("pool", &["own"]),
    ] {
        let mut keyspace = moving(&serving()).0;
        let mut observed = serving();
        keyspace.status.as_mut().unwrap().credentials = before;
        observed.credentials = credentials("pool", &["own", "pool"]);
        assert_eq!(pass(&mut keyspace, &observed), (vec![], Reason::Moving));
        observed.now_ms = 1000;
        assert_eq!(
            pass(&mut keyspace, &observed).0,
            ["move pool-a pool-c true"]
        );
    }
}

#[test]
fn keyspace_status_ranks_an_unreachable_cluster_above_a_hibernated_one() {
    let hibernate = |cluster: &mut Cluster| {
        cluster.rest = Some(Reason::Hibernated);
        cluster.listed = Seen::Unknown(String::new());
    };
    let mut observed = with_first(hibernate);
    change(&mut observed, "pool-b", |cluster| {
        cluster.listed = Seen::Unknown("no quorum".to_owned())
    });
    assert_eq!(
        pass(&mut stored_with(json!({})), &observed).1,
        Reason::Unreachable
    );
    let mut keyspace = moving(&serving()).0;
    let mut observed = serving();
    change(&mut observed, "pool-c", hibernate);
    assert_eq!(pass(&mut keyspace, &observed).1, Reason::Unreachable);
}

#[test]
fn old_cluster_keeps_moved_partition_if_new_cluster_has_older_data() {
    let mut observed = serving();
    let (mut keyspace, id) = moving(&serving());
    put(&mut observed, "pool-a", pb::Stage::Moved, id);
    put(&mut observed, "pool-c", pb::Stage::Active, id);
    pass(&mut keyspace, &observed);
    let older = pb::Keyspace {
        created_revision: 1,
        ..row("main", 512 << 20)
    };
    observed
        .homes
        .insert("pool-c".to_owned(), cluster(3, Some(older)));
    observed.now_ms = 60_000;
    assert_eq!(pass(&mut keyspace, &observed), (vec![], Reason::Ready));
}

#[test]
fn only_obsolete_client_certificates_are_revoked() {
    let stored = row("main", 0);
    let current = stored_with(json!({}));
    let rotated = stored_with(json!({"spec": {"credentialsRevision": 2}}));
    let successor = stored_with(json!({"metadata": {"uid": "other"}}));
    let clients = |stored, resource, orphan| {
        Some(without_strays(stored, resource, orphan)?.settings?.clients)
    };
    assert_eq!(clients(&stored, Some(&current), None), None);
    assert_eq!(clients(&stored, None, Some(CLIENT)), None);
    assert_eq!(clients(&stored, None, None), Some(vec![]));
    assert_eq!(clients(&stored, Some(&successor), None), Some(vec![]));
    assert_eq!(
        clients(&stored, Some(&rotated), None),
        Some(vec![format!("{CLIENT}.2")])
    );
    let mut by_hand = stored.clone();
    by_hand.settings.as_mut().unwrap().clients = vec!["shop".to_owned()];
    assert_eq!(clients(&by_hand, None, None), None);
}
