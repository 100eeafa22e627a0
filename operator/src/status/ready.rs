//! Derives the `Ready`, `Reconciling` and `Stalled` conditions.
//!
//! If several problems keep a cluster from being ready, the most severe is reported. The order is:
//! problems that need user action, a missing quorum, failing pods, and operations in progress.
//!
//! Must not know: the other conditions.

use super::conditions::{
    Finding, finding, life_in_trouble, lost_quorum_message, noted, of_note, quorum_message,
    with_trouble,
};
use super::{Inputs, evidence, pending, placement, quorum_state, restore, room, steps};
use crate::condition::{Reason, Truth};
use crate::ids::MemberId;
use crate::message::shorten;
use crate::observed::{AuthView, Seen};
use crate::plan::{Facts, Note, Step, is_move};
use crate::record::OperationKind;

type Explanation = (Reason, String);

/// Derives `Ready`, which is `True` when all desired members are ready and no work remains.
pub(super) fn ready(facts: &Facts, inputs: &Inputs) -> Finding {
    // A hibernated cluster or a standby counts as ready, so that `kubectl wait` does not block.
    let standby = noted(inputs, &[Reason::Standby]).filter(|_| refusal(facts, inputs).is_none());
    if let Some(note) = noted(inputs, &[Reason::Hibernated]).or(standby) {
        return match (inputs.invalid, &inputs.plan.step) {
            (Some(invalid), _) => finding(Truth::False, Reason::InvalidSpec, invalid),
            (None, Some(step)) => finding(
                Truth::False,
                Reason::Reconciling,
                steps::words(facts, step) + ".",
            ),
            (None, None) => of_note(Truth::True, note),
        };
    }
    if let Some((reason, message)) = unchecked(facts, inputs) {
        return finding(Truth::False, reason, message);
    }
    let operation = inputs.record.operation.as_ref().map(|it| &it.kind);
    if matches!(operation, Some(OperationKind::Hibernate(_))) && inputs.desired.hibernate {
        let message = "The pods are being stopped.";
        return finding(Truth::False, Reason::Hibernating, message);
    }
    let exists = inputs.record.is_bootstrapped();
    if exists && refusal(facts, inputs).is_none() && quorum_state(facts, inputs) == Truth::Unknown {
        if matches!(operation, Some(OperationKind::Hibernate(_))) {
            let message = format!("The cluster is waking. {}", facts.unread());
            let waking = (Reason::Hibernating, message);
            let (reason, message) = life_in_trouble(inputs).unwrap_or(waking);
            return finding(Truth::False, reason, message);
        }
        return finding(Truth::Unknown, Reason::Unreachable, facts.unread());
    }
    match shortfall(facts, inputs) {
        Some((reason, message)) => finding(Truth::False, reason, message),
        None => {
            let mut message = tolerance(facts.voters.len());
            if let Some((_, weak_point)) = placement::weak_point(facts) {
                message = format!("{message} {weak_point}");
            }
            message += &advice(&inputs.desired.warnings);
            finding(Truth::True, Reason::AllReady, message)
        }
    }
}

/// Explains why data of an earlier time serves no client yet.
fn unchecked(facts: &Facts, inputs: &Inputs) -> Option<Explanation> {
    let reason = match (&inputs.record.copies, inputs.record.adoption()) {
        (Some(_), Some(_)) => Reason::Recovering,
        (Some(_), None) => Reason::AdoptionRequired,
        (None, _) => facts.quarantined().map(|_| Reason::CheckingAccess)?,
    };
    let doing = || Some((reason, under_way(facts, inputs)?.1));
    let waiting = || (reason, "The restored data is not checked yet.".to_owned());
    Some(
        refusal(facts, inputs)
            .or_else(doing)
            .unwrap_or_else(waiting),
    )
}

/// Returns the most severe problem that keeps the cluster from being ready.
fn shortfall(facts: &Facts, inputs: &Inputs) -> Option<Explanation> {
    if let Some(said) = refusal(facts, inputs) {
        return Some(said);
    }
    let exists = inputs.record.is_bootstrapped();
    if exists && quorum_state(facts, inputs) == Truth::False {
        return Some((Reason::QuorumLost, lost_quorum_message(facts, inputs)));
    }
    if let Some(said) = life_in_trouble(inputs) {
        return Some(said);
    }
    let bootstrap = inputs.record.bootstrap.as_ref();
    if !exists && bootstrap.is_some_and(|it| it.from_backup) {
        return Some(restoring(facts, inputs));
    }
    if let Some(note) = noted(inputs, &[Reason::Switching]) {
        return Some((note.reason, note.message.clone()));
    }
    if !exists {
        let adopts = bootstrap.is_none() && facts.may_start_pods();
        let words = match noted(inputs, &[Reason::Bootstrapping]).filter(|_| adopts) {
            Some(note) => &note.message,
            None if adopts => "Adopting the existing members.",
            None => "The first member is starting.",
        };
        return Some((Reason::Bootstrapping, with_trouble(words, inputs)));
    }
    if let Some(note) = noted(inputs, &[Reason::WouldLoseQuorum]) {
        return Some((note.reason, note.message.clone()));
    }
    missing(facts, inputs)
        .or_else(|| unfinished(inputs))
        .or_else(|| pending::work(facts, inputs))
}

fn restoring(facts: &Facts, inputs: &Inputs) -> Explanation {
    let message = match (&inputs.plan.step, inputs.plan.notes.first()) {
        (Some(step), _) => steps::words(facts, step) + ".",
        (None, Some(note)) => note.message.clone(),
        (None, None) => "The backup is being restored.".to_owned(),
    };
    (Reason::Restoring, message)
}

/// Describes a replacement in progress, a wrong number of voters, or a voter that is not ready.
fn missing(facts: &Facts, inputs: &Inputs) -> Option<Explanation> {
    let voters = facts.voters.len();
    let wanted = inputs.desired.replicas;
    let counted = format!("The cluster has {voters} voters, and the spec requests {wanted}.");
    if let Some(operation) = &inputs.record.operation
        && let OperationKind::Replace(replace) = &operation.kind
    {
        let pod = facts.pod(replace.newcomer.slot);
        let message = format!("{pod} is being replaced, because {}.", replace.evidence);
        return Some((doing(&operation.kind), message));
    }
    match u32::try_from(voters).unwrap_or(u32::MAX).cmp(&wanted) {
        std::cmp::Ordering::Less => return Some((Reason::ScalingUp, counted)),
        std::cmp::Ordering::Greater => return Some((Reason::ScalingDown, counted)),
        std::cmp::Ordering::Equal => {}
    }
    let unready = unready_voter(facts, inputs)?;
    // A member that an update has just restarted is expected to be unready.
    let operation = inputs.record.operation.as_ref().map(|it| &it.kind);
    let restarts = matches!(
        operation,
        Some(OperationKind::Update(_) | OperationKind::Hibernate(_))
    );
    match noted(inputs, &[Reason::Updating, Reason::Hibernating]).filter(|_| restarts) {
        Some(note) => Some((note.reason, note.message.clone())),
        None => Some((Reason::MemberNotReady, unready)),
    }
}

/// Describes the voters that are unhealthy, or the first one that is not ready.
pub(super) fn unready_voter(facts: &Facts, inputs: &Inputs) -> Option<String> {
    let is_ready = |id: &MemberId| {
        let slot = facts.member(*id).and_then(|member| member.slot);
        let node = slot.and_then(|slot| inputs.observed.nodes.get(&slot));
        node.and_then(Seen::known).is_some_and(|node| node.ready)
    };
    if facts.healthy.len() < facts.voters.len() {
        return Some(quorum_message(facts));
    }
    let unready = facts.voters.iter().find(|id| !is_ready(id))?;
    let life = facts
        .member(*unready)
        .and_then(|member| facts.life(member.slot?));
    Some(match life.map(|life| (&life.label, &life.trouble)) {
        Some((pod, Some(trouble))) => format!("{pod} is not ready: {trouble}"),
        Some((pod, None)) => format!("{pod} is not ready."),
        None => format!("Member {unready} is not ready."),
    })
}

/// Describes the work that remains although every member is ready.
fn unfinished(inputs: &Inputs) -> Option<Explanation> {
    if let Some(operation) = &inputs.record.operation {
        let words = inputs.plan.notes.first().map(|note| note.message.clone());
        let words = words.unwrap_or_else(|| format!("{} is in progress.", operation.kind.name()));
        return Some((doing(&operation.kind), words));
    }
    if let Some(message) = outdated_member(inputs) {
        return Some((Reason::Updating, message));
    }
    if let AuthView::Differences(Seen::Known(changes)) = &inputs.observed.auth
        && let Some(change) = changes.first()
    {
        let message = format!("Users and roles do not match spec.auth yet; next change: {change}.");
        return Some((Reason::AuthPending, message));
    }
    let note = noted(
        inputs,
        &[
            Reason::Resizing,
            Reason::SettingsPending,
            Reason::AuthPending,
        ],
    )?;
    Some((note.reason, note.message.clone()))
}

/// Describes the first member that runs an older template or another version.
pub(super) fn outdated_member(inputs: &Inputs) -> Option<String> {
    let slots = inputs.observed.slots.known();
    let mut lives = slots.into_iter().flat_map(|slots| slots.lives.values());
    if let Some(life) = lives.find(|life| life.outdated) {
        return Some(format!("{} runs with an older template.", life.label));
    }
    let target = &inputs.desired.version;
    let nodes = inputs.observed.nodes.iter();
    let mut versions = nodes.filter_map(|(slot, node)| Some((slot, &node.known()?.version)));
    let (slot, version) = versions.find(|(_, version)| *version != target)?;
    Some(format!(
        "Ordinal {slot} runs {version}, and the spec requests {target}."
    ))
}

fn doing(kind: &OperationKind) -> Reason {
    match kind {
        OperationKind::ScaleUp(_) => Reason::ScalingUp,
        OperationKind::ScaleDown(_) => Reason::ScalingDown,
        OperationKind::Replace(replace) if is_move(replace) => Reason::ChangingStorageClass,
        OperationKind::Replace(_) => Reason::Repairing,
        OperationKind::Hibernate(_) => Reason::Hibernating,
        OperationKind::Update(_) => Reason::Updating,
        OperationKind::ExpandVolumes(_) => Reason::Resizing,
    }
}

/// Returns a problem that persists until the user acts.
fn refusal(facts: &Facts, inputs: &Inputs) -> Option<Explanation> {
    if let Some(invalid) = inputs.invalid {
        let message = format!("{invalid}\nThe last valid spec stays in effect.");
        return Some((Reason::InvalidSpec, message));
    }
    let failed = failing(inputs);
    // A failed step may be the one that requests the missing certificate, so report both.
    if let Some(missing) = noted(inputs, &[Reason::CertificatesMissing]) {
        let postponed = noted(inputs, &[Reason::StepFailed]);
        let postponed = postponed.map(|note| (note.reason, note.message.clone()));
        if let Some((reason, message)) = failed.clone().or(postponed) {
            return Some((reason, format!("{message} {}", missing.message)));
        }
    }
    if failed.is_some() {
        return failed;
    }
    let stands = |note: &&Note| note.reason.needs_somebody();
    if let Some(note) = inputs.plan.notes.iter().find(stands) {
        return Some((note.reason, note.message.clone()));
    }
    if quorum_state(facts, inputs) == Truth::True
        && let Some(message) = room::shortage(facts, inputs)
    {
        return Some((Reason::NoSpace, message));
    }
    Some((Reason::ForeignChange, foreign_member(facts)?))
}

/// Describes the first member that was added outside the operator.
pub(super) fn foreign_member(facts: &Facts) -> Option<String> {
    let members = &facts.membership?.members;
    let (id, _) = members.iter().find(|(_, member)| member.slot.is_none())?;
    Some(format!(
        "Member {id} was added outside the operator: its address matches no pod of this cluster. \
         Remove it with `quorate member remove {id}`."
    ))
}

/// Reports an update that has not been allowed to stop its next pod before the deadline.
fn overdue_stop(inputs: &Inputs) -> Option<Explanation> {
    let OperationKind::Update(update) = &inputs.record.operation.as_ref()?.kind else {
        return None;
    };
    let is_stop = matches!(inputs.plan.step, Some(Step::StopSlot { .. }));
    let at = update.at.as_ref().filter(|_| is_stop)?;
    let why = inputs.delay?.trim_end_matches('.');
    let pod = format!("{}-{}", inputs.observed.object.name, at.slot);
    let message = format!("{pod} cannot be stopped for the update: {why}.");
    (inputs.observed.now >= at.deadline).then_some((Reason::UpdateStalled, message))
}

/// Reports the step of this pass if it has failed repeatedly, or has waited too long.
fn failing(inputs: &Inputs) -> Option<Explanation> {
    if let Some(said) = overdue_stop(inputs) {
        return Some(said);
    }
    let why = inputs.failure?;
    let step = inputs.plan.step.as_ref()?;
    let mut before = inputs.failed.iter();
    let repeated = before.any(|failed| failed.step == *step);
    let why = why.trim_end_matches('.');
    let message = format!("{why}. It is retried automatically.");
    repeated.then_some((Reason::StepFailed, message))
}

/// Derives `Reconciling`, which is `True` during a step or a wait that needs no user action.
pub(super) fn reconciling(facts: &Facts, inputs: &Inputs) -> Finding {
    if let Some((reason, message)) = under_way(facts, inputs) {
        return finding(Truth::True, reason, message);
    }
    if let Some(note) = inputs.plan.notes.iter().find(|it| it.reason.is_requested()) {
        return of_note(Truth::False, note);
    }
    finding(Truth::False, Reason::Idle, "No operation is in progress.")
}

fn under_way(facts: &Facts, inputs: &Inputs) -> Option<Explanation> {
    let is_stuck = inputs.plan.step.is_none() && evidence::needs_user(facts, inputs);
    if failing(inputs).is_some() || is_stuck {
        return None;
    }
    let comes = |note: &&Note| !note.reason.needs_somebody() && !note.reason.is_requested();
    let awaited = inputs.plan.notes.iter().find(comes);
    let message = match (inputs.failure, &inputs.plan.step, awaited) {
        (Some(failure), Some(step), _) => {
            let failure = failure.trim_end_matches('.');
            let what = steps::words(facts, step);
            format!("{what} failed: {failure}. It is retried automatically.")
        }
        (_, Some(step), _) => match inputs.delay.map(|why| why.trim_end_matches('.')) {
            Some(why) => format!("{} has to wait: {why}.", steps::words(facts, step)),
            None => steps::words(facts, step) + ".",
        },
        (_, None, Some(note)) => with_trouble(&note.message, inputs),
        (_, None, None) if inputs.desired.paused || refusal(facts, inputs).is_some() => {
            return None;
        }
        (_, None, None) if inputs.desired.hibernate || restore::is_standby(inputs) => return None,
        (_, None, None) => pending::work(facts, inputs)?.1,
    };
    let record = inputs.record;
    let reason = match record.operation.as_ref().map(|operation| &operation.kind) {
        _ if record.copies.is_some() => Reason::Recovering,
        _ if !record.is_bootstrapped() => restore::activity(inputs),
        _ if record.recovery.is_some() => Reason::Recovering,
        Some(kind) => doing(kind),
        None if facts.membership.is_some() && facts.voters_in_range() < inputs.desired.replicas => {
            Reason::ScalingUp
        }
        None => awaited.map_or(Reason::Reconciling, |note| note.reason),
    };
    Some((reason, message))
}

/// Derives `Stalled`, which is `True` when progress needs user action. The reason names the cause.
pub(super) fn stalled(facts: &Facts, inputs: &Inputs) -> Finding {
    if under_way(facts, inputs).is_none()
        && let Some((reason, message)) = refusal(facts, inputs)
    {
        return finding(Truth::True, reason, message);
    }
    if under_way(facts, inputs).is_none() && evidence::needs_user(facts, inputs) {
        let message = lost_quorum_message(facts, inputs);
        return finding(Truth::True, Reason::QuorumLost, message);
    }
    let message = match quorum_state(facts, inputs) {
        Truth::False => "The quorum may return automatically. See the condition QuorumHealthy.",
        _ => "Nothing is blocking reconciliation.",
    };
    finding(Truth::False, Reason::NotStalled, message)
}

/// Describes the fault tolerance of this many ready voters.
fn tolerance(voters: usize) -> String {
    match voters {
        1 => "The only member is ready; it tolerates no failure.".to_owned(),
        2 => "Both members are ready; they tolerate no failure. Use 1 or 3 members.".to_owned(),
        even if even.is_multiple_of(2) => {
            let less = even - 1;
            format!("All {even} members are ready; they tolerate no more failures than {less}.")
        }
        odd => format!("All {odd} members are ready."),
    }
}

/// The maximum number of warnings in a message. Settings alone can raise dozens.
const WARNINGS_SHOWN_MAX: usize = 6;
/// The maximum displayed length of a warning, in characters. A warning may quote user input.
const WARNING_SHOWN_MAX: usize = 200;

/// Formats the validation warnings in the order they were found. Otherwise, only
/// `quorate operator check` would show them. They are not events, because they last as long as the
/// spec.
fn advice(warnings: &[String]) -> String {
    if warnings.is_empty() {
        return String::new();
    }
    let first = warnings.iter().take(WARNINGS_SHOWN_MAX);
    let shown = first.map(|warning| shorten(warning.trim_end_matches('.'), WARNING_SHOWN_MAX));
    let mut text = format!(" Warnings: {}", shown.collect::<Vec<_>>().join("; "));
    let more = warnings.len().saturating_sub(WARNINGS_SHOWN_MAX);
    if more > 0 {
        text.push_str(&format!("; and {more} more: see `quorate operator check`"));
    }
    text + "."
}
