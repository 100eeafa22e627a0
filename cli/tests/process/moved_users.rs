//! Tests that a move between real clusters never changes which credentials open a keyspace.

use super::harness::Cluster;
use super::partitions::{SHOP, Shell, pool};
use super::tenants::seal;
use quorate_support::keyspaces::Admin;
use serde_json::json;

const WRONG: &str = "authentication failed";

fn set_password(cluster: &Cluster, password: &str) {
    let root = Admin::logged_in(cluster.endpoint(0), "root").expect("it serves");
    let change = json!({"name": "shop", "password": password});
    root.call("auth/user/changepw", &change)
        .expect("the user exists");
}

fn put_as(password: &str, context: &str) -> String {
    format!("put key value --user=shop:{password} --context={context}")
}

/// Moves the keyspace, and removes its old copy.
fn relocate(sh: &Shell, from: &str, to: &str) {
    sh.ok(&format!("keyspace move shop --context={from} --to={to}"));
    sh.ok(&format!(
        "keyspace remove shop --delete-keys --context={from}"
    ));
}

#[test]
fn password_and_deletion_of_a_user_follow_the_keyspace_there_and_back() {
    let (clusters, sh) = pool("");
    set_password(&clusters[1], "other");
    relocate(&sh, "a", "b");
    sh.fails(&put_as("other", "b"), WRONG);
    sh.ok(&put_as("shop", "b"));

    set_password(&clusters[1], "new");
    relocate(&sh, "b", "a");
    sh.fails(&put_as("shop", "a"), WRONG);
    sh.ok(&put_as("new", "a"));

    sh.ok("user delete shop");
    relocate(&sh, "a", "b");
    sh.fails(&put_as("new", "b"), WRONG);
    assert_eq!(sh.words("user list --context=b"), "root");
}

#[test]
fn unrelated_user_of_the_target_keeps_its_access_unless_it_is_adopted() {
    let (clusters, sh) = pool("");
    set_password(&clusters[1], "other");
    sh.ok("user grant-role shop root --context=b");
    sh.fails("keyspace move shop --to=b", "--adopt-user shop");
    sh.ok(&put_as("other", "b"));
    sh.ok("keyspace move shop --to=b --cancel");
    sh.ok(&put_as("other", "b"));
    sh.ok(&format!("put private value {SHOP}"));

    sh.ok("keyspace move shop --to=b --adopt-user=shop");
    sh.fails(&put_as("other", "b"), WRONG);
    assert_eq!(sh.words(&format!("list {SHOP} --context=b")), "private");
}

#[test]
fn client_with_only_a_certificate_does_not_gain_a_password() {
    let (_clusters, sh) = pool("");
    sh.ok("user delete shop");
    sh.fails("keyspace move shop --to=b", "unrelated user");
    sh.ok("user delete shop --context=b");
    sh.ok("keyspace move shop --to=b");
    assert_eq!(sh.words("user list --context=b"), "root");
}

#[test]
fn resumed_move_brings_the_latest_password() {
    let (clusters, sh) = pool("");
    seal(&clusters);
    set_password(&clusters[0], "new");
    sh.ok("keyspace move shop --to=b");
    sh.fails(&put_as("shop", "b"), WRONG);
    sh.ok(&put_as("new", "b"));
}

#[test]
fn target_below_level_5_accepts_only_clients_that_are_not_users() {
    let (_clusters, sh) = pool("--max-feature-level=4");
    let remedy = "needs feature level 5";
    sh.fails("keyspace move shop --to=b --adopt-user=shop", remedy);
    assert_eq!(sh.json("keyspace list --context=b")["keyspaces"], json!([]));
    sh.ok("user delete shop");
    sh.fails("keyspace move shop --to=b", remedy);
    sh.ok("user delete shop --context=b");
    sh.ok("keyspace move shop --to=b");
}
