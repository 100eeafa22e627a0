//! Health checks of this member, for probes, load balancers and administrators.
//!
//! A node without a cluster is live but not ready, because it is waiting for a call to the admin
//! service.

use super::call::Service;
use super::errors::Status;
use quorate_base::env::within;
use quorate_kv::AlarmKind;
use quorate_member::{Phase, RequestError, Role, Serving};
use std::time::Duration;

const READY_INTERVAL: Duration = Duration::from_millis(25);
const REMOVED_INTERVAL: Duration = Duration::from_millis(250);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// A health endpoint for Kubernetes probes: etcd's `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Whether to restart the process.
    Live,
    /// Whether to send it requests.
    Ready,
}

impl Probe {
    /// Returns etcd's name for this probe, which is also its URL path.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Live => "livez",
            Self::Ready => "readyz",
        }
    }

    /// Returns the checks that must all pass for this probe to succeed.
    pub const fn checks(self) -> &'static [Check] {
        match self {
            Self::Live => &[Check::SerializableRead],
            Self::Ready => &[
                Check::DataCorruption,
                Check::SerializableRead,
                Check::LinearizableRead,
                Check::NonLearner,
            ],
        }
    }
}

/// One of the individual health checks that make up a [`Probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// The member has a state that can be read.
    SerializableRead,
    /// No corruption of the stored data is known.
    DataCorruption,
    /// The member serves, and a quorum confirms a linearizable read.
    LinearizableRead,
    /// This member is a voter.
    NonLearner,
}

impl Check {
    /// Returns etcd's name for this check, such as `linearizable_read`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::SerializableRead => "serializable_read",
            Self::DataCorruption => "data_corruption",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }
}

impl Service {
    /// Waits until this member serves, and has published its name.
    pub async fn ready(&self) {
        loop {
            let own = self.member();
            let is_published = own
                .members
                .iter()
                .any(|member| member.id == own.member_id && member.has_started());
            if own.serving == Serving::Serving && is_published {
                return;
            }
            self.clock.timer(READY_INTERVAL).await;
        }
    }

    /// Waits until this member has been removed, and has closed its state.
    pub async fn removed(&self) {
        while self.member().phase != Phase::Removed || self.handle.reader_for_status().is_some() {
            self.clock.timer(REMOVED_INTERVAL).await;
        }
    }

    /// Runs one check of a probe, and records the result in the metrics.
    pub async fn check(&self, probe: Probe, check: Check) -> Result<(), String> {
        let outcome = match check {
            // Liveness always passes, because restarting a node that waits to be joined would not
            // help.
            Check::SerializableRead if probe == Probe::Live => Ok(()),
            Check::SerializableRead => self.has_data_for_clients(),
            Check::DataCorruption => self.is_intact(),
            Check::LinearizableRead => self.has_quorum().await,
            Check::NonLearner if self.handle.status().role == Role::Learner => {
                Err("this member is a learner".to_owned())
            }
            Check::NonLearner => Ok(()),
        };

        let metrics = &self.metrics.server;
        let names = [probe.name(), check.name()];
        let gauge = metrics.healthcheck.with_label_values(&names);
        gauge.set(i64::from(outcome.is_ok()));
        let status = if outcome.is_ok() { "success" } else { "error" };
        let [probe, check] = names;
        let counter = metrics
            .healthchecks
            .with_label_values(&[probe, check, status]);
        counter.inc();
        outcome
    }

    /// Returns whether the cluster has exactly one voter.
    pub fn is_only_voter(&self) -> bool {
        let status = self.handle.status();
        let voters = status.members.iter().filter(|member| !member.learner);
        voters.count() == 1
    }

    /// Runs etcd's older `/health` check. With `serializable`, it does not need a quorum.
    pub async fn health(
        &self,
        serializable: bool,
        excluded_alarms: &[String],
    ) -> Result<(), String> {
        let member = self.handle.status();

        // A full volume rejects writes like the `NOSPACE` alarm, so it is reported as that alarm.
        let full_volume = self
            .handle
            .volume()
            .is_short()
            .then_some(AlarmKind::NoSpace);
        let raised = self.alarms().into_iter().map(|alarm| alarm.kind);
        let mut alarms = raised.chain(full_volume).map(AlarmKind::name);
        let alarm = alarms.find(|name| !excluded_alarms.iter().any(|excluded| excluded == name));

        let outcome = if let Some(name) = alarm {
            Err(format!("ALARM {name}"))
        } else if serializable {
            // This is used as a liveness probe, and a restart would not help a member to catch up.
            succeeds(self.reader_for_status()).map_err(range_error)
        } else if let Some(damage) = self.handle.damage().filter(|damage| damage.fails_probes) {
            Err(damage.report.clone())
        } else if member.role == Role::Learner {
            self.check_serving().map_err(range_error)
        } else if member.leader == 0 {
            Err("RAFT NO LEADER".to_owned())
        } else {
            self.has_quorum().await.map_err(range_error)
        };

        let metrics = &self.metrics.server;
        match &outcome {
            Ok(()) => metrics.health_success.inc(),
            Err(_) => metrics.health_failures.inc(),
        }
        outcome
    }

    /// Fails if this member knows of corruption in its WAL, found at startup, or in its revision
    /// log, found by any read since. Unlike in etcd, that does not depend on the `CORRUPT` alarm.
    fn is_intact(&self) -> Result<(), String> {
        self.is_undamaged()?;
        if self
            .alarms()
            .iter()
            .any(|alarm| alarm.kind == AlarmKind::Corrupt)
        {
            return Err("alarm activated: CORRUPT".to_owned());
        }
        Ok(())
    }

    fn is_undamaged(&self) -> Result<(), String> {
        match self.handle.damage().filter(|damage| damage.fails_probes) {
            Some(damage) => Err(damage.report.clone()),
            None if self.handle.status().phase == Phase::Repairing => {
                Err(RequestError::Repairing.to_string())
            }
            None => Ok(()),
        }
    }

    fn check_serving(&self) -> Result<(), String> {
        let member = self.member();
        match self.why_not_serving(&member) {
            None => Ok(()),
            // Monitoring tools know this text.
            Some(_) if member.serving == Serving::NoQuorum && member.leader == 0 => {
                Err(RequestError::NoLeader.to_string())
            }
            Some(why) => Err(why.message.into_owned()),
        }
    }

    /// Adds any known damage to a failure, because an entry that waits for a value looks like a
    /// slow disk.
    async fn has_quorum(&self) -> Result<(), String> {
        let outcome = self.can_read_linearizably().await;
        outcome.map_err(|why| match self.handle.damage() {
            Some(damage) if !why.contains(&damage.report) => {
                format!("{why}. A possible cause: {}", damage.report)
            }
            Some(_) | None => why,
        })
    }

    async fn can_read_linearizably(&self) -> Result<(), String> {
        succeeds(self.reader_for_status())?;
        self.check_serving()?;
        match within(&*self.clock, QUORUM_TIMEOUT, self.handle.read_barrier()).await {
            Some(Ok(())) => self.has_data_for_clients(),
            Some(Err(error)) => Err(error.to_string()),
            None => Err("request timed out".to_owned()),
        }
    }
}

fn succeeds<T>(outcome: Result<T, Status>) -> Result<(), String> {
    outcome
        .map(drop)
        .map_err(|status| status.message.into_owned())
}

fn range_error(why: String) -> String {
    format!("RANGE ERROR:{why}")
}
