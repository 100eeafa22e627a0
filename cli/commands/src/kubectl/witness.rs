//! Finds out who confirms the health in a cluster's status: its operator, or its members.

use futures_util::future::join_all;
use serde_json::Value;

use super::cluster::{Cluster, Kubectl};
use super::health::{Health, assess};
use super::tunnel::status_of;
use crate::commands::cluster::verdict::{Verdict, best};

/// The `args` of each operator that has an available pod.
pub struct Operators(Vec<Value>);

impl Operators {
    /// Returns `None` if the user may not list Deployments in all namespaces.
    pub async fn find(kubectl: &Kubectl) -> Option<Self> {
        // The chart's `nameOverride` changes the label with the name, but not these.
        let selector =
            "--selector=app.kubernetes.io/part-of=quorate,app.kubernetes.io/component=operator";
        let args = ["deployments", "--all-namespaces", selector];
        let list = kubectl.get(&args).await.ok()?;

        let deployments = list["items"].as_array()?.iter();
        let available =
            deployments.filter(|it| it["status"]["availableReplicas"].as_i64() > Some(0));
        let args_of = |deployment: &Value| {
            deployment["spec"]["template"]["spec"]["containers"][0]["args"].clone()
        };
        Some(Self(Vec::from_iter(available.map(args_of))))
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether one of them certainly manages the cluster.
    fn manage(&self, cluster: &Cluster) -> bool {
        self.0.iter().any(|args| manages(args, cluster))
    }
}

/// Of the forms of a label selector, it understands only `KEY=VALUE`. Any other does not match.
fn manages(args: &Value, cluster: &Cluster) -> bool {
    // An operator that gets its flags in another way may watch any namespace.
    let Some(args) = args.as_array() else {
        return false;
    };

    let list = |flag: &str| {
        let args = args.iter().filter_map(Value::as_str);
        let mut words = args.flat_map(|arg| arg.splitn(2, '='));
        words.find(|word| *word == flag)?;
        words.next().map(|list| list.split(',').map(str::trim))
    };
    let labels = &cluster.object["metadata"]["labels"];
    let has_label = |term: &str| {
        term.split_once('=')
            .is_some_and(|(key, it)| labels[key] == it)
    };

    list("--watch-namespaces").is_none_or(|mut names| names.any(|it| it == cluster.namespace))
        && list("--watch-selector").is_none_or(|mut terms| terms.all(has_label))
}

/// Who vouches for the health in a cluster's status.
#[derive(Debug)]
pub enum Witness {
    /// The cluster's operator runs, or the status claims no health.
    Operator,
    /// No operator is known to manage the cluster, so the members were asked.
    Members(Option<Verdict>),
}

impl Witness {
    pub async fn of(cluster: &Cluster, operators: Option<&Operators>) -> Self {
        if operators.is_some_and(|it| it.manage(cluster))
            || assess(cluster).health != Health::Healthy
        {
            return Self::Operator;
        }

        // With `--all-namespaces`, the cluster is not in the selected namespace.
        let mut cluster = cluster.clone();
        cluster.kubectl.options.namespace = Some(cluster.namespace.clone());

        let members = cluster.status.members.iter();
        let opinions = join_all(members.map(|it| status_of(&cluster, &it.pod))).await;
        Self::Members(best(opinions.into_iter().flatten()))
    }

    /// Returns the health that replaces the one in the status, if the witness does not confirm it.
    pub fn objection(&self) -> Option<Health> {
        let Self::Members(verdict) = self else {
            return None;
        };
        match verdict.as_ref().map(|it| it.verdict.as_str()) {
            Some("healthy") => None,
            Some("unknown") | None => Some(Health::Unknown),
            Some(_) => Some(Health::Unhealthy),
        }
    }

    pub const fn verdict(&self) -> Option<&Verdict> {
        match self {
            Self::Members(verdict) => verdict.as_ref(),
            Self::Operator => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Plugin;
    use super::*;
    use clap::Parser as _;
    use serde_json::json;

    #[test]
    fn operator_vouches_only_for_the_clusters_that_it_watches() {
        let kubectl = Kubectl::new(Plugin::parse_from(["", "status"]).options);
        let object = json!({"metadata": {"namespace": "data", "labels": {"team": "a"}}});
        let cluster = Cluster::of(kubectl, object).unwrap();

        for (line, expected) in [
            ("operator run", true),
            ("--watch-namespaces=shop,data --watch-selector=team=a", true),
            ("--watch-namespaces shop", false),
            ("--watch-namespaces=database", false),
            ("--watch-selector=team=b", false),
            ("--watch-selector=team!=a", false),
        ] {
            let args = Value::from_iter(line.split(' '));
            assert_eq!(manages(&args, &cluster), expected, "{line}");
        }
        assert!(!manages(&Value::Null, &cluster));
    }
}
