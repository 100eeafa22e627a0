//! Converts the StatefulSet and its pods into the planner's view of them. Pure.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::Value;

use super::lives;
use super::names::Names;
use super::unused::Pods;
use crate::crd::StorageSpec;
use crate::ids::{Slot, UnixMs};
use crate::observed::{InstanceView, Seen, SlotsView};
use crate::quantity;

type Claims = Seen<std::collections::BTreeMap<Slot, PersistentVolumeClaim>>;

pub(super) fn view(
    set: &Seen<Option<Value>>,
    pods: &Pods,
    claims: &Claims,
    names: &Names,
    storage: &StorageSpec,
    now: UnixMs,
) -> Seen<SlotsView> {
    let (set, pods, claims) = match (set, pods, claims) {
        (Seen::Known(set), Seen::Known(pods), Seen::Known(claims)) => (set, pods, claims),
        (Seen::Unknown(why), _, _) | (_, Seen::Unknown(why), _) | (_, _, Seen::Unknown(why)) => {
            return Seen::Unknown(why.clone());
        }
    };
    let set: Option<StatefulSet> = match set.as_ref().map(super::decode).transpose() {
        Ok(set) => set,
        Err(error) => return Seen::Unknown(error.to_string()),
    };
    if let Some(set) = &set
        && set.metadata.deletion_timestamp.is_some()
    {
        return Seen::Unknown("the StatefulSet is being deleted".to_owned());
    }
    let count = set.as_ref().map(|set| {
        let replicas = set.spec.as_ref().and_then(|spec| spec.replicas);
        // The API server defaults `replicas` to 1.
        u32::try_from(replicas.unwrap_or(1)).unwrap_or(0)
    });
    let revision = set.as_ref().and_then(|set| {
        let status = set.status.as_ref()?;
        let current = status.observed_generation == set.metadata.generation;
        status.update_revision.clone().filter(|_| current)
    });
    let template = set.as_ref().and_then(|set| {
        let claims = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
        claims.first()?.spec.as_ref()
    });
    let volume_bytes = template.and_then(|claim| {
        let requests = claim.resources.as_ref()?.requests.as_ref()?;
        quantity::bytes(&requests.get("storage")?.0)
    });
    let other_class =
        template.is_some_and(|template| template.storage_class_name != storage.storage_class_name);
    let life = |(slot, pod): (&Slot, &Pod)| {
        let view = lives::view(pod, claims.get(slot), revision.as_deref(), now);
        let labelled = names.are_on(&pod.metadata);
        (*slot, InstanceView { labelled, ..view })
    };
    let lives = pods.iter().map(life).collect();
    Seen::Known(SlotsView {
        count,
        lives,
        revision,
        volume_bytes,
        other_class,
        refused: None,
        left: false,
        can_roll_back: false,
        is_rolled_back: false,
    })
}
