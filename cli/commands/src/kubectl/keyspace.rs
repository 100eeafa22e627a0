//! Resolves `--keyspace` to the cluster of a partition and to the tenant's credentials, and reads
//! the health of keyspaces.

use serde::Serialize;
use serde_json::Value;

use super::cluster::Kubectl;
use crate::failure::Failure;
use crate::output::text::printable;
use crate::output::{Table, wrapped};

const RESOURCE: &str = "kvkeyspaces.quorate.dev";

/// The health of one KvKeyspace, taken from its `Ready` condition.
#[derive(Debug, Serialize)]
pub struct Tenant {
    namespace: String,
    name: String,
    clusters: String,
    /// Whether the keyspace is ready, or is intentionally suspended, hibernated or a standby.
    pub healthy: bool,
    reason: String,
    message: String,
}

impl Tenant {
    fn of(object: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        let status = &object["status"];
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let is_current = status["observedGeneration"] == metadata["generation"];
        let ready = conditions
            .find(|it| it["type"] == "Ready")
            .filter(|_| is_current);
        let reason = ready.map_or_else(
            || "Unknown".to_owned(),
            |condition| text(&condition["reason"]),
        );
        Self {
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
            clusters: text(&status["clusters"]),
            healthy: ready.is_some_and(|it| it["status"] == "True")
                || ["Suspended", "Hibernated", "Standby"].contains(&&*reason),
            reason,
            message: ready.map_or_else(
                || "The operator has not seen the latest spec.".to_owned(),
                |condition| text(&condition["message"]),
            ),
        }
    }

    pub async fn selected(kubectl: &Kubectl) -> Result<Option<Self>, Failure> {
        let Some(name) = kubectl
            .options
            .keyspace
            .as_ref()
            .and_then(|it| it.split('/').next())
        else {
            return Ok(None);
        };
        Ok(Some(Self::of(
            &kubectl.get(&[&format!("{RESOURCE}/{name}")]).await?,
        )))
    }

    /// Returns the keyspaces of all namespaces. An installation may lack their CRD.
    pub async fn all(kubectl: &Kubectl) -> Result<Vec<Self>, Failure> {
        let list = match kubectl.get(&[RESOURCE, "--all-namespaces"]).await {
            Err(failure) if failure.to_string().contains("doesn't have a resource type") => {
                Value::Null
            }
            Err(failure) if failure.to_string().contains("is forbidden") => {
                eprintln!("warning: you may not list KvKeyspaces, so they are not reported");
                Value::Null
            }
            list => list?,
        };
        Ok(list["items"]
            .as_array()
            .into_iter()
            .flatten()
            .map(Self::of)
            .collect())
    }

    pub fn summary(&self) -> String {
        let health = if self.healthy {
            "healthy"
        } else {
            "NOT healthy"
        };
        let text = format!(
            "{}: {health}. {}\n{}\n",
            self.name,
            self.reason,
            wrapped(&self.message)
        );
        printable(&text).into_owned()
    }

    pub fn table(all: &[Self]) -> Table {
        let mut table = Table::new(&["NAMESPACE", "KEYSPACE", "CLUSTERS", "STATUS"]);
        for tenant in all {
            table.row(
                [
                    &tenant.namespace,
                    &tenant.name,
                    &tenant.clusters,
                    &tenant.reason,
                ]
                .map(String::clone)
                .into(),
            );
        }
        table
    }
}

/// Resolves `--keyspace` to a KvCluster, and for client commands also to the tenant's Secret.
pub async fn select(mut kubectl: Kubectl, is_client: bool) -> Result<Kubectl, Failure> {
    let Some(selected) = kubectl.options.keyspace.clone() else {
        return Ok(kubectl);
    };
    let (name, partition) = match selected.split_once('/') {
        Some((name, partition)) => (name, Some(partition)),
        None => (&*selected, None),
    };
    let resource = format!("{RESOURCE}/{name}");
    let cluster = cluster_of(&kubectl.get(&[&resource]).await?, partition);
    kubectl.options.kvcluster = Some(cluster.map_err(|names| {
        Failure::usage(format!(
            "KvKeyspace {name} has the partitions {names}. Select one with --keyspace \
             {name}/PARTITION."
        ))
    })?);
    kubectl.options.secret = is_client.then(|| format!("{name}-credentials"));
    Ok(kubectl)
}

/// Returns the cluster of the named or the only partition. An error lists the partitions.
fn cluster_of(keyspace: &Value, partition: Option<&str>) -> Result<String, String> {
    // Prefer the status to the spec: during a keyspace move, only it names the serving cluster.
    let all = keyspace["status"]["partitions"].as_array();
    let all = all.or(keyspace["spec"]["partitions"].as_array());
    let all = all.map_or(&[][..], Vec::as_slice);
    let found = match (partition, all) {
        (None, [only]) => Some(only),
        (None, _) => None,
        (Some(name), _) => all.iter().find(|it| it["name"] == name),
    };
    let names = || Vec::from_iter(all.iter().filter_map(|it| it["name"].as_str())).join(", ");
    let cluster = found.and_then(|it| it["cluster"].as_str());
    cluster.map(str::to_owned).ok_or_else(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn keyspace_is_healthy_only_if_reconciled_and_ready_or_suspended() {
        for (generation, status, reason, is_healthy) in [
            (1, "True", "Ready", true),
            (1, "False", "Suspended", true),
            (1, "False", "Full", false),
            (2, "True", "Ready", false),
        ] {
            let conditions = json!([{"type": "Ready", "status": status, "reason": reason}]);
            let object = json!({"metadata": {"generation": generation}, "status": {"observedGeneration": 1, "conditions": conditions}});
            assert_eq!(Tenant::of(&object).healthy, is_healthy, "{object}");
        }
    }
}
