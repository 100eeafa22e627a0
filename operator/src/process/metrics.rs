//! Prometheus metrics about the operator, and about each cluster as its status reports it.
//!
//! Label values are closed sets, except for names. The series of a resource are deleted with it.
//!
//! Must not know: what scrapes them.

use std::collections::BTreeMap;
use std::time::Duration;

use prometheus::{
    Encoder as _, GaugeVec, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, Opts,
    Registry, TextEncoder,
};

use super::queue::Key;
use crate::condition::Type;
use crate::crd::{CertificateStatus, KvClusterStatus};
use crate::ids::{MemberId, UnixMs};
use crate::plan::Plan;
use crate::record::Operation;

const BUCKETS: [f64; 9] = [0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 15.0];

pub struct Metrics {
    registry: Registry,
    reconciles: IntCounterVec,
    errors: IntCounterVec,
    duration: Histogram,
    steps: IntCounterVec,
    refusals: IntCounterVec,
    pub api_requests: IntCounterVec,
    pub queue_depth: IntGauge,
    pub queue_running: IntGauge,
    pub leader: IntGauge,
    pub watch_errors: IntCounter,
    clusters: BTreeMap<&'static str, GaugeVec>,
    leader_changes: IntCounterVec,
    /// The series last exported for each cluster, so that stale ones can be removed.
    shown: BTreeMap<Key, Shown>,
    keyspace_status: GaugeVec,
    /// The `reason` label that is currently exported for each keyspace.
    keyspaces: BTreeMap<Key, &'static str>,
}

#[derive(Default)]
struct Shown {
    /// The family of each series, and its labels other than the namespace and the cluster.
    series: Vec<(&'static str, Vec<String>)>,
    leader: Option<MemberId>,
}

/// A metric family: its name without the prefix, its labels and its help text.
type Family = (&'static str, &'static [&'static str], &'static str);

const RECONCILES: Family = (
    "reconciles_total",
    &["result"],
    "Reconcile passes by outcome.",
);
const ERRORS: Family = (
    "reconcile_errors_total",
    &["category"],
    "Failed reconcile passes and steps by kind.",
);
const DURATION: Family = (
    "reconcile_duration_seconds",
    &[],
    "Duration of reconcile passes in seconds.",
);
const STEPS: Family = (
    "steps_total",
    &["step", "result"],
    "Reconcile steps by name and outcome.",
);
const REFUSALS: Family = (
    "refusals_total",
    &["reason"],
    "Changes that the operator rejected, by reason.",
);
const API_REQUESTS: Family = (
    "api_requests_total",
    &["verb", "code"],
    "Kubernetes API requests by verb and status code; `none` if there was no response.",
);
const QUEUE_DEPTH: Family = (
    "queue_depth",
    &[],
    "Clusters that are waiting to be reconciled.",
);
const QUEUE_RUNNING: Family = ("queue_running", &[], "Reconcile passes in progress.");
const LEADER: Family = (
    "leader",
    &[],
    "1 while this operator instance is the active one.",
);
const WATCH_ERRORS: Family = (
    "watch_errors_total",
    &[],
    "Failed watches on the Kubernetes API.",
);
const LEADER_CHANGES: Family = (
    "cluster_leader_changes_total",
    &["namespace", "cluster"],
    "Leader changes that the operator has observed in a cluster.",
);
const KEYSPACE_STATUS: Family = (
    "keyspace_status",
    &["namespace", "keyspace", "reason"],
    "1 for the current reason of the condition Ready of each KvKeyspace.",
);
/// Families that have exactly one series for each cluster.
const PLAIN: [Family; 5] = [
    ("members_desired", &[], "Desired number of voting members."),
    ("members", &[], "Voting members."),
    ("members_ready", &[], "Voting members that are ready."),
    ("learners", &[], "Learners (non-voting members)."),
    (
        "version_skew",
        &[],
        "Voting members that do not run the desired version with the latest template.",
    ),
];
/// The only per-cluster metric whose name lacks the prefix `cluster_`.
const BACKUP_VERIFIED: &str = "backup_verified_timestamp_seconds";
/// Families whose series exist only while their value is known. A state that could not be observed
/// has no series, so that it appears neither healthy nor unhealthy (H66).
const MORE: [Family; 8] = [
    (
        BACKUP_VERIFIED,
        &[],
        "Unix time of the last successful backup verification, or of the CronJob's creation before the first one.",
    ),
    (
        "has_quorum",
        &[],
        "1 while the cluster has a quorum, 0 when the quorum is known to be lost.",
    ),
    (
        "has_leader",
        &[],
        "1 while a leader is known, 0 while there is none.",
    ),
    (
        "available",
        &[],
        "1 while the condition Available is True, 0 while it is False.",
    ),
    (
        "tls_ready",
        &[],
        "1 while the condition TLSReady is True, 0 while it is False.",
    ),
    (
        "operation_age_seconds",
        &["type"],
        "Age of the operation in progress, in seconds.",
    ),
    (
        "condition",
        &["type", "status", "reason"],
        "1 for the current status and reason of each condition.",
    ),
    (
        "certificate_expiry_seconds",
        &["certificate"],
        "Seconds until a member certificate or its CA expires.",
    ),
];

fn opts(family: &Family) -> Opts {
    Opts::new(format!("quorate_operator_{}", family.0), family.2)
}

fn counter(registry: &Registry, family: &Family) -> Result<IntCounterVec, prometheus::Error> {
    let counter = IntCounterVec::new(opts(family), family.1)?;
    registry.register(Box::new(counter.clone()))?;
    Ok(counter)
}

fn gauge(registry: &Registry, family: &Family) -> Result<IntGauge, prometheus::Error> {
    let gauge = IntGauge::with_opts(opts(family))?;
    registry.register(Box::new(gauge.clone()))?;
    Ok(gauge)
}

/// Returns the full name, labels and help text of a per-cluster family.
fn of_cluster((name, labels, help): &Family) -> (String, Vec<&'static str>, &'static str) {
    let labels = [&["namespace", "cluster"][..], labels].concat();
    let scope = if *name == BACKUP_VERIFIED {
        ""
    } else {
        "cluster_"
    };
    (format!("quorate_operator_{scope}{name}"), labels, help)
}

impl Metrics {
    pub fn new() -> Result<Metrics, prometheus::Error> {
        let registry = Registry::new();
        let duration = HistogramOpts::from(opts(&DURATION)).buckets(BUCKETS.to_vec());
        let duration = Histogram::with_opts(duration)?;
        registry.register(Box::new(duration.clone()))?;
        let watch_errors = IntCounter::with_opts(opts(&WATCH_ERRORS))?;
        registry.register(Box::new(watch_errors.clone()))?;
        let mut clusters = BTreeMap::new();
        for family in PLAIN.iter().chain(&MORE) {
            let (name, labels, help) = of_cluster(family);
            let gauges = GaugeVec::new(Opts::new(name, help), &labels)?;
            registry.register(Box::new(gauges.clone()))?;
            clusters.insert(family.0, gauges);
        }
        let keyspace_status = GaugeVec::new(opts(&KEYSPACE_STATUS), KEYSPACE_STATUS.1)?;
        registry.register(Box::new(keyspace_status.clone()))?;
        Ok(Metrics {
            keyspace_status,
            keyspaces: BTreeMap::new(),
            reconciles: counter(&registry, &RECONCILES)?,
            errors: counter(&registry, &ERRORS)?,
            duration,
            steps: counter(&registry, &STEPS)?,
            refusals: counter(&registry, &REFUSALS)?,
            api_requests: counter(&registry, &API_REQUESTS)?,
            queue_depth: gauge(&registry, &QUEUE_DEPTH)?,
            queue_running: gauge(&registry, &QUEUE_RUNNING)?,
            leader: gauge(&registry, &LEADER)?,
            watch_errors,
            leader_changes: counter(&registry, &LEADER_CHANGES)?,
            clusters,
            shown: BTreeMap::new(),
            registry,
        })
    }

    pub fn pass(&self, result: &str, took: Duration) {
        self.reconciles.with_label_values(&[result]).inc();
        self.duration.observe(took.as_secs_f64());
    }

    pub fn error(&self, category: &str) {
        self.errors.with_label_values(&[category]).inc();
    }

    /// Counts the step of a plan with its outcome, and the plan's refusals.
    pub fn plan(&self, plan: &Plan, failed: bool) {
        if let Some(step) = &plan.step {
            self.step(step.name(), failed);
        }
        for note in plan.notes.iter().filter(|note| note.reason.is_refusal()) {
            self.refusals.with_label_values(&[note.reason.name()]).inc();
        }
    }

    pub fn step(&self, name: &str, failed: bool) {
        let result = if failed { "failed" } else { "done" };
        self.steps.with_label_values(&[name, result]).inc();
    }

    /// Shows the reason of a keyspace's condition `Ready`, or with `None` removes its series.
    pub fn keyspace(&mut self, key: &Key, reason: Option<&'static str>) {
        let labels = |reason| [key.namespace.as_str(), key.name.as_str(), reason];
        if let Some(before) = self.keyspaces.remove(key) {
            let _ = self.keyspace_status.remove_label_values(&labels(before));
        }
        if let Some(reason) = reason {
            let series = self.keyspace_status.with_label_values(&labels(reason));
            series.set(1.0);
            self.keyspaces.insert(key.clone(), reason);
        }
    }

    fn set(&self, name: &str, key: &Key, more: &[&str], value: f64) {
        if let Some(family) = self.clusters.get(name) {
            let labels = [&[key.namespace.as_str(), key.name.as_str()][..], more].concat();
            family.with_label_values(&labels).set(value);
        }
    }

    fn unset(&self, name: &str, key: &Key, more: &[String]) {
        if let Some(family) = self.clusters.get(name) {
            let more = more.iter().map(String::as_str);
            let labels: Vec<&str> = [key.namespace.as_str(), key.name.as_str()]
                .into_iter()
                .chain(more)
                .collect();
            // Ignore the error, because the series may not exist.
            let _ = family.remove_label_values(&labels);
        }
    }

    pub fn cluster(&mut self, key: &Key, desired: i32, status: &KvClusterStatus, now: UnixMs) {
        for ((name, _, _), value) in PLAIN.iter().zip(plain_values(desired, status)) {
            self.set(name, key, &[], value);
        }
        let last = self.shown.remove(key).unwrap_or_default();
        let series = more_series(status, now);
        for (name, labels) in &last.series {
            let goes_on =
                |(family, kept, _): &(&str, Vec<String>, f64)| family == name && kept == labels;
            if !series.iter().any(goes_on) {
                self.unset(name, key, labels);
            }
        }
        for (name, labels, value) in &series {
            let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
            self.set(name, key, &labels, *value);
        }
        let leader = status.leader.as_ref().map(|leader| leader.member_id);
        let changes = &self.leader_changes;
        let changes = changes.with_label_values(&[&key.namespace, &key.name]);
        if last.leader.is_some() && leader.is_some() && last.leader != leader {
            changes.inc();
        }
        let series = series.into_iter();
        let shown = Shown {
            series: series.map(|(name, labels, _)| (name, labels)).collect(),
            leader: leader.or(last.leader),
        };
        self.shown.insert(key.clone(), shown);
    }

    pub fn forget(&mut self, key: &Key) {
        for (name, _, _) in PLAIN {
            self.unset(name, key, &[]);
        }
        let labels = [key.namespace.as_str(), key.name.as_str()];
        let _ = self.leader_changes.remove_label_values(&labels);
        for (name, labels) in self.shown.remove(key).unwrap_or_default().series {
            self.unset(name, key, &labels);
        }
    }

    pub fn text(&self) -> Result<Vec<u8>, prometheus::Error> {
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        Ok(text)
    }
}

/// The values of [`PLAIN`], in its order.
fn plain_values(desired: i32, status: &KvClusterStatus) -> [f64; 5] {
    let count = |number: Option<i32>| f64::from(number.unwrap_or(0));
    let learners = status.members.iter().filter(|row| row.role == "Learner");
    let learners = i32::try_from(learners.count()).ok();
    let skew = count(status.replicas) - count(status.updated_replicas);
    [
        f64::from(desired),
        count(status.replicas),
        count(status.ready_replicas),
        count(learners),
        skew.max(0.0),
    ]
}

/// Returns the boolean gauges, with `None` for those whose value is unknown.
fn answers(status: &KvClusterStatus) -> [(&'static str, Option<bool>); 4] {
    let told = |text: &str| match text {
        "True" => Some(true),
        "False" => Some(false),
        _ => None,
    };
    let condition = |type_| told(&status.condition(type_)?.status);
    let quorum = status.quorum.as_ref();
    let quorum = quorum.and_then(|quorum| told(&quorum.state));
    [
        ("has_quorum", quorum),
        ("has_leader", quorum.map(|_| status.leader.is_some())),
        ("available", condition(Type::Available)),
        ("tls_ready", condition(Type::TlsReady)),
    ]
}

/// Returns the series of [`MORE`], each with its family, its additional labels and its value.
fn more_series(status: &KvClusterStatus, now: UnixMs) -> Vec<(&'static str, Vec<String>, f64)> {
    let conditions = status.conditions.iter().map(|condition| {
        let labels = [&condition.type_, &condition.status, &condition.reason];
        let labels = labels.into_iter().cloned().collect();
        ("condition", labels, 1.0)
    });
    let operation = status.operation.iter().map(|operation| {
        let Operation {
            started_at, kind, ..
        } = &operation.operation;
        let labels = vec![kind.name().to_owned()];
        (
            "operation_age_seconds",
            labels,
            seconds(now.0 - started_at.0),
        )
    });
    let certificates = status.certificates.iter().flat_map(|all| {
        let of = |leaf: &'static str, ca: &'static str, one: &Option<CertificateStatus>| {
            let one = one.clone().unwrap_or_default();
            [(leaf, one.not_after), (ca, one.ca_not_after)]
        };
        let peer = of("peer", "peer-ca", &all.peer);
        peer.into_iter()
            .chain(of("client", "client-ca", &all.client))
    });
    let certificates = certificates.filter_map(|(which, at)| {
        let left = seconds(at?.0 - now.0);
        Some(("certificate_expiry_seconds", vec![which.to_owned()], left))
    });
    let answers = answers(status).into_iter().filter_map(|(name, answer)| {
        let value = f64::from(u8::from(answer?));
        Some((name, Vec::new(), value))
    });
    let more = conditions.chain(operation).chain(certificates);
    let verification = status.backup.iter().flat_map(|it| &it.verification);
    let verified =
        verification.filter_map(|status| status.last_success_time.or(status.creation_time));
    let verified = verified.map(|at| (BACKUP_VERIFIED, Vec::new(), seconds(at.0)));
    more.chain(answers).chain(verified).collect()
}

#[expect(clippy::cast_precision_loss, reason = "milliseconds fit into 53 bits")]
fn seconds(ms: i64) -> f64 {
    ms.max(0) as f64 / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::{CertificatesStatus, ConditionStatus, OperationStatus};
    use crate::ids::Slot;
    use crate::record::{Hibernate, OperationKind};

    /// Every family with its kind, labels and help, as dashboards and alerts may use them.
    const FAMILIES: &str = include_str!("families.txt");

    #[test]
    fn metric_families_match_the_committed_list() {
        let counters = [
            &RECONCILES,
            &ERRORS,
            &STEPS,
            &REFUSALS,
            &API_REQUESTS,
            &WATCH_ERRORS,
            &LEADER_CHANGES,
        ];
        let gauges = [&QUEUE_DEPTH, &QUEUE_RUNNING, &LEADER, &KEYSPACE_STATUS];
        let kinds = counters.into_iter().map(|family| ("counter", family));
        let kinds = kinds.chain(gauges.map(|family| ("gauge", family)));
        let kinds = kinds.chain([("histogram", &DURATION)]);
        let row = |name: String, kind: &str, labels: &[&str], help: &str| match labels {
            [] => format!("{name} {kind} - {help}"),
            labels => format!("{name} {kind}_vec {} {help}", labels.join(",")),
        };
        let mut rows: Vec<String> = kinds
            .map(|(kind, (name, labels, help))| {
                row(format!("quorate_operator_{name}"), kind, labels, help)
            })
            .collect();
        rows.extend(PLAIN.iter().chain(&MORE).map(|family| {
            let (name, labels, help) = of_cluster(family);
            row(name, "gauge", &labels, help)
        }));
        rows.sort();
        let golden: Vec<&str> = FAMILIES.lines().collect();
        assert_eq!(rows, golden, "families.txt lists what is served");
    }

    #[test]
    fn unlabeled_metrics_are_exported_from_startup() {
        let text = String::from_utf8(Metrics::new().unwrap().text().unwrap()).unwrap();
        for line in FAMILIES.lines().filter(|line| line.contains(" - ")) {
            let name = line.split(' ').next().unwrap();
            assert!(text.contains(&format!("# TYPE {name} ")), "{name}: {text}");
        }
    }

    #[test]
    fn cluster_metrics_track_the_status_and_are_removed_with_the_cluster() {
        let mut metrics = Metrics::new().unwrap();
        let key = Key {
            namespace: "data".to_owned(),
            name: "orders".to_owned(),
        };
        let condition = |status: &str| ConditionStatus {
            type_: "Available".to_owned(),
            status: status.to_owned(),
            reason: "Serving".to_owned(),
            message: String::new(),
            last_transition_time: UnixMs(0),
            observed_generation: None,
        };
        let mut status = KvClusterStatus {
            replicas: Some(3),
            updated_replicas: Some(2),
            certificates: Some(CertificatesStatus {
                peer: Some(CertificateStatus {
                    not_after: Some(UnixMs(90_000)),
                    ..CertificateStatus::default()
                }),
                ..CertificatesStatus::default()
            }),
            conditions: vec![condition("True")],
            operation: Some(OperationStatus::from(Operation {
                id: "1".to_owned(),
                started_at: UnixMs(1_000),
                kind: OperationKind::Hibernate(Hibernate {
                    size: 3,
                    top: Slot(2),
                }),
            })),
            ..KvClusterStatus::default()
        };
        metrics.cluster(&key, 5, &status, UnixMs(3_500));
        let text = |metrics: &Metrics| String::from_utf8(metrics.text().unwrap()).unwrap();
        let labels = "cluster=\"orders\",namespace=\"data\"";
        let shown = text(&metrics);
        for line in [
            format!("quorate_operator_cluster_members_desired{{{labels}}} 5"),
            format!("quorate_operator_cluster_members{{{labels}}} 3"),
            format!("quorate_operator_cluster_available{{{labels}}} 1"),
            format!("quorate_operator_cluster_version_skew{{{labels}}} 1"),
            format!(
                "quorate_operator_cluster_certificate_expiry_seconds{{certificate=\"peer\",{labels}}} \
                 86.5"
            ),
            format!(
                "quorate_operator_cluster_operation_age_seconds{{{labels},type=\"Hibernate\"}} 2.5"
            ),
        ] {
            assert!(shown.contains(&line), "{line} is not in\n{shown}");
        }
        status.conditions = vec![condition("False")];
        status.operation = None;
        status.certificates = None;
        metrics.cluster(&key, 5, &status, UnixMs(3_500));
        let shown = text(&metrics);
        assert!(!shown.contains("status=\"True\""), "{shown}");
        assert!(!shown.contains("operation_age_seconds{"), "{shown}");
        assert!(!shown.contains("certificate_expiry_seconds{"), "{shown}");
        metrics.forget(&key);
        assert!(!text(&metrics).contains("orders"), "{}", text(&metrics));
    }
}
