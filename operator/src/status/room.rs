//! Reports the members that reject writes because they are out of space or memory, and those whose
//! disks are stalled. These members still serve reads, deletes and compaction.
//!
//! Must not know: the other conditions.

use std::collections::BTreeMap;

use super::Inputs;
use crate::observed::Shortage;
use crate::plan::Facts;
use crate::quantity::show_bytes;
use crate::settings::history_bytes;

/// Describes each exhausted resource, or returns `None` if no member is out of space.
pub(super) fn shortage(facts: &Facts, inputs: &Inputs) -> Option<String> {
    let mut short: BTreeMap<Shortage, Vec<String>> = BTreeMap::new();
    for (slot, node) in &inputs.observed.nodes {
        if let Some(shortage) = node.known().and_then(|node| node.shortage) {
            short.entry(shortage).or_default().push(facts.pod(*slot));
        }
    }
    let said = short.into_iter().map(|(shortage, pods)| {
        let pods = pods.join(", ");
        match shortage {
            Shortage::Quota { bytes } => format!(
                "the quota of {} is exhausted ({pods}). {}, or delete keys and compact",
                show_bytes(bytes),
                more_quota(inputs, bytes)
            ),
            Shortage::Disk { bytes } => format!(
                "the volume of {} is nearly full ({pods}). {}",
                show_bytes(bytes >> 20 << 20),
                more_disk(inputs)
            ),
            Shortage::Memory { bytes } => format!(
                "the keys, their history and the leases fill the memory limit of {} ({pods}). \
                 Raise spec.resources.limits.memory, or delete keys or leases and compact",
                show_bytes(bytes >> 20 << 20)
            ),
        }
    });
    let said: Vec<String> = said.collect();
    let said = said.join(". Also, ");

    // A member whose volume alone is full stops serving, and the others take the writes.
    let mut nodes = inputs.observed.nodes.values().filter_map(|it| it.known());
    let rejects_writes = nodes.any(|node| match node.shortage {
        Some(Shortage::Disk { .. }) => node.not_serving.is_none(),
        other => other.is_some(),
    });
    let effect = match rejects_writes {
        true => "Writes that add data are rejected",
        false => "A member is out of service",
    };
    (!said.is_empty()).then(|| format!("{effect}: {said}."))
}

/// Names the pods whose disks are stalled.
pub(super) fn stalled_disks(facts: &Facts, inputs: &Inputs) -> Option<String> {
    let nodes = inputs.observed.nodes.iter();
    let stalled = nodes.filter(|(_, node)| node.known().is_some_and(|node| node.is_disk_stalled));
    let pods = Vec::from_iter(stalled.map(|(slot, _)| facts.pod(*slot))).join(", ");
    (!pods.is_empty()).then(|| {
        format!(
            "Writes to the volumes of these pods do not complete: {pods}. They count as down for \
             the quorum, although they may still serve clients. Check their storage."
        )
    })
}

/// Names the spec fields to raise for a larger quota.
fn more_quota(inputs: &Inputs, quota_bytes: u64) -> String {
    let spec = &inputs.resource.spec;
    let fits = history_bytes(inputs.desired.storage_bytes);
    if quota_bytes < fits {
        let shown = show_bytes(fits);
        return format!("Raise spec.quotaBackendBytes, to at most {fits} ({shown})");
    }
    match spec.quota_backend_bytes.unwrap_or(0) {
        0 => "Raise spec.storage.size, which determines the quota".to_owned(),
        _ => "Raise spec.storage.size and spec.quotaBackendBytes".to_owned(),
    }
}

/// Returns the remedy for a full disk. The operator cannot enlarge the disk of local members.
fn more_disk(inputs: &Inputs) -> &'static str {
    match inputs.observed.object.namespace {
        Some(_) => "Raise spec.storage.size",
        None => "Free up disk space",
    }
}
