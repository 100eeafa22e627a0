//! Checks that deleting a cluster keeps its volumes with `Retain`, and nothing with `Delete`.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition, plain};
use super::follow::text;
use anyhow::{Context, Result, ensure};
use quorate_support::wait;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// How long the garbage collector may take.
const GONE_MAX: Duration = Duration::from_secs(90);
/// The resources that a cluster owns. Events are left out, because Kubernetes expires them.
const KINDS: &str = "kvclusters,statefulsets,pods,pvc,services,configmaps,secrets,serviceaccounts,\
                     poddisruptionbudgets,networkpolicies,controllerrevisions,endpointslices,\
                     rolebindings,roles";
/// The objects that Kubernetes creates in every namespace.
const OF_THE_NAMESPACE: &[&str] = &["configmap/kube-root-ca.crt", "serviceaccount/default"];

/// Checks that deletion with `Retain` keeps all data. A new cluster with the same name must not
/// touch the data until the user runs the adoption command that its condition prints.
pub fn retain(kube: &Kube) -> Result<()> {
    let manifest = plain("kept", 3, "");
    let cluster = Cluster::create(kube, "retain", &manifest)?;
    cluster.wait_converged(3)?;
    cluster.quorate(&cluster.pod(0), &["put", "a", "b"])?;
    delete(&cluster)?;
    let claims = claims(&cluster)?;
    ensure!(claims.len() == 3, "retained PVCs: {claims:?}");
    let files = files(kube, &cluster)?;
    drop(cluster);

    let again = Cluster::create_faulty(kube, "retain", &manifest)?;
    let refused = |object: &Value| {
        let ready = condition(object, "Ready");
        (ready["reason"] == "AdoptionRequired").then(|| text(&ready["message"]))
    };
    again.wait(
        "the new cluster is blocked by the existing volumes",
        GONE_MAX,
        |object| refused(object).is_some(),
    )?;
    ensure!(
        self::claims(&again)? == claims && self::files(kube, &again)? == files,
        "the volumes of the deleted cluster were modified"
    );
    let message = refused(&again.object()).context("the condition exists")?;
    adopt(kube, &message)?;
    again.wait_converged(3)?;
    ensure!(
        self::claims(&again)? == claims,
        "the cluster has different PVCs now"
    );
    let got = again.quorate(&again.pod(2), &["get", "a"])?;
    ensure!(
        got.lines().any(|line| line == "b"),
        "the data is lost: {got:?}"
    );
    delete(&again)?;
    ensure!(self::claims(&again)? == claims, "the PVCs were deleted");
    again.kubectl(&["delete", "pvc", "--all"])?;
    println!("  3 PVCs and {} files are unchanged", files.len());
    kube.kubectl(&["delete", "namespace", "retain", "--wait=false"])
        .map(drop)
}

/// Runs the adoption command from the condition's message in a shell.
fn adopt(kube: &Kube, message: &str) -> Result<()> {
    let command = message.split_once("To adopt the data: ");
    let command = command.and_then(|(_, rest)| rest.split_once(". To start empty"));
    let (command, _) = command.with_context(|| format!("no command in {message:?}"))?;
    let output = kube.command("sh").args(["-c", command]).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{command}`: {}", said.trim());
    Ok(())
}

/// Checks that deletion with `whenDeleted: Delete` leaves nothing behind.
pub fn delete_all(kube: &Kube) -> Result<()> {
    let manifest = plain("gone", 3, "").replace("size: 1Gi", "size: 1Gi, whenDeleted: Delete");
    let cluster = Cluster::create(kube, "leave", &manifest)?;
    cluster.wait_converged(3)?;
    let there = objects(&cluster)?;
    delete(&cluster)?;
    let mut left = Vec::new();
    wait::until("nothing of the cluster is left", GONE_MAX, || {
        left = objects(&cluster).unwrap_or_else(|error| vec![format!("{error:#}")]);
        left.is_empty()
    })
    .with_context(|| format!("left behind: {left:?}"))?;
    println!("  all {} objects were deleted", there.len());
    kube.kubectl(&["delete", "namespace", "leave", "--wait=false"])
        .map(drop)
}

fn delete(cluster: &Cluster) -> Result<()> {
    cluster.check_promises()?;
    let timeout = format!("--timeout={}s", CONVERGED_MAX.as_secs());
    cluster
        .kubectl(&["delete", "kvcluster", cluster.name(), &timeout])
        .map_err(|error| error.context(cluster.evidence()))?;
    cluster.wait_pods("all pods are gone", GONE_MAX, |pods| pods.is_empty())
}

fn claims(cluster: &Cluster) -> Result<Vec<(String, String)>> {
    let list = cluster.json(&["get", "pvc"])?;
    let items = list["items"].as_array().context("a list of claims")?;
    let of = |claim: &Value| {
        let about = &claim["metadata"];
        (text(&about["name"]), text(&about["uid"]))
    };
    Ok(items.iter().map(of).collect())
}

/// Lists every file on the PVCs' volumes, with its size and modification time.
fn files(kube: &Kube, cluster: &Cluster) -> Result<Vec<String>> {
    let list = cluster.json(&["get", "pvc"])?;
    let mut found = Vec::new();
    for claim in list["items"].as_array().context("a list of claims")? {
        let volume = text(&claim["spec"]["volumeName"]);
        collect(&kube.run().join("volumes").join(volume), &mut found)?;
    }
    found.sort();
    ensure!(!found.is_empty(), "the volumes have no files");
    Ok(found)
}

fn collect(folder: &Path, found: &mut Vec<String>) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let about = entry.metadata()?;
        if about.is_dir() {
            collect(&entry.path(), found)?;
        } else {
            let path = entry.path();
            found.push(format!(
                "{} {} {:?}",
                path.display(),
                about.len(),
                about.modified()?
            ));
        }
    }
    Ok(())
}

/// Lists the objects in the cluster's namespace, except those that every namespace has.
fn objects(cluster: &Cluster) -> Result<Vec<String>> {
    let all = cluster.kubectl(&["get", KINDS, "--output=name"])?;
    let ours = |line: &&str| !OF_THE_NAMESPACE.contains(line);
    Ok(all.lines().filter(ours).map(str::to_owned).collect())
}
