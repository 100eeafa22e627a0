//! Tests manual interference, objects that Kubernetes rejects, and missing operator permissions.
//! None may remove a healthy member, lose a write, or make the status wrong.

use super::Kube;
use super::cluster::{CONVERGED_MAX, Cluster, condition, has, plain};
use super::follow::text;
use super::lifecycle::delete_with_claim;
use super::load::{Allowed, UnderLoad};
use anyhow::{Result, ensure};
use quorate_support::wait;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The label that selects a cluster's pods, PVCs and other objects.
const LABEL: &str = "app.kubernetes.io/instance";
/// A ResourceQuota that rejects every new NetworkPolicy.
const QUOTA: &str = "apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: none}\nspec:\n  hard: \
                     {count/networkpolicies.networking.k8s.io: \"0\"}\n";
/// The name of the RBAC role that the chart installs for the operator.
const ROLE: &str = "quorate-operator";

/// Removes labels, blocks an object's creation while a member is lost, and deletes all PVCs.
pub fn by_hand(kube: &Kube) -> Result<()> {
    let load = UnderLoad::create(kube, "mishaps", &plain("mishaps", 3, ""), 3)?;
    load.cluster.expect_warnings()?;
    load.step("remove labels", 3, Allowed::ONE_DOWN, unlabel)?;
    load.step("reject an object", 3, Allowed::ONE_DOWN, refuse)?;
    load.step("delete all PVCs", 3, Allowed::ONE_DOWN, delete_claims)?;
    load.clear()
}

/// Returns the member ID and the PVC UID for each ordinal.
fn members(object: &Value) -> BTreeMap<String, (String, String)> {
    let rows = object["status"]["members"].as_array();
    let row = |row: &Value| {
        let member = (text(&row["memberId"]), text(&row["claim"]["uid"]));
        (row["ordinal"].to_string(), member)
    };
    rows.into_iter().flatten().map(row).collect()
}

/// Removes a label from all PVCs and one pod. It must be restored, and no member may be replaced.
fn unlabel(cluster: &Cluster) -> Result<()> {
    let before = members(&cluster.object());
    let off = format!("{LABEL}-");
    cluster.kubectl(&["label", "pvc", "--all", &off])?;
    cluster.kubectl(&["label", "pod", &cluster.pod(1), &off])?;
    let selector = format!("--selector={LABEL}={}", cluster.name());
    wait::until("the labels are back", CONVERGED_MAX, || {
        let found = cluster.kubectl(&["get", "pods,pvc", &selector, "--output=name"]);
        found.is_ok_and(|names| names.lines().count() == 6)
    })
    .map_err(|error| error.context(cluster.evidence()))?;
    cluster.wait_converged(3)?;
    let after = members(&cluster.object());
    ensure!(
        after == before,
        "members were removed: {before:?}, {after:?}"
    );
    Ok(())
}

/// Blocks the NetworkPolicy's creation. The status must report it, and repairs must still work.
fn refuse(cluster: &Cluster) -> Result<()> {
    cluster.apply(QUOTA)?;
    cluster.kubectl(&["delete", "networkpolicy", "--all"])?;
    cluster.wait(
        "the status reports a failed step",
        CONVERGED_MAX,
        |object| condition(object, "Ready")["reason"] == "StepFailed",
    )?;
    delete_with_claim(cluster, 1)?;
    cluster
        .kubectl(&["delete", "resourcequota", "none"])
        .map(drop)
}

/// Deletes all PVCs while their pods still run, and waits until every member has a new PVC.
fn delete_claims(cluster: &Cluster) -> Result<()> {
    let before = members(&cluster.object());
    cluster.kubectl(&["delete", "pvc", "--all", "--wait=false"])?;
    cluster.wait("every member has a new PVC", CONVERGED_MAX, |object| {
        let now = members(object);
        let is_new = |(ordinal, (_, claim)): (&String, &(String, String))| {
            let old = before.get(ordinal).map(|(_, claim)| claim);
            !claim.is_empty() && old != Some(claim)
        };
        object["status"]["replicas"] == 3 && now.len() == 3 && now.iter().all(is_new)
    })
}

/// Revokes the operator's access to Secrets, so that it cannot query members over TLS. It must
/// report an unknown state, not a lost quorum.
pub fn missing_permissions(kube: &Kube) -> Result<()> {
    let manifest = plain("unseen", 3, "").replace("Disabled", "OperatorManaged");
    let cluster = Cluster::create_faulty(kube, "blind", &manifest)?;
    cluster.wait_converged(3)?;
    let rules = kube.json(&["get", "clusterrole", ROLE])?["rules"].clone();
    let reads_secrets = |rule: &&Value| {
        let resources = rule["resources"].as_array();
        resources.is_some_and(|all| all.contains(&json!("secrets")))
    };
    let all = rules.as_array().into_iter().flatten();
    let less: Vec<&Value> = all.filter(|rule| !reads_secrets(rule)).collect();
    ensure!(
        json!(less) != rules,
        "{ROLE} already has no permission to read Secrets"
    );
    let set = |rules: &Value| {
        let patch = json!([{"op": "replace", "path": "/rules", "value": rules}]);
        let patch = format!("--patch={patch}");
        kube.kubectl(&["patch", "clusterrole", ROLE, "--type=json", &patch])
    };
    set(&json!(less))?;
    let seen = cluster.wait(
        "the status reports an unknown state",
        CONVERGED_MAX,
        |object| {
            let status = &object["status"];
            status["phase"] == "Unknown"
                && status["ready"] == "3/3"
                && has(object, "Ready", "Unknown")
                && has(object, "QuorumHealthy", "Unknown")
        },
    );
    set(&rules)?;
    seen?;
    cluster.wait_converged(3)?;
    cluster.clear()
}
