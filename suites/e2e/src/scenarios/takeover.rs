//! A KvCluster takes over from a running etcd, and then becomes an ordinary cluster.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::plugin::Plugin;
use crate::topology::{Family, Node};
use anyhow::{Result, ensure};
use quorate_support::process::Process;
use quorate_support::{etcd, wait};
use std::process::Stdio;

const REMOVAL: &str = r#"{"spec":{"bootstrap":null}}"#;

fn etcdctl(kube: &Kube, endpoint: &str, line: &str) -> Result<String> {
    let mut command = kube.command(&etcd::oracle()?.etcdctl.to_string_lossy());
    let output = command
        .args(["--endpoints", endpoint, "--user=root:secret"])
        .args(line.split(' '))
        .output()?;
    ensure!(
        output.status.success(),
        "{line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn start_etcd(kube: &Kube, url: &str) -> Result<Process> {
    let mut command = kube.command(&etcd::oracle()?.etcd.to_string_lossy());
    command
        .arg("--data-dir")
        .arg(kube.run().join("tmp").join("old-etcd"));
    command.args(["--listen-client-urls", url, "--advertise-client-urls", url]);
    command.arg("--listen-peer-urls=http://127.0.0.1:2580");
    let etcd = Process::spawn(command.stderr(Stdio::null()))?;
    wait::until("etcd serves", CONVERGED_MAX, || {
        etcdctl(kube, url, "put key/1 seeded").is_ok()
    })?;
    for line in ["user add root:secret", "auth enable"] {
        etcdctl(kube, url, line)?;
    }
    Ok(etcd)
}

pub fn from_etcd(kube: &Kube) -> Result<()> {
    let url = format!("http://{}:2579", Node::FIRST.address(Family::V4));
    let etcd = start_etcd(kube, &url)?;
    let manifest = format!(
        "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {{name: heir}}\nspec:\n  \
         storage: {{size: 1Gi}}\n  tls: {{client: {{mode: Disabled}}}}\n  \
         bootstrap: {{switch: {{endpoints: [{url:?}], user: root, secretName: etcd}}}}\n"
    );
    let cluster = Cluster::create(kube, "takeover", &manifest)?;
    cluster.kubectl(&[
        "create",
        "secret",
        "generic",
        "etcd",
        "--from-literal=password=secret",
    ])?;
    cluster.wait_converged(3)?;
    let service = cluster.client_address()?.to_string();
    etcdctl(kube, &service, "put key/2 passed")?;
    let keys = |endpoint: &str| -> Result<serde_json::Value> {
        let listed = etcdctl(kube, endpoint, "get key/ --prefix --write-out=json")?;
        Ok(serde_json::from_str::<serde_json::Value>(&listed)?["kvs"].take())
    };
    let before = keys(&url)?;
    ensure!(
        before[1].is_object(),
        "the write has not passed through to etcd"
    );
    Plugin::new(&cluster)?.says("switch status", true, "Mirroring")?;
    let removed = cluster.patch(REMOVAL);
    ensure!(
        format!("{removed:?}").contains("cannot be removed"),
        "{removed:?}"
    );

    cluster.patch(r#"{"spec":{"bootstrap":{"switch":{"finish":"1"}}}}"#)?;
    cluster.wait("the takeover", CONVERGED_MAX, |object| {
        object["status"]["switch"]["stage"] == "Active"
    })?;
    ensure!(
        etcdctl(kube, &url, "put key/3 late").is_err(),
        "etcd is not fenced"
    );
    etcdctl(kube, &service, "put own write")?;

    cluster.expect_warnings()?;
    let pods = cluster.pods();
    cluster.patch(REMOVAL)?;
    cluster.wait("the request to stop etcd", CONVERGED_MAX, |object| {
        condition(object, "Ready")
            .to_string()
            .contains("etcd still runs")
    })?;
    drop(etcd);
    cluster.wait_replaced(&pods)?;
    cluster.wait_converged(3)?;
    ensure!(
        cluster.object()["status"]["switch"].is_null(),
        "the switch is still in the status"
    );
    ensure!(
        keys(&service)? == before,
        "the keys or their revisions differ"
    );
    cluster.clear()
}
