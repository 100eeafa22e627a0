//! Derives a cluster's health and its list of findings from the conditions in its status.

use quorate_operator::ConditionStatus;
use quorate_operator::condition::{Reason, Truth, Type};
use serde::Serialize;

use super::advice::{self, Kind};
use super::cluster::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Health {
    Healthy,
    /// Nothing is wrong, but the spec is not in effect yet.
    InProgress,
    Unhealthy,
    /// Neither a running operator nor the members confirm the status.
    Unknown,
}

impl Health {
    pub fn label(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::InProgress => "in progress",
            Self::Unhealthy => "NOT healthy",
            Self::Unknown => "unknown",
        }
    }
}

/// A condition that the user should know about.
#[derive(Debug, Serialize)]
pub struct Finding<'a> {
    pub kind: Kind,
    #[serde(flatten)]
    pub condition: &'a ConditionStatus,
    pub remedy: String,
}

#[derive(Debug)]
pub struct Assessment<'a> {
    pub health: Health,
    /// Whether the operator has seen the latest spec.
    pub is_current: bool,
    /// The conditions to report, the most urgent first.
    pub findings: Vec<Finding<'a>>,
}

pub fn assess(cluster: &Cluster) -> Assessment<'_> {
    let findings = findings(cluster);
    let generation = cluster.object["metadata"]["generation"].as_i64();
    let is_current = generation.is_some() && generation == cluster.status.observed_generation;
    let has = |kinds: &[Kind]| findings.iter().any(|it| kinds.contains(&it.kind));
    let health = match is_current && cluster.condition(Type::Ready).is_some() {
        _ if has(&[Kind::Problem]) => Health::Unhealthy,
        true => Health::Healthy,
        false if has(&[Kind::Pending, Kind::Progress]) => Health::InProgress,
        false => Health::Unhealthy,
    };
    Assessment {
        health,
        is_current,
        findings,
    }
}

fn findings(cluster: &Cluster) -> Vec<Finding<'_>> {
    let mut conditions = Vec::from_iter(cluster.status.main_conditions());
    conditions.retain(|condition| !is_expected(cluster, condition));
    // Put the `Ready` condition first, because it has the most urgent reason and the most detail.
    conditions.sort_by_key(|it| it.type_ != Type::Ready);
    let mut findings: Vec<Finding> = Vec::new();
    for condition in conditions {
        let mut listed = findings.iter().map(|it| it.condition);
        if listed
            .any(|other| other.reason == condition.reason || other.message == condition.message)
        {
            continue;
        }
        if let Some((kind, remedy)) = advice::of(&condition.reason, &condition.message) {
            findings.push(Finding {
                kind,
                condition,
                remedy: filled(cluster, &remedy, &condition.message),
            });
        }
    }
    // If there is a problem, hide in-progress findings, whose advice to wait would be misleading.
    if findings.iter().any(|it| it.kind == Kind::Problem) {
        findings.retain(|it| it.kind != Kind::Progress);
    }
    findings.sort_by_key(|it| it.kind);
    findings
}

/// Returns whether a condition is a normal side effect of the current operation, such as scaling.
fn is_expected(cluster: &Cluster, condition: &ConditionStatus) -> bool {
    let phase = cluster.status.phase.as_deref().unwrap_or_default();
    let mut conditions = cluster.status.conditions.iter();
    let is_new = conditions.any(|it| it.is(Type::Bootstrapped, Truth::False));
    let has_no_members = is_new || matches!(phase, "Hibernating" | "Hibernated" | "Waking");
    let adds_volumes = is_new || matches!(phase, "Scaling" | "Repairing" | "Updating");
    let stalled = cluster.condition(Type::Stalled);
    let awaits_adoption = stalled.is_some_and(|it| it.reason == Reason::AdoptionRequired);
    let has = |reason: Reason| condition.reason == reason;
    if condition.type_ == Type::Ready || condition.type_ == Type::Stalled {
        return false;
    }
    if condition.type_ == Type::BackupReady {
        return is_new && has(Reason::NoBase);
    }
    (has_no_members || awaits_adoption) && (has(Reason::NoQuorum) || has(Reason::Unreachable))
        || adds_volumes && (has(Reason::VolumePending) || has(Reason::VolumeMissing))
        || awaits_adoption && has(Reason::WaitingForIssuer)
}

/// Fills the placeholders of a remedy, so that its commands can be pasted. It prefers a pod that
/// `message` names, because a removed learner is no longer in the status.
pub fn filled(cluster: &Cluster, template: &str, message: &str) -> String {
    let members = &cluster.status.members;
    let stem = format!("{}-", cluster.name);
    let named = message.split(&stem).skip(1).filter_map(|rest| {
        let ordinal = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        (!ordinal.is_empty()).then(|| format!("{stem}{ordinal}"))
    });
    let unready = members
        .iter()
        .filter(|member| !member.ready)
        .map(|member| member.pod.clone());
    let is_ready = |pod: &String| {
        members
            .iter()
            .any(|member| member.ready && member.pod == *pod)
    };
    let pod = named.chain(unready).min_by_key(is_ready);
    template
        .replace("{name}", &cluster.name)
        .replace("{pod}", pod.as_deref().unwrap_or("POD"))
        .replace("{-n}", &format!("-n {}", cluster.namespace))
}
