//! Creates a cluster, or delegates to `adopt` if its data already exists. `restore`
//! provides the data of a cluster that is created from a backup.
//!
//! The planner sends exactly one bootstrap request, after it has recorded the target volume and
//! data directory. If it later finds a different directory there, it cannot know whether the first
//! one acknowledged writes. It then stops and leaves the decision to the user.

use super::restore::{self, Data};
use super::{Decision, Facts, Latch, Note, Reason, Step, Verdict, adopt, note, switch};
use crate::desired::Bootstrap;
use crate::ids::{ClusterUuid, Slot};
use crate::observed::{LifeState, MembershipView, NodeState, NodeView, Seen, Stamp, VolumeView};
use crate::record::{BootstrapRecord, BootstrapState};

pub(super) const FIRST: Slot = Slot(0);

pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if facts.observed.record.is_bootstrapped() {
        return Decision::Pass;
    }
    match restore::upkeep(facts) {
        Decision::Pass => next_step(facts).map_or_else(Decision::Wait, Decision::Act),
        decision => decision,
    }
}

fn waiting(message: impl Into<String>) -> Note {
    note(Reason::Bootstrapping, message)
}

/// Returns the next step toward a bootstrapped cluster: record its identity, create the first
/// volume, start the first pod, send the request, and verify the result.
fn next_step(facts: &Facts) -> Result<Step, Note> {
    let record = &facts.observed.record;
    let Some(cluster_uuid) = record.cluster_uuid else {
        return begin(facts);
    };

    // The bootstrap record advances from `Pending` through `Issued` to `Done`. Only an adoption
    // records a UUID without one.
    let Some(latch) = &record.bootstrap else {
        return adopt::finish(facts, cluster_uuid);
    };

    // The volume precedes the pod, so that it has its ownership annotations before its first use.
    let volume = first_volume(facts, cluster_uuid, latch)?;
    let volume = match volume {
        Ok(volume) => volume,
        Err(step) => return Ok(step),
    };

    let slots = match &facts.observed.slots {
        Seen::Known(slots) => slots,
        Seen::Unknown(why) => return Err(waiting(format!("The pods could not be read: {why}."))),
    };
    if slots.count.is_none_or(|count| count == 0) {
        return Ok(Step::SetSlots {
            count: 1,
            was: slots.count,
        });
    }

    let node = first_node(facts, volume)?;
    match &node.state {
        NodeState::Unjoined => request_bootstrap(facts, cluster_uuid, latch, volume, node),
        NodeState::Joined { member, .. } if *member == latch.member => {
            verify(facts, cluster_uuid, latch)
        }
        NodeState::Joined { member, .. } | NodeState::Removed { member, .. } => Err(note(
            Reason::BootstrapLost,
            format!(
                "{} is member {member}, but the cluster was bootstrapped with member {}. Delete \
                 the cluster and create it again.",
                facts.pod(FIRST),
                latch.member
            ),
        )),
        NodeState::Refusing { message, .. } => Err(waiting(format!(
            "{} is not participating: {message}.",
            facts.pod(FIRST)
        ))),
    }
}

/// Chooses new cluster and member IDs, or adopts existing ones. Once they are recorded, every
/// object that pods need is created before the first pod (H63).
fn begin(facts: &Facts) -> Result<Step, Note> {
    // Wait for readable volumes, or the `identity` rule has not checked them for foreign data.
    if let Seen::Unknown(why) = &facts.observed.volumes {
        return Err(waiting(format!("The volumes could not be read: {why}.")));
    }

    if let Bootstrap::Adopt(wanted) = facts.desired.bootstrap {
        return adopt::begin(facts, wanted);
    }
    if let Some(cluster_uuid) = facts.own_lost_cluster() {
        return adopt::begin(facts, Some(cluster_uuid));
    }

    // A new cluster identity is permanent, and would keep the user from adopting this volume.
    if let Some((_, volume)) = facts.unstamped().find(|(slot, _)| **slot == FIRST) {
        let claim = facts.claim(FIRST, volume);
        let choice = adopt::choice(facts, None);
        let message = format!("{claim} already exists and may hold data. {choice}");
        return Err(note(Reason::AdoptionRequired, message));
    }

    let entropy = &facts.observed.entropy;
    let unused = unused_stamp(facts);
    Ok(Step::Latch(Latch::Identity {
        cluster_uuid: unused.map_or(entropy.cluster_uuid, |stamp| stamp.cluster_uuid),
        bootstrap: BootstrapRecord {
            state: BootstrapState::Pending,
            slot: FIRST,
            member: unused.map_or(entropy.member_id, |stamp| stamp.member),
            incarnation: 1,
            volume: None,
            directory: None,
            completed_at: None,
            from_backup: matches!(facts.desired.bootstrap, Bootstrap::Restore(_)),
            restored: None,
        },
    }))
}

/// Returns the IDs that this object chose before its status was lost, if no cluster ever had them.
/// New IDs would make their volume a foreign one as soon as it is provisioned.
fn unused_stamp<'a>(facts: &Facts<'a>) -> Option<&'a Stamp> {
    let volume = facts
        .volume(FIRST)
        .ok()?
        .filter(|volume| volume.never_provided)?;
    let stamp = volume.stamp.as_ref().filter(|it| it.incarnation == 1)?;
    stamp
        .is_owned_by(&facts.observed.object.uid)
        .then_some(stamp)
}

/// Returns the first member's volume, or the next step toward creating it as `Ok(Err(step))`. The
/// outer error is a reason to wait.
fn first_volume<'a>(
    facts: &Facts<'a>,
    cluster_uuid: ClusterUuid,
    latch: &BootstrapRecord,
) -> Result<Result<&'a VolumeView, Step>, Note> {
    let stamp = facts.stamp(cluster_uuid, FIRST, latch.member, latch.incarnation);
    let volume = facts
        .volume(FIRST)
        .map_err(|why| waiting(format!("The volumes could not be read: {why}.")))?;

    let issued = latch.state == BootstrapState::Issued;
    let pod = facts.pod(FIRST);
    let is_wrong_class =
        |volume: &VolumeView| volume.never_provided && volume.other_class.is_some();
    let has_stateful_set = facts
        .observed
        .slots
        .known()
        .is_some_and(|slots| slots.count.is_some());

    match volume {
        None if issued => Err(lost("its volume is missing")),
        None => Ok(Err(Step::EnsureVolume { stamp, adopt: None })),
        // Delete the StatefulSet first, or it would recreate the PVC with the wrong StorageClass.
        Some(volume) if is_wrong_class(volume) && has_stateful_set => Ok(Err(Step::DeleteSlots)),
        // A volume that was never provisioned holds no data.
        Some(volume)
            if is_wrong_class(volume)
                || (volume.never_provided && volume.stamp.as_ref() != Some(&stamp)) =>
        {
            match volume.deleting {
                true => Err(waiting(format!("An old PVC of {pod} is being deleted."))),
                false => Ok(Err(Step::DeleteVolume {
                    slot: FIRST,
                    uid: volume.uid.clone(),
                })),
            }
        }
        Some(volume) if issued && latch.volume.as_ref() != Some(&volume.uid) => {
            Err(lost("its volume was replaced"))
        }
        Some(volume) if volume.stamp.as_ref() != Some(&stamp) => Err(note(
            Reason::StaleVolume,
            format!(
                "{} was not created for this cluster. If you do not need its data, delete it.",
                facts.claim(FIRST, volume)
            ),
        )),
        Some(volume) if volume.deleting => {
            Err(waiting(format!("The volume of {pod} is being deleted.")))
        }
        Some(volume) => Ok(Ok(volume)),
    }
}

/// Returns the state that the first member's node reports, once it runs on `volume`.
fn first_node<'a>(facts: &Facts<'a>, volume: &VolumeView) -> Result<&'a NodeView, Note> {
    let life = facts.life(FIRST);
    let pod = facts.pod(FIRST);
    let running = life.filter(|life| matches!(life.state, LifeState::Running));
    let Some(life) = running else {
        return Err(waiting(format!("{pod} is starting.")));
    };
    if life.volume.as_ref() != Some(&volume.uid) {
        return Err(waiting(format!("{pod} is not running on its volume yet.")));
    }

    match facts.observed.nodes.get(&FIRST) {
        Some(Seen::Known(node)) => Ok(node),
        Some(Seen::Unknown(why)) => Err(waiting(format!("{pod} is not responding: {why}."))),
        None => Err(waiting(format!("{pod} has not been queried yet."))),
    }
}

/// Waits for any restore, records which volume gets the bootstrap request, and then sends it.
fn request_bootstrap(
    facts: &Facts,
    cluster_uuid: ClusterUuid,
    latch: &BootstrapRecord,
    volume: &VolumeView,
    node: &NodeView,
) -> Result<Step, Note> {
    let issued = latch.state == BootstrapState::Issued;
    if issued && latch.directory != node.directory {
        return Err(lost("its data directory was replaced"));
    }

    // During a live switch, the node remains unjoined while it imports etcd's snapshot.
    if let Some(seeding) = switch::seeding(facts).filter(|_| issued) {
        return Err(seeding);
    }

    let restored = match restore::data(facts, latch, node)? {
        Data::Needs(step) => return Ok(step),
        Data::Restored(restored) => Some(restored),
        Data::Empty => None,
    };

    // A restore that reran after a restart may have reached a later revision than the recorded one.
    let point = restored.map(|progress| progress.point.clone());
    if !issued || latch.restored != point {
        return Ok(Step::Latch(Latch::Issued(BootstrapRecord {
            state: BootstrapState::Issued,
            volume: Some(volume.uid.clone()),
            directory: node.directory.clone(),
            from_backup: latch.from_backup || point.is_some(),
            restored: point,
            ..latch.clone()
        })));
    }

    Ok(Step::Bootstrap {
        slot: FIRST,
        cluster_uuid,
        member: latch.member,
        restored: restored.map(|progress| progress.position.clone()),
    })
}

/// Records the bootstrap as done only if the cluster contains exactly the expected member (H7).
fn verify(facts: &Facts, cluster_uuid: ClusterUuid, latch: &BootstrapRecord) -> Result<Step, Note> {
    let Some(membership) = facts.membership else {
        return Err(waiting(facts.unread()));
    };
    if !is_alone(membership, latch) {
        return Err(note(
            Reason::BootstrapLost,
            format!(
                "The new cluster must contain only member {}, but its membership was changed \
                 outside the operator. Delete the cluster and create it again.",
                latch.member
            ),
        ));
    }

    Ok(Step::Latch(Latch::Done {
        cluster_uuid,
        bootstrap: BootstrapRecord {
            state: BootstrapState::Done,
            completed_at: Some(facts.observed.now),
            ..latch.clone()
        },
        cluster_id: membership.cluster_id,
        epoch: 1,
    }))
}

fn is_alone(membership: &MembershipView, latch: &BootstrapRecord) -> bool {
    membership.members.keys().eq([&latch.member])
}

fn lost(what: &str) -> Note {
    note(
        Reason::BootstrapLost,
        format!(
            "The first member may have bootstrapped the cluster, but {what}. The operator cannot \
             determine whether writes were acknowledged. Restore the volume, or delete the \
             cluster and create it again."
        ),
    )
}
