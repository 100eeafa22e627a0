//! Restores pod and PVC labels, and PVC ownership annotations if they are removed.
//! Clears stale role labels.
//!
//! If a member responds from its volume, the annotations are set from the member's report, and
//! never the reverse.
//!
//! Must not know: what selects by these labels.

use super::{Decision, Facts, Step, Verdict};
use crate::ids::{ClusterUuid, MemberId, Slot};
use crate::observed::{Origin, Role, Stamp, VolumeView};

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let due = of_volumes(facts)
        .next()
        .or_else(|| restore_pod_labels(facts));
    let due = due.or_else(|| clear_stale_role(facts));
    due.map_or(Decision::Pass, Decision::Act)
}

/// Returns a step for each volume whose marks are missing or outdated.
pub(super) fn of_volumes(facts: &Facts) -> impl Iterator<Item = Step> {
    let volumes = facts.observed.volumes.known().into_iter().flatten();
    let kept = volumes.filter(|(_, volume)| !volume.deleting);
    kept.filter_map(|(slot, volume)| {
        let stamp = stamp(facts, facts.cluster()?, *slot, volume)?;
        let is_marked = volume.labelled
            && volume.origin == Origin::Original
            && volume.stamp.as_ref() == Some(&stamp);
        (!is_marked).then(|| Step::EnsureVolume {
            stamp,
            adopt: Some(volume.uid.clone()),
        })
    })
}

/// Returns the ownership annotations for a volume, or `None` if it is not known to be ours.
fn stamp(facts: &Facts, cluster: ClusterUuid, slot: Slot, volume: &VolumeView) -> Option<Stamp> {
    let written = volume.stamp.as_ref();
    let tenant = facts.tenant(slot, volume);

    // The annotations would make a copy an original, which it is only once it has caught up.
    if volume.origin == Origin::Copy && tenant.is_none_or(|id| !facts.healthy.contains(&id)) {
        return None;
    }

    if let Some(member) = tenant {
        let same = written.filter(|stamp| stamp.member == member && stamp.slot == slot);
        let incarnation = same.map_or_else(
            || last_incarnation(facts, slot, member),
            |stamp| stamp.incarnation,
        );
        return Some(facts.stamp(cluster, slot, member, incarnation));
    }

    // An adopted volume still names the earlier KvCluster as its owner, so update the owner.
    let owner_uid = facts.observed.object.uid.clone();
    let written = written.filter(|stamp| stamp.cluster_uuid == cluster)?;
    Some(Stamp {
        owner_uid,
        ..written.clone()
    })
}

fn last_incarnation(facts: &Facts, slot: Slot, member: MemberId) -> u64 {
    let last = facts.observed.record.last_members.get(&slot);
    let same = last.filter(|last| last.member == member);
    same.map_or(1, |last| last.incarnation)
}

/// Labels a pod that has lost the cluster's selector labels. It keeps its role label if its member
/// is unknown.
fn restore_pod_labels(facts: &Facts) -> Option<Step> {
    let lives = &facts.observed.slots.known()?.lives;
    let (slot, life) = lives.iter().find(|(_, life)| !life.labelled)?;
    let member = facts.member_in(*slot).and_then(|id| facts.member(id));
    let role: Option<Role> = member.map(|member| member.role).or(life.role_label);
    Some(Step::LabelSlot {
        slot: *slot,
        uid: life.uid.clone(),
        role,
    })
}

/// Clears the role label of a pod whose member was removed.
fn clear_stale_role(facts: &Facts) -> Option<Step> {
    // Only a known membership can show that the member was removed.
    facts.membership?;

    let lives = &facts.observed.slots.known()?.lives;
    let labelled = lives.iter().filter(|(_, life)| life.role_label.is_some());
    let mut stale = labelled.filter(|(slot, _)| facts.member_in(**slot).is_none());
    let (slot, life) = stale.next()?;
    Some(Step::LabelSlot {
        slot: *slot,
        uid: life.uid.clone(),
        role: None,
    })
}
