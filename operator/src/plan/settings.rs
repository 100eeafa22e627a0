//! Settings that members reload at runtime.
//!
//! Their object is applied like any other, and no pod restarts. Each member reports when it has
//! loaded them.

use super::{Decision, Facts, Note, Reason, Verdict, note};
use crate::observed::NodeView;

/// Reports a member that has not loaded the spec's settings yet. This blocks no other rule.
pub(super) fn decide(facts: &Facts, _: &mut Vec<Verdict>) -> Decision {
    if !facts.observed.record.is_bootstrapped() {
        return Decision::Pass;
    }

    let nodes = facts.observed.nodes.iter();
    let mut notes = nodes.filter_map(|(slot, seen)| {
        let label = &facts.life(*slot)?.label;
        not_loaded(label, seen.known()?, &facts.observed.settings)
    });

    // A member that rejects the settings is reported before one that only needs time.
    match notes.next() {
        Some(first) => {
            Decision::Mention(notes.find(|note| note.reason.is_refusal()).unwrap_or(first))
        }
        None => Decision::Pass,
    }
}

/// Returns why a node does not use the settings with the digest `wanted`, or `None` if it does.
fn not_loaded(label: &str, node: &NodeView, wanted: &str) -> Option<Note> {
    let settings = &node.settings;
    if settings.digest.as_deref() == Some(wanted) {
        return None;
    }

    if let Some(problem) = &settings.problem {
        let text = format!(
            "{label} keeps its previous settings, because it cannot use the new ones: {problem}. \
             Correct the corresponding field in the spec."
        );
        return Some(note(Reason::SettingsRefused, text));
    }

    let text = match settings.digest {
        Some(_) => format!(
            "{label} has not loaded the latest settings yet. This takes up to two minutes and \
             needs no restart."
        ),
        None => format!(
            "{label} started without a settings file. It will get one when it is restarted."
        ),
    };
    Some(note(Reason::SettingsPending, text))
}
