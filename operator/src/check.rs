//! Validates all clusters and keyspaces of a manifest, for `quorate operator check`.
//!
//! Must not know: where the manifest came from, other than its name for messages.

use kube::ResourceExt as _;
use quorate_api::text::excerpt;

use crate::crd::KvCluster;
use crate::desired::Desired;
use crate::record::Record;
use crate::validate::{SettingsCheck, validate};
use crate::{keyspace, manifest};

/// The resources of a valid manifest, in their order.
pub struct Checked {
    /// The desired state of each `KvCluster`.
    pub clusters: Vec<Desired>,
    /// The name of each `KvKeyspace`, and the number of its partitions.
    pub keyspaces: Vec<(String, usize)>,
    /// Warnings about likely mistakes in the keyspaces. Cluster warnings are in `clusters`.
    pub warnings: Vec<String>,
}

/// Validates a manifest. An error names `file` and the first invalid resource.
pub fn check(file: &str, text: &str, settings: SettingsCheck) -> Result<Checked, String> {
    let mut keyspaces = Vec::new();
    let mut warnings = Vec::new();
    for keyspace in manifest::keyspaces(file, text).map_err(|error| error.to_string())? {
        let name = keyspace.name_any();
        let partitions = keyspace::validate(&keyspace)
            .map_err(|why| format!("{file}: KvKeyspace {:?}: {why}", excerpt(&name)))?;
        let prefixes = keyspace.spec.partitions.iter().flat_map(|it| &it.prefixes);
        let found = prefixes.filter_map(|prefix| wildcard_warning(prefix));
        warnings.extend(found.map(|why| format!("KvKeyspace {name:?}: {why}")));
        keyspaces.push((name, partitions.len()));
    }
    let validated = |cluster: &KvCluster| {
        validate(cluster, &Record::default(), settings).map_err(|why| {
            format!(
                "{file}: KvCluster {:?}: {why}",
                excerpt(&cluster.name_any())
            )
        })
    };
    let parsed = manifest::clusters(file, text).map_err(|error| error.to_string())?;
    let clusters = if parsed.len() > 1 || !keyspaces.is_empty() {
        parsed.iter().map(validated).collect::<Result<_, _>>()?
    } else {
        // `validated` also rejects a file that has neither a KvCluster nor a KvKeyspace.
        vec![manifest::validated(file, text, settings)?]
    };
    Ok(Checked {
        clusters,
        keyspaces,
        warnings,
    })
}

/// Returns a warning for a key prefix that looks like a pattern.
pub fn wildcard_warning(prefix: &str) -> Option<String> {
    let (before, _) = prefix.split_once('*')?;
    Some(format!(
        "the * in the prefix {prefix:?} is an ordinary character; to select all keys that start \
         with {before:?}, remove it"
    ))
}
