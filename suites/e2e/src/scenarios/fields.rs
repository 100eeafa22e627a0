//! Tests the platform integration fields, routine operations, and a cluster that is out of memory.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition, has, plain};
use super::follow::text;
use super::plugin::Plugin;
use crate::image;
use crate::topology::Node;
use anyhow::{Result, ensure};

const NAMESPACE: &str = "fields";

fn manifest() -> Result<String> {
    let image = format!("{}:{}", image::REPOSITORY, image::version()?);
    Ok(format!(
        "apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata: {{name: demo}}
spec:
  update: {{minReadySeconds: 1}}
  storage: {{size: 1Gi, labels: {{team: a}}, annotations: {{note: b}}}}
  service: {{type: NodePort, nodePort: 32379, labels: {{team: a}}}}
  networkPolicy: {{egress: [{{ports: [{{port: 4317}}]}}]}}
  extraVolumes: [{{volume: {{name: scratch, emptyDir: {{}}}}}}]
  initContainers:
    - {{name: first, image: '{image}', args: [--version], volumeMounts: [{{name: data, mountPath: /d}}]}}
  sidecars:
    - {{name: idle, image: 'localhost/pause:1', volumeMounts: [{{name: scratch, mountPath: /s}}]}}
"
    ))
}

pub fn in_effect(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, NAMESPACE, &manifest()?)?;
    cluster.wait_converged(3)?;
    let pods = cluster.pods();
    let address = Node::FIRST.address(kube.topology.primary());
    ensure!(
        put_from_outside(&cluster, &address).is_err(),
        "the certificate already has {address}"
    );
    cluster.patch(&format!(
        r#"{{"spec":{{"tls":{{"client":{{"extraNames":["{address}"]}}}}}}}}"#
    ))?;
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "kvc/demo",
        "--timeout=180s",
    ])?;
    put_from_outside(&cluster, &address)?;
    cluster.patch(r#"{"spec":{"storage":{"labels":{"team":null,"tier":"b"}}}}"#)?;
    cluster.wait_converged(3)?;
    let old = cluster.kubectl(&["get", "pvc", "--selector=team", "--output=name"])?;
    ensure!(
        old.is_empty() && cluster.pods() == pods,
        "labels stayed or pods restarted: {old}"
    );
    cluster.patch(
        r#"{"spec":{"storage":{"size":"2Gi"},"resources":{"requests":{"memory":"80Mi"}}}}"#,
    )?;
    cluster.wait_converged(3)?;
    transfer_leadership(&cluster)?;
    cluster.check_promises()?;
    cluster.kubectl(&["delete", "kvc", "demo", "--cascade=orphan"])?;
    drop(cluster);
    let again = Cluster::create(kube, NAMESPACE, &manifest()?.replace("1Gi", "2Gi"))?;
    again.wait_converged(3)?;
    again.clear()?;
    out_of_memory(kube)
}

/// Writes through the node port, and verifies the server certificate.
fn put_from_outside(cluster: &Cluster, address: &str) -> Result<()> {
    let endpoint = std::net::SocketAddr::new(address.parse()?, 32379);
    let script = format!(
        "for file in ca.crt tls.crt tls.key; do kubectl -n {NAMESPACE} get secret \
         demo-client-credentials -o \"go-template={{{{index .data \\\"$file\\\" | base64decode}}}}\" > $file; \
         done; \"$0\" put a b --endpoints https://{endpoint} --cacert ca.crt --cert tls.crt --key tls.key"
    );
    let mut command = cluster.kube().command("sh");
    command.args(["-ec", &script]).arg(image::program()?);
    let output = command
        .current_dir(cluster.kube().run().join("tmp"))
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn transfer_leadership(cluster: &Cluster) -> Result<()> {
    for (token, to) in [1, 2, 0, 1].into_iter().enumerate() {
        let request = format!("quorate.dev/transfer-leader=to={to},token={token}");
        cluster.kubectl(&["annotate", "--overwrite", "kvc", "demo", &request])?;
        cluster.wait("leadership has moved", CONVERGED_MAX, |object| {
            object["status"]["leader"]["pod"] == *cluster.pod(to)
                && object["metadata"]["annotations"]["quorate.dev/transfer-leader"].is_null()
        })?;
    }
    Ok(())
}

/// Sets too low a memory limit. The status must name that limit, and hibernation must still work.
fn out_of_memory(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create_faulty(kube, "memory", &plain("tight", 1, ""))?;
    cluster.wait_converged(1)?;
    let limit = |size: &str| {
        let memory = format!(r#"{{"memory":"{size}"}}"#);
        cluster.patch(&format!(
            r#"{{"spec":{{"resources":{{"requests":{memory},"limits":{memory}}}}}}}"#
        ))
    };
    limit("6Mi")?;
    cluster.wait("the limit is held back", CONVERGED_MAX, |object| {
        condition(object, "Ready")["reason"] == "DataDoesNotFit"
    })?;
    // Members report every limit below this one as this one, so the operator allows any from here.
    limit("128Mi")?;
    cluster.wait_converged(1)?;
    limit("6Mi")?;
    cluster.wait(
        "the status names the memory limit",
        CONVERGED_MAX,
        |object| {
            let message = text(&condition(object, "Ready")["message"]);
            let names_it = message.contains("spec.resources.limits.memory");
            names_it && !message.contains("recover-quorum") && has(object, "Stalled", "True")
        },
    )?;
    let plugin = Plugin::new(&cluster)?;
    print!(
        "{}",
        plugin.says("status", false, "Do: Raise spec.resources.limits.memory")?
    );
    plugin.says("hibernate", true, "stop")?;
    cluster.wait("it hibernates", CONVERGED_MAX, |object| {
        object["status"]["phase"] == "Hibernated"
    })?;
    plugin.says("restart", false, "kubectl quorate wake")?;
    limit("256Mi")?;
    plugin.says("wake", true, "start")?;
    cluster.wait_converged(1)?;
    cluster.clear()
}
