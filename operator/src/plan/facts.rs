//! The observed state with derived sets of members, computed once for all rules and guards.
//!
//! A membership that is stale or belongs to another cluster counts as unknown here, so that no rule
//! can forget to check it.
//!
//! Must not know: what the rules decide.

use std::collections::BTreeSet;

use super::step::{Failed, Step};
use crate::desired::{Bootstrap, Desired};
use crate::ids::{ClusterUuid, MemberId, Slot, UnixMs};
use crate::observed::{
    InstanceView, LifeState, MemberView, MembershipView, NodeState, Observed, Origin, Pending,
    Role, Seen, Stamp, VolumeView,
};
use crate::record::Operation;

/// How long a new pod may be unschedulable before other changes stop waiting for it.
const SCHEDULING_MS: i64 = 30_000;

pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The inputs of one pass, and the values derived from them.
pub struct Facts<'a> {
    pub desired: &'a Desired,
    pub observed: &'a Observed,
    /// Steps that failed in earlier passes of the same spec.
    pub failed: &'a [Failed],
    /// The membership, if it can be trusted.
    pub membership: Option<&'a MembershipView>,
    pub membership_problem: String,
    pub voters: BTreeSet<MemberId>,
    pub learners: BTreeSet<MemberId>,
    /// Voters that serve, have caught up, are in contact with the leader and have no disk stall.
    pub healthy: BTreeSet<MemberId>,
}

impl<'a> Facts<'a> {
    pub fn new(desired: &'a Desired, observed: &'a Observed) -> Facts<'a> {
        let mut facts = Facts {
            desired,
            observed,
            failed: &[],
            membership: None,
            membership_problem: String::new(),
            voters: BTreeSet::new(),
            learners: BTreeSet::new(),
            healthy: BTreeSet::new(),
        };

        match trusted_membership(observed) {
            Ok(membership) => facts.membership = Some(membership),
            Err(problem) => facts.membership_problem = problem,
        }

        for (id, member) in facts
            .membership
            .iter()
            .flat_map(|membership| &membership.members)
        {
            match member.role {
                Role::Voter => facts.voters.insert(*id),
                Role::Learner => facts.learners.insert(*id),
            };

            // A voter is healthy only if both its own report and the leader's view of it are good.
            let responds = member.slot.is_some_and(|slot| facts.is_joined(slot, *id));
            let node = member
                .slot
                .and_then(|slot| observed.nodes.get(&slot)?.known());
            let serves =
                node.is_some_and(|node| node.not_serving.is_none() && !node.is_disk_stalled);
            let is_current = member.caught_up && member.in_contact && serves;
            if member.role == Role::Voter && responds && is_current {
                facts.healthy.insert(*id);
            }
        }
        facts
    }

    /// Returns a sentence that explains why there is no trusted membership.
    pub fn unread(&self) -> String {
        let why = &self.membership_problem;
        format!("The membership could not be read: {why}.")
    }

    /// Returns the config index that a membership change must expect. If the membership is unknown,
    /// returns 0, which no leader accepts.
    pub fn config_index(&self) -> u64 {
        let membership = self.membership;
        membership.map_or(0, |membership| membership.config_index)
    }

    pub fn cluster(&self) -> Option<ClusterUuid> {
        self.observed.record.cluster_uuid
    }

    /// Returns whether pods may be started: either the cluster's UUID is recorded, or volumes are
    /// being adopted whose cluster only a running member can identify.
    pub fn may_start_pods(&self) -> bool {
        let adopts = matches!(self.desired.bootstrap, Bootstrap::Adopt(_));
        self.cluster().is_some()
            || self.observed.record.adoption().is_some()
            || (adopts && self.unstamped().next().is_some())
    }

    /// Returns the ordinal of a member that serves no client until it is admitted.
    pub fn quarantined(&self) -> Option<Slot> {
        let mut members = self.membership?.members.iter();
        members.find_map(|(id, member)| {
            let slot = member.slot.filter(|slot| self.is_joined(*slot, *id))?;
            let node = self.observed.nodes.get(&slot)?.known()?;
            node.is_quarantined.then_some(slot)
        })
    }

    pub fn is_copy(&self, slot: Slot) -> bool {
        matches!(self.volume(slot), Ok(Some(volume)) if volume.origin == Origin::Copy)
    }

    /// Returns the volumes that may hold data but have no ownership annotations.
    pub fn unstamped(&self) -> impl Iterator<Item = (&'a Slot, &'a VolumeView)> + use<'a> {
        let volumes = self.observed.volumes.known().into_iter().flatten();
        volumes.filter(|(_, volume)| {
            volume.stamp.is_none() && !volume.never_provided && !volume.deleting
        })
    }

    pub fn operation(&self) -> Option<&'a Operation> {
        self.observed.record.operation.as_ref()
    }

    pub fn member(&self, id: MemberId) -> Option<&'a MemberView> {
        self.membership?.members.get(&id)
    }

    /// Returns the member whose peer address has this pod ordinal.
    pub fn member_in(&self, slot: Slot) -> Option<MemberId> {
        let mut members = self.membership?.members.iter();
        members
            .find(|(_, member)| member.slot == Some(slot))
            .map(|(id, _)| *id)
    }

    /// Returns the state that the node with this pod ordinal reported, if it responded.
    pub fn node(&self, slot: Slot) -> Option<&'a NodeState> {
        Some(&self.observed.nodes.get(&slot)?.known()?.state)
    }

    /// Returns whether the node with this pod ordinal reports being member `id` of this cluster.
    pub fn is_joined(&self, slot: Slot, id: MemberId) -> bool {
        match self.node(slot) {
            Some(NodeState::Joined {
                cluster_uuid,
                member,
            }) => Some(*cluster_uuid) == self.cluster() && *member == id,
            _ => false,
        }
    }

    /// Returns the member that runs on this volume and has confirmed its identity. Its report takes
    /// precedence over the volume's ownership annotations.
    pub fn tenant(&self, slot: Slot, volume: &VolumeView) -> Option<MemberId> {
        let id = self.member_in(slot)?;
        let life = self.life(slot)?;
        let runs_on_it = life.volume.as_ref() == Some(&volume.uid);
        (runs_on_it && self.is_joined(slot, id)).then_some(id)
    }

    /// Returns the UUID of this object's cluster when the status does not record one. Either the
    /// status was lost and the volumes still name this object as their owner, or an earlier object
    /// of this name was deleted with its members orphaned.
    pub fn own_lost_cluster(&self) -> Option<ClusterUuid> {
        let owner = &self.observed.object.uid;
        let volumes = self.observed.volumes.known()?.values();
        let used = volumes.filter(|volume| !volume.never_provided);
        let mut stamps = used.filter_map(|volume| volume.stamp.as_ref());
        let is_left = self.observed.slots.known().is_some_and(|slots| slots.left);
        let ours = stamps.find(|stamp| is_left || stamp.is_owned_by(owner));
        ours.map(|stamp| stamp.cluster_uuid)
    }

    /// Returns the name of the pod or process with this ordinal, whether or not it exists.
    pub fn pod(&self, slot: Slot) -> String {
        format!("{}-{slot}", self.observed.object.name)
    }

    /// Returns the name of a volume, for use as the subject of a sentence.
    pub fn claim(&self, slot: Slot, volume: &VolumeView) -> String {
        match &volume.name {
            Some(name) => format!("PVC {name}"),
            None => format!("The volume of {}", self.pod(slot)),
        }
    }

    /// Returns the step's earlier failure if its retry is not due yet.
    pub fn postponed(&self, step: &Step) -> Option<&'a Failed> {
        let mut failed = self.failed.iter();
        failed.find(|failed| failed.step == *step && self.observed.now < failed.again)
    }

    pub fn volume(&self, slot: Slot) -> Result<Option<&'a VolumeView>, &'a str> {
        match &self.observed.volumes {
            Seen::Known(volumes) => Ok(volumes.get(&slot)),
            Seen::Unknown(why) => Err(why),
        }
    }

    pub fn life(&self, slot: Slot) -> Option<&'a InstanceView> {
        self.observed.slots.known()?.lives.get(&slot)
    }

    /// Returns whether the pod or process with this ordinal may still use its volume.
    pub fn is_occupied(&self, slot: Slot) -> bool {
        self.life(slot)
            .is_some_and(|life| !matches!(life.state, LifeState::Dead(_)))
    }

    /// Returns whether the pod with this ordinal is worth waiting for before its volume is deleted.
    pub fn is_awaited(&self, slot: Slot) -> bool {
        self.is_occupied(slot) && self.life(slot).is_some_and(|life| !life.is_overdue)
    }

    /// Returns whether the pod with this ordinal does not fit on any node, or into a quota.
    pub fn is_unschedulable(&self, slot: Slot) -> bool {
        let Some(life) = self.life(slot) else {
            let slots = self.observed.slots.known();
            return slots.is_some_and(|slots| slots.refused.is_some());
        };

        let is_late = |began: UnixMs| self.observed.now >= began.plus(SCHEDULING_MS);
        let is_unscheduled = matches!(
            life.state,
            LifeState::Pending(Pending::Unschedulable | Pending::VolumeUnbound)
        );
        is_unscheduled && life.began.is_some_and(is_late)
    }

    /// Returns the highest pod ordinal of any member plus one, or `None` without a membership.
    pub fn bound(&self) -> Option<u32> {
        let members = self.membership?.members.values();
        Some(
            members
                .filter_map(|member| member.slot)
                .map(Slot::count)
                .max()
                .unwrap_or(0),
        )
    }

    /// Returns the number of voters whose pod ordinal is below `spec.replicas`.
    pub fn voters_in_range(&self) -> u32 {
        let is_in_range = |slot: &Slot| slot.0 < self.desired.replicas;
        let members = self
            .membership
            .iter()
            .flat_map(|membership| membership.members.values());
        let voters = members.filter(|member| member.role == Role::Voter);
        let count = voters
            .filter_map(|member| member.slot)
            .filter(is_in_range)
            .count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    pub fn stamp(
        &self,
        cluster: ClusterUuid,
        slot: Slot,
        member: MemberId,
        incarnation: u64,
    ) -> Stamp {
        let owner_uid = self.observed.object.uid.clone();
        Stamp {
            cluster_uuid: cluster,
            owner_uid,
            slot,
            member,
            incarnation,
        }
    }

    /// Returns the sequence number for the next volume of this pod ordinal.
    pub fn next_incarnation(&self, slot: Slot) -> u64 {
        let stamp = self
            .volume(slot)
            .ok()
            .flatten()
            .and_then(|volume| volume.stamp.as_ref());
        let stamped = stamp
            .filter(|stamp| stamp.slot == slot)
            .map_or(0, |stamp| stamp.incarnation);

        // The volume may be lost, so the last published status counts as well.
        let published = self.observed.record.last_members.get(&slot);
        stamped
            .max(published.map_or(0, |last| last.incarnation))
            .saturating_add(1)
    }

    pub fn fresh_operation_id(&self) -> String {
        format!("{:016x}", self.observed.entropy.operation_id)
    }
}

/// Returns the membership, unless it is unknown, foreign, or older than one already seen (H16).
fn trusted_membership(observed: &Observed) -> Result<&MembershipView, String> {
    let membership = match &observed.membership {
        Seen::Known(membership) => membership,
        Seen::Unknown(why) => return Err(why.clone()),
    };

    let record = &observed.record;
    if record
        .cluster_uuid
        .is_some_and(|uuid| uuid != membership.cluster_uuid)
    {
        return Err(format!(
            "the response is from cluster {}",
            membership.cluster_uuid
        ));
    }

    if membership.epoch < record.epoch {
        return Err(format!(
            "the response is from epoch {}, but epoch {} has started",
            membership.epoch, record.epoch
        ));
    }

    // Config indexes are comparable only within one epoch.
    let older = membership.config_index < record.config_index_seen;
    if membership.epoch == record.epoch && older {
        return Err(format!(
            "the response has config index {}, but {} was seen earlier",
            membership.config_index, record.config_index_seen
        ));
    }

    Ok(membership)
}
