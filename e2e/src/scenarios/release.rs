//! A cluster that the latest release has created is upgraded, rolled back and upgraded again.

use super::cluster::{Cluster, plain};
use super::load::{Allowed, UnderLoad};
use super::{Kube, chart};
use crate::image;
use anyhow::{Result, ensure};
use quorate_support::releases::LATEST;
use serde_json::json;
use std::time::Duration;

const LEVEL_TIMEOUT: Duration = Duration::from_secs(120);

pub fn upgrade(kube: &Kube) -> Result<()> {
    kube.load(&image::of_release(LATEST)?)?;
    chart::remove(kube)?;
    chart::install_release(kube, LATEST)?;
    let load = UnderLoad::create(kube, "release", &plain("release", 3, ""), 3)?;
    // The released operator emits Warning events even during routine steps.
    load.cluster.expect_warnings()?;
    load.step("helm upgrade", 3, Allowed::NONE_DOWN, |cluster| {
        let before = cluster.pods();
        chart::upgrade(kube, &[])?;
        chart::wait_for_passes(kube)?;
        cluster.follow_again()?;
        ensure!(
            cluster.pods() == before,
            "the new operator has restarted members"
        );
        wait_for(cluster, LATEST.version, LATEST.feature_level)
    })?;
    let (current, old_level) = (image::version()?, LATEST.feature_level);
    for (name, spec, level) in [
        (
            "upgrade the members",
            json!({"version": current}),
            old_level,
        ),
        (
            "roll the members back",
            json!({"version": LATEST.version}),
            old_level,
        ),
        ("upgrade them again", json!({"version": current}), old_level),
        (
            "end the rollback window",
            json!({"config": {"rollback-window": "1s"}}),
            // This version adds one feature level to the latest release.
            old_level + 1,
        ),
    ] {
        load.step(name, 3, Allowed::ONE_DOWN, |cluster| {
            let before = cluster.pods();
            cluster.patch(&json!({"spec": spec}).to_string())?;
            cluster.wait_replaced(&before)?;
            wait_for(cluster, spec["version"].as_str().unwrap_or(&current), level)
        })?;
    }
    load.clear()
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
