//! Resolves `--keyspace` to the cluster of a partition and to the tenant's credentials.

use serde_json::Value;

use super::cluster::Kubectl;
use crate::failure::Failure;

/// Sets the options that `--keyspace` stands for. Only client commands act as the tenant.
pub async fn select(mut kubectl: Kubectl, is_client: bool) -> Result<Kubectl, Failure> {
    let Some(selected) = kubectl.options.keyspace.clone() else {
        return Ok(kubectl);
    };
    let (name, partition) = match selected.split_once('/') {
        Some((name, partition)) => (name, Some(partition)),
        None => (&*selected, None),
    };
    let resource = format!("kvkeyspaces.quorate.dev/{name}");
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
    // The status has the cluster that serves a partition, also during a move.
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
