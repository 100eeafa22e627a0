//! Checks that test clusters coexist, and that killing the owner process of one leaves no trace.

use super::Kube;
use crate::traces::{Before, processes_of};
use crate::{down, up};
use anyhow::{Result, ensure};
use quorate_support::wait;
use std::time::Duration;

/// How long the kernel may take to kill a test cluster's processes after their owner is killed.
const DEATH_MAX: Duration = Duration::from_secs(20);

/// Starts a second test cluster with a pod, and kills the process that owns it. Checks that all of
/// its processes exit, that `down` removes the rest, and that the first cluster is unaffected.
pub fn killed_holder(kube: &Kube) -> Result<()> {
    let node = ["get", "node", "node-1", "--output=jsonpath={.metadata.uid}"];
    let ours = kube.kubectl(&node)?;
    let before = Before::look();
    let second = up::start(&up::Options::default())?;
    ensure!(
        second.kube.kubectl(&node)? != ours,
        "both runs are the same run"
    );
    second.kube.apply(
        "apiVersion: v1\nkind: Pod\nmetadata: {name: idle}\nspec:\n  containers:\n  \
         - {name: idle, image: 'localhost/pause:1', imagePullPolicy: Never}\n",
    )?;
    second
        .kube
        .kubectl(&["wait", "--for=condition=Ready", "pod/idle", "--timeout=60s"])?;
    let run = second.kube.run().clone();
    second.kill_holder()?;
    wait::until(
        "all processes of the second run are dead",
        DEATH_MAX,
        || processes_of(&run.shown()).is_ok_and(|left| left.is_empty()),
    )?;
    down::end(&run)?;
    before.compare(&run)?;
    ensure!(kube.kubectl(&node)? == ours, "the first run has changed");
    Ok(())
}
