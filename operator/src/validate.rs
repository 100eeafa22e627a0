//! Converts the resource into `Desired`, or into errors that each name the field and the remedy.
//!
//! Pure. It repeats every check of the schema and the CEL rules, because local manifests never
//! reach an API server and CEL is best effort for rules that depend on the status. A change that
//! must wait for an operation is a warning, and the planner defers it. An error would prevent that
//! operation from ever finishing.

mod auth;
mod backup;
mod flags;
mod network;
mod pods;
mod switch;
mod tls;

use crate::crd::{
    ANNOTATION_RECOVER_QUORUM, BootstrapSpec, KvCluster, KvClusterSpec, NAME_LENGTH_MAX,
    QUOTA_BYTES_MIN, REPLICAS_MAX, RepairAction, RetentionPolicy, STORAGE_BYTES_MIN, TlsMode,
    UpdateStrategy,
};
use crate::desired::{Bootstrap, Desired, Repair, RepairPolicy, Sizes, VolumePolicy};
use crate::ids::ClusterUuid;
use crate::quantity::{bytes, duration_ms, show_bytes};
use crate::record::{OperationKind, Record};
use crate::requests;
use crate::settings;
use std::collections::BTreeMap;

/// Validates a node's arguments and variables with its own code, without starting a node.
/// Returns warnings, or why it would not start. It is injected, as the operator knows no flags.
pub type SettingsCheck = fn(&[String], &BTreeMap<String, String>) -> Result<Vec<String>, String>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{path}: {problem}")]
pub struct FieldError {
    /// The path of the field, as in `spec.storage.size`.
    pub path: String,
    pub problem: String,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct Invalid(pub Vec<FieldError>);

#[derive(Default)]
struct Findings {
    errors: Vec<FieldError>,
    warnings: Vec<String>,
}

impl Findings {
    fn refuse(&mut self, path: impl Into<String>, problem: impl Into<String>) {
        self.errors.push(FieldError {
            path: path.into(),
            problem: problem.into(),
        });
    }

    fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }
}

/// Validates a resource, also against the operator's record, and returns the desired state.
pub fn validate(
    resource: &KvCluster,
    record: &Record,
    settings: SettingsCheck,
) -> Result<Desired, Invalid> {
    let mut found = Findings::default();
    let spec = &resource.spec;
    let name = resource.metadata.name.clone().unwrap_or_default();
    check_name(&name, &mut found);
    let replicas = replicas(spec, record, &mut found);
    check_version(resource, &mut found);
    let bootstrap = bootstrap(spec.bootstrap.as_ref(), record, &mut found);
    let switch = switch::check(resource, record, &mut found);
    let storage_bytes = storage(resource, &mut found);
    check_texts(spec, &mut found);
    pods::check_labels(spec, &mut found);
    pods::check_resources(spec, &mut found);
    pods::check_image(&spec.image, &mut found);
    pods::check_volumes(spec, &mut found);
    pods::check_containers(spec, &mut found);
    flags::check_env(spec, &mut found);
    tls::check_security(spec, &mut found);
    tls::check_extra_names(spec, &mut found);
    tls::check_shared_authority(&name, spec, &mut found);
    auth::check(spec, &mut found);
    auth::check_client_secrets(&name, spec, &mut found);
    tls::check_certificates(resource, record, &mut found);
    network::check(spec, &mut found);
    backup::check(spec, &mut found);
    flags::check(spec, settings, &mut found);
    check_deprecated(spec, &mut found);
    let repair = repair(spec, &mut found);
    let annotations = resource.metadata.annotations.clone().unwrap_or_default();
    let (once, ignored) = requests::once(&annotations);
    for warning in ignored {
        found.warn(warning);
    }
    if !found.errors.is_empty() {
        return Err(Invalid(found.errors));
    }
    Ok(Desired {
        name,
        replicas,
        version: spec.version.clone(),
        bootstrap,
        switch,
        storage_bytes,
        when_deleted: policy(spec.storage.when_deleted),
        when_scaled: policy(spec.storage.when_scaled),
        is_in_pool: spec.tls.client.authority_secret_name.is_some(),
        repair,
        paused: spec.paused,
        hibernate: spec.hibernate,
        manual_update: spec.update.strategy == UpdateStrategy::Manual,
        min_ready_ms: i64::from(spec.update.min_ready_seconds).saturating_mul(1_000),
        progress_deadline_ms: duration_ms(&spec.update.progress_deadline).unwrap_or(0),
        once,
        recover_request: annotations
            .get(ANNOTATION_RECOVER_QUORUM)
            .map(|text| requests::recover(text)),
        min_outage_ms: duration_ms(&spec.recovery.min_outage).unwrap_or(0),
        sizes: Sizes::of(spec),
        tls_peer: spec.tls.peer.mode != TlsMode::Disabled,
        tls_client: spec.tls.client.mode != TlsMode::Disabled,
        warnings: found.warnings,
    })
}

/// Checks that a member would also start without certificates, as it does on the local platform.
pub fn without_tls(spec: &KvClusterSpec, settings: SettingsCheck) -> Result<(), Invalid> {
    let mut spec = spec.clone();
    spec.tls.peer.mode = TlsMode::Disabled;
    spec.tls.client.mode = TlsMode::Disabled;
    spec.env.clear();
    let mut found = Findings::default();
    if spec.switch().is_some() {
        found.refuse(
            switch::PATH,
            "needs Kubernetes; elsewhere, run `quorate node --switch-from`",
        );
        return Err(Invalid(found.errors));
    }
    flags::check(&spec, settings, &mut found);
    match found.errors.is_empty() {
        true => Ok(()),
        false => Err(Invalid(found.errors)),
    }
}

/// Returns the desired state for deleting a resource with an invalid spec. It has the resource's
/// name and volume policy, and defaults for everything else.
pub fn to_delete(resource: &KvCluster) -> Option<Desired> {
    let defaults: KvClusterSpec = serde_json::from_str("{}").ok()?;
    // Use a placeholder, because the name itself may be invalid.
    let mut plain = KvCluster::new("any", defaults);
    plain.spec.storage.when_deleted = resource.spec.storage.when_deleted;
    let desired = validate(&plain, &Record::default(), |_, _| Ok(Vec::new())).ok()?;
    let name = resource.metadata.name.clone()?;
    Some(Desired { name, ..desired })
}

fn check_name(name: &str, found: &mut Findings) {
    let path = "metadata.name";
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if name.is_empty() {
        found.refuse(path, "is missing; give the cluster a name");
    } else if name.len() > NAME_LENGTH_MAX {
        let length = name.len();
        found.refuse(
            path,
            format!("has {length} characters; at most {NAME_LENGTH_MAX} are allowed"),
        );
    } else if !name.starts_with(|first: char| first.is_ascii_lowercase())
        || !name.bytes().all(inner)
        || name.ends_with('-')
    {
        // Services are named after the cluster, and their names must be RFC 1035 labels.
        let problem = format!(
            "`{name}` cannot be the name of a Service; start with a letter and use lower-case \
             letters, digits and `-` between them"
        );
        found.refuse(path, problem);
    }
}

fn replicas(spec: &KvClusterSpec, record: &Record, found: &mut Findings) -> u32 {
    let path = "spec.replicas";
    let wanted = u32::try_from(spec.replicas).unwrap_or(0);
    if !(1..=REPLICAS_MAX).contains(&wanted) {
        found.refuse(
            path,
            format!("{} is out of range; use 1 to {REPLICAS_MAX}", spec.replicas),
        );
        return wanted;
    }
    if wanted.is_multiple_of(2) {
        found.warn(format!(
            "{path}: {wanted} members tolerate no more failures than {}",
            wanted - 1
        ));
    }
    match record.operation.as_ref().map(|operation| &operation.kind) {
        Some(OperationKind::ScaleUp(up)) if wanted < up.from => {
            found.warn(format!(
                "{path}: scaling to {wanted} waits until the scale-up from {} has been rolled \
                 back",
                up.from
            ));
        }
        Some(OperationKind::ScaleDown(down)) if wanted > down.from => {
            found.warn(format!(
                "{path}: scaling to {wanted} waits until the scale-down from {} has finished",
                down.from
            ));
        }
        Some(OperationKind::Hibernate(hibernate)) if wanted != hibernate.size => {
            let size = hibernate.size;
            found.warn(format!(
                "{path}: scaling to {wanted} waits until the cluster is awake; its size is {size}"
            ));
        }
        _ => {}
    }
    wanted
}

/// `major.minor.patch` of a version, without what follows a `-`.
fn semver(text: &str) -> Option<(u32, u32, u32)> {
    let (core, suffix) = text
        .split_once('-')
        .map_or((text, None), |(core, rest)| (core, Some(rest)));
    if suffix.is_some_and(str::is_empty) {
        return None;
    }
    let mut parts = core.split('.').map(|part| {
        let digits = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        digits.then(|| part.parse::<u32>().ok()).flatten()
    });
    let version = (parts.next()??, parts.next()??, parts.next()??);
    parts.next().is_none().then_some(version)
}

fn check_version(resource: &KvCluster, found: &mut Findings) {
    let text = &resource.spec.version;
    if semver(text).is_none() {
        found.refuse(
            "spec.version",
            format!("`{text}` is not a version; write it as in `0.1.0`"),
        );
    }
}

fn bootstrap(spec: Option<&BootstrapSpec>, record: &Record, found: &mut Findings) -> Bootstrap {
    let path = "spec.bootstrap";
    let Some(spec) = spec else {
        return Bootstrap::New;
    };
    match (&spec.new, &spec.switch, &spec.restore, &spec.adopt) {
        // With a switch, the first member itself fills the new cluster.
        (Some(_), None, None, None) | (None, Some(_), None, None) => Bootstrap::New,
        (None, None, Some(restore), None) => Bootstrap::Restore(backup::restore(restore, found)),
        (None, None, None, Some(adopt)) => {
            let path = "spec.bootstrap.adopt.clusterUUID";
            let Some(text) = &adopt.cluster_uuid else {
                return Bootstrap::Adopt(None);
            };
            match text.parse::<ClusterUuid>() {
                Ok(uuid) if uuid.to_string() != *text => {
                    let problem = format!("is not in canonical form; use {uuid}");
                    found.refuse(path, problem);
                    Bootstrap::New
                }
                Ok(uuid) if record.cluster_uuid.is_none_or(|ours| ours == uuid) => {
                    Bootstrap::Adopt(Some(uuid))
                }
                Ok(uuid) => {
                    found.refuse(
                        path,
                        format!(
                            "cannot be changed once the cluster exists; {uuid} is not this cluster"
                        ),
                    );
                    Bootstrap::New
                }
                Err(error) => {
                    found.refuse(path, error.to_string());
                    Bootstrap::New
                }
            }
        }
        _ => {
            found.refuse(path, "set exactly one of new, adopt, restore, switch");
            Bootstrap::New
        }
    }
}

fn storage(resource: &KvCluster, found: &mut Findings) -> u64 {
    let path = "spec.storage.size";
    let text = &resource.spec.storage.size;
    let Some(size) = bytes(text) else {
        found.refuse(
            path,
            format!("`{text}` is not a size; write it as in `8Gi`"),
        );
        return 0;
    };
    if size < STORAGE_BYTES_MIN {
        found.refuse(path, format!("{text} is too small; use at least 64Mi"));
    }
    let quota = resource.spec.quota_backend_bytes.unwrap_or(0);
    let fits = settings::history_bytes(size);
    if u64::try_from(quota).is_ok_and(|quota| quota > fits) {
        let size = show_bytes(size);
        let fits = show_bytes(fits);
        found.warn(format!(
            "spec.quotaBackendBytes: volumes of {size} can hold {fits} of history; writes may be \
             rejected before the quota is reached"
        ));
    }
    if resource.spec.storage.when_deleted == RetentionPolicy::Delete {
        found.warn(
            "spec.storage.whenDeleted: Delete removes all data when the KvCluster is deleted",
        );
    }
    size
}

fn policy(spec: RetentionPolicy) -> VolumePolicy {
    match spec {
        RetentionPolicy::Retain => VolumePolicy::Retain,
        RetentionPolicy::Delete => VolumePolicy::Delete,
    }
}

/// Rejects reserved `config` and `env` keys, and an out-of-range grace period or quota.
fn check_texts(spec: &KvClusterSpec, found: &mut Findings) {
    for key in spec.config.keys() {
        if let Some(why) = flags::not_in_config(key) {
            found.refuse(format!("spec.config.{key}"), why);
        }
    }
    for (index, variable) in spec.env.iter().enumerate() {
        if variable.name.starts_with("QUORATE_") || variable.name == "POD_NAME" {
            let path = format!("spec.env[{index}].name");
            found.refuse(
                path,
                format!("`{}` is set by the operator; remove it", variable.name),
            );
        }
    }
    if !(10..=600).contains(&spec.termination_grace_period_seconds) {
        let seconds = spec.termination_grace_period_seconds;
        let path = "spec.terminationGracePeriodSeconds";
        found.refuse(path, format!("{seconds} is out of range; use 10 to 600"));
    }
    let quota = spec.quota_backend_bytes.unwrap_or(0);
    if quota != 0 && quota < QUOTA_BYTES_MIN {
        found.refuse(
            "spec.quotaBackendBytes",
            format!(
                "{quota} is too small; use {QUOTA_BYTES_MIN} or more, or omit it to derive the \
                 quota from the volume size"
            ),
        );
    }
}

fn check_deprecated(spec: &KvClusterSpec, found: &mut Findings) {
    if spec.monitoring.is_some() {
        found.warn(
            "spec.monitoring is deprecated and ignored; remove the field, and set metrics.podMonitor \
             and metrics.prometheusRule in the operator's chart",
        );
    }
}

fn repair(spec: &KvClusterSpec, found: &mut Findings) -> Repair {
    let action = |action: RepairAction| match action {
        RepairAction::Replace => RepairPolicy::Replace,
        RepairAction::Report => RepairPolicy::Report,
    };
    let durations = [
        ("spec.repair.learnerDeadline", &spec.repair.learner_deadline),
        ("spec.recovery.minOutage", &spec.recovery.min_outage),
        (
            "spec.update.progressDeadline",
            &spec.update.progress_deadline,
        ),
        ("spec.tls.peer.duration", &spec.tls.peer.duration),
        ("spec.tls.client.duration", &spec.tls.client.duration),
    ];
    for (path, text) in durations {
        if duration_ms(text).is_none_or(|ms| ms == 0) {
            found.refuse(
                path,
                format!("`{text}` is not a duration; write it as in `15m` or `1h30m`"),
            );
        }
    }
    if spec.repair.corrupt_member.is_some() {
        found.warn(
            "spec.repair.corruptMember is deprecated and ignored, because members repair damaged \
             data automatically; remove the field",
        );
    }
    let threshold = spec.repair.crash_loop_threshold;
    if !(2..=100).contains(&threshold) {
        let path = "spec.repair.crashLoopThreshold";
        found.refuse(path, format!("{threshold} is out of range; use 2 to 100"));
    }
    Repair {
        lost_volume: action(spec.repair.lost_volume),
        node_gone: action(spec.repair.node_gone),
        crash_loop: action(spec.repair.crash_loop),
        crash_loop_threshold: u32::try_from(threshold).unwrap_or(u32::MAX),
        learner_deadline_ms: duration_ms(&spec.repair.learner_deadline).unwrap_or(0),
    }
}
