//! `kubectl quorate report`: collects objects, events, logs and metrics into a support bundle.
//!
//! The bundle contains no Secrets, and omits the fields in which users may have written passwords.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::cluster::Cluster;
use super::tunnel::Tunnel;
use crate::client::Client;
use crate::commands::cluster::report;
use crate::failure::Failure;

pub async fn run(cluster: &Cluster, file: &Path) -> Result<(), Failure> {
    let said = |why: Failure| json!({"error": why.to_string()});
    let kubectl = &cluster.kubectl;
    let objects = kubectl
        .get(&[
            "pods,statefulsets,persistentvolumeclaims,services",
            &cluster.selector(),
        ])
        .await;
    let events = kubectl.get(&["events"]).await.map(|list| {
        let all = list["items"].as_array().into_iter().flatten();
        let is_ours = |event: &&Value| {
            event["involvedObject"]["name"]
                .as_str()
                .is_some_and(|name| name.contains(&cluster.name))
        };
        all.filter(is_ours).cloned().collect::<Value>()
    });
    let mut whole = json!({
        "kvcluster": cluster.object,
        "objects": objects.unwrap_or_else(said),
        "events": events.unwrap_or_else(said),
    });
    redact(&mut whole);
    let mut members = Map::new();
    for member in &cluster.status.members {
        let asked = async {
            let tunnel = Tunnel::open(cluster, &member.pod).await?;
            Ok(report::of_member(&Client::new(&tunnel.common)?).await)
        };
        let mut found = asked.await.unwrap_or_else(said);
        for (field, flag) in [
            ("log", "--previous=false"),
            ("previous_log", "--previous=true"),
        ] {
            let log = kubectl
                .text(&["logs", &member.pod, "--tail=1000", flag])
                .await;
            found[field] = log.map(|log| log.lines().collect()).unwrap_or_default();
        }
        members.insert(member.pod.clone(), found);
    }
    whole["members"] = members.into();
    report::write(file, whole)?;
    println!(
        "Wrote {}. Review it before you share it, because logs contain user names and addresses.",
        file.display()
    );
    Ok(())
}

/// Removes the values of environment variables, and all annotations that are not Quorate's, because
/// kubectl's last-applied annotation contains a copy of the spec.
fn redact(value: &mut Value) {
    let Some(fields) = value.as_object_mut() else {
        return value.as_array_mut().into_iter().flatten().for_each(redact);
    };
    if let Some(Value::Object(annotations)) = fields.get_mut("annotations") {
        annotations.retain(|name, _| name.starts_with("quorate.dev/"));
    }
    if let Some(Value::Array(variables)) = fields.get_mut("env") {
        let values = variables
            .iter_mut()
            .filter_map(|variable| variable.get_mut("value"));
        values.for_each(|value| *value = "(left out)".into());
    }
    fields.values_mut().for_each(redact);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn support_bundle_redacts_env_values_and_third_party_annotations() {
        let mut list = json!({"items": [{
            "metadata": {"annotations": {"last-applied": "hunter2", "quorate.dev/epoch": "2"}},
            "spec": {"containers": [{"env": [{"name": "PASSWORD", "value": "hunter2"}]}]},
        }]});
        redact(&mut list);
        let text = list.to_string();
        assert!(
            !text.contains("hunter2") && text.contains("PASSWORD") && text.contains("epoch"),
            "{text}"
        );
    }
}
