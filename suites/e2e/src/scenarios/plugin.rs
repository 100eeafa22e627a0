//! Tests `kubectl quorate` on a cluster with TLS, and the Secrets for hosted control planes.

use super::cluster::{CONVERGED_MAX, Cluster, condition};
use super::{Kube, chart};
use crate::image;
use anyhow::{Context, Result, ensure};
use quorate_support::shell;
use quorate_support::wait;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

const MANIFEST: &str = "apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata: {name: demo}
spec:
  update: {minReadySeconds: 1}
  env: [{name: PASSWORD, value: hunter2}]
  clientSecrets: [{name: hosted, format: HyperShift}, {name: edge, format: ClusterAPI}]
";

/// The time within which `status` must follow a change.
const VERDICT_MAX: Duration = Duration::from_secs(30);

/// Runs the `kubectl quorate` plugin in the test cluster.
pub struct Plugin<'a> {
    kube: &'a Kube,
    namespace: &'a str,
}

impl<'a> Plugin<'a> {
    pub fn new(cluster: &'a Cluster) -> Result<Self> {
        let kube = cluster.kube();
        let link = kube.run().join("tmp").join("kubectl-quorate");
        if !link.exists() {
            std::os::unix::fs::symlink(image::program()?, link)?;
        }
        Ok(Self {
            kube,
            namespace: cluster.namespace(),
        })
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.kube.command("sh");
        let script = format!(
            "PATH=$PWD:$PATH exec kubectl quorate {line} -n {} 2>&1",
            self.namespace
        );
        command
            .args(["-c", &script])
            .current_dir(self.kube.run().join("tmp"));
        command
    }

    /// Runs the plugin, checks its exit status and that it prints `part`, and returns its output.
    pub fn says(&self, line: &str, succeeds: bool, part: &str) -> Result<String> {
        let output = self.command(line).stdin(Stdio::null()).output()?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let words = Vec::from_iter(said.split_whitespace()).join(" ");
        ensure!(
            output.status.success() == succeeds && words.contains(part),
            "`kubectl quorate {line}`, {}, did not print {part:?}:\n{said}",
            output.status
        );
        Ok(said)
    }
}

pub fn verbs(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, "plugin", MANIFEST)?;
    cluster.wait_converged(3)?;
    let plugin = Plugin::new(&cluster)?;
    print!("{}", plugin.says("status", true, "demo: healthy")?);
    plugin.says("put app/secret hunter2", true, "OK")?;
    plugin.says("ls", true, "1 app/")?;
    plugin.says("logs --tail 1", true, "[pod/demo-2/")?;
    plugin.says("logs demo-1", true, "ready to serve client requests")?;
    plugin.says("recover-quorum", false, "has a quorum")?;
    plugin.says("report --file report.json", true, "report.json")?;
    let report = std::fs::read_to_string(kube.run().join("tmp").join("report.json"))?;
    let is_whole =
        report.matches("etcd_server_has_leader 1").count() == 3 && report.contains("AllReady");
    ensure!(
        is_whole && !report.contains("hunter2") && !report.contains("PRIVATE KEY"),
        "{report}"
    );
    console(&plugin)?;
    let status: serde_json::Value =
        serde_json::from_str(&plugin.says("status -o json", true, "")?)?;
    ensure!(
        status["healthy"] == true && status["name"] == "demo",
        "{status}"
    );
    let all = plugin.command("status -A").output()?.stdout;
    let all = String::from_utf8_lossy(&all);
    ensure!(
        all.lines()
            .any(|it| it.starts_with("plugin ") && it.contains("3/3")),
        "{all}"
    );

    let next = (0..3)
        .map(|slot| cluster.pod(slot))
        .find(|pod| cluster.leader().is_ok_and(|it| it != *pod));
    let next = next.context("no follower")?;
    plugin.says(
        &format!("transfer-leader {next}"),
        true,
        "becomes the leader",
    )?;
    cluster.wait("it leads", CONVERGED_MAX, |object| {
        object["status"]["leader"]["pod"] == *next
    })?;
    let member = |object: &serde_json::Value| object["status"]["members"][1]["memberId"].clone();
    let old = member(&cluster.object());
    plugin.says("replace demo-1", false, "Add --yes")?;
    plugin.says("replace demo-1 --yes", true, "replaces demo-1")?;
    let now = kube.json(&["get", "--namespace=plugin", "kvc/demo"])?;
    let has_started = condition(&now, "Ready")["status"] != "True" || member(&now) != old;
    ensure!(has_started, "replace returned before the operator started");
    cluster.wait("it is another", CONVERGED_MAX, |object| {
        member(object) != old && member(object).is_string()
    })?;
    cluster.wait_converged(3)?;
    let pods = cluster.pods();
    plugin.says("restart", true, "one by one")?;
    cluster.wait_replaced(&pods)?;
    cluster.wait_converged(3)?;
    plugin.says("get app/secret", true, "hunter2")?;
    client_secrets(&cluster, &plugin)?;
    cluster.clear()
}

/// Stops one member after another while no operator runs, so that the status stays healthy.
pub fn without_an_operator(kube: &Kube) -> Result<()> {
    let cluster = Cluster::create(kube, "unattended", MANIFEST)?;
    cluster.wait_converged(3)?;
    let plugin = Plugin::new(&cluster)?;

    chart::scale_operator(kube, 0)?;
    let checked = [
        (3, true, "no operator is running"),
        (2, false, "Member demo-2 is unreachable"),
        (0, false, "demo: unknown"),
    ]
    .into_iter()
    .try_for_each(|(members, succeeds, part)| {
        cluster.kubectl(&[
            "scale",
            "statefulset/demo",
            &format!("--replicas={members}"),
        ])?;
        wait::until(part, VERDICT_MAX, || {
            plugin.says("status", succeeds, part).is_ok()
        })
    });

    chart::scale_operator(kube, 1)?;
    checked?;
    cluster.clear()
}

fn client_secrets(cluster: &Cluster, plugin: &Plugin<'_>) -> Result<()> {
    let data = |name: &str| {
        Ok::<_, anyhow::Error>(cluster.json(&["get", "secret", name])?["data"].clone())
    };
    let original = data("demo-client-credentials")?;
    ensure!(
        data("hosted")?["etcd-client.key"] == original["tls.key"]
            && data("edge-etcd")?["tls.crt"] == original["ca.crt"],
        "the copies differ"
    );
    cluster.patch(r#"{"spec":{"clientSecrets":[{"name":"virtual","format":"VCluster"}]}}"#)?;
    wait::until("the copies follow the spec", CONVERGED_MAX, || {
        data("hosted").is_err()
            && data("edge-apiserver-etcd-client").is_err()
            && data("virtual").is_ok()
    })?;
    ensure!(
        data("demo-client-credentials")? == original,
        "the original has changed"
    );
    plugin
        .says("get app/secret --secret virtual", true, "hunter2")
        .map(drop)
}

/// Checks that the web console requires the secret in its link, and rejects other origins.
fn console(plugin: &Plugin<'_>) -> Result<()> {
    let mut serving = plugin.command("console").stdout(Stdio::piped()).spawn()?;
    let said = BufReader::new(serving.stdout.take().context("no output")?);
    let asked = (|| {
        let link = said.lines().nth(1).context("it has ended")??;
        let (address, ticket) = link
            .trim_start_matches("http://")
            .split_once("/console/?ticket=")
            .context(link.clone())?;
        let port = address.rsplit(':').next().unwrap_or_default();
        let address = address.to_owned();
        let cookie = format!("Cookie: quorate-{port}={ticket}");
        let cases = [
            (format!("Origin: http://{address}"), "403 Forbidden"),
            (
                format!("{cookie}\r\nOrigin: http://127.0.0.1:1"),
                "403 Forbidden",
            ),
            (format!("{cookie}\r\nOrigin: http://{address}"), "AllReady"),
        ];
        let asking = plugin.kube.in_network(move || {
            cases.iter().try_for_each(|(headers, part)| {
                let mut stream = TcpStream::connect(&address)?;
                write!(stream, "POST /console/v3/inspect/overview HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n\r\n")?;
                let answer = std::io::read_to_string(stream)?;
                ensure!(answer.contains(part), "{headers}: {answer}");
                Ok(())
            })
        });
        asking?.join().ok().context("the caller panicked")?
    })();
    shell::output("sh", &["-c", &format!("kill {}", serving.id())])?;
    serving.wait()?;
    asked
}
