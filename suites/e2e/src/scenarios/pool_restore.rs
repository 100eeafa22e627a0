//! Restores a cluster that hosts keyspaces, following `docs/keyspaces.md`.

use super::Kube;
use super::backup::Setup;
use super::cluster::{CONVERGED_MAX, Cluster};
use super::keyspaces::{BLOG, Tenant, create_pool, example, patch, wait_for};
use super::plugin::Plugin;
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use serde_json::Value;

const NAMESPACE: &str = "pool-restore";

pub fn underneath_keyspaces(kube: &Kube) -> Result<()> {
    let setup = Setup::start(kube)?;
    let pool = create_pool(kube, NAMESPACE)?;
    setup.apply_secrets(NAMESPACE, &setup.server.keys[0])?;
    let clusters = example("pool.yaml")?.replace("replicas: 3", "replicas: 1");
    let (first, _) = clusters.split_once("---\n").context("two clusters")?;
    pool.apply(&format!("{first}{}", setup.backup()))?;
    pool.wait("the backup works", CONVERGED_MAX, |object| {
        object["status"]["backup"]["lastBaseTime"].is_string()
    })?;
    for (name, manifest) in [("shop", &*example("shop.yaml")?), ("blog", BLOG)] {
        pool.apply(manifest)?;
        wait_for(&pool, name, "Ready")?;
    }
    let shop = Tenant::of(&pool, "shop")?;
    let plugin = Plugin::new(&pool)?;
    let archive = || plugin.says("-k pool-a backup wait --user root:r", true, "");
    shop.prints("main", "put a 1", "OK")?;
    archive()?;
    shop.prints("events", "put e 1", "OK")?;
    let deletion = pool.kubectl(&[
        "delete",
        "kvc",
        "pool-a",
        "--cascade=foreground",
        "--wait=false",
    ]);
    ensure!(deletion.is_err_and(|it| it.to_string().contains("would stop the keyspaces")));

    run(&pool, "delete pvc data-pool-a-0 --wait=false")?;
    run(&pool, "delete pod pool-a-0")?;
    wait_for(&pool, "shop", "Unreachable")?;
    plugin.says("status -A", false, "Unreachable")?;
    run(
        &pool,
        "annotate kvc pool-a quorate.dev/replace-cluster=true",
    )?;
    run(&pool, "delete kvc pool-a --timeout=120s")?;
    run(
        &pool,
        "delete pvc -l quorate.dev/cluster=pool-a --timeout=120s",
    )?;
    pool.apply(&format!("{first}{}{}", setup.backup(), setup.restore("")))?;
    wait_for(&pool, "shop", "Ready")?;
    shop.prints("main", "get a --print-value-only", "1")?;
    shop.prints("events", "get e --print-value-only", "1")?;

    wait_for(&pool, "blog", "Ready")?;
    shop.prints("main", "put b 2", "OK")?;
    let written: Value =
        serde_json::from_str(&plugin.says("put a x --keyspace blog -o json", true, "")?)?;
    run(&pool, "delete kvk blog --timeout=60s")?;
    archive()?;
    let restore = setup.restore(&format!("at: '{}'", written["header"]["revision"]));
    switch_to_another_name(
        &pool,
        &format!("{}{restore}", first.replace("pool-a", "pool-c")),
    )?;
    shop.prints("main", "get b --print-value-only", "2")?;
    let is_revoked = || {
        plugin
            .says(
                "-k pool-c keyspace list --tombstones --user root:r",
                true,
                "blog.keyspace.",
            )
            .is_ok()
    };
    wait::until("the revived tenant is revoked", CONVERGED_MAX, is_revoked)?;

    rotate_credentials(&pool, &shop)?;
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=120s"])
        .map(drop)
}

fn rotate_credentials(pool: &Cluster, shop: &Tenant) -> Result<()> {
    patch(pool, r#"{"spec":{"credentialsRevision":1}}"#)?;
    let is_rejected = || {
        shop.is_refused("events", "get e", "permission denied")
            .is_ok()
    };
    wait::until(
        "the earlier certificate is rejected",
        CONVERGED_MAX,
        is_rejected,
    )?;
    Tenant::of(pool, "shop")?.prints("events", "get e --print-value-only", "1")?;
    ensure!(patch(pool, r#"{"spec":{"credentialsRevision":null}}"#).is_err());
    Ok(())
}

fn switch_to_another_name(pool: &Cluster, manifest: &str) -> Result<()> {
    pool.patch(r#"{"spec":{"hibernate":true}}"#)?;
    pool.apply(manifest)?;
    run(pool, "wait kvc/pool-c --for=condition=Ready --timeout=300s")?;
    let change = r#"[{"op": "replace", "path": "/spec/partitions/0/cluster", "value": "pool-c"},
        {"op": "add", "path": "/spec/adopt", "value": true}]"#;
    pool.kubectl(&["patch", "kvk", "shop", "--type=json", "--patch", change])?;
    run(
        pool,
        "wait kvk/shop --for=jsonpath={.status.partitions[0].cluster}=pool-c --timeout=300s",
    )?;
    wait_for(pool, "shop", "Ready")
}

fn run(pool: &Cluster, line: &str) -> Result<()> {
    pool.kubectl(&Vec::from_iter(line.split(' '))).map(drop)
}
