//! Routes and moves a keyspace between real clusters, with the CLI and with `quorate up`.

use super::harness::{Cluster, wait_for};
use crate::guard;
use crate::up::Up;
use quorate_support::keyspaces::Admin;
use serde_json::{Value, json};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tempfile::TempDir;

pub const SHOP: &str = "--user=shop:shop";

/// Runs CLI commands, by default as root and against the first cluster (the context `a`).
pub struct Shell(pub TempDir);

impl Shell {
    pub fn new(contexts: &[(&str, String)]) -> Self {
        let sh = Self(tempfile::tempdir().expect("a directory"));
        for (name, endpoints) in contexts {
            sh.ok(&format!(
                "context add {name} --endpoints={endpoints} --user=root"
            ));
        }
        sh.ok("context use a");
        sh
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = self.bare();
        command.arg("--timeout=1m").args(line.split_whitespace());
        command
    }

    /// Returns a `quorate` command with the contexts file and the password set, and no arguments.
    pub fn bare(&self) -> Command {
        let mut command = guard::quorate();
        command
            .current_dir(&self.0)
            .env("QUORATE_CONTEXTS", "contexts.json")
            .env("QUORATE_PASSWORD", "root");
        command
    }

    pub fn output(&self, line: &str) -> Output {
        self.command(line).output().expect("the binary starts")
    }

    pub fn ok(&self, line: &str) -> String {
        let output = self.output(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    pub fn words(&self, line: &str) -> String {
        Vec::from_iter(self.ok(line).split_whitespace()).join(" ")
    }

    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json"))).expect("JSON")
    }

    pub fn fails(&self, line: &str, text: &str) {
        let output = self.output(line);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && message.contains(text),
            "{line}: {message}"
        );
    }
}

/// Starts two clusters with the user shop. The first one has the keyspace shop.
pub fn pool(second_flags: &str) -> ([Cluster; 2], Shell) {
    let clusters = ["", second_flags]
        .map(|flags| Cluster::start_with(format!("--bcrypt-cost=4 {flags}").trim()));
    let admins = [0, 1].map(|at| Admin::enable(clusters[at].endpoint(0)).expect("it is new"));
    admins[0]
        .add_keyspace("shop", json!({}))
        .expect("it is new");
    admins[1].add_user("shop").expect("it is new");
    let sh = Shell::new(&[
        ("a", clusters[0].endpoints()),
        ("b", clusters[1].endpoints()),
    ]);
    (clusters, sh)
}

#[test]
fn commands_go_to_the_partition_of_their_key_and_listings_merge_all() {
    let (_clusters, sh) = pool("");
    sh.ok("keyspace add shop --client=shop --context=b");
    let route = |prefix: &str| {
        format!("keyspace route shop --partition=main=a --partition=orders=b:{prefix}")
    };
    sh.ok(&route("app/orders/"));
    for key in ["z", "app/orders/2", "app/a", "app/orders/1"] {
        sh.ok(&format!("put {key} {key} {SHOP}"));
    }
    assert_eq!(
        sh.words("list --context=a"),
        "keyspaces/shop/app/a keyspaces/shop/z"
    );
    for context in ["--context=a", "--context=b"] {
        assert_eq!(
            sh.words(&format!(
                "get app/orders/1 --print-value-only {SHOP} {context}"
            )),
            "app/orders/1"
        );
        assert_eq!(
            sh.words(&format!("list {SHOP} {context}")),
            "app/a app/orders/1 app/orders/2 z"
        );
    }
    let some = sh.json(&format!("list --limit=3 {SHOP}"));
    assert_eq!((&some["count"], &some["more"]), (&json!(4), &json!(true)));
    assert_eq!(sh.json(&format!("ls {SHOP}"))["children"][0]["keys"], 3);
    assert_eq!(sh.json(&format!("du {SHOP}"))["children"][0]["keys"], 4);
    sh.fails(
        &format!("del app/ --prefix {SHOP}"),
        "spans the partitions main, orders",
    );
    sh.fails(
        &format!("watch app/ --prefix {SHOP}"),
        "spans the partitions",
    );
    sh.fails(
        &format!("list --rev=2 {SHOP}"),
        "each has its own revisions",
    );
    sh.ok(&format!("lock app/orders/lock {SHOP} -- true"));
    let lease = sh.words(&format!(
        "lease grant 60 --for-key=app/orders/ {SHOP} -o simple"
    ));
    sh.ok(&format!("put app/orders/3 x --lease={lease} {SHOP}"));

    std::fs::write(
        sh.0.path().join("all.jsonl"),
        sh.ok(&format!("export {SHOP}")),
    )
    .unwrap();
    sh.fails(&route("carts/"), "The previous routes are still in effect");
    sh.fails(
        "keyspace route shop --partition=main=a --partition=orders=b",
        "holds keys",
    );
    sh.fails("keyspace route shop --partition=main=a", "list that too");
    sh.fails("keyspace move shop --to=b", "may be another partition");
    sh.ok(&format!("put carts/1 x {SHOP}"));
    sh.ok(&format!("del carts/1 {SHOP}"));
    sh.ok(&format!("del app/orders/ --prefix {SHOP}"));
    sh.ok(&route("carts/"));
    assert!(sh.ok(&format!("keyspace routes {SHOP}")).contains("carts/"));
    assert_eq!(sh.json(&format!("import all.jsonl {SHOP}"))["created"], 2);
    assert_eq!(sh.words("list --context=b"), "");
    // A new, empty keyspace with the same name must not be accepted as a removed partition.
    sh.ok("keyspace remove shop --context=b");
    sh.ok("keyspace add shop --client=shop --context=b");
    sh.fails(&route("carts/"), "use `quorate keyspace move`");
}

#[test]
fn a_tenant_sees_the_usage_and_the_quota_of_another_partition() {
    let (_clusters, sh) = pool("");
    sh.ok("keyspace add shop --client=shop --context=b");
    sh.ok("keyspace route shop --partition=main=a --partition=orders=b:orders/");
    sh.ok(&format!("put orders/1 paid {SHOP}"));
    sh.ok("keyspace set shop --quota=1Mi --context=b");
    let used = sh.json("keyspace list --context=b")["keyspaces"][0]["used_bytes"].take();
    let usage = json!({"name": "orders", "used_bytes": used, "quota_bytes": 1 << 20});
    wait_for("the tenant to see its usage", || {
        sh.json(&format!("keyspace usage {SHOP}"))["partitions"][1] == usage
    });
}

#[test]
fn keyspace_move_preserves_concurrent_writes_large_values_and_locks() {
    let archive = tempfile::tempdir().unwrap();
    let url = format!("file://{}", archive.path().display());
    let (_clusters, sh) = pool(&format!("--backup-url={url}"));
    let largest = quorate_api::limits::REQUEST_BYTES_MAX - 100;
    std::fs::write(sh.0.path().join("large"), "x".repeat(largest)).unwrap();
    sh.ok(&format!("put large --value-file=large {SHOP}"));
    let mut lock = sh.command(&format!("lock held --ttl=60 {SHOP} -- cat"));
    let mut holder = lock.stdin(Stdio::piped()).spawn().unwrap();
    let held = || sh.json(&format!("get held/ --prefix {SHOP}"))["kvs"][0].clone();
    wait_for("the lock", || !held().is_null());
    let before = held();
    let attempts = AtomicUsize::new(0);
    let mut acknowledged = Vec::new();
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            wait_for("some writes", || attempts.load(SeqCst) > 2);
            sh.ok("keyspace move shop --to=b");
        });
        while !mover.is_finished() {
            let key = format!("w/{:05}", attempts.fetch_add(1, SeqCst));
            sh.ok(&format!("put {key} x {SHOP}"));
            acknowledged.push(key);
        }
    });
    assert_eq!(
        sh.words(&format!("list w/ {SHOP} --context=b")),
        acknowledged.join(" ")
    );
    assert_eq!(
        sh.ok(&format!("get large --print-value-only {SHOP}")).len(),
        largest
    );
    let after = held();
    for kept in ["key", "create_revision", "mod_revision", "version", "lease"] {
        assert_eq!(after[kept], before[kept], "{kept}");
    }
    drop(holder.stdin.take());
    assert!(holder.wait().unwrap().success());

    sh.ok("keyspace move shop --to=b");
    sh.fails(
        "keyspace move shop --context=b --to=a",
        "an earlier move has left",
    );
    // The target cluster's backup must stay restorable although the move raised its revision.
    sh.ok("backup wait --context=b");
    sh.ok(&format!("backup verify {url}"));
    let archived = sh.ok(&format!("export keyspaces/shop/w/ --archive {url}"));
    assert_eq!(archived.lines().count(), acknowledged.len() + 1);
    sh.ok("keyspace remove shop --delete-keys");
    sh.ok("user add late --no-password --context=b");
    sh.ok("keyspace set shop --add-client=late --context=b");
    sh.ok("keyspace move shop --context=b --to=a");
    assert_eq!(sh.words("user list"), "late root shop");
    assert_eq!(sh.words(&format!("list w/ {SHOP}")), acknowledged.join(" "));
}

#[test]
fn up_moves_a_keyspace_partition_when_the_manifest_changes() {
    let secret = |name| {
        format!(
            "---\n{{apiVersion: v1, kind: Secret, metadata: {{name: {name}}}, stringData: {{password: {name}}}}}\n"
        )
    };
    let example = include_str!("../../../deploy/keyspaces/local.yaml");
    let example = example.replace(
        "  replicas: 1\n",
        "  replicas: 1\n  config: {bcrypt-cost: '4'}\n",
    );
    let manifest = example + &secret("root") + &secret("shop");
    // Each of the three clusters has 200 ports.
    let base = quorate_support::ports::reserve(6).unwrap();
    let mut up = Up::at(base, 1);
    up.write_text(&manifest.replace("users: [{name: shop,", "users: [{name: other,"));
    let rejected = up.command(&[]).output().unwrap();
    assert!(
        String::from_utf8_lossy(&rejected.stderr).contains("add that user"),
        "{rejected:?}"
    );
    up.write_text(&manifest);
    up.start();
    let is_ready = |up: &Up, place| {
        up.log()
            .lines()
            .any(|it| it.starts_with("keyspace shop Ready") && it.contains(place))
    };
    wait_for("the keyspace", || is_ready(&up, "orders in pool-b"));
    let sh = Shell::new(&[
        ("a", format!("127.0.0.1:{base}")),
        ("c", format!("127.0.0.1:{}", base + 400)),
    ]);
    for key in ["orders/1", "users/1"] {
        sh.ok(&format!("put {key} x {SHOP}"));
    }
    let moved = manifest.replace("cluster: pool-b", "cluster: pool-c");
    let (others, pool_c) = moved.rsplit_once("secretName: shop").unwrap();
    up.write_text(&format!("{others}secretName: root{pool_c}"));
    wait_for("the password check", || {
        up.log()
            .contains("would change the password of keyspace shop")
    });
    assert_eq!(sh.words("list --context=c"), "");
    up.write_text(&moved);
    wait_for("the move", || is_ready(&up, "orders in pool-c"));
    assert_eq!(sh.words("list --context=c"), "keyspaces/shop/orders/1");
    assert_eq!(sh.words(&format!("list {SHOP}")), "orders/1 users/1");
    up.write_text(&manifest.replace("name: orders", "name: order"));
    wait_for("the rejection", || up.log().contains("list orders again"));
    assert_eq!(up.interrupt(), Some(0));
    up.write_text(&manifest);
    let back = up.command(&["--once", "--timeout=60s"]).output().unwrap();
    let printed = String::from_utf8_lossy(&back.stdout);
    assert!(
        back.status.success() && printed.contains("orders in pool-b"),
        "{back:?}"
    );
}
