//! Restores one keyspace from the archive while its neighbor keeps writing.

use super::super::harness::{Cluster, wait_for};
use super::Shell;
use quorate_support::keyspaces::Admin;
use serde_json::json;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

const ROOT: &str = "--user=root:root";
const SHOP: &str = "--user=shop:shop";
const NEIGHBOR: &str = "--user=shop0:shop0";

/// Stops the neighbor when the test ends, even by a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn one_tenant_is_restored_while_its_neighbor_keeps_writing() {
    let mut sh = Shell::new();
    let url = format!("file://{}", sh.path("archive").display());
    let cluster = Cluster::start_with(&format!("--backup-url={url} --bcrypt-cost=4"));
    sh.endpoints = cluster.endpoints();
    let admin = Admin::enable(cluster.endpoint(0)).unwrap();
    for name in ["shop", "shop0"] {
        admin.add_keyspace(name, json!({})).unwrap();
    }
    sh.ok(&format!("backup wait {ROOT}"));
    let written = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| {
            while !is_over.load(SeqCst) {
                sh.ok(&format!("put a{} x {NEIGHBOR}", written.load(SeqCst)));
                written.fetch_add(1, SeqCst);
            }
        });
        let await_neighbor = || {
            let before = written.load(SeqCst);
            wait_for("the neighbor", || written.load(SeqCst) > before + 1);
        };
        sh.ok(&format!("put a 1 {SHOP}"));
        let good = sh.json(&format!("put b 2 {SHOP}"))["header"]["revision"].take();
        await_neighbor();
        sh.ok(&format!("del a {SHOP}"));
        sh.ok(&format!("put b 3 {SHOP}"));
        let last = sh.json(&format!("put c 4 {SHOP}"))["header"]["revision"].take();
        sh.ok(&format!("compact {last} {ROOT}"));
        sh.ok(&format!("backup wait {ROOT}"));

        let as_tenant = format!("revert a --to {good} --archive {url} {SHOP}");
        sh.fails(&as_tenant, "keyspaces/NAME/");
        sh.ok(&format!("keyspace suspend shop {ROOT}"));
        sh.ok(&format!(
            "revert keyspaces/shop/ --prefix --to {good} --archive {url} --yes {ROOT}"
        ));
        await_neighbor();
        sh.ok(&format!("keyspace resume shop {ROOT}"));
    });
    assert_eq!(sh.pairs(SHOP), "a=1 b=2");
    assert_eq!(sh.export(NEIGHBOR).len(), written.load(SeqCst));
}
