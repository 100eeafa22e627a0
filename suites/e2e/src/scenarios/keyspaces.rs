//! Runs the examples of `deploy/keyspaces`, as docs/keyspaces.md describes them.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::follow::text;
use super::plugin::Plugin;
use super::tls::{Client, Files};
use super::users::set_password;
use anyhow::{Context, Result, ensure};
use quorate_support::{shell, wait};
use std::net::SocketAddr;

const NAMESPACE: &str = "tenants";
const GET: &str = "get a --print-value-only";
pub(super) const BLOG: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvKeyspace\nmetadata: {name: blog}\n\
    spec: {whenDeleted: Delete, partitions: [{name: main, cluster: pool-a, quota: 2048}]}\n";

pub(super) fn example(name: &str) -> Result<String> {
    shell::read(&shell::root().join("deploy/keyspaces").join(name))
}

/// Applies the example pool with one member in each cluster, and returns the first cluster.
pub(super) fn create_pool(kube: &Kube, namespace: &str) -> Result<Cluster> {
    let clusters = example("pool.yaml")?.replace("replicas: 3", "replicas: 1");
    let (first, second) = clusters.split_once("---\n").context("two clusters")?;
    let pool = Cluster::create_faulty(kube, namespace, first)?;
    set_password(&pool, "pool-root", "r")?;
    pool.apply(second)?;
    Ok(pool)
}

pub fn in_a_pool(kube: &Kube) -> Result<()> {
    let pool = create_pool(kube, NAMESPACE)?;
    let shop = example("shop.yaml")?;
    for manifest in [&shop, BLOG] {
        pool.apply(manifest)?;
    }
    rejects_invalid_specs(&pool, &shop)?;
    wait_for(&pool, "shop", "Ready")?;
    wait_for(&pool, "blog", "Ready")?;
    let mut tenant = Tenant::of(&pool, "shop")?;
    tenants_are_separate(&tenant, &Tenant::of(&pool, "blog")?)?;

    let plugin = Plugin::new(&pool)?;
    plugin.says("get a --keyspace blog", true, "blog")?;
    plugin.says("get a --keyspace shop/events", true, "events")?;
    plugin.says("get a --keyspace shop", false, "partitions main, events")?;
    plugin.says("-k pool-a keyspace list --user root:r", true, "blog")?;

    moves_behind_its_service(&pool)?;
    is_routed_by_prefix(&pool)?;

    patch(&pool, r#"{"spec":{"suspend":true}}"#)?;
    wait_for(&pool, "shop", "Suspended")?;
    tenant.is_refused("events", "get a", "suspended")?;

    pool.kubectl(&["delete", "kvk", "shop", "--timeout=60s"])?;
    pool.apply(&shop)?;
    wait_for(&pool, "shop", "AdoptionRequired")?;
    patch(&pool, r#"{"spec":{"adopt":true}}"#)?;
    wait_for(&pool, "shop", "Ready")?;
    tenant.is_refused("main", "get a", "permission denied")?;
    tenant = Tenant::of(&pool, "shop")?;
    tenant.prints("main", GET, "main")?;

    pool.kubectl(&["delete", "kvk", "blog", "--timeout=60s"])?;
    tenant.prints("main", "list keyspaces/ --user=root:r", "keyspaces/shop/a")?;
    pool.kubectl(&["delete", "kvc", "pool-a", "--wait=false"])?;
    pool.wait("the deletion waits for shop", CONVERGED_MAX, |object| {
        text(&condition(object, "Reconciling")["message"]).contains("shop")
    })?;
    tenant.prints("main", GET, "main")?;
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=120s"])
        .map(drop)
}

fn tenants_are_separate(shop: &Tenant, blog: &Tenant) -> Result<()> {
    shop.prints("main", "put a main", "OK")?;
    shop.prints("events", "put a events", "OK")?;
    blog.prints("main", "put a blog", "OK")?;
    shop.prints("main", GET, "main")?;
    shop.prints("events", GET, "events")?;
    blog.prints("main", GET, "blog")?;
    let large = format!("put b {}", "x".repeat(2048));
    blog.is_refused("main", &large, "space exceeded")
}

fn moves_behind_its_service(pool: &Cluster) -> Result<()> {
    pool.apply(&BLOG.replace("pool-a", "pool-b"))?;
    let status = || pool.json(&["get", "kvk", "blog"]).unwrap_or_default()["status"].take();
    let has_moved = || status()["clusters"] == "pool-b" && status()["phase"] == "Ready";
    wait::until("blog has moved", CONVERGED_MAX, has_moved)
        .with_context(|| status().to_string())?;
    // After the move, the CLI retries until the Service points to the keyspace's new cluster.
    Tenant::of(pool, "blog")?.prints("main", GET, "blog")
}

fn is_routed_by_prefix(pool: &Cluster) -> Result<()> {
    let partitions =
        "{name: main, cluster: pool-a}, {name: far, cluster: pool-b, prefixes: [far/]}";
    let spec = BLOG
        .replace("blog", "wiki")
        .replace("{name: main, cluster: pool-a, quota: 2048}", partitions);
    pool.apply(&spec)?;
    wait_for(pool, "wiki", "Ready")?;
    let plugin = Plugin::new(pool)?;
    plugin.says(
        "put far/a x --keyspace wiki/main",
        false,
        "https://wiki-far.tenants.svc:2379",
    )?;
    plugin.says("put far/a x --keyspace wiki/far", true, "OK")?;
    pool.kubectl(&["delete", "kvk", "wiki", "--timeout=60s"])
        .map(drop)
}

fn rejects_invalid_specs(pool: &Cluster, shop: &str) -> Result<()> {
    let new = shop.replace("name: shop\n", "name: other\n");
    for (manifest, message) in [
        (
            shop.replace("name: events", "name: other"),
            "cannot be removed",
        ),
        (new.replace("other", "1st"), "must start with a letter"),
        (new.replace("pool-b", "pool-a"), "in a different cluster"),
        (new.replace("512Mi", "512MB"), "quota must be a size"),
        (new.replace("HyperShift", "Kamaji"), "the key of the CA"),
        (
            new.replace("quota: 512Mi", "resources: [/pods]"),
            "must have no resources",
        ),
    ] {
        let refusal = pool.apply(&manifest).err().map(|error| error.to_string());
        let is_explained = refusal.as_ref().is_some_and(|it| it.contains(message));
        ensure!(is_explained, "expected {message:?}, got {refusal:?}");
    }
    Ok(())
}

pub(super) fn patch(pool: &Cluster, patch: &str) -> Result<()> {
    pool.kubectl(&["patch", "kvk", "shop", "--type=merge", "--patch", patch])
        .map(drop)
}

pub(super) fn wait_for(pool: &Cluster, keyspace: &str, phase: &str) -> Result<()> {
    let mut status = serde_json::Value::Null;
    let waited = wait::until(&format!("{keyspace} is {phase}"), CONVERGED_MAX, || {
        status = pool.json(&["get", "kvk", keyspace]).unwrap_or_default()["status"].take();
        status["phase"] == phase
    });
    waited.with_context(|| format!("{status}\n{}", pool.evidence()))
}

/// A keyspace client. It keeps its initial credentials, even if the keyspace's Secret changes.
pub(super) struct Tenant<'a> {
    pool: &'a Cluster,
    name: &'a str,
    pub files: Files,
}

impl<'a> Tenant<'a> {
    pub fn of(pool: &'a Cluster, name: &'a str) -> Result<Self> {
        let folder = pool.kube().run().join("tmp").join(pool.namespace());
        std::fs::create_dir_all(&folder)?;
        let files = Files::of(pool, &folder, &format!("{name}-credentials"), name)?;
        Ok(Self { pool, name, files })
    }

    /// Runs a CLI command once the partition's Service is reachable. Returns its output or error.
    fn ask(&self, partition: &str, line: &str) -> Result<String> {
        let service = format!("{}-{partition}", self.name);
        let address = text(&self.pool.json(&["get", "service", &service])?["spec"]["clusterIP"]);
        let to = SocketAddr::new(address.parse()?, 2379);
        let connect = move || {
            let is_open = || std::net::TcpStream::connect(to).is_ok();
            wait::until("the Service forwards", CONVERGED_MAX, is_open)
        };
        let connected = self.pool.kube().in_network(connect)?.join();
        connected.ok().context("the connecting thread panicked")??;
        let name = format!("--tls-server-name={service}.{}.svc", self.pool.namespace());
        let args = Vec::from_iter(line.split(' ').chain([&*name]));
        let answer = Client::new()?.succeed(self.pool.kube(), &to, &self.files, &args);
        Ok(answer.unwrap_or_else(|error| error.to_string()))
    }

    pub fn prints(&self, partition: &str, line: &str, expected: &str) -> Result<()> {
        let answer = self.ask(partition, line)?;
        ensure!(answer.trim() == expected, "`quorate {line}`: {answer}");
        Ok(())
    }

    pub fn is_refused(&self, partition: &str, line: &str, why: &str) -> Result<()> {
        let answer = self.ask(partition, line)?;
        ensure!(answer.contains(why), "`quorate {line}`: {answer}");
        Ok(())
    }
}
