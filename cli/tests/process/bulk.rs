//! Changes one tenant in bulk, and checks that a failure harms neither it nor its neighbors.

use super::harness::Cluster;
use super::partitions::{SHOP, Shell, pool};
use super::tenants::revision_of;
use quorate_support::keyspaces::Admin;
use serde_json::json;

const SMALL: &str = "--quota-backend-bytes=2000000";

/// Writes a file for `quorate import`, whose values all consist of one letter.
fn write_keys(sh: &Shell, file: &str, count: usize, letter: &str) {
    let line = |key| json!({"key": format!("k{key:03}"), "value": letter.repeat(10_000)});
    let lines = Vec::from_iter((0..count).map(|key| line(key).to_string()));
    std::fs::write(sh.0.path().join(file), lines.join("\n")).expect("it is writable");
}

fn state(sh: &Shell, context: &str) -> String {
    let listed = sh.json(&format!("keyspace list --context={context}"));
    listed["keyspaces"][0]["state"]
        .as_str()
        .expect("it is listed")
        .to_owned()
}

fn begin_restore(cluster: &Cluster, revision: i64, request: &str) {
    let admin = Admin::logged_in(cluster.endpoint(0), "root").expect("it serves");
    let listed = admin.call("keyspace/list", &json!({})).expect("it serves");
    let step = json!({
        "name": "shop",
        "generation": listed["keyspaces"][0]["generation"],
        "restore": {"restoring": {"revision": revision, "request": request}},
    });
    admin
        .call("keyspace/move", &step)
        .expect("the step is valid");
}

#[test]
fn bulk_change_that_does_not_fit_changes_nothing_and_raises_no_alarm() {
    let (_clusters, sh) = pool(SMALL);
    write_keys(&sh, "large", 185, "x");
    sh.ok(&format!("import large {SHOP}"));
    sh.ok("keyspace set shop --quota=2Mi");
    sh.ok("keyspace export shop large.db");
    sh.fails("keyspace move shop --to=b", "it lacks");
    sh.fails("keyspace import shop large.db --context=b", "it lacks");
    assert_eq!(sh.json("keyspace list --context=b")["keyspaces"], json!([]));

    sh.ok("keyspace add shop --client=shop --context=b");
    write_keys(&sh, "good", 70, "g");
    write_keys(&sh, "bad", 70, "b");
    sh.ok(&format!("import good {SHOP} --context=b"));
    let good = revision_of(&sh, "put mark x --context=b");
    sh.ok(&format!("import bad --overwrite {SHOP} --context=b"));
    let before = sh.ok("export --context=b");
    let restore = format!("keyspace restore shop --at={good} --yes --context=b");
    sh.fails(&restore, "without compacting the revision");
    assert_eq!(sh.ok("export --context=b"), before);
    assert_eq!(state(&sh, "b"), "active");

    // Root's own writes are charged to the tenant too.
    let revert = format!("revert keyspaces/shop/ --prefix --to={good} --yes --context=b");
    sh.fails(&revert, "database space exceeded");
    sh.ok("put neighbor x --context=b");
    assert!(!sh.ok("alarm list --context=b").contains("NOSPACE"));
}

#[test]
fn tenant_that_has_filled_its_share_can_be_restored_by_deleting() {
    let (_clusters, sh) = pool(SMALL);
    sh.ok("keyspace add shop --client=shop --context=b");
    let good = revision_of(&sh, &format!("put a good {SHOP} --context=b"));
    let mut keys = 0..;
    for value in [50_000, 1000, 10].map(|bytes| "x".repeat(bytes)) {
        let put = |key| sh.output(&format!("put k{key} {value} {SHOP} --context=b"));
        keys.find(|key| !put(*key).status.success());
    }
    sh.ok(&format!(
        "keyspace restore shop --at={good} --yes --context=b"
    ));
    assert_eq!(sh.ok(&format!("get k --prefix {SHOP} --context=b")), "");
}

#[test]
fn tenant_near_its_quota_can_replace_its_values_in_bulk() {
    let (_clusters, sh) = pool("");
    sh.ok("keyspace set shop --quota=610000");
    write_keys(&sh, "good", 60, "g");
    write_keys(&sh, "bad", 60, "b");
    sh.ok(&format!("import good {SHOP}"));
    let good = revision_of(&sh, "put mark x");
    sh.ok(&format!("import bad --overwrite {SHOP}"));
    sh.ok(&format!("revert k --prefix --to={good} --yes {SHOP}"));
    assert!(sh.ok(&format!("get k059 {SHOP}")).contains("ggg"));
    write_keys(&sh, "more", 61, "g");
    sh.fails(&format!("import more {SHOP}"), "database space exceeded");
}

#[test]
fn interrupted_restore_survives_a_restart_and_the_same_command_finishes_it() {
    let ([mut cluster, _target], sh) = pool("");
    let good = revision_of(&sh, &format!("put a good {SHOP}"));
    sh.ok(&format!("put a bad {SHOP}"));
    begin_restore(&cluster, good, "1000 ms ago");
    (0..3).for_each(|slot| cluster.kill(slot));
    (0..3).for_each(|slot| cluster.spawn(slot));
    cluster.wait_ready(&[0, 1, 2]);
    assert_eq!(state(&sh, "a"), "restoring");
    let tenant = Admin::logged_in(cluster.endpoint(0), "shop").unwrap();
    let read = tenant.call("kv/range", &json!({"key": "YQ=="}));
    assert!(read.unwrap_err().to_string().contains("suspended"));
    sh.fails("keyspace resume shop", "is being restored");
    sh.fails("keyspace export shop shop.db", "is being restored");

    sh.ok("keyspace restore shop --at=1s --yes");
    assert_eq!(state(&sh, "a"), "active");
    assert!(sh.ok(&format!("get a {SHOP}")).contains("good"));

    // A restore that has changed every key only has to end.
    begin_restore(&cluster, good, &format!("revision {good}"));
    sh.ok(&format!("keyspace restore shop --at={good}"));
    assert_eq!(state(&sh, "a"), "active");
    begin_restore(&cluster, good, "");
    sh.ok("keyspace resume shop --force");
    assert_eq!(state(&sh, "a"), "active");
}

#[test]
fn failed_import_changes_no_access_and_a_copy_can_get_new_lease_ids() {
    let (clusters, sh) = pool("");
    let root = Admin::logged_in(clusters[0].endpoint(0), "root").unwrap();
    root.add_user("app").unwrap();
    sh.ok("user grant-role app root");
    let lease = sh.json(&format!("lease grant 600 {SHOP}"))["id"].take();
    sh.ok(&format!(
        "put a 1 --lease={} {SHOP}",
        lease.as_str().unwrap()
    ));
    sh.ok("keyspace export shop shop.db");
    let import = "keyspace import copy shop.db --client=app";
    sh.fails(import, "--new-lease-ids");
    sh.fails(
        "keyspace import copy shop.db --client=shop",
        "already belongs",
    );
    sh.ok("put own 1 --user=app:app");

    sh.ok(&format!("{import} --new-lease-ids"));
    assert_eq!(sh.words("list --user=app:app"), "a");
    sh.ok(&format!("lease revoke {} {SHOP}", lease.as_str().unwrap()));
    assert_eq!(sh.words("list keyspaces/"), "keyspaces/copy/a");
}
