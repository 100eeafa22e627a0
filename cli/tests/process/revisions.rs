//! Checks the revision after each kind of leap, as a client with 14 digits sees it.

use super::harness::Cluster;
use super::partitions::{SHOP, Shell, pool};
use super::tenants::{restore, revision_of};
use quorate_support::keyspaces::Admin;
use serde_json::json;
use std::process::{Command, Output, Stdio};

/// Writes a key, and checks that lua-cjson would send the revision exactly, as it does to resume a
/// watch. Returns the revision.
fn short_revision(sh: &Shell, options: &str) -> i64 {
    let revision = revision_of(sh, &format!("put k x {options}"));
    let encoded = format!("{:.13e}", revision as f64);
    assert_eq!(encoded.parse(), Ok(revision as f64));
    assert!(revision < 100_000_000_000_000, "{revision}");
    revision
}

fn migration(source: &Cluster, target: &Cluster) -> Command {
    let mut command = crate::guard::quorate();
    command.args(["migrate", "--timeout=1m", "--from", &source.endpoints()]);
    command.args(["--endpoints", &target.endpoints()]);
    command
}

fn finish_migration(source: &Cluster, target: &Cluster) -> Output {
    migration(source, target)
        .arg("--finish")
        .output()
        .expect("it runs")
}

fn call(cluster: &Cluster, route: &str, body: &serde_json::Value) -> serde_json::Value {
    let path = format!("/v3/{route}");
    let called = super::harness::json(cluster.port(0), "POST", &path, &body.to_string());
    called.expect("it serves").1
}

fn revision(cluster: &Cluster) -> i64 {
    let read = call(cluster, "kv/range", &json!({"key": "AA=="}));
    let revision = read["header"]["revision"].as_str();
    revision
        .and_then(|it| it.parse().ok())
        .expect("it has a header")
}

#[test]
fn every_leap_raises_the_revision_and_keeps_it_short() {
    let (mut clusters, sh) = pool("");
    let first = short_revision(&sh, SHOP);
    sh.ok("keyspace export shop shop.db");
    sh.ok("snapshot save a.db");
    let mut seen = first;
    for _ in 0..2 {
        restore(&mut clusters[0], &sh, "a.db");
        let revision = short_revision(&sh, SHOP);
        assert!(revision > std::mem::replace(&mut seen, revision));
    }
    sh.ok("keyspace import copy shop.db --context=b");
    assert!(short_revision(&sh, "--context=b") > seen);
    sh.ok("keyspace move shop --to=b");
    assert!(short_revision(&sh, &format!("{SHOP} --context=b")) > seen);

    // A Unix time lies inside the leap of the import.
    for line in ["export --at", "revert k --prefix --yes --to"] {
        sh.fails(&format!("{line}=1798654427 --context=b"), "never existed");
    }
    sh.ok("get k --rev=1798654427 --context=b");
}

#[test]
fn long_revision_reaches_another_cluster_only_with_consent_and_never_falls() {
    let (mut clusters, sh) = pool("");
    let long = 1_700_000_000_000_000_i64;
    let root = Admin::logged_in(clusters[0].endpoint(0), "root").unwrap();
    sh.ok("snapshot save short.db");
    root.call("history/raise", &json!({"above": long})).unwrap();
    let seen = revision_of(&sh, &format!("put a 1 {SHOP}"));
    sh.ok("keyspace export shop shop.db");
    sh.fails(
        "keyspace import copy shop.db --context=b",
        "--allow-long-revisions",
    );
    sh.fails("keyspace move shop --to=b", "--allow-long-revisions");
    short_revision(&sh, "--context=b");
    sh.ok("keyspace move shop --to=b --allow-long-revisions");
    assert!(revision_of(&sh, &format!("put a 2 {SHOP} --context=b")) > seen);

    restore(
        &mut clusters[0],
        &sh,
        &format!("short.db --min-revision={seen}"),
    );
    let seen = revision_of(&sh, "put b 1");
    assert!(seen > long);
    sh.ok("snapshot save long.db");
    restore(&mut clusters[0], &sh, "long.db");
    assert!(revision_of(&sh, "put b 2") > seen);
}

#[test]
fn second_migration_starts_above_the_first_and_does_not_fill_its_target() {
    let source = Cluster::start();
    let first = Cluster::start();
    let value = "eHh4".repeat(100_000);
    call(&source, "kv/put", &json!({"key": "YQ==", "value": value}));
    assert!(finish_migration(&source, &first).status.success());
    for _ in 0..10 {
        call(&first, "kv/put", &json!({"key": "Yg=="}));
    }
    let seen = revision(&first);
    drop(first);

    let second = Cluster::start_with("--quota-backend-bytes=2000000");
    let follower = migration(&source, &second).stdout(Stdio::null()).spawn();
    let mut follower = scopeguard::guard(follower.unwrap(), |mut child| {
        drop(child.kill().and_then(|()| child.wait()));
    });
    for round in 0..10 {
        let value = format!("{value}eHh{round}");
        call(&source, "kv/put", &json!({"key": "YQ==", "value": value}));
        super::harness::wait_for("the copy", || {
            assert!(follower.try_wait().unwrap().is_none(), "round {round}");
            call(&second, "kv/range", &json!({"key": "YQ=="}))["kvs"][0]["value"] == value
        });
    }
    drop(follower);
    let finished = finish_migration(&source, &second);
    assert!(finished.status.success(), "{finished:?}");
    assert!((seen + 1..100_000_000_000_000).contains(&revision(&second)));
}
