//! The CronJob that verifies the archive, and the NetworkPolicy of its pods.
//!
//! Its pods have the members' identity, Secrets and extra volumes, so they reach the archive in the
//! same way. Their labels match no selector of the members.

use k8s_openapi::api::batch::v1::{CronJob, CronJobSpec, JobSpec, JobTemplateSpec};
use k8s_openapi::api::core::v1::{
    Affinity, Container, EmptyDirVolumeSource, EnvVar, PodSpec, PodTemplateSpec, Volume,
    VolumeMount,
};
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Inputs, Object, absent, backup, pod, policy, present};
use crate::arguments::MOUNT;
use crate::arguments::backup::{ROOT, access_flags};
use crate::crd::Archive;
use crate::crd::backup_rules::BACKUP_VOLUMES;

/// The deadline of a verification Job. A hung Job would otherwise block the next daily one.
const DEADLINE_S: i64 = 12 * 3_600;

/// Renders the NetworkPolicy and the CronJob that verify the backup, or marks them as absent.
/// `timeline` names this cluster's history in the archive, so that no other cluster's is verified.
/// It is `None`, and the CronJob is suspended, until the first full backup is complete.
pub fn render(inputs: &Inputs, timeline: Option<&str>) -> Result<[Object; 2], String> {
    let name = inputs.names.verify();
    let spec = inputs.spec;
    let Some((archive, schedule)) = spec.archive().zip(spec.verify_schedule()) else {
        return Ok([
            absent::<NetworkPolicy>(name.clone()),
            absent::<CronJob>(name),
        ]);
    };
    let policy = match spec.network_policy.enabled {
        true => present(&network_policy(inputs, archive), name.clone())?,
        false => absent::<NetworkPolicy>(name.clone()),
    };
    let pod = pod_spec(inputs, archive, timeline);
    let cron_job = cron_job(inputs, pod, schedule, timeline.is_none());
    Ok([policy, present(&cron_job, name)?])
}

fn network_policy(inputs: &Inputs, archive: Archive) -> NetworkPolicy {
    let names = inputs.names;
    let own = inputs.spec.network_policy.egress.clone();
    NetworkPolicy {
        metadata: names.metadata(names.verify()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(policy::labels(names.verify_selector())),
            policy_types: Some(vec!["Ingress".to_owned(), "Egress".to_owned()]),
            ingress: None,
            egress: Some([vec![policy::dns()], backup::egress([archive]), own].concat()),
        }),
    }
}

fn cron_job(inputs: &Inputs, pod: PodSpec, schedule: &str, is_suspended: bool) -> CronJob {
    let names = inputs.names;
    let spec = inputs.spec;
    let mut labels = spec.pod_metadata.labels.clone();
    labels.extend(names.labels());
    labels.extend(names.verify_selector());
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels.clone()),
            annotations: Some(spec.pod_metadata.annotations.clone()),
            ..ObjectMeta::default()
        }),
        spec: Some(pod),
    };
    let job = JobTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            ..ObjectMeta::default()
        }),
        spec: Some(JobSpec {
            // Allow one retry, because the pod may have been evicted.
            backoff_limit: Some(1),
            active_deadline_seconds: Some(DEADLINE_S),
            template,
            ..JobSpec::default()
        }),
    };
    CronJob {
        metadata: names.metadata(names.verify()),
        spec: CronJobSpec {
            schedule: schedule.to_owned(),
            suspend: Some(is_suspended),
            concurrency_policy: Some("Forbid".to_owned()),
            successful_jobs_history_limit: Some(1),
            failed_jobs_history_limit: Some(1),
            job_template: job,
            ..CronJobSpec::default()
        }
        .into(),
        status: None,
    }
}

fn pod_spec(inputs: &Inputs, archive: Archive, timeline: Option<&str>) -> PodSpec {
    let spec = inputs.spec;
    let scratch = Volume {
        name: format!("{BACKUP_VOLUMES}tmp"),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    };
    let mut container = container(inputs, archive, &scratch.name);
    let chosen = timeline.map(|it| format!("--timeline={it}"));
    container.args.get_or_insert_default().extend(chosen);
    let extra = spec
        .extra_volumes
        .iter()
        .filter(|it| it.mount_path.is_some());
    let volumes = backup::volumes(spec).chain(extra.map(|it| it.volume.clone()));
    // Keep only the node affinity, because the members' anti-affinity could exclude every node.
    let affinity = spec.scheduling.affinity.as_ref().map(|affinity| Affinity {
        node_affinity: affinity.node_affinity.clone(),
        ..Affinity::default()
    });
    PodSpec {
        restart_policy: Some("Never".to_owned()),
        containers: vec![container],
        volumes: Some(volumes.chain([scratch]).collect()),
        affinity,
        ..pod::common_spec(inputs)
    }
}

fn container(inputs: &Inputs, archive: Archive, scratch: &str) -> Container {
    let spec = inputs.spec;
    let command = ["backup", "verify", archive.url].map(str::to_owned);
    // Mount the scratch volume at the members' data path, which no extra volume can use.
    let scratch = VolumeMount {
        name: scratch.to_owned(),
        mount_path: MOUNT.to_owned(),
        ..VolumeMount::default()
    };
    let mounts = backup::mounts(spec).chain(pod::extra_mounts(spec));
    let mut env = pod::variables(spec);
    env.retain(|it| it.name != "TMPDIR");
    env.push(EnvVar {
        name: "TMPDIR".to_owned(),
        value: Some(MOUNT.to_owned()),
        value_from: None,
    });
    Container {
        name: "verify".to_owned(),
        args: Some([command.to_vec(), access_flags(archive, ROOT)].concat()),
        env: Some(env),
        volume_mounts: Some(mounts.chain([scratch]).collect()),
        ..pod::common_container(spec)
    }
}
