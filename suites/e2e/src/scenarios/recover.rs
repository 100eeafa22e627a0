//! Loses a quorum permanently, and recovers the cluster from one survivor on request.

use super::cluster::{Cluster, condition, has, plain};
use super::follow::text;
use super::lifecycle::delete_pod;
use super::plugin::Plugin;
use super::writer::Writer;
use super::{Kube, now, seconds_since};
use crate::poll;
use anyhow::{Context, Result, bail, ensure};
use quorate_support::shell::copy_dir;
use quorate_support::wait;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// How long a quorum must be missing in this scenario before a recovery begins.
const OUTAGE: Duration = Duration::from_secs(10);
/// The timeout for a step that waits for pods to stop and start.
const STEP_MAX: Duration = Duration::from_secs(120);
/// The number of writes that are acknowledged before the volumes are destroyed.
const WRITES: u64 = 200;
/// The ordinal whose volume survives.
const SURVIVOR: usize = 1;

/// Deletes two of three PVCs with their pods. The operator must report the lost quorum and wait.
/// The recovery command that its condition suggests must keep the survivor's data and restore three
/// voters. A data directory from before the recovery must then be fenced.
pub fn lost_quorum(kube: &Kube) -> Result<()> {
    let more = format!("  recovery: {{minOutage: {}s}}\n", OUTAGE.as_secs());
    let cluster = Cluster::create_faulty(kube, "recover", &plain("recover", 3, &more))?;
    cluster.wait_converged(3)?;
    let mut writer = Writer::start(kube, cluster.client_address()?)?;
    wait::until("writes are acknowledged", STEP_MAX, || {
        writer.figures().acknowledged >= WRITES
    })?;
    writer.stop();
    // A linearizable read ensures that the survivor has every acknowledged write.
    cluster.quorate(&cluster.pod(SURVIVOR), &["get", "w0-000000000"])?;
    let old = OldDirectory::copy(kube, &cluster, 2)?;

    destroy(&cluster, &[0, 2])?;
    let words = evidence(&cluster)?;
    nothing_happens(&cluster)?;
    let start = now();
    let request = words
        .rsplit_once("annotate kvc recover ")
        .with_context(|| format!("the condition names no command: {words}"))?;
    let plugin = Plugin::new(&cluster)?;
    print!(
        "{}",
        plugin.says("status", false, "kubectl quorate recover-quorum recover")?
    );
    print!(
        "{}",
        plugin.says(
            "recover-quorum --dry-run",
            true,
            "Only recover-0, recover-2 could hold"
        )?
    );
    // The plugin must request the recovery that the condition suggests, and name the survivor.
    let asked = request.1.trim().replace("auto", &SURVIVOR.to_string());
    plugin.says("recover-quorum --yes", true, &asked)?;
    cluster.wait("epoch 2 has begun", STEP_MAX, |object| {
        object["status"]["epoch"] == 2 && object["status"]["recovery"].is_null()
    })?;
    println!(
        "  epoch 2 began {:.1} s after the annotation",
        seconds_since(start)
    );
    cluster.wait_converged(3)?;
    println!("  three voters again after {:.1} s", seconds_since(start));
    let kept = writer.verify()?;
    println!("  all {kept} writes that the survivor held are there");
    let annotations = &cluster.object()["metadata"]["annotations"];
    ensure!(
        annotations["quorate.dev/recover-quorum"].is_null(),
        "the request is still on the object"
    );
    let events = cluster.kubectl(&["get", "events"])?;
    for reason in ["QuorumLost", "QuorumRecovered"] {
        ensure!(events.contains(reason), "no event {reason} in:\n{events}");
    }
    old.comes_back(&cluster)?;
    cluster.clear()
}

/// Deletes PVCs and their pods while reconciliation is paused, so that no replacement starts while
/// there still is a quorum.
fn destroy(cluster: &Cluster, slots: &[usize]) -> Result<()> {
    cluster.patch(r#"{"spec":{"paused":true}}"#)?;
    let mut before = cluster.pods();
    before.retain(|name, _| slots.iter().any(|slot| cluster.pod(*slot) == *name));
    for pod in before.keys() {
        let claim = format!("pvc/data-{pod}");
        cluster.kubectl(&["delete", "--wait=false", &claim, &format!("pod/{pod}")])?;
    }
    cluster.wait_replaced(&before)?;
    cluster.patch(r#"{"spec":{"paused":false}}"#)
}

/// Waits until the condition reports the lost quorum and each voter's state. Returns its message.
fn evidence(cluster: &Cluster) -> Result<String> {
    let words = |object: &Value| text(&condition(object, "QuorumHealthy")["message"]);
    cluster.wait("the lost quorum is reported", STEP_MAX, |object| {
        let said = words(object);
        has(object, "QuorumHealthy", "False")
            && said.matches("its data directory is empty").count() == 2
            && said.contains("it is running and has its data")
    })?;
    let said = words(&cluster.object());
    println!("  said: {said}");
    Ok(said)
}

/// Checks that the operator does not act on its own, even after `minOutage` has passed.
fn nothing_happens(cluster: &Cluster) -> Result<()> {
    let start = now();
    // A member replacement may have started before the quorum was lost. It must not progress.
    let intended = |status: &Value| -> (Value, Vec<Value>) {
        let rows = status["members"].as_array().into_iter().flatten();
        let members = rows.map(|row| row["memberId"].clone()).collect();
        (status["operation"]["id"].clone(), members)
    };
    let before = intended(&cluster.object()["status"]);
    while now() - start < OUTAGE + Duration::from_secs(3) {
        let object = cluster.object();
        let status = &object["status"];
        ensure!(
            status["epoch"] == 1 && status["recovery"].is_null() && intended(status) == before,
            "the operator acted without a request: {status}"
        );
        poll();
    }
    Ok(())
}

/// A stale copy of a member's data directory.
struct OldDirectory {
    kube: Kube,
    slot: usize,
    copy: PathBuf,
}

impl OldDirectory {
    fn copy(kube: &Kube, cluster: &Cluster, slot: usize) -> Result<Self> {
        let old = Self {
            kube: kube.clone(),
            slot,
            copy: kube.run().join("old-directory"),
        };
        copy_dir(&old.place(cluster)?, &old.copy)?;
        Ok(old)
    }

    /// Returns the current path of this ordinal's data directory.
    fn place(&self, cluster: &Cluster) -> Result<PathBuf> {
        let claim = format!("data-{}", cluster.pod(self.slot));
        let claim = cluster.json(&["get", "pvc", &claim])?;
        let volume = text(&claim["spec"]["volumeName"]);
        ensure!(!volume.is_empty(), "the PVC has no volume");
        Ok(self.kube.run().join("volumes").join(volume).join("data"))
    }

    /// Swaps this copy in for the member's data directory. The member must be fenced while the
    /// others keep serving, and must recover once its own directory is restored.
    fn comes_back(&self, cluster: &Cluster) -> Result<()> {
        let place = self.place(cluster)?;
        let pod = cluster.pod(self.slot);
        let aside = place.with_file_name("data.aside");
        std::fs::rename(&place, &aside).context("cannot move the data aside")?;
        copy_dir(&self.copy, &place)?;
        delete_pod(cluster, &pod)?;
        let mut log = String::new();
        wait::until("the old directory is fenced", STEP_MAX, || {
            log = cluster.kubectl(&["logs", &pod]).unwrap_or_default();
            log.contains("its data is from an earlier epoch")
        })
        .with_context(|| format!("the log of {pod}:\n{log}"))?;
        let read = cluster.quorate(&pod, &["get", "w0-000000000", "--serializable"]);
        if let Ok(answer) = read {
            bail!("a fenced member served a read: {answer}");
        }
        cluster.quorate(&cluster.pod(SURVIVOR), &["put", "meanwhile", "served"])?;
        std::fs::remove_dir_all(&place).context("cannot remove the old data")?;
        std::fs::rename(&aside, &place).context("cannot put the data back")?;
        delete_pod(cluster, &pod)?;
        cluster.wait_converged(3)?;
        println!("  a data directory of epoch 1 was fenced, and the cluster kept serving");
        Ok(())
    }
}
