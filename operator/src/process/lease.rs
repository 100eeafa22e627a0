//! Leader election among operator instances, with a Lease that is renewed by compare-and-set.
//!
//! The Lease only prevents duplicate work. Safety does not depend on it (H51), because every step
//! is safe with two active operators. A candidate waits until it has seen no renewal for the full
//! lease duration, unless the API server's clock shows that the Lease was abandoned long ago.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, Time};
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout};

use super::LeaseName;
use crate::ids::UnixMs;
use crate::platform::kubernetes::Clock;

/// A holder that has not renewed for this long has lost the lease.
const DURATION: Duration = Duration::from_secs(15);
/// A Lease of this age is acquired immediately. The age tolerates clock skew between API servers,
/// and is less than Kubernetes needs to replace the pod of a dead node.
const ABANDONED_MS: i64 = 30_000;
const RENEW: Duration = Duration::from_secs(4);
/// A holder that cannot renew for this long stops, well before another can acquire the Lease.
const GIVE_UP: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(2);
const ATTEMPT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Elector {
    leases: Api<Lease>,
    namespace: String,
    name: String,
    identity: String,
    clock: Clock,
    /// The Lease spec that another holder last wrote, and when this process first saw it.
    seen: Option<(LeaseSpec, Instant)>,
}

impl Elector {
    /// Creates an elector for the named Lease. `identity` must be unique to this process.
    pub fn new(client: Client, lease: &LeaseName, identity: String, clock: Clock) -> Elector {
        Elector {
            leases: Api::namespaced(client, &lease.namespace),
            namespace: lease.namespace.clone(),
            name: lease.name.clone(),
            identity,
            clock,
            seen: None,
        }
    }

    /// Waits until this process holds the Lease, and returns its number of transitions.
    pub async fn acquire(&mut self) -> i32 {
        loop {
            match self.attempt().await {
                Ok(Some(transitions)) => return transitions,
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, lease = self.name, "cannot acquire the Lease");
                }
            }
            sleep(RETRY).await;
        }
    }

    /// Renews the Lease until it is lost, and then returns the reason.
    pub async fn keep(&mut self) -> String {
        let mut renewed = Instant::now();
        loop {
            sleep(RENEW).await;
            loop {
                match self.attempt().await {
                    Ok(Some(_)) => break,
                    Ok(None) => return "another operator holds it".to_owned(),
                    Err(error) if renewed.elapsed() >= GIVE_UP => return error,
                    Err(_) => sleep(RETRY.min(GIVE_UP.saturating_sub(renewed.elapsed()))).await,
                }
            }
            renewed = Instant::now();
        }
    }

    /// Releases the Lease, so that the next operator need not wait.
    pub async fn release(&mut self) {
        let give = async {
            let lease = self.leases.get_opt(&self.name).await.ok().flatten()?;
            let spec = lease.spec.clone().unwrap_or_default();
            if spec.holder_identity.as_ref() != Some(&self.identity) {
                return None;
            }
            let spec = LeaseSpec {
                holder_identity: Some(String::new()),
                ..spec
            };
            self.replace(lease, spec).await.ok()
        };
        let _ = timeout(ATTEMPT, give).await;
    }

    /// Tries to acquire or renew the Lease. Returns `None` if another operator holds it.
    async fn attempt(&mut self) -> Result<Option<i32>, String> {
        match timeout(ATTEMPT, self.once()).await {
            Ok(outcome) => outcome.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response within {ATTEMPT:?}")),
        }
    }

    async fn once(&mut self) -> Result<Option<i32>, kube::Error> {
        let Some(lease) = self.leases.get_opt(&self.name).await? else {
            let spec = self.claimed(&LeaseSpec::default(), 0);
            return self.create(spec).await;
        };
        let spec = lease.spec.clone().unwrap_or_default();
        let holder = spec.holder_identity.clone().unwrap_or_default();
        let transitions = spec.lease_transitions.unwrap_or(0);
        if holder == self.identity {
            let spec = self.claimed(&spec, transitions);
            return self.replace(lease, spec).await;
        }
        let is_free = holder.is_empty() || is_abandoned(&spec, self.clock.now());
        if !is_free && !self.has_expired(&spec) {
            return Ok(None);
        }
        let spec = self.claimed(&LeaseSpec::default(), transitions.saturating_add(1));
        self.replace(lease, spec).await
    }

    /// Returns whether the Lease has been unchanged for `DURATION`, by the local clock.
    fn has_expired(&mut self, spec: &LeaseSpec) -> bool {
        match &self.seen {
            Some((seen, since)) if seen == spec => since.elapsed() >= DURATION,
            _ => {
                self.seen = Some((spec.clone(), Instant::now()));
                false
            }
        }
    }

    fn claimed(&self, before: &LeaseSpec, transitions: i32) -> LeaseSpec {
        let now = MicroTime(Time::from(self.clock.now()).0);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(DURATION.as_secs()).ok(),
            lease_transitions: Some(transitions),
            acquire_time: before.acquire_time.clone().or_else(|| Some(now.clone())),
            renew_time: Some(now),
            ..LeaseSpec::default()
        }
    }

    async fn create(&self, spec: LeaseSpec) -> Result<Option<i32>, kube::Error> {
        let lease = Lease {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                namespace: Some(self.namespace.clone()),
                ..ObjectMeta::default()
            },
            spec: Some(spec),
        };
        settled(self.leases.create(&PostParams::default(), &lease).await)
    }

    async fn replace(&self, lease: Lease, spec: LeaseSpec) -> Result<Option<i32>, kube::Error> {
        let lease = Lease {
            spec: Some(spec),
            ..lease
        };
        let params = PostParams::default();
        settled(self.leases.replace(&self.name, &params, &lease).await)
    }
}

fn is_abandoned(spec: &LeaseSpec, now: UnixMs) -> bool {
    let renewed = spec.renew_time.as_ref().map(|at| UnixMs::from(Time(at.0)));
    renewed.is_some_and(|at| now >= at.plus(ABANDONED_MS))
}

/// Interprets a Lease write. A conflict is not an error: it means that another operator won.
fn settled(written: Result<Lease, kube::Error>) -> Result<Option<i32>, kube::Error> {
    match written {
        Ok(lease) => {
            let transitions = lease.spec.and_then(|spec| spec.lease_transitions);
            Ok(Some(transitions.unwrap_or(0)))
        }
        Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sim::api;

    #[tokio::test]
    async fn only_a_lease_that_was_abandoned_long_ago_is_acquired_at_once() {
        for (age_ms, expected) in [(0, None), (40_000, Some(1))] {
            let server = api::Api::default();
            let clock = Clock::default();
            let renewed = MicroTime(Time::from(clock.now().plus(-age_ms)).0);
            let path = "/apis/coordination.k8s.io/v1/namespaces/data/leases/operator";
            let lease = json!({
                "metadata": {"name": "operator"},
                "spec": {"holderIdentity": "old", "renewTime": renewed},
            });
            server.store().put(path, lease);

            let name = LeaseName {
                namespace: "data".to_owned(),
                name: "operator".to_owned(),
            };
            let mut elector = Elector::new(server.client(), &name, "new".to_owned(), clock);
            assert_eq!(elector.attempt().await, Ok(expected));
        }
    }
}
