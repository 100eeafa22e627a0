//! Starts a cluster from copies of its volumes, once the user has asked for it.
//!
//! Copies are made at different times, so they cannot continue as one Raft group. The adoption is a
//! quorum recovery from the most recent of them:
//!
//! 1. Every pod stops, and the new epoch is recorded.
//! 2. The pods start in that epoch. Each is fenced, and reports where its log ends.
//! 3. The survivor is recorded, and then starts the epoch alone, in quarantine.
//! 4. The volumes are marked as originals, and the cluster's identity is recorded.
//!
//! The rule `admission` then has the revision raised, and the scale-up rules replace the other
//! members. No client is served before that, so a changed request can safely start over.

use std::collections::BTreeSet;

use super::{
    Decision, Facts, Latch, Reason, Step, Verdict, adopt, certificates, copies, note, objects,
    restart,
};
use crate::desired::Bootstrap;
use crate::ids::{ClusterUuid, MemberId, Slot};
use crate::observed::{
    InstanceView, MembershipView, NodeState, NodeView, Origin, Refusing, Seen, Stamp,
};
use crate::record::{Adoption, Copies};

/// Returns the next step of the adoption, in the order that the module's comment lists.
pub(super) fn decide(facts: &Facts, copies: &Copies, verdicts: &mut Vec<Verdict>) -> Decision {
    let Seen::Known(slots) = &facts.observed.slots else {
        return waiting("The pods could not be read.");
    };

    let request = facts.desired.asks_to_adopt(&copies.id);
    let from = request.and_then(|(_, from)| from);
    if let Some(slot) = from.filter(|slot| copies::volumes(facts).iter().all(|(at, _)| at != slot))
    {
        let why = format!("The request names ordinal {slot}, but none of the copies has it.");
        return refuse(format!(
            "{why} To correct it, {}",
            request_with_ordinal(facts, copies)
        ));
    }

    // A request with another token discards the recorded adoption, and starts over.
    let is_current =
        |adoption: &&Adoption| request.is_none_or(|(token, _)| token == adoption.token);
    let adoption = copies.adoption.as_ref().filter(is_current);

    // No process of an earlier epoch may run once the settings let members start. A changed spec
    // restarts the pods too, because it may be what the adoption needs.
    let is_old = |(slot, life): (&Slot, &InstanceView)| {
        let is_of_old_epoch = adoption.is_none_or(|it| life.epoch != Some(it.new_epoch));
        facts.is_occupied(*slot) && (is_of_old_epoch || life.outdated)
    };
    if slots.lives.iter().any(is_old) || adoption.is_none() && slots.count > Some(0) {
        let step = copies::stop_all(facts);
        return step.map_or_else(|| waiting("The pods are stopping."), Decision::Act);
    }

    let Some(adoption) = adoption else {
        return request.map_or(Decision::Pass, |request| begin(facts, copies, request));
    };

    // A membership in the new epoch shows that the survivor has started it.
    if let Some(membership) = facts.membership.filter(|it| it.epoch == adoption.new_epoch) {
        return finish(facts, membership);
    }

    // This rule halts the plan, so it must itself run the rules that get the pods started.
    for rule in [
        certificates::decide,
        objects::decide,
        start_pods,
        restart_pods,
    ] {
        match rule(facts, verdicts) {
            Decision::Act(step) => return Decision::Act(step),
            Decision::Wait(why) => return Decision::Halt(why),
            _ => {}
        }
    }

    match adoption.survivor {
        Some(slot) => recover(facts, copies, adoption, slot),
        None => choose(facts, copies, adoption),
    }
}

fn waiting(what: &str) -> Decision {
    let message = format!("The copies are being adopted. {what}");
    Decision::Halt(note(Reason::Recovering, message))
}

fn write_adoption(copies: &Copies, adoption: Adoption) -> Decision {
    Decision::Act(Step::WriteCopies(Some(Copies {
        adoption: Some(adoption),
        ..copies.clone()
    })))
}

/// Records the new epoch. It must exceed that of the copies, which only a running member could
/// tell. The Unix time does, and also exceeds any that the originals have reached since.
fn begin(facts: &Facts, copies: &Copies, (token, from): (&str, Option<Slot>)) -> Decision {
    let now_s = u64::try_from(facts.observed.now.0 / 1000).unwrap_or(0);
    let adoption = Adoption {
        token: token.to_owned(),
        new_epoch: now_s.max(facts.observed.record.epoch_due() + 1),
        survivor: from,
    };
    write_adoption(copies, adoption)
}

fn start_pods(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    let last = copies::volumes(facts).last().map(|(slot, _)| *slot);
    let step = last.and_then(|slot| objects::raise_to(facts, slot));
    step.map_or(Decision::Pass, Decision::Act)
}

/// Restarts a process that has exited. One that keeps exiting must not block the others.
fn restart_pods(facts: &Facts, verdicts: &mut Vec<Verdict>) -> Decision {
    match restart::decide(facts, verdicts) {
        Decision::Act(step) => Decision::Act(step),
        _ => Decision::Pass,
    }
}

/// Returns the cluster and the member whose data a fenced node has, and the node's report.
fn fenced<'a>(facts: &Facts<'a>, slot: Slot) -> Option<(ClusterUuid, MemberId, &'a NodeView)> {
    let node = facts.observed.nodes.get(&slot)?.known()?;
    let NodeState::Refusing {
        why: Refusing::Fenced,
        cluster_uuid: Some(cluster),
        member: Some(member),
        ..
    } = node.state
    else {
        return None;
    };

    // Without a recorded or requested UUID, any cluster is acceptable.
    let named = match facts.desired.bootstrap {
        Bootstrap::Adopt(named) => named,
        Bootstrap::New | Bootstrap::Restore(_) => None,
    };
    let wanted = facts.cluster().or(named);
    (wanted.is_none_or(|uuid| uuid == cluster)).then_some((cluster, member, node))
}

/// Like [`fenced`], if the node can start the new epoch. An older version reports no log, and
/// would serve without raising the revision.
fn candidate<'a>(facts: &Facts<'a>, slot: Slot) -> Option<(ClusterUuid, MemberId, &'a NodeView)> {
    fenced(facts, slot).filter(|(_, _, node)| node.log.index > 0)
}

/// Chooses the volume with the most recent log, once all of them have reported theirs.
fn choose(facts: &Facts, copies: &Copies, adoption: &Adoption) -> Decision {
    let slots = Vec::from_iter(copies::volumes(facts).into_iter().map(|(slot, _)| slot));

    // A fenced node reports no log while it still reads it, so it may be the most recent.
    let is_awaited = |slot: &&Slot| match facts.node(**slot) {
        Some(NodeState::Unjoined | NodeState::Removed { .. }) => false,
        _ => candidate(facts, **slot).is_none(),
    };
    if let Some(slot) = slots.iter().find(is_awaited) {
        return awaiting(facts, copies, *slot);
    }

    let found = slots.iter().filter_map(|slot| {
        let (cluster, _, node) = candidate(facts, *slot)?;
        Some((*slot, cluster, node))
    });
    let clusters = BTreeSet::from_iter(found.clone().map(|(_, cluster, _)| cluster));
    if clusters.len() > 1 {
        let why = "The copies belong to different clusters. To choose one";
        return refuse(format!("{why}, {}", request_with_ordinal(facts, copies)));
    }

    // The lowest pod ordinal wins a tie.
    let best = found.max_by_key(|(slot, _, node)| (node.epoch, node.log, std::cmp::Reverse(*slot)));
    let Some((slot, ..)) = best else {
        let why = "None of the copies holds a member. Restore the cluster from other copies or from \
                   its archive.";
        return refuse(why.to_owned());
    };

    let adoption = Adoption {
        survivor: Some(slot),
        ..adoption.clone()
    };
    write_adoption(copies, adoption)
}

fn awaiting(facts: &Facts, copies: &Copies, slot: Slot) -> Decision {
    waiting(&format!(
        "Waiting for {} to report an intact log of a voter, which needs spec.version 0.3.0 or \
         later. To start from a member of your choice instead, {}",
        facts.pod(slot),
        request_with_ordinal(facts, copies)
    ))
}

fn refuse(message: String) -> Decision {
    Decision::Halt(note(Reason::RecoveryRefused, message))
}

fn request_with_ordinal(facts: &Facts, copies: &Copies) -> String {
    copies::request(facts, &format!("{},from=ORDINAL", copies.id))
}

/// Tells the survivor to start the new epoch, or waits for it.
fn recover(facts: &Facts, copies: &Copies, adoption: &Adoption, slot: Slot) -> Decision {
    if let Some((cluster_uuid, ..)) = candidate(facts, slot) {
        return Decision::Act(Step::Recover {
            slot,
            cluster_uuid,
            epoch: adoption.new_epoch,
            is_copy: true,
        });
    }

    match facts.node(slot) {
        Some(NodeState::Joined { .. }) => {
            waiting(&format!("{} starts the cluster.", facts.pod(slot)))
        }
        _ => awaiting(facts, copies, slot),
    }
}

/// Marks the copies as originals, and then records the cluster that the survivor has started.
fn finish(facts: &Facts, membership: &MembershipView) -> Decision {
    let mut members = membership.members.iter();
    let Some((slot, member)) = members.find_map(|(id, member)| Some((member.slot?, *id))) else {
        return refuse("The copies are from a KvCluster with another name or namespace.".into());
    };
    let cluster_uuid = membership.cluster_uuid;

    // The latch clears the finding, so a volume that was still a copy then could be detected again.
    let volumes = facts.observed.volumes.known().into_iter().flatten();
    let mut unmarked = volumes.filter(|(_, volume)| volume.origin == Origin::Copy);
    let step = unmarked.find_map(|(volume_slot, volume)| {
        let old_stamp = volume.stamp.as_ref();
        let old_stamp = old_stamp.filter(|stamp| stamp.cluster_uuid == cluster_uuid);
        let reported = fenced(facts, *volume_slot).filter(|(cluster, ..)| *cluster == cluster_uuid);

        // A node's own report takes precedence over the annotations that were copied.
        let owner = (*volume_slot == slot).then_some(member);
        let owner = owner.or(reported.map(|(_, member, _)| member));
        let owner = owner.or(old_stamp.map(|stamp| stamp.member))?;

        let incarnation = old_stamp.map_or(1, |stamp: &Stamp| stamp.incarnation);
        Some(Step::EnsureVolume {
            stamp: facts.stamp(cluster_uuid, *volume_slot, owner, incarnation),
            adopt: Some(volume.uid.clone()),
        })
    });

    Decision::Act(step.unwrap_or_else(|| {
        Step::Latch(Latch::CopiesAdopted {
            cluster_uuid,
            bootstrap: adopt::bootstrap(facts, slot, member),
            cluster_id: membership.cluster_id,
            epoch: membership.epoch,
            at: facts.observed.now,
        })
    }))
}
