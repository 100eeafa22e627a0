//! The pod template of the members.
//!
//! It satisfies the restricted Pod Security profile unless the spec overrides that. It is the same
//! for every member and every cluster size. In particular, it has no member list (H6), so scaling
//! restarts no pod.

use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapEnvSource, Container, ContainerPort, EnvFromSource, EnvVar,
    EnvVarSource, HTTPGetAction, Lifecycle, LifecycleHandler, LocalObjectReference,
    ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSecurityContext, PodSpec,
    PodTemplateSpec, Probe, SeccompProfile, SecurityContext, SleepAction, TopologySpreadConstraint,
    Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::names::{
    LABEL_EPOCH, LABEL_ZONE, PORT_ADMIN, PORT_CLIENT, PORT_METRICS, PORT_PEER,
};
use super::super::tls::cluster_names;
use super::{Inputs, account, backup, config, policy, settings, switch, tls};
use crate::arguments::{MOUNT, of_pod};
use crate::crd::{
    ANNOTATION_RESTARTED_AT, ImageSpec, KvClusterSpec, MEMBER_CONTAINER, PullPolicy, Spread,
};
use crate::plan::LEAVE_S;

/// The user and group of the process and of its files.
const USER: i64 = 65_532;
/// Selects the container that `kubectl logs` and `kubectl exec` use.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

pub(super) fn template(inputs: &Inputs) -> PodTemplateSpec {
    let names = inputs.names;
    let spec = inputs.spec;
    let mut labels = spec.pod_metadata.labels.clone();
    labels.extend(names.labels());
    labels.insert(LABEL_EPOCH.to_owned(), inputs.epoch.to_string());
    let mut annotations = spec.pod_metadata.annotations.clone();
    if let Some(at) = inputs.restarted_at {
        annotations.insert(ANNOTATION_RESTARTED_AT.to_owned(), at.to_owned());
    }
    if !spec.init_containers.is_empty() || !spec.sidecars.is_empty() {
        let default = annotations.entry(DEFAULT_CONTAINER.to_owned());
        default.or_insert_with(|| MEMBER_CONTAINER.to_owned());
    }
    let mut containers = vec![container(inputs)];
    containers.extend(spec.sidecars.iter().map(restricted));
    let scheduling = &spec.scheduling;
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            termination_grace_period_seconds: Some(spec.termination_grace_period_seconds),
            init_containers: Some(spec.init_containers.iter().map(restricted).collect()),
            containers,
            volumes: Some(volumes(inputs)),
            affinity: Some(affinity(inputs)),
            topology_spread_constraints: Some(spread(inputs)),
            priority_class_name: scheduling.priority_class_name.clone(),
            ..common_spec(inputs)
        }),
    }
}

/// Returns the pod spec fields that member pods and backup verification pods share.
pub(super) fn common_spec(inputs: &Inputs) -> PodSpec {
    let spec = inputs.spec;
    let scheduling = &inputs.spec.scheduling;
    let secrets = spec.image.pull_secrets.iter();
    let secrets = secrets.map(|secret| LocalObjectReference {
        name: secret.name.clone(),
    });
    PodSpec {
        service_account_name: Some(account::name(inputs.names, spec).clone()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        security_context: Some(pod_security(spec)),
        image_pull_secrets: Some(secrets.collect()),
        node_selector: Some(scheduling.node_selector.clone()),
        tolerations: Some(scheduling.tolerations.clone()),
        scheduler_name: scheduling.scheduler_name.clone(),
        ..PodSpec::default()
    }
}

/// Returns the image reference by digest, or else by tag. The repository is never parsed (H58).
fn image(image: &ImageSpec, version: &str) -> String {
    match (&image.digest, &image.tag) {
        (Some(digest), _) => format!("{}@{digest}", image.repository),
        (None, Some(tag)) => format!("{}:{tag}", image.repository),
        (None, None) => format!("{}:{version}", image.repository),
    }
}

fn volumes(inputs: &Inputs) -> Vec<Volume> {
    let mut volumes = tls::volumes(inputs);
    volumes.push(settings::volume(inputs));
    volumes.extend(backup::volumes(inputs.spec));
    volumes.extend(switch::volume(inputs.spec));
    let extra = inputs.spec.extra_volumes.iter();
    volumes.extend(extra.map(|extra| extra.volume.clone()));
    volumes
}

pub(super) fn variables(spec: &KvClusterSpec) -> Vec<EnvVar> {
    let mut env = vec![EnvVar {
        name: "POD_NAME".to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                field_path: "metadata.name".to_owned(),
                api_version: Some("v1".to_owned()),
            }),
            ..EnvVarSource::default()
        }),
        value: None,
    }];
    env.extend(spec.env.iter().cloned());
    env
}

fn mounts(inputs: &Inputs) -> Vec<VolumeMount> {
    let mut mounts = vec![VolumeMount {
        name: "data".to_owned(),
        mount_path: MOUNT.to_owned(),
        ..VolumeMount::default()
    }];
    mounts.extend(tls::mounts(inputs));
    mounts.push(settings::mount());
    mounts.extend(backup::mounts(inputs.spec));
    mounts.extend(switch::mount(inputs.spec));
    mounts.extend(extra_mounts(inputs.spec));
    mounts
}

pub(super) fn extra_mounts(spec: &KvClusterSpec) -> impl Iterator<Item = VolumeMount> {
    spec.extra_volumes.iter().filter_map(|extra| {
        Some(VolumeMount {
            name: extra.volume.name.clone(),
            mount_path: extra.mount_path.clone()?,
            read_only: Some(extra.read_only),
            ..VolumeMount::default()
        })
    })
}

/// Gives a container from the spec the member's default security context, so that the pod still
/// meets the restricted profile. Fields that the container sets take precedence.
fn restricted(container: &Container) -> Container {
    Container {
        security_context: Some(container_security(container.security_context.clone())),
        ..container.clone()
    }
}

/// Returns the container fields that members and the backup verification Job share.
pub(super) fn common_container(spec: &KvClusterSpec) -> Container {
    let pull = match spec.image.pull_policy {
        PullPolicy::IfNotPresent => "IfNotPresent",
        PullPolicy::Always => "Always",
        PullPolicy::Never => "Never",
    };
    Container {
        image: Some(image(&spec.image, &spec.version)),
        image_pull_policy: Some(pull.to_owned()),
        // This puts the last log lines in the pod's status, so a condition can quote them without
        // access to the logs.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        resources: Some(spec.resources()),
        security_context: Some(container_security(spec.container_security_context.clone())),
        ..Container::default()
    }
}

fn container(inputs: &Inputs) -> Container {
    let spec = inputs.spec;
    let names = cluster_names(inputs.names);
    let domain = inputs.names.peer_domain();
    Container {
        name: MEMBER_CONTAINER.to_owned(),
        args: Some(of_pod(spec, &names, &domain, inputs.epoch)),
        env: Some(variables(spec)),
        env_from: Some(vec![EnvFromSource {
            config_map_ref: Some(ConfigMapEnvSource {
                name: config::name(inputs),
                optional: None,
            }),
            ..EnvFromSource::default()
        }]),
        ports: Some(vec![
            port("client", PORT_CLIENT),
            port("peer", PORT_PEER),
            port("admin", PORT_ADMIN),
            port("metrics", PORT_METRICS),
        ]),
        volume_mounts: Some(mounts(inputs)),
        // The probed port opens only after the WAL has been replayed, which can take minutes.
        startup_probe: Some(probe("/livez", 1, 5, 900)),
        // Liveness checks only the process, because a lost quorum must not restart a member (H40).
        liveness_probe: Some(probe("/livez", 10, 5, 6)),
        // Readiness performs a linearizable read.
        readiness_probe: Some(probe("/readyz", 2, 3, 2)),
        // The sleep lets clients move to other pods, and the node then transfers leadership on
        // SIGTERM. A stopping pod never changes the membership (H31).
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction { seconds: LEAVE_S }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        ..common_container(spec)
    }
}

fn port(name: &str, number: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

fn probe(path: &str, period_s: i32, timeout_s: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("metrics".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_s),
        timeout_seconds: Some(timeout_s),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

/// Returns the security context of the restricted profile, overridden by the spec's fields.
fn pod_security(spec: &KvClusterSpec) -> PodSecurityContext {
    // A platform may later assign another user ID in the same group. That user can open the
    // existing files only if the kubelet makes them group-accessible at every mount.
    let (id, policy) = match spec.platform_user_ids {
        true => (None, "Always"),
        false => (Some(USER), "OnRootMismatch"),
    };
    let mut context = PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        fs_group_change_policy: Some(policy.to_owned()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            localhost_profile: None,
        }),
        ..PodSecurityContext::default()
    };
    if let Some(overrides) = spec.pod_security_context.clone() {
        context.merge_from(overrides);
    }
    context
}

fn container_security(overrides: Option<SecurityContext>) -> SecurityContext {
    let mut context = SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        run_as_non_root: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            add: None,
        }),
        ..SecurityContext::default()
    };
    if let Some(overrides) = overrides {
        context.merge_from(overrides);
    }
    context
}

fn members(inputs: &Inputs) -> LabelSelector {
    policy::labels(inputs.names.selector())
}

/// Returns the affinity of the spec. Members prefer separate nodes unless it has an anti-affinity.
fn affinity(inputs: &Inputs) -> Affinity {
    let scheduling = &inputs.spec.scheduling;
    let apart = PodAffinityTerm {
        label_selector: Some(members(inputs)),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let preferred = WeightedPodAffinityTerm {
        weight: 100,
        pod_affinity_term: apart.clone(),
    };
    let mut affinity = scheduling.affinity.clone().unwrap_or_default();
    let anti_affinity = affinity.pod_anti_affinity.get_or_insert(PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![preferred]),
        ..PodAntiAffinity::default()
    });
    if scheduling.require_spread.is_some() {
        let required = &mut anti_affinity.required_during_scheduling_ignored_during_execution;
        required.get_or_insert_default().push(apart);
    }
    affinity
}

/// Returns the topology spread constraints, which by default prefer separate zones. A constraint in
/// the spec that has no selector gets the members' selector.
fn spread(inputs: &Inputs) -> Vec<TopologySpreadConstraint> {
    let mut wanted = inputs.spec.scheduling.topology_spread_constraints.clone();
    let zones = |when_unsatisfiable: &str, min_domains| TopologySpreadConstraint {
        max_skew: 1,
        min_domains,
        topology_key: LABEL_ZONE.to_owned(),
        when_unsatisfiable: when_unsatisfiable.to_owned(),
        ..TopologySpreadConstraint::default()
    };
    if inputs.spec.scheduling.require_spread == Some(Spread::Zone) {
        // With fewer than three zones, one of them always holds half of the voters.
        wanted.retain(|constraint| constraint.topology_key != LABEL_ZONE);
        wanted.push(zones("DoNotSchedule", Some(3)));
    } else if wanted.is_empty() {
        wanted.push(zones("ScheduleAnyway", None));
    }
    let with_selector = |constraint: &TopologySpreadConstraint| TopologySpreadConstraint {
        label_selector: constraint
            .label_selector
            .clone()
            .or_else(|| Some(members(inputs))),
        ..constraint.clone()
    };
    wanted.iter().map(with_selector).collect()
}
