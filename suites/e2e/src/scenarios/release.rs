//! A cluster that the latest release has created is upgraded, rolled back and upgraded again.

use super::cluster::{Cluster, plain};
use super::load::{Allowed, UnderLoad};
use super::{Kube, chart};
use crate::image;
use anyhow::{Result, ensure};
use quorate_support::releases::LATEST;
use serde_json::{Value, json};
use std::time::Duration;

/// The highest feature level of this version.
const CURRENT_FEATURE_LEVEL: u64 = 5;
const LEVEL_TIMEOUT: Duration = Duration::from_secs(120);

pub fn upgrade(kube: &Kube) -> Result<()> {
    kube.load(&image::of_release(LATEST)?)?;
    chart::remove(kube)?;
    chart::install_release(kube, LATEST, &[])?;
    let load = UnderLoad::create(kube, "release", &plain("release", 3, ""), 3)?;
    // The released operator emits Warning events even during routine steps.
    load.cluster.expect_warnings()?;
    let upgrade = |kube: &Kube| chart::upgrade(kube, &[]);
    let current = image::version()?;
    let level = LATEST.feature_level;
    let set_version = |name: &str, version: &str| {
        update(&load, name, &json!({"version": version}), version, level)
    };
    change_operator(&load, "helm upgrade", upgrade)?;
    set_version("upgrade the members", &current)?;
    set_version("roll the members back", LATEST.version)?;
    change_operator(&load, "helm rollback", chart::roll_back)?;
    change_operator(&load, "helm upgrade again", upgrade)?;
    set_version("upgrade the members again", &current)?;
    let spec = json!({"config": {"rollback-window": "1s"}});
    let highest = CURRENT_FEATURE_LEVEL;
    update(&load, "end the rollback window", &spec, &current, highest)?;
    load.clear()
}

/// Replaces the operator under members of the latest release, which must not restart.
fn change_operator(load: &UnderLoad, name: &str, helm: fn(&Kube) -> Result<()>) -> Result<()> {
    load.step(name, 3, Allowed::NONE_DOWN, |cluster| {
        let before = cluster.pods();
        helm(cluster.kube())?;
        chart::wait_for_passes(cluster.kube())?;
        cluster.follow_again()?;
        ensure!(
            cluster.pods() == before,
            "the operator has restarted members"
        );
        wait_for(cluster, LATEST.version, LATEST.feature_level)
    })
}

/// Changes the spec, and waits until every member has restarted with this version and level.
fn update(load: &UnderLoad, name: &str, spec: &Value, version: &str, level: u64) -> Result<()> {
    load.step(name, 3, Allowed::ONE_DOWN, |cluster| {
        let before = cluster.pods();
        cluster.patch(&json!({"spec": spec}).to_string())?;
        cluster.wait_replaced(&before)?;
        wait_for(cluster, version, level)
    })
}

/// Waits until the status shows this version for every member, and this feature level.
fn wait_for(cluster: &Cluster, version: &str, level: u64) -> Result<()> {
    let what = format!("version {version} at feature level {level}");
    cluster.wait(&what, LEVEL_TIMEOUT, |object| {
        let status = &object["status"];
        let mut members = status["members"].as_array().into_iter().flatten();
        status["version"]["featureLevel"] == level && members.all(|it| it["version"] == version)
    })
}
