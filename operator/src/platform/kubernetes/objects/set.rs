//! The StatefulSet. Its pods start in parallel, only the operator restarts them, and its PVCs are
//! always retained.
//!
//! The replica count is not rendered. A separate step writes it with a resourceVersion, so that
//! applying a template can never shrink a cluster.

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::super::{claim_metadata, claims};
use super::{Inputs, RENDERED, annotate, digest, pod, policy, prune};
use crate::settings::cold;

/// Annotation: the digest of the template's inputs. While it is unchanged, a new operator version
/// does not restart the cluster (H42).
pub const INPUTS: &str = "quorate.dev/inputs";

#[derive(Clone, PartialEq, Debug)]
pub struct Set {
    /// The complete StatefulSet, except for its replica count.
    pub body: Value,
    pub digest: String,
    pub inputs: String,
}

pub fn set(inputs: &Inputs) -> Result<Set, String> {
    let names = inputs.names;
    let template: PodTemplateSpec = pod::template(inputs);
    let set = StatefulSet {
        metadata: names.metadata(names.cluster.clone()),
        spec: Some(StatefulSetSpec {
            service_name: Some(names.peers()),
            // After an outage, all pods must start without waiting for each other (H41).
            pod_management_policy: Some("Parallel".to_owned()),
            // Only the operator restarts pods, each after its own safety check (H36).
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            persistent_volume_claim_retention_policy: Some(
                StatefulSetPersistentVolumeClaimRetentionPolicy {
                    when_deleted: Some("Retain".to_owned()),
                    when_scaled: Some("Retain".to_owned()),
                },
            ),
            selector: policy::labels(names.selector()),
            template,
            volume_claim_templates: Some(vec![claim_template(inputs)]),
            ..StatefulSetSpec::default()
        }),
        status: None,
    };
    let mut body = serde_json::to_value(&set).map_err(|error| format!("StatefulSet: {error}"))?;
    prune(&mut body);
    let digest = digest(&body["spec"]["template"]);
    let inputs = inputs_digest(inputs)?;
    annotate(&mut body, RENDERED, &digest);
    annotate(&mut body, INPUTS, &inputs);
    Ok(Set {
        body,
        digest,
        inputs,
    })
}

fn claim_template(inputs: &Inputs) -> PersistentVolumeClaim {
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some("data".to_owned()),
            labels: Some(inputs.names.labels()),
            annotations: Some(claim_metadata::protection()),
            ..ObjectMeta::default()
        },
        spec: Some(claims::spec(&inputs.spec.storage)),
        status: None,
    }
}

/// Returns a digest of the inputs that affect the pod template, regardless of how it is rendered.
fn inputs_digest(inputs: &Inputs) -> Result<String, String> {
    let mut spec =
        serde_json::to_value(inputs.spec).map_err(|error| format!("the spec: {error}"))?;
    if let Value::Object(fields) = &mut spec {
        // These fields do not affect the pod template.
        for field in [
            "quotaBackendBytes",
            "replicas",
            "storage",
            "bootstrap",
            "update",
            "repair",
            "recovery",
            "podDisruptionBudget",
            "networkPolicy",
            "service",
            "autoCompaction",
            "paused",
            "hibernate",
            "console",
            "clientSecrets",
        ] {
            fields.remove(field);
        }
        fields.insert("config".to_owned(), json!(cold(inputs.spec)));
        fields.insert("resources".to_owned(), json!(inputs.spec.resources()));
        if let Some(switch) = inputs.spec.switch() {
            let access = json!([switch.endpoints, switch.secret_name, switch.user]);
            fields.insert("switch".to_owned(), access);
        }
    }
    // Members reload these client TLS settings at runtime, so they do not affect the template.
    if let Some(Value::Object(client)) = spec.pointer_mut("/tls/client") {
        client.remove("plaintext");
        client.remove("extraNames");
        client.remove("authoritySecretName");
    }
    // These backup fields do not affect the template. The first release stored `suspend`,
    // `destination` and an object as `retention` in its KvClusters.
    if let Some(Value::Object(backup)) = spec.get_mut("backup") {
        backup.retain(|field, value| match field.as_str() {
            "verifySchedule" | "suspend" | "destination" => false,
            "retention" => !value.is_object(),
            _ => true,
        });
    }
    let epoch = inputs.epoch;
    let restarted_at = inputs.restarted_at;
    Ok(digest(
        &json!({"spec": spec, "epoch": epoch, "restartedAt": restarted_at}),
    ))
}
