//! The administrator's commands. Any member accepts them. `back` has those of the way back.

use super::checks::Findings;
use super::fence::{fence_base, is_from_earlier_epoch};
use super::seed::SEEDING;
use super::{Fault, INTERVAL, Switcher};
use quorate_kv::Revision;
use quorate_kv::switch::{Plan, Stage, Step, Switch};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A gRPC client gives up a connection that is held for 20 s.
const DEADLINE_MS: RangeInclusive<u64> = 100..=15_000;
const REQUEST_BYTES_MAX: usize = 256;

/// The state of a switch, as one member sees it.
#[derive(Debug, Default)]
pub struct Report {
    /// The stage of the record, or `Seeding`, `Done` or `Unknown`.
    pub stage: String,
    /// The current record, unless the stage is `Seeding` or `Unknown`.
    pub switch: Option<Arc<Switch>>,
    /// The revision of this member's data.
    pub revision: Revision,
    /// The result of the checks.
    pub findings: Findings,
    /// The connections that pass through this member, by client address.
    pub passing: BTreeMap<String, u32>,
}

/// Returns the stage as the status and the metrics name it.
pub(crate) fn stage_name(switch: &Switch) -> String {
    match switch.stage {
        Stage::Active if switch.is_done => "Done".to_owned(),
        stage => format!("{stage:?}"),
    }
}

pub(super) fn require(switch: &Switch, stage: Stage) -> Result<(), Fault> {
    match switch.stage == stage {
        true => Ok(()),
        false => Err(Fault::Other(format!(
            "this needs the stage {stage:?}, but the stage is {}. `quorate switch status` shows the \
             next step",
            stage_name(switch)
        ))),
    }
}

impl Switcher {
    /// Describes the switch. If `is_cached`, it does not wait for etcd.
    pub async fn report(&self, is_cached: bool) -> Report {
        let mut report = Report {
            passing: self.port.passing(),
            ..Report::default()
        };
        let mut problems = self.local.lock().problems.clone();
        if self.is_seeding() {
            report.stage = "Seeding".to_owned();
            report.findings.blockers.extend(problems.remove(SEEDING));
            return report;
        }
        let current = self.within(INTERVAL, self.current()).await;
        match current.unwrap_or(Err(quorate_member::RequestError::Timeout.into())) {
            Ok(switch) => {
                report.stage = stage_name(&switch);
                report.findings = self.findings_in(&switch, is_cached).await;
                let failed = problems
                    .iter()
                    .map(|(task, why)| format!("{task} has failed: {why}"));
                report.findings.warnings.extend(failed);
                report.switch = Some(switch);
            }
            Err(fault) => {
                report.stage = "Unknown".to_owned();
                report.findings.blockers.push(fault.to_string());
            }
        }
        report.revision = self
            .reader()
            .map(|ours| ours.revision())
            .unwrap_or_default();
        report
    }

    async fn findings_in(&self, switch: &Switch, is_cached: bool) -> Findings {
        let blocked = |why: &str| Findings {
            blockers: vec![why.to_owned()],
            ..Findings::default()
        };
        match switch.stage {
            Stage::Mirroring if is_cached => {
                let mut local = self.local.lock();
                local.wants_findings = true;
                local
                    .findings
                    .clone()
                    .unwrap_or_else(|| blocked("the first checks are running"))
            }
            Stage::Mirroring => self.findings(switch).await,
            Stage::Checking | Stage::Holding | Stage::Draining | Stage::Leaving
                if is_from_earlier_epoch(switch, &self.setup.handle.status()) =>
            {
                blocked(
                    "the quorum was recovered during an attempt, and the lost members may have \
                     completed it. If no client has written to the other store, run `quorate switch abort`",
                )
            }
            _ => Findings {
                warnings: switch
                    .divergence
                    .clone()
                    .into_iter()
                    .chain(self.obstacle())
                    .collect(),
                ..Findings::default()
            },
        }
    }

    /// Starts an attempt to take over, unless one is running or has succeeded. Returns its number.
    pub async fn finish(&self, mut plan: Plan) -> Result<u64, Fault> {
        if !DEADLINE_MS.contains(&plan.deadline_ms) {
            return Err(Fault::other("the deadline must be between 100ms and 15s"));
        }
        if !(1..=REQUEST_BYTES_MAX).contains(&plan.request.len()) {
            return Err(Fault::Other(format!(
                "the request ID must have 1 to {REQUEST_BYTES_MAX} bytes"
            )));
        }
        let switch = self.current_after_seed().await?;
        let is_under_way = matches!(
            switch.stage,
            Stage::Checking | Stage::Holding | Stage::Active
        );
        if is_under_way || switch.plan.request == plan.request {
            return Ok(switch.attempt);
        }
        require(&switch, Stage::Mirroring)?;
        plan.fence_base = fence_base(&self.setup.handle.status());
        self.step(&switch, Step::Check(plan)).await?;
        Ok(switch.attempt + 1)
    }

    /// Ends the running attempt. Fails if the other store has already taken over.
    pub async fn abort(&self) -> Result<u64, Fault> {
        let switch = self.current_after_seed().await?;
        match switch.stage {
            Stage::Mirroring | Stage::Aborting => {}
            Stage::Active if switch.failure.is_some() => {}
            Stage::Active => {
                return Err(Fault::other(
                    "this cluster has taken over, and etcd lacks its writes. To return to etcd, run \
                     `quorate switch back`",
                ));
            }
            Stage::Returned => {
                return Err(Fault::other(
                    "the new etcd has taken over, and this cluster lacks its writes",
                ));
            }
            _ => {
                self.step(
                    &switch,
                    Step::Abort("an administrator has aborted it".to_owned()),
                )
                .await?
            }
        }
        Ok(switch.attempt)
    }

    /// Stops guarding the fence, if no member of the old etcd accepts connections.
    pub async fn done(&self) -> Result<u64, Fault> {
        let switch = self.current_after_seed().await?;
        require(&switch, Stage::Active)?;
        let probes = Vec::from_iter(self.setup.urls.iter().map(|url| self.head(&switch, url)));
        let probes = futures_util::future::join_all(probes).await;
        for (url, probe) in self.setup.urls.iter().zip(probes) {
            if !switch.is_done
                && !matches!(probe, Err(Fault::Unreachable(_) | Fault::OtherCluster(_)))
            {
                return Err(Fault::Other(format!(
                    "etcd still runs at {url}. Stop it first"
                )));
            }
        }
        self.step(&switch, Step::Done).await?;
        Ok(switch.attempt)
    }

    pub(super) async fn current_after_seed(&self) -> Result<Arc<Switch>, Fault> {
        if self.is_seeding() {
            return Err(Fault::other("this node is still importing etcd's snapshot"));
        }
        self.current().await
    }
}
