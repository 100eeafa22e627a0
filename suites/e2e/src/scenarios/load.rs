//! Applies one action to a cluster under a write load, waits for convergence, and checks the
//! measurements.

use super::clients::{EtcdClients, Setup};
use super::cluster::Cluster;
use super::writer::Writer;
use super::{Kube, now, seconds_since};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

/// The longest allowed write gap: one election timeout at etcd's default, plus one second.
pub const GAP_MAX: Duration = Duration::from_millis(1_000 + 1_000);
/// How long the first write may take after the cluster has converged.
const FIRST_WRITE_MAX: Duration = Duration::from_secs(30);

/// A cluster with clients that write to it all the time.
pub struct UnderLoad {
    pub cluster: Cluster,
    writer: Writer,
    /// The cluster's UUID and ID at creation, which must never change.
    cluster_id: String,
}

/// The disruption that one step may cause.
#[derive(Clone, Copy, Debug)]
pub struct Allowed {
    /// The longest time without an acknowledged write, or `None` if the step removes the quorum.
    pub gap_max: Option<Duration>,
    /// The most voters that may be down at once.
    pub down_max: usize,
    /// Whether a request of etcd's client may fail.
    pub failures: bool,
}

impl Allowed {
    /// One voter at a time may be down, which clients barely notice.
    pub const ONE_DOWN: Self = Self {
        gap_max: Some(GAP_MAX),
        down_max: 1,
        failures: true,
    };
    /// A planned change. One voter at a time may be down, and no request of etcd's client may fail.
    pub const PLANNED: Self = Self {
        failures: false,
        ..Self::ONE_DOWN
    };
    pub const NONE_DOWN: Self = Self {
        gap_max: Some(GAP_MAX),
        down_max: 0,
        failures: true,
    };
    /// The step removes the quorum on purpose. It must still lose no write.
    pub const OUTAGE: Self = Self {
        gap_max: None,
        down_max: usize::MAX,
        failures: true,
    };
}

/// Returns whether a write gap above its limit fails the test. Gaps mean little on a busy machine,
/// so `QUORATE_KUBE_GAPS=shown` only prints them. Lost writes always fail the test.
pub(super) fn gaps_judged() -> bool {
    std::env::var_os("QUORATE_KUBE_GAPS").is_none_or(|how| how != "shown")
}

impl UnderLoad {
    pub fn create(kube: &Kube, namespace: &str, manifest: &str, replicas: usize) -> Result<Self> {
        let cluster = Cluster::create(kube, namespace, manifest)?;
        cluster.wait_converged(replicas)?;
        let cluster_id = identity(&cluster);
        let writer = Writer::start(kube, cluster.client_address()?)?;
        writer.wait_for_a_write(FIRST_WRITE_MAX)?;
        Ok(Self {
            cluster,
            writer,
            cluster_id,
        })
    }

    /// Runs `work` and waits until the cluster has converged to `replicas` voters. Then checks that
    /// no acknowledged write was lost, that there are no extra members, that the cluster identity
    /// is unchanged, and that the disruption stayed within `allowed`.
    pub fn step(
        &self,
        name: &str,
        replicas: usize,
        allowed: Allowed,
        work: impl FnOnce(&Cluster) -> Result<()>,
    ) -> Result<()> {
        let result = self.try_step(name, replicas, allowed, work);
        result.map_err(|error| error.context(format!("step {name:?}")))
    }

    fn try_step(
        &self,
        name: &str,
        replicas: usize,
        allowed: Allowed,
        work: impl FnOnce(&Cluster) -> Result<()>,
    ) -> Result<()> {
        let clients = match allowed.failures {
            true => Vec::new(),
            false => self.start_clients()?,
        };
        self.cluster.mark();
        self.writer.mark();
        let start = now();
        work(&self.cluster)?;
        self.cluster.wait_converged(replicas)?;
        let seconds = seconds_since(start);
        if replicas > 0 {
            self.writer.wait_for_a_write(FIRST_WRITE_MAX)?;
        }
        let figures = self.writer.figures();
        let (down, order) = self.cluster.went_down();
        let kept = self.writer.verify()?;
        println!(
            "  {name:<32} {seconds:5.1} s  gap {:4} ms  voters down at once {down}  \
             acknowledged {:4}, tried again {:3}, of all {kept} none lost",
            figures.gap.as_millis(),
            figures.acknowledged,
            figures.failed
        );
        if figures.failed > 0 {
            println!("    the last retry followed: {}", self.writer.trouble());
        }
        if let Some(gap_max) = allowed.gap_max.filter(|_| gaps_judged()) {
            ensure!(
                figures.gap <= gap_max,
                "no write was acknowledged for {:?} (limit {gap_max:?}), until {:.1} s into a \
                 step of {seconds:.1} s\n{}",
                figures.gap,
                figures.gap_end.as_secs_f64(),
                self.cluster.evidence()
            );
        }
        ensure!(
            down <= allowed.down_max,
            "{down} voters were down at once, in the order {order:?}\n{}",
            self.cluster.evidence()
        );
        for clients in clients {
            let finished = clients.finish();
            finished.with_context(|| self.cluster.evidence())?;
        }
        self.cluster.check_promises()?;
        self.no_ghosts(replicas)
    }

    /// Starts clients with default settings. With several nodes, it adds those of the manual.
    fn start_clients(&self) -> Result<Vec<EtcdClients>> {
        let has_nodes = self.cluster.kube().topology.extra_nodes > 0;
        let setups = [
            Some(Setup::Defaults),
            has_nodes.then_some(Setup::Documented),
        ];
        let start = |setup| EtcdClients::start(&self.cluster, setup, None);
        setups.into_iter().flatten().map(start).collect()
    }

    /// Checks that `member list` shows `replicas` members, and that the identity is unchanged.
    fn no_ghosts(&self, replicas: usize) -> Result<()> {
        let pod = self.cluster.pod(0);
        let members = self.cluster.quorate(&pod, &["member", "list"])?;
        // Skip the table's header line.
        ensure!(
            members.lines().count() == replicas + 1,
            "the membership does not have exactly {replicas} members:\n{members}"
        );
        let now = identity(&self.cluster);
        ensure!(
            now == self.cluster_id,
            "the cluster was bootstrapped again: its UUID changed from {} to {now}",
            self.cluster_id
        );
        Ok(())
    }

    /// Stops the write load until `resume` is called.
    pub fn pause(&mut self) {
        self.writer.stop();
    }

    pub fn resume(&mut self) -> Result<()> {
        self.writer.resume()?;
        self.still_writes()
    }

    pub fn still_writes(&self) -> Result<()> {
        self.writer.wait_for_a_write(FIRST_WRITE_MAX)
    }

    pub fn clear(self) -> Result<()> {
        drop(self.writer);
        self.cluster.clear()
    }
}

/// Returns the cluster UUID, which the operator assigns, and the members' cluster ID.
fn identity(cluster: &Cluster) -> String {
    let status = &cluster.object()["status"];
    format!("{} {}", status["clusterUUID"], status["clusterId"])
}
