//! Runs two API servers on keyspaces of one pool, and moves one of them while its pods change.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster};
use super::follow::text;
use super::keyspaces::{create_pool, example, wait_for};
use super::plugin::Plugin;
use super::tls::Files;
use anyhow::{Context, Result, ensure};
use quorate_support::process::Process;
use quorate_support::wait;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;

const NAMESPACE: &str = "hosted";
const BLOG: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvKeyspace\nmetadata: {name: blog}\n\
    spec: {partitions: [{name: main, cluster: pool-a}]}\n";
/// How often pods are created and deleted before the keyspace moves, and again afterward.
const ROUNDS: usize = 6;

pub fn control_planes(kube: &Kube) -> Result<()> {
    let pool = create_pool(kube, NAMESPACE)?;
    pool.apply(&format!("{}---\n{BLOG}", example("shop.yaml")?))?;
    let mut guests = [
        Guest::start(&pool, "shop", 6444)?,
        Guest::start(&pool, "blog", 6445)?,
    ];
    let [shop, blog] = &guests;
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"name": "opened"},
        "involvedObject": {"namespace": "default"},
    });
    shop.kubectl("apply --filename=-", &event.to_string())?;
    shop.create_pod("only-in-shop")?;
    Plugin::new(&pool)?.says(
        "list --keyspace shop/events",
        true,
        "/registry/events/default/opened",
    )?;

    let mut pods = BTreeSet::new();
    let mut churn = |number: usize| -> Result<()> {
        blog.create_pod(&format!("pod-{number}"))?;
        pods.insert(format!("pod-{number}"));
        if number % 2 == 1 {
            let gone = format!("pod-{}", number - 1);
            blog.kubectl(
                &format!("delete pod {gone} --ignore-not-found --wait=false"),
                "",
            )?;
            pods.remove(&gone);
        }
        Ok(())
    };
    (0..ROUNDS).try_for_each(&mut churn)?;
    pool.apply(&BLOG.replace("pool-a", "pool-b"))?;
    let mut next = ROUNDS;
    wait::try_until("blog has moved", CONVERGED_MAX, || {
        churn(next)?;
        next += 1;
        Ok(pool.json(&["get", "kvk", "blog"])?["status"]["clusters"] == "pool-b")
    })?;
    (next..next + ROUNDS).try_for_each(&mut churn)?;

    blog.caches(&pods)?;
    shop.caches(&["only-in-shop".to_owned()].into())?;
    for guest in &mut guests {
        ensure!(
            guest.process.try_wait()?.is_none(),
            "an API server has exited"
        );
    }
    drop(guests);
    kube.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=120s"])
        .map(drop)
}

/// A kube-apiserver that stores its data in a keyspace, with that keyspace's client certificate.
struct Guest<'a> {
    kube: &'a Kube,
    port: u16,
    process: Process,
}

impl<'a> Guest<'a> {
    fn start(pool: &'a Cluster, name: &str, port: u16) -> Result<Self> {
        wait_for(pool, name, "Ready")?;
        let kube = pool.kube();
        let status = pool.json(&["get", "kvk", name])?["status"].take();
        let folder = kube.run().join("tmp").join(NAMESPACE).join(name);
        std::fs::create_dir_all(&folder)?;
        let Files { trusted, identity } =
            Files::of(pool, &folder, &format!("{name}-credentials"), name)?;
        let (certificate, key) = identity.context("no certificate")?;
        // The API server runs outside any pod, so list the partitions' Services in a hosts file.
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for partition in status["partitions"].as_array().context("no partitions")? {
            let service = format!("{name}-{}", text(&partition["name"]));
            let address = text(&pool.json(&["get", "service", &service])?["spec"]["clusterIP"]);
            hosts += &format!("{address} {service}.{NAMESPACE}.svc\n");
        }
        std::fs::write(folder.join("hosts"), hosts)?;
        let certs = kube.run().join("certs");
        let log = File::create(kube.run().log(name))?;
        let paths = [
            ("etcd-cafile", trusted),
            ("etcd-certfile", certificate),
            ("etcd-keyfile", key),
            ("cert-dir", folder.clone()),
            (
                "service-account-key-file",
                certs.join("service-accounts.key"),
            ),
            (
                "service-account-signing-key-file",
                certs.join("service-accounts.key"),
            ),
            ("token-auth-file", certs.join("tokens.csv")),
        ];
        let script = r#"mount --bind "$0" /etc/hosts && exec kube-apiserver "$@""#;
        let process = kube
            .command("unshare")
            .args(["--mount", "sh", "-c", script])
            .arg(folder.join("hosts"))
            .args(
                status["apiServerFlags"]
                    .as_array()
                    .context("no flags")?
                    .iter()
                    .map(text),
            )
            .args(paths.map(|(flag, path)| format!("--{flag}={}", path.display())))
            .arg(format!("--secure-port={port}"))
            .args([
                "--service-account-issuer=https://guest",
                "--disable-admission-plugins=ServiceAccount",
                "--endpoint-reconciler-type=none",
                "--advertise-address=127.0.0.1",
            ])
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .map(Process::from)?;
        Ok(Self {
            kube,
            port,
            process,
        })
    }

    /// Repeats a command until it succeeds, because the server may be starting or its store moving.
    fn kubectl(&self, line: &str, input: &str) -> Result<String> {
        let server = format!("--server=https://127.0.0.1:{}", self.port);
        let mut args = vec![
            &*server,
            "--insecure-skip-tls-verify",
            "--request-timeout=20s",
        ];
        args.extend(line.split(' '));
        let mut last = None;
        let waited = wait::try_until(line, CONVERGED_MAX, || {
            Ok(last
                .insert(self.kube.try_kubectl(&args, input)?)
                .status
                .success())
        });
        waited.with_context(|| format!("{last:?}"))?;
        Ok(String::from_utf8(last.context("it has run")?.stdout)?)
    }

    fn create_pod(&self, name: &str) -> Result<()> {
        let spec = json!({"containers": [{"name": "idle", "image": "idle"}]});
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        self.kubectl("apply --validate=false --filename=-", &pod.to_string())
            .map(drop)
    }

    /// Waits until the server's watch cache has exactly these pods.
    fn caches(&self, pods: &BTreeSet<String>) -> Result<()> {
        let mut cached = BTreeSet::new();
        let waited = wait::try_until("the cache converges", CONVERGED_MAX, || {
            let list = self.kubectl("get --raw /api/v1/pods?resourceVersion=0", "")?;
            let list: Value = serde_json::from_str(&list)?;
            let items = list["items"].as_array().into_iter().flatten();
            cached = items.map(|it| text(&it["metadata"]["name"])).collect();
            Ok(cached == *pods)
        });
        waited.with_context(|| format!("expected {pods:?}, but found {cached:?}"))
    }
}
