//! Restores, imports and exports a keyspace, and ends moves that cannot finish.

use super::harness::Cluster;
use super::partitions::{SHOP, Shell, pool};
use quorate_support::keyspaces::Admin;
use serde_json::{Value, json};

pub fn revision_of(sh: &Shell, line: &str) -> i64 {
    let revision = sh.json(line)["header"]["revision"].as_i64();
    revision.expect("a write has a revision")
}

/// Replaces the members of a cluster with ones that are restored from a snapshot, one by one.
pub fn restore(cluster: &mut Cluster, sh: &Shell, file: &str) {
    (0..3).for_each(|slot| cluster.kill(slot));
    for slot in 0..3 {
        std::fs::remove_dir_all(cluster.data(slot)).expect("the member has data");
        let flags = cluster.identity(slot).join(" ");
        sh.ok(&format!(
            "snapshot restore {file} {flags} --initial-cluster-token=restored"
        ));
        cluster.spawn(slot);
    }
    cluster.wait_ready(&[0, 1, 2]);
}

/// Moves the empty keyspace up to the cutover, so that neither cluster serves it.
pub fn seal(clusters: &[Cluster; 2]) {
    let [source, target] =
        [0, 1].map(|at| Admin::logged_in(clusters[at].endpoint(0), "root").expect("it serves"));
    let call = |admin: &Admin, route: &str, mut body: Value| {
        let listed = admin
            .call("keyspace/list", &json!({"name": "shop"}))
            .expect("it serves");
        (body["name"], body["generation"]) =
            (json!("shop"), listed["keyspaces"][0]["generation"].clone());
        admin.call(route, &body).expect("the step is valid")["generation"].take()
    };
    let frozen = call(
        &source,
        "keyspace/move",
        json!({"move_id": 7, "freeze": {}}),
    );
    let request = json!({"name": "shop", "credentials": true});
    let listed = source.call("keyspace/list", &request).expect("it serves");
    let identity = &listed["keyspaces"][0]["identity"];
    let credentials = &listed["keyspaces"][0]["credentials"];
    let progress = json!({"exact": true, "frozen_generation": frozen});
    call(
        &target,
        "keyspace/move",
        json!({"move_id": 7, "prepare": {"identity": identity, "progress": progress}}),
    );
    call(
        &target,
        "keyspace/move",
        json!({"move_id": 7, "bind": {"credentials": credentials}}),
    );
    call(
        &source,
        "keyspace/move",
        json!({"move_id": 7, "seal": {"below_revision": 1000}}),
    );
}

#[test]
fn keyspace_restore_works_after_moves_and_rejects_a_reused_name() {
    let archive = tempfile::tempdir().unwrap();
    let url = format!("file://{}", archive.path().display());
    let (_clusters, sh) = pool(&format!("--backup-url={url}"));
    let before_move = revision_of(&sh, &format!("put a 1 {SHOP}"));
    sh.ok("keyspace move shop --to=b");
    sh.ok("backup wait --context=b");
    let early = format!("keyspace restore shop --at={before_move} --yes --context=b");
    sh.fails(&early, "had not arrived");
    sh.fails(
        &format!("revert keyspaces/ --prefix --to={before_move} --yes --context=b"),
        "had not arrived",
    );
    let good = revision_of(&sh, &format!("put b 2 {SHOP} --context=b"));
    sh.ok(&format!("put c 3 {SHOP} --context=b"));
    sh.ok(&format!(
        "keyspace restore shop --at={good} --yes --context=b"
    ));
    assert_eq!(sh.words(&format!("list {SHOP} --context=b")), "a b");

    // After the keyspace moves back to cluster a, it can still be restored from b's backup.
    sh.ok("backup wait --context=b");
    sh.ok("keyspace remove shop --delete-keys");
    sh.ok("keyspace move shop --context=b --to=a");
    sh.ok(&format!("del a {SHOP}"));
    let from_archive = format!("keyspace restore shop --at={good} --archive={url} --yes");
    sh.ok(&from_archive);
    assert_eq!(sh.words(&format!("list {SHOP}")), "a b");

    let last = revision_of(&sh, &format!("put d 4 {SHOP}"));
    sh.ok("keyspace remove shop --delete-keys");
    assert!(
        sh.words("keyspace list --tombstones")
            .ends_with("shop shop removed")
    );
    sh.ok("keyspace add shop --client=shop");
    sh.fails(
        &format!("keyspace restore shop --at={last} --yes"),
        "an earlier keyspace",
    );
    sh.fails(&from_archive, "another tenant");
    assert_eq!(sh.words(&format!("list {SHOP}")), "");
    sh.ok(&format!("{from_archive} --force"));
    assert_eq!(sh.words(&format!("list {SHOP}")), "a b");
}

#[test]
fn keyspace_export_and_import_preserve_keys_leases_and_revisions() {
    let (_clusters, sh) = pool("");
    std::fs::write(sh.0.path().join("large"), vec![b'x'; 400_000]).unwrap();
    let lease = sh.json(&format!("lease grant 600 {SHOP}"))["id"]
        .to_string()
        .replace('"', "");
    for words in [
        "z 1",
        "m --value-file=large",
        "n --value-file=large",
        &format!("a 2 --lease={lease}"),
        "z 3",
    ] {
        sh.ok(&format!("put {words} {SHOP}"));
    }
    let all = format!("get a --from-key {SHOP}");
    let last = revision_of(&sh, "put outside x");
    let original = sh.json(&all)["kvs"].take();
    sh.ok("keyspace export shop shop.db");
    let status = sh.json("snapshot status shop.db");
    assert_eq!(
        [&status["revision"], &status["keys"], &status["leases"]],
        [last, 4, 1]
    );

    sh.fails("keyspace import shop shop.db", "already exists");
    sh.ok("snapshot save pool.db");
    sh.fails("keyspace import other pool.db", "the keys of all");
    sh.fails("keyspace import other shop.db", "Nothing was imported");
    sh.ok("keyspace import shop shop.db --client=shop --context=b");
    assert_eq!(sh.json(&format!("{all} --context=b"))["kvs"], original);
    assert!(revision_of(&sh, &format!("put new x {SHOP} --context=b")) > last);
}

#[test]
fn restored_cluster_exceeds_the_revisions_seen_after_a_keyspace_move() {
    let (mut clusters, sh) = pool("");
    sh.ok(&format!("put a 1 {SHOP}"));
    for file in ["first.db", "second.db"] {
        sh.ok(&format!("snapshot save {file}"));
        restore(&mut clusters[0], &sh, file);
    }
    sh.ok("snapshot save b.db --context=b");
    sh.ok("keyspace move shop --to=b");
    let seen = revision_of(&sh, "put lost x --context=b");
    restore(&mut clusters[1], &sh, "b.db");
    sh.fails(
        &format!("watch lost --rev={} --context=b", seen + 1),
        "compacted",
    );
    assert!((seen + 1..1 << 53).contains(&revision_of(&sh, "put new x --context=b")));
}

#[test]
fn interrupted_keyspace_move_finishes_after_the_original_is_removed() {
    let (clusters, sh) = pool("");
    seal(&clusters);
    sh.ok("keyspace remove shop");
    sh.fails("keyspace resume shop --context=b", "Finish the move");
    sh.ok("keyspace move shop --to=b");
    sh.ok(&format!("put a 1 {SHOP} --context=b"));
}

#[test]
fn stuck_keyspace_move_can_be_resolved_by_force_in_either_cluster() {
    let (clusters, sh) = pool("");
    seal(&clusters);
    sh.fails("keyspace activate shop --context=b", "--force");
    sh.ok("keyspace activate shop --force --context=b");
    let seen = revision_of(&sh, &format!("put a 1 {SHOP} --context=b"));
    sh.ok("keyspace remove shop --delete-keys --context=b");
    sh.fails("keyspace move shop --to=b", "activate --force");
    sh.ok("keyspace activate shop --force");
    assert!(revision_of(&sh, &format!("put a 2 {SHOP}")) > seen);
}

#[test]
fn endpoint_health_and_sync_work_on_a_prefix_routed_partition() {
    let (_clusters, sh) = pool("");
    sh.ok("keyspace add shop --client=shop --context=b");
    sh.ok("keyspace route shop --partition=main=a --partition=orders=b:orders/");
    sh.ok(&format!("endpoint health {SHOP} --context=b"));
    sh.ok(&format!("put orders/1 x {SHOP}"));
    sh.ok(&format!("sync :orders/ copy {SHOP}"));
    assert_eq!(std::fs::read(sh.0.path().join("copy/1")).unwrap(), b"x");
}

#[test]
fn keyspace_move_fails_if_a_restore_made_both_clusters_serve_it() {
    let (mut clusters, sh) = pool("");
    sh.ok("snapshot save a.db");
    sh.ok("keyspace move shop --to=b");
    sh.fails("keyspace export shop stale.db", "has moved");
    restore(&mut clusters[0], &sh, "a.db");
    for line in [
        "keyspace move shop --to=b",
        "keyspace move shop --to=b --cancel",
    ] {
        sh.fails(line, "both clusters serve");
    }
}
