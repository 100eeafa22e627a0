//! Adopts a cluster from the volumes that it has left behind.
//!
//! A PVC's ownership annotations name its cluster. A PVC that was recreated for a retained
//! PersistentVolume has none. In that case the operator starts the members, and records the
//! identity only after a quorum of them has reported it (H71). A member changes no data by
//! starting.

use super::{Facts, Latch, Note, Reason, Step, note};
use crate::desired::Bootstrap;
use crate::ids::{ClusterUuid, MemberId, Slot};
use crate::observed::{NodeState, Seen, Stamp};
use crate::record::{BootstrapRecord, BootstrapState};

fn stamps<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (Slot, &'a Stamp)> + use<'a> {
    let volumes = facts.observed.volumes.known().into_iter().flatten();
    volumes.filter_map(|(slot, volume)| Some((*slot, volume.stamp.as_ref()?)))
}

/// Records the identity of the cluster to adopt. `wanted` is `None` if any cluster is acceptable.
pub(super) fn begin(facts: &Facts, wanted: Option<ClusterUuid>) -> Result<Step, Note> {
    let reported = facts.observed.membership.known().map(|it| it.cluster_uuid);
    let mut found = stamps(facts)
        .map(|(_, stamp)| stamp.cluster_uuid)
        .chain(reported);
    if let Some(cluster_uuid) = found.find(|uuid| wanted.is_none_or(|wanted| wanted == *uuid)) {
        return Ok(Step::Latch(Latch::Adopting { cluster_uuid }));
    }

    // Only running members can identify the cluster of a volume without annotations.
    if let (Some(_), Seen::Unknown(why)) = (facts.unstamped().next(), &facts.observed.membership) {
        return start_members(facts, why);
    }

    let name = &facts.observed.object.name;
    let message = format!(
        "spec.bootstrap.adopt is set, but no volume of the cluster was found. Bind its volumes to \
         PVCs named data-{name}-0, data-{name}-1 and so on, or remove spec.bootstrap to start empty."
    );
    Err(note(Reason::AdoptionRequired, message))
}

/// Completes an adoption once the running members report the expected cluster.
pub(super) fn finish(facts: &Facts, cluster_uuid: ClusterUuid) -> Result<Step, Note> {
    let refused = |message: String| note(Reason::AdoptionRequired, message);
    let membership = match &facts.observed.membership {
        Seen::Known(membership) if membership.cluster_uuid == cluster_uuid => membership,
        Seen::Known(membership) => {
            return Err(refused(format!(
                "The members that respond belong to cluster {}, not to {cluster_uuid}.",
                membership.cluster_uuid
            )));
        }
        Seen::Unknown(why) => return start_members(facts, why),
    };

    // The member with the lowest ordinal is recorded as the first member.
    let first = membership
        .members
        .iter()
        .filter_map(|(id, member)| Some((member.slot?, *id)))
        .min();
    let Some((slot, member)) = first else {
        return Err(refused(
            "No member of that cluster has an address of this KvCluster.".to_owned(),
        ));
    };

    Ok(Step::Latch(Latch::Done {
        cluster_uuid,
        bootstrap: bootstrap(facts, slot, member),
        cluster_id: membership.cluster_id,
        epoch: membership.epoch,
    }))
}

/// Returns the bootstrap record of a cluster that was found, with this first member.
pub(super) fn bootstrap(facts: &Facts, slot: Slot, member: MemberId) -> BootstrapRecord {
    BootstrapRecord {
        state: BootstrapState::Done,
        slot,
        member,
        incarnation: facts.next_incarnation(slot).saturating_sub(1),
        volume: None,
        directory: None,
        completed_at: Some(facts.observed.now),
        from_backup: false,
        restored: None,
    }
}

/// Starts a pod on each volume, so that the members can report which cluster they belong to.
fn start_members(facts: &Facts, why: &str) -> Result<Step, Note> {
    let waiting = |message: String| Err(note(Reason::Bootstrapping, message));
    let Seen::Known(slots) = &facts.observed.slots else {
        return waiting("The pods could not be read.".to_owned());
    };

    let ours = stamps(facts).filter(|(_, stamp)| Some(stamp.cluster_uuid) == facts.cluster());
    let all = ours
        .map(|(slot, _)| slot)
        .chain(facts.unstamped().map(|(slot, _)| *slot));
    let needed = all.map(Slot::count).max().unwrap_or(0);
    if slots.count.unwrap_or(0) < needed {
        return Ok(Step::SetSlots {
            count: needed,
            was: slots.count,
        });
    }

    let is_empty = |slot: u32| facts.node(Slot(slot)) == Some(&NodeState::Unjoined);
    if (0..needed).all(is_empty) {
        let message = "The volumes are empty, so there is no cluster to adopt. Delete this KvCluster \
                       and its PVCs, and create it again without spec.bootstrap.adopt.";
        return Err(note(Reason::BootstrapLost, message));
    }

    waiting(format!(
        "Waiting for a quorum of the adopted members: {why}. The name, the namespace and the peer \
         TLS mode must be those of the earlier cluster."
    ))
}

/// Describes how to adopt existing data and how to discard it, with commands to copy.
pub(super) fn choice(facts: &Facts, theirs: Option<ClusterUuid>) -> String {
    let object = &facts.observed.object;
    let name = &object.name;
    let (replaced, otherwise) = match facts.desired.bootstrap {
        Bootstrap::Restore(_) => ("restore", "restore the backup"),
        Bootstrap::New | Bootstrap::Adopt(_) => ("new", "start empty"),
    };

    // A local cluster has no namespace, and its user edits a manifest file.
    let Some(namespace) = &object.namespace else {
        let adopt = theirs.map_or_else(String::new, |uuid| format!("clusterUUID: {uuid}"));
        return format!(
            "To adopt the data, add this to the manifest under spec: bootstrap: {{adopt: \
             {{{adopt}}}}}. To {otherwise}, move the data elsewhere."
        );
    };

    let adopt = theirs.map_or_else(String::new, |uuid| format!("\"clusterUUID\":\"{uuid}\""));
    let volumes = facts.observed.volumes.known().into_iter().flatten();
    let claims = Vec::from_iter(volumes.filter_map(|(_, volume)| volume.name.as_deref())).join(" ");
    format!(
        "To adopt the data: kubectl -n {namespace} patch kvc {name} --type=merge -p \
         '{{\"spec\":{{\"bootstrap\":{{\"{replaced}\":null,\"adopt\":{{{adopt}}}}}}}}}'. To \
         {otherwise} and lose the data: kubectl -n {namespace} delete pvc {claims}."
    )
}
