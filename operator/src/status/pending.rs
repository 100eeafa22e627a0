//! Finds the parts of the current generation that are not in effect yet (H74).
//!
//! `Ready` waits for them. Once a generation has been ready, routine work such as a certificate
//! renewal does not make it unready again.

use super::conditions::{noted, tls_ready};
use super::{Inputs, backup, steps};
use crate::certificates::Encryption;
use crate::condition::{Reason, Truth, Type};
use crate::observed::{Seen, SwitchView};
use crate::plan::Facts;

/// Returns the reason and message for the first part of the spec that is not in effect yet.
pub(super) fn work(facts: &Facts, inputs: &Inputs) -> Option<(Reason, String)> {
    if let Some(note) = noted(inputs, &[Reason::ChangingStorageClass, Reason::Hibernating]) {
        return Some((note.reason, note.message.clone()));
    }
    let is_copy = SwitchView::is_copy(inputs.observed.switch.as_ref());
    if let Some(message) = backup::awaited(inputs).filter(|_| !is_copy) {
        return Some((Reason::BackupPending, message));
    }
    if was_ready(inputs) {
        return None;
    }
    if let Some(step) = &inputs.plan.step {
        return Some((Reason::Reconciling, steps::words(facts, step) + "."));
    }
    if let Some(message) = backup::unscheduled(inputs).filter(|_| !inputs.desired.paused) {
        return Some((Reason::BackupPending, message));
    }
    let message = objects(facts, inputs).or_else(|| volumes(facts, inputs));
    let message = message.or_else(|| certificates(inputs))?;
    match inputs.desired.paused {
        true => Some((
            Reason::Paused,
            format!("{message} Set spec.paused to false to continue."),
        )),
        false => Some((Reason::Reconciling, message)),
    }
}

fn was_ready(inputs: &Inputs) -> bool {
    let generation = Some(inputs.observed.object.generation);
    let mut conditions = inputs.resource.status.iter().flat_map(|it| &it.conditions);
    conditions.any(|condition| {
        condition.is(Type::Ready, Truth::True) && condition.observed_generation == generation
    })
}

fn objects(facts: &Facts, inputs: &Inputs) -> Option<String> {
    match &inputs.observed.objects_due {
        Seen::Unknown(why) => {
            return Some(format!("The cluster's objects could not be read: {why}."));
        }
        Seen::Known(due) if !due.is_empty() => {
            return Some(format!(
                "These objects differ from the spec: {}.",
                due.join(", ")
            ));
        }
        Seen::Known(_) => {}
    }
    if inputs.desired.hibernate {
        return Some("The pods have not been stopped yet.".to_owned());
    }
    // Pods cannot be compared with a template that the StatefulSet controller has not seen.
    let is_kubernetes = inputs.observed.object.namespace.is_some();
    let slots = facts.observed.slots.known().filter(|_| is_kubernetes)?;
    let message = "Waiting for the StatefulSet controller to process the latest template.";
    slots.revision.is_none().then(|| message.to_owned())
}

fn volumes(facts: &Facts, inputs: &Inputs) -> Option<String> {
    let mut volumes = inputs.observed.volumes.known()?.iter();
    let (slot, volume) = volumes.find(|(slot, volume)| {
        let capacity = volume.requested_bytes.and(volume.capacity_bytes);
        let is_small = capacity.is_some_and(|has| has < inputs.desired.storage_bytes);
        let differs = is_small || volume.other_class.is_some() || !volume.labelled;
        differs && facts.member_in(**slot).is_some()
    })?;
    Some(format!(
        "{} differs from spec.storage.",
        facts.claim(*slot, volume)
    ))
}

fn certificates(inputs: &Inputs) -> Option<String> {
    let is_offered = inputs.observed.encryption != Encryption::NotOffered;
    let tls = tls_ready(inputs);
    let waits = [
        Reason::WaitingForMember,
        Reason::WaitingForIssuer,
        Reason::NotInForce,
        Reason::PeerCaNotShared,
    ];
    (is_offered && waits.contains(&tls.reason)).then_some(tls.message)
}
