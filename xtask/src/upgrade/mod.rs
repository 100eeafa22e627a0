//! `cargo xtask upgrade`: a rolling upgrade from the latest release, and a rolling rollback.
//!
//! Clients write, watch and renew a lease throughout. The first member stays down until it
//! needs a snapshot, so that snapshots are sent from old to new and from new to old.

mod load;

use crate::releases::LATEST;
use anyhow::{Context, Result, ensure};
use load::Load;
use quorate_support::cluster::{self, Cluster, Server};
use quorate_support::{shell, wait};
use std::path::Path;
use std::time::Duration;

const BASE_PORT: u16 = 24_590;
const FLAGS: &[&str] = &[
    "--log-level=info",
    "--snapshot-catchup-entries=10",
    "--feature-gates=InitialCorruptCheck=true",
];
/// More writes than the leader keeps in memory with those flags.
const MISSED_WRITES: usize = 700;
const TIMEOUT: Duration = Duration::from_secs(120);

pub fn run() -> Result<()> {
    let (old, new) = (LATEST.program()?, cluster::quorate()?);
    let server = Server {
        program: old.clone(),
        more: FLAGS,
        ..new.clone()
    };
    let mut cluster = Cluster::start(&server, &shell::target().join("upgrade"), BASE_PORT)?;
    let load = Load::new([0, 1, 2].map(|slot| cluster.endpoint(slot)));
    let rolled = load.during(|| {
        for (program, what) in [(&new.program, "upgraded"), (&old, "rolled back")] {
            for slot in 0..3 {
                // Only the first member is sure to get its snapshot from the other version.
                replace(&mut cluster, &load, slot, program, slot == 0)
                    .with_context(|| format!("m{slot}:\n{}\n", cluster.log_tail(slot)))?;
                println!(
                    "upgrade: m{slot} is {what}, after {} writes",
                    load.acknowledged()
                );
            }
            load.compare_hashes()?;
        }
        Ok(())
    });
    for slot in 0..3 {
        let log = cluster.log(slot);
        let error = log.lines().find(|line| line.contains("ERROR"));
        ensure!(
            error.is_none(),
            "m{slot} has logged {}",
            error.unwrap_or_default()
        );
    }
    rolled?;
    println!(
        "upgrade: from {} and back: {} writes kept, no gap in the watch, the lease alive, equal hashes",
        LATEST.commit,
        load.acknowledged()
    );
    Ok(())
}

fn replace(
    cluster: &mut Cluster,
    load: &Load,
    slot: usize,
    program: &Path,
    needs_snapshot: bool,
) -> Result<()> {
    let wait_for_writes = |count: usize| {
        let goal = load.acknowledged() + count;
        wait::until("more writes", TIMEOUT, || load.acknowledged() >= goal)
    };
    cluster.stop(slot)?;
    wait_for_writes(if needs_snapshot { MISSED_WRITES } else { 20 })?;
    let logged = cluster.log(slot).len();
    cluster.set_program(program);
    cluster.spawn(slot, &[])?;
    cluster.wait_healthy()?;
    let has_installed = cluster.log(slot)[logged..].contains("snapshot installed");
    ensure!(
        has_installed || !needs_snapshot,
        "the member has caught up without a snapshot"
    );
    wait_for_writes(100)
}
