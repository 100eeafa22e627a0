//! Replaces the StatefulSet's pod template, and returns to the previous one.
//!
//! The template from before an update is kept in an annotation of the StatefulSet. A rollback
//! records the inputs that it has rejected, so that they are not applied again.

use kube::api::Patch;
use serde_json::{Value, json};

use super::Error;
use super::access::call;
use super::apply::{patch, set_id, set_version};
use super::drift::annotation;
use super::objects::{INPUTS, RENDERED, Set};
use super::platform::{Kubernetes, LiveObjects, Observation};
use crate::observed::{Seen, SlotsView};

/// Annotation: the last template that every pod had, with its digests, as JSON.
const PREVIOUS: &str = "quorate.dev/previous-template";
/// Annotation: the digest of the inputs whose template was rolled back.
const REJECTED: &str = "quorate.dev/rejected-inputs";

/// Returns whether the template that the spec asks for was rolled back.
pub(super) fn is_rolled_back(live: &Value, wanted: &Set) -> bool {
    annotation(live, REJECTED) == Some(&wanted.inputs)
}

/// Returns whether any template is marked as rolled back. Applying another one removes the mark.
pub(super) fn has_rejection(live: &Value) -> bool {
    annotation(live, REJECTED).is_some()
}

/// Returns the previous template, unless it is from before a quorum recovery.
fn previous(live: &Value) -> Option<Value> {
    let previous: Value = serde_json::from_str(annotation(live, PREVIOUS)?).ok()?;
    (epoch(&previous["template"]) == epoch(&live["spec"]["template"])).then_some(previous)
}

pub(super) fn epoch(template: &Value) -> &Value {
    &template["metadata"]["labels"][super::LABEL_EPOCH]
}

/// Tells the planner whether the template can be rolled back, or already was.
pub(super) fn note_rollback(live: &LiveObjects, slots: &mut Seen<SlotsView>) {
    if let (Seen::Known(slots), Some(wanted)) = (slots, &live.rendered_set) {
        let set = live_set(live);
        slots.can_roll_back = previous(&set).is_some();
        slots.is_rolled_back = is_rolled_back(&set, wanted);
    }
}

fn live_set(live: &LiveObjects) -> Value {
    live.set.known().cloned().flatten().unwrap_or_default()
}

impl Kubernetes {
    /// Replaces the StatefulSet's template with the rendered one, and leaves the replica count
    /// alone. The template is not merged, so additions by other clients are removed (H60).
    pub(super) async fn replace_template(&mut self, seen: &Observation) -> Result<(), Error> {
        let live = &seen.live;
        let Some(wanted) = &live.rendered_set else {
            return Err(Error::Conflict("the StatefulSet does not exist".to_owned()));
        };
        let set = live_set(live);
        let mut annotations = set["metadata"]["annotations"].as_object().cloned();
        let annotations = annotations.get_or_insert_default();
        let slots = seen.observed.slots.known();
        let is_proven = slots.is_some_and(|slots| {
            slots.revision.is_some() && slots.lives.values().all(|life| !life.outdated)
        });
        if is_proven && annotation(&set, RENDERED) != Some(&wanted.digest) {
            let previous = json!({
                "template": set["spec"]["template"],
                "rendered": annotation(&set, RENDERED),
                "inputs": annotation(&set, INPUTS),
            });
            annotations.insert(PREVIOUS.to_owned(), json!(previous.to_string()));
        }
        annotations.remove(REJECTED);
        annotations.insert(RENDERED.to_owned(), json!(wanted.digest));
        annotations.insert(INPUTS.to_owned(), json!(wanted.inputs));
        let metadata = &wanted.body["metadata"];
        let spec = &wanted.body["spec"];
        let retention = &spec["persistentVolumeClaimRetentionPolicy"];
        let changes = [
            ("/metadata/annotations", &json!(annotations)),
            ("/metadata/labels", &metadata["labels"]),
            ("/metadata/ownerReferences", &metadata["ownerReferences"]),
            ("/spec/template", &spec["template"]),
            ("/spec/updateStrategy", &spec["updateStrategy"]),
            ("/spec/persistentVolumeClaimRetentionPolicy", retention),
        ];
        let version = self.change_set(live, &changes).await?;
        let id = set_id(&live.names.cluster);
        self.applied.insert(id, (wanted.digest.clone(), version));
        Ok(())
    }

    /// Returns the StatefulSet to its previous template. The updated pods are then outdated.
    pub(super) async fn roll_back(&mut self, live: &LiveObjects) -> Result<(), Error> {
        let set = live_set(live);
        let Some(previous) = previous(&set) else {
            let why = "the StatefulSet has no previous template";
            return Err(Error::Conflict(why.to_owned()));
        };
        let mut annotations = set["metadata"]["annotations"].clone();
        annotations[REJECTED] = annotations[INPUTS].take();
        annotations[INPUTS] = previous["inputs"].clone();
        annotations[RENDERED] = previous["rendered"].clone();
        let changes = [
            ("/metadata/annotations", &annotations),
            ("/spec/template", &previous["template"]),
        ];
        self.change_set(live, &changes).await.map(drop)
    }

    /// Sets fields of the StatefulSet, unless it has changed since this pass read it. Returns its
    /// new resourceVersion.
    async fn change_set(
        &self,
        live: &LiveObjects,
        changes: &[(&str, &Value)],
    ) -> Result<String, Error> {
        let Some((_, version)) = set_version(live)? else {
            return Err(Error::Conflict("the StatefulSet does not exist".to_owned()));
        };
        let mut operations =
            vec![json!({"op": "replace", "path": "/metadata/resourceVersion", "value": version})];
        for (path, value) in changes {
            operations.push(json!({"op": "add", "path": path, "value": value}));
        }
        let operations = serde_json::from_value(json!(operations)).map_err(|error| {
            Error::Refused(format!("cannot build the StatefulSet patch: {error}"))
        })?;
        let name = &live.names.cluster;
        let sets = self.sets();
        let params = patch();
        let change = Patch::Json::<()>(operations);
        let write = sets.patch(name, &params, &change);
        let written = call(&format!("StatefulSet {name} cannot be changed"), write).await?;
        Ok(written.metadata.resource_version.unwrap_or_default())
    }
}
