//! The PodDisruptionBudget for the voters.
//!
//! The budget is an integer, never a percentage: the quorum of the voters. It rises before a
//! learner is promoted, and counts a voter until it is removed (H37, H38).

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::policy::labels;
use super::{Inputs, Object, absent, present};
use crate::crd::EvictionPolicy;

/// Renders the PodDisruptionBudget, or marks it as absent if the spec disables it.
pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let wanted = &inputs.spec.pod_disruption_budget;
    if !wanted.enabled {
        return Ok(absent::<PodDisruptionBudget>(names.cluster.clone()));
    }
    let needed = inputs.voters / 2 + 1;
    let selector = names.serving_selector(inputs.epoch);
    let policy = match wanted.unhealthy_pod_eviction_policy {
        EvictionPolicy::IfHealthyBudget => "IfHealthyBudget",
        EvictionPolicy::AlwaysAllow => "AlwaysAllow",
    };
    let budget = PodDisruptionBudget {
        metadata: names.metadata(names.cluster.clone()),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(i32::try_from(needed).unwrap_or(i32::MAX))),
            selector: Some(labels(selector)),
            unhealthy_pod_eviction_policy: Some(policy.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    };
    present(&budget, names.cluster.clone())
}
