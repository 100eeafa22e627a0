//! Derives the seven main conditions, each with a reason and a message.
//!
//! `Ready`, `Reconciling` and `Stalled` follow the kstatus conventions, so that generic tools can
//! wait for a cluster (`ready.rs`). The other four describe parts of the cluster. `True` is the
//! healthy status, except for Reconciling and Stalled. `lastTransitionTime` changes only when
//! `status` does. All conditions are present from the first write.

use super::ready::{ready, reconciling, stalled};
use super::{Inputs, detailed, evidence, quorum_state, restore, room};
use crate::certificates::Encryption;
use crate::condition::{Reason, Truth, Type};
use crate::crd::{ANNOTATION_ROTATE_CERTIFICATES, ConditionStatus, KvClusterStatus};
use crate::ids::{MemberId, Slot, UnixMs};
use crate::message::{CONDITION_LENGTH_MAX, shorten};
use crate::observed::{
    InstanceView, LifeState, NodeState, NotServing, Observed, Pending, Role, Seen,
};
use crate::plan::{Facts, Note, quorum};

/// How long a pod may be pending before it is reported, in milliseconds. Every pod starts pending.
const PATIENCE_MS: i64 = 30_000;

/// A condition without its type, transition time and observed generation.
pub(super) struct Finding {
    pub status: Truth,
    pub reason: Reason,
    pub message: String,
}

pub(super) fn finding(status: Truth, reason: Reason, message: impl Into<String>) -> Finding {
    Finding {
        status,
        reason,
        message: message.into(),
    }
}

pub(super) fn of_note(status: Truth, note: &Note) -> Finding {
    finding(status, note.reason, &note.message)
}

pub(super) fn render(
    facts: &Facts,
    inputs: &Inputs,
    previous: &KvClusterStatus,
) -> Vec<ConditionStatus> {
    let main = [
        (Type::Ready, ready(facts, inputs)),
        (Type::Reconciling, reconciling(facts, inputs)),
        (Type::Stalled, stalled(facts, inputs)),
        (Type::Available, available(facts, inputs)),
        (Type::QuorumHealthy, quorum_healthy(facts, inputs)),
        (Type::StorageReady, storage_ready(facts, inputs)),
        (Type::TlsReady, tls_ready(inputs)),
    ];
    let findings = main.into_iter().chain(detailed::findings(facts, inputs));
    finish(findings, inputs.observed, previous)
}

const TYPES: [Type; 7] = [
    Type::Ready,
    Type::Reconciling,
    Type::Stalled,
    Type::Available,
    Type::QuorumHealthy,
    Type::StorageReady,
    Type::TlsReady,
];

/// Returns the conditions of a resource whose spec was never valid.
pub(super) fn render_invalid(
    observed: &Observed,
    invalid: &str,
    previous: &KvClusterStatus,
) -> Vec<ConditionStatus> {
    let of = |type_: Type| {
        let (status, message) = match type_ {
            Type::Ready => (Truth::False, invalid),
            Type::Stalled | Type::Degraded => (Truth::True, invalid),
            Type::Reconciling => (
                Truth::False,
                "Reconciliation starts once the spec is valid.",
            ),
            _ => (Truth::Unknown, "The spec is not valid."),
        };
        (type_, finding(status, Reason::InvalidSpec, message))
    };
    let types = TYPES.into_iter().chain(detailed::TYPES);
    finish(types.map(of), observed, previous)
}

fn finish(
    findings: impl Iterator<Item = (Type, Finding)>,
    observed: &Observed,
    previous: &KvClusterStatus,
) -> Vec<ConditionStatus> {
    let mut conditions: Vec<ConditionStatus> = findings
        .map(|(type_, finding)| {
            let last = previous.condition(type_);
            let unchanged = last.filter(|last| last.status == finding.status);
            ConditionStatus {
                type_: type_.name().to_owned(),
                status: finding.status.name().to_owned(),
                reason: finding.reason.name().to_owned(),
                message: shorten(&finding.message, CONDITION_LENGTH_MAX),
                last_transition_time: unchanged
                    .map_or(observed.now, |last| last.last_transition_time),
                observed_generation: Some(observed.object.generation),
            }
        })
        .collect();
    conditions.sort_by(|left, right| left.type_.cmp(&right.type_));
    conditions
}

pub(super) fn noted<'a>(inputs: &Inputs<'a>, reasons: &[Reason]) -> Option<&'a Note> {
    let mut notes = inputs.plan.notes.iter();
    notes.find(|note| reasons.contains(&note.reason))
}

fn available(facts: &Facts, inputs: &Inputs) -> Finding {
    if let Some(note) = noted(inputs, &[Reason::Hibernated]) {
        return of_note(Truth::False, note);
    }
    if inputs.record.copies.is_some() {
        let message = "The volumes are copies, which must serve no client until they are adopted.";
        return finding(Truth::False, Reason::AdoptionRequired, message);
    }
    if facts.quarantined().is_some() {
        let message = "The restored data serves no clients until it is checked.";
        return finding(Truth::False, Reason::CheckingAccess, message);
    }
    if restore::is_standby(inputs) {
        let message = "A standby serves no clients until it is promoted.";
        return finding(Truth::False, Reason::Standby, message);
    }
    if let Some(message) = without_endpoints(inputs).filter(|_| facts.membership.is_some()) {
        return finding(Truth::False, Reason::SidecarFailed, message);
    }
    match quorum_state(facts, inputs) {
        Truth::True => finding(
            Truth::True,
            Reason::Serving,
            "A quorum of members is serving.",
        ),
        Truth::False => finding(
            Truth::False,
            Reason::NoQuorum,
            lost_quorum_message(facts, inputs),
        ),
        _ if !inputs.record.is_bootstrapped() => finding(
            Truth::False,
            Reason::NoQuorum,
            with_trouble("The cluster does not exist yet.", inputs),
        ),
        _ => finding(
            Truth::Unknown,
            Reason::Unreachable,
            with_trouble(&facts.unread(), inputs),
        ),
    }
}

pub(super) fn quorum_message(facts: &Facts) -> String {
    let alive = facts.healthy.len();
    let voters = facts.voters.len();
    let needed = quorum(voters);
    let counted = format!("{alive} of {voters} voters are healthy and {needed} are needed.");
    let missing = facts
        .voters
        .iter()
        .filter(|id| !facts.healthy.contains(*id));
    let missing: Vec<String> = missing.map(|id| place(facts, *id)).collect();
    let why = not_serving(facts).next();
    let why = why.map(|(slot, why)| format!(" {} reports: {}.", facts.pod(slot), why.reason));
    match missing.is_empty() {
        true => counted,
        false => format!(
            "{counted} Missing: {}.{}",
            missing.join(", "),
            why.unwrap_or_default()
        ),
    }
}

/// Returns the voters that report that they do not serve clients.
pub(super) fn not_serving<'a>(facts: &'a Facts) -> impl Iterator<Item = (Slot, &'a NotServing)> {
    facts.voters.iter().filter_map(|id| {
        let slot = facts.member(*id)?.slot?;
        let node = facts.observed.nodes.get(&slot)?.known()?;
        Some((slot, node.not_serving.as_ref()?))
    })
}

fn place(facts: &Facts, id: MemberId) -> String {
    let slot = facts.member(id).and_then(|member| member.slot);
    match slot.map(|slot| (slot, facts.life(slot))) {
        Some((_, Some(life))) => format!("{id} ({})", life.label),
        Some((slot, None)) => format!("{id} ({}, not running)", facts.pod(slot)),
        None => id.to_string(),
    }
}

/// Appends the first pod problem that the platform reports to `sentence`.
pub(super) fn with_trouble(sentence: &str, inputs: &Inputs) -> String {
    match life_in_trouble(inputs) {
        Some((_, trouble)) => format!("{sentence} {trouble}"),
        None => sentence.to_owned(),
    }
}

/// Explains a lost quorum with each voter's state, or else with the count of healthy voters.
pub(super) fn lost_quorum_message(facts: &Facts, inputs: &Inputs) -> String {
    evidence::lost_quorum(facts, inputs).unwrap_or_else(|| quorum_message(facts))
}

fn quorum_healthy(facts: &Facts, inputs: &Inputs) -> Finding {
    match quorum_state(facts, inputs) {
        Truth::True => finding(Truth::True, Reason::QuorumPresent, quorum_message(facts)),
        Truth::False => finding(
            Truth::False,
            Reason::QuorumLost,
            lost_quorum_message(facts, inputs),
        ),
        _ if restore::is_standby(inputs) => {
            finding(Truth::Unknown, Reason::Standby, "A standby has no voters.")
        }
        _ => {
            let message = with_trouble(&facts.unread(), inputs);
            finding(Truth::Unknown, Reason::Unreachable, message)
        }
    }
}

/// Returns the reason and the platform's message for the first pod with a problem.
pub(super) fn life_in_trouble(inputs: &Inputs) -> Option<(Reason, String)> {
    let slots = inputs.observed.slots.known()?;
    let now = inputs.observed.now;
    let troubled = slots.lives.values().find_map(|life| {
        let reason = match &life.state {
            LifeState::Pending(_) if is_young(life, now) => return None,
            LifeState::Pending(Pending::Unschedulable) => Reason::Unschedulable,
            LifeState::Pending(Pending::VolumeMissing) => Reason::VolumeMissing,
            LifeState::Pending(Pending::VolumeUnbound) => Reason::VolumePending,
            LifeState::Pending(Pending::Image) => Reason::ImagePullFailed,
            LifeState::Pending(Pending::Other) => Reason::Pending,
            LifeState::CrashLooping { .. } => Reason::CrashLooping,
            LifeState::Stopping => Reason::PodStuckTerminating,
            LifeState::Running if has_failing_sidecar(life) => Reason::SidecarFailed,
            LifeState::Starting | LifeState::Running | LifeState::Dead(_) => return None,
        };
        let trouble = life.trouble.as_ref()?;
        Some((reason, format!("{}: {trouble}", life.label)))
    });
    let refused = || Some((Reason::FailedCreate, slots.refused.clone()?));
    troubled.or_else(refused)
}

/// Returns whether a sidecar is failing, which is the only problem a running member's pod can have.
fn has_failing_sidecar(life: &InstanceView) -> bool {
    life.state == LifeState::Running && life.trouble.is_some() && !life.ready
}

/// Describes a failing sidecar if no pod is ready, because the Service then has no endpoints.
fn without_endpoints(inputs: &Inputs) -> Option<String> {
    let lives = &inputs.observed.slots.known()?.lives;
    let failing = lives.values().find(|life| has_failing_sidecar(life))?;
    let trouble = failing.trouble.as_ref()?;
    let message = format!(
        "No pod is ready, so clients cannot connect. {}: {trouble}",
        failing.label
    );
    lives.values().all(|life| !life.ready).then_some(message)
}

/// Returns whether a pending pod is still within its normal wait for a volume and a node. An image
/// pull failure is reported immediately.
fn is_young(life: &InstanceView, now: UnixMs) -> bool {
    let is_usual = life.state != LifeState::Pending(Pending::Image);
    is_usual
        && life
            .began
            .is_some_and(|began| now < began.plus(PATIENCE_MS))
}

/// Derives `TLSReady` from the certificates that members actually use, not from the spec (H47).
pub(super) fn tls_ready(inputs: &Inputs) -> Finding {
    let desired = inputs.desired;
    if !desired.tls_peer && !desired.tls_client {
        let message = "TLS is disabled in the spec.";
        return finding(Truth::True, Reason::Disabled, message);
    }
    let uses = match &inputs.observed.encryption {
        Encryption::NotOffered => {
            let message = "The spec enables TLS, but this platform does not support it. To run \
                without TLS, set spec.tls.peer.mode and spec.tls.client.mode to Disabled.";
            return finding(Truth::False, Reason::NotInForce, message);
        }
        Encryption::Offered(Seen::Unknown(why)) => {
            let message = format!("The certificates could not be read: {why}.");
            return finding(Truth::Unknown, Reason::Unreachable, message);
        }
        Encryption::Offered(Seen::Known(uses)) => uses,
    };
    let now_s = inputs.observed.now.0 / 1000;
    let verdicts = uses
        .iter()
        .filter_map(|(of, view)| view.verdict(*of, now_s));
    // Report failures before waits.
    let worst = verdicts.min_by_key(|(status, _, _)| *status != Truth::False);
    if let Some((status, reason, message)) = worst {
        return finding(status, reason, message);
    }
    if uses.values().all(|view| view.answered == 0) {
        let message = "No member has reported which certificates it uses.";
        return finding(Truth::Unknown, Reason::Unreachable, message);
    }
    let ports = match (desired.tls_peer, desired.tls_client) {
        (true, true) => "Peer, admin and client ports are encrypted",
        (true, false) => "Peer and admin ports are encrypted, client ports are not",
        (false, _) => "Client ports are encrypted, peer and admin ports are not",
    };
    // Report a mistyped rotation request, or the user would wait for it in vain.
    let mistyped = desired
        .warnings
        .iter()
        .find(|warning| warning.contains(ANNOTATION_ROTATE_CERTIFICATES));
    let more = mistyped.map_or_else(String::new, |warning| format!(" {warning}."));
    finding(Truth::True, Reason::Ready, format!("{ports}.{more}"))
}

/// The condition reasons that mean that a change to the volumes is blocked.
const REFUSED: [Reason; 6] = [
    Reason::StorageClassBlocked,
    Reason::StaleVolume,
    Reason::AdoptionRequired,
    Reason::ResizeFailed,
    Reason::NotExpandable,
    Reason::ShrinkRefused,
];

fn storage_ready(facts: &Facts, inputs: &Inputs) -> Finding {
    let volumes = match &inputs.observed.volumes {
        Seen::Known(volumes) => volumes,
        Seen::Unknown(why) => {
            let message = format!("The volumes could not be read: {why}.");
            return finding(Truth::Unknown, Reason::Unreachable, message);
        }
    };
    // Report terminating volumes first, because their data is lost when their pods stop (H62).
    let going = volumes
        .iter()
        .filter(|(slot, volume)| volume.deleting && homes(facts).any(|(home, _)| home == **slot));
    let going: Vec<String> = going.map(|(slot, _)| facts.pod(*slot)).collect();
    if !going.is_empty() {
        let message = format!(
            "The volumes of these pods are being deleted and will be lost when the pods stop: \
             {}. Do not restart them; they are replaced one at a time while there is a quorum.",
            going.join(", ")
        );
        return finding(Truth::False, Reason::VolumeDeleting, message);
    }
    if let Some(note) = noted(inputs, &REFUSED) {
        return of_note(Truth::False, note);
    }
    if let Some(note) = noted(inputs, &[Reason::ExpansionUnknown]) {
        return of_note(Truth::Unknown, note);
    }
    if let Some((reason, message)) = volume_awaited(facts, inputs) {
        return finding(Truth::False, reason, message);
    }
    if let Some(message) = room::shortage(facts, inputs) {
        return finding(Truth::False, Reason::NoSpace, message);
    }
    if let Some(message) = crate::plan::damage::report(facts, None) {
        return finding(Truth::False, Reason::DataDamaged, message);
    }
    if let Some(message) = room::stalled_disks(facts, inputs) {
        return finding(Truth::False, Reason::DiskStalled, message);
    }
    let in_use = || {
        volumes
            .iter()
            .filter(|(slot, _)| homes(facts).any(|(home, _)| home == **slot))
    };
    if let Some(class) = in_use().find_map(|(_, volume)| volume.other_class.as_ref()) {
        let message = format!("The members are moving to StorageClass {}.", class.wanted);
        return finding(Truth::False, Reason::ChangingStorageClass, message);
    }
    let size = &inputs.resource.spec.storage.size;
    let wanted = inputs.desired.storage_bytes;
    let grows = in_use().any(|(_, volume)| volume.capacity_bytes.is_some_and(|has| has < wanted));
    if grows {
        let message = format!("The volumes are growing to {size}.");
        return finding(Truth::False, Reason::Resizing, message);
    }
    finding(Truth::True, Reason::Ready, "Every member has its volume.")
}

/// Returns the members with their pod ordinals. Without a quorum, uses the last published ones.
fn homes<'a>(facts: &'a Facts) -> impl Iterator<Item = (Slot, MemberId)> + 'a {
    let members = facts.membership.iter().flat_map(|it| &it.members);
    let current = members.filter_map(|(id, member)| Some((member.slot?, *id)));
    let last = facts.observed.record.last_voters();
    current.chain(last.filter(|_| facts.membership.is_none()))
}

/// Describes the first member whose volume is missing, empty, foreign or not yet provisioned.
fn volume_awaited(facts: &Facts, inputs: &Inputs) -> Option<(Reason, String)> {
    let homes = homes(facts).map(|(slot, id)| (slot, Some(id)));
    let newcomer = inputs.record.operation.as_ref();
    let newcomer = newcomer.and_then(|operation| operation.newcomer());
    let newcomer = newcomer.map(|newcomer| (newcomer.slot, None));
    let first = (!inputs.record.is_bootstrapped()).then_some((Slot(0), None));
    let mut homes = homes.chain(newcomer).chain(first);
    homes.find_map(|(slot, id): (Slot, Option<MemberId>)| {
        let pod = facts.pod(slot);
        let Some(volume) = facts.volume(slot).ok()? else {
            return Some((Reason::VolumeMissing, format!("{pod} has no volume.")));
        };
        if volume.never_provided {
            let message = format!(
                "{} is not bound to a volume yet.",
                facts.claim(slot, volume)
            );
            return Some((Reason::VolumePending, message));
        }
        let id = id?;
        if facts.node(slot) == Some(&NodeState::Unjoined)
            && facts.member(id).is_none_or(|it| it.role == Role::Voter)
        {
            let message = format!("The volume of {pod} is empty.");
            return Some((Reason::VolumeMissing, message));
        }
        // Report only a wrong owner, because missing ownership annotations are restored.
        let message = format!("{pod} has the volume of another member.");
        (volume.stamp.as_ref()?.member != id).then_some((Reason::StaleVolume, message))
    })
}
