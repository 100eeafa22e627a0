//! Runs `deploy/examples/production.yaml`: five members with TLS.
//!
//! Only the CPU and memory requests are lowered to fit this machine. The scenario creates the
//! example's StorageClass and gives the node a zone.
//!
//! Must not know: how certificates rotate, which `tls` covers.

use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::lifecycle::delete_with_claim;
use super::tls::{Client, Files};
use super::{Kube, now, seconds_since};
use anyhow::{Result, ensure};
use quorate_support::shell;

const NAMESPACE: &str = "production";
const MEMBERS: usize = 5;

const CLASS: &str = "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: fast}\n\
    provisioner: e2e.quorate.dev\nreclaimPolicy: Delete\nallowVolumeExpansion: true\n\
    volumeBindingMode: WaitForFirstConsumer\n";

/// Each text in the example that is replaced for this machine, and its replacement.
const FITTED: &[(&str, &str)] = &[
    ("  namespace: data\n", "  namespace: production\n"),
    (
        "requests: {cpu: \"1\", memory: 2Gi}",
        "requests: {cpu: 20m, memory: 64Mi}",
    ),
];

/// Applies the example, uses it as an application does, and replaces a member.
pub fn example(kube: &Kube) -> Result<()> {
    kube.apply(CLASS)?;
    kube.kubectl(&[
        "label",
        "nodes",
        "--all",
        "--overwrite",
        "topology.kubernetes.io/zone=here",
    ])?;
    let start = now();
    let cluster = Cluster::create(kube, NAMESPACE, &manifest()?)?;
    cluster.wait_converged(MEMBERS)?;
    println!(
        "  five voters Ready {:.1} s after the apply",
        seconds_since(start)
    );
    wait_encrypted(&cluster)?;
    let folder = kube.run().join("tmp").join(NAMESPACE);
    std::fs::create_dir_all(&folder)?;
    let credentials = Files::of(&cluster, &folder, "orders-client-credentials", "orders")?;
    let client = Client::new()?;
    let to = cluster.client_address()?;
    client.succeed(kube, &to, &credentials, &["put", "a", "b"])?;
    // A member that loses its volume rejoins with a new ID, which exercises the peer port.
    delete_with_claim(&cluster, MEMBERS - 1)?;
    cluster.wait_converged(MEMBERS)?;
    wait_encrypted(&cluster)?;
    let got = client.succeed(kube, &to, &credentials, &["get", "a"])?;
    ensure!(got.lines().any(|line| line == "b"), "the value is {got:?}");
    cluster.clear()
}

fn manifest() -> Result<String> {
    let mut text = shell::read(&shell::root().join("deploy/examples/production.yaml"))?;
    for (from, to) in FITTED {
        ensure!(
            text.contains(from),
            "the example no longer contains {from:?}"
        );
        text = text.replace(from, to);
    }
    Ok(text)
}

fn wait_encrypted(cluster: &Cluster) -> Result<()> {
    cluster.wait("TLSReady is True/Ready", CONVERGED_MAX, |object| {
        condition(object, "TLSReady")["reason"] == "Ready"
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn production_example_contains_every_string_that_the_test_overrides() {
        let manifest = super::manifest().unwrap();
        assert!(manifest.contains("namespace: production") && manifest.contains("20m"));
    }
}
