//! Builds PVCs, and converts live PVCs into the planner's volumes. Pure.
//!
//! The operator creates a PVC together with its ownership annotations (its `Stamp`), before it
//! scales up the StatefulSet. After a PVC is lost, the StatefulSet controller may recreate it
//! first. That PVC has no such annotations, and so no owner until the planner adopts it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::claim_metadata;
use super::names::{self, Names};
use crate::crd::{AccessMode, StorageSpec};
use crate::ids::{ObjectUid, Slot, UnixMs, VolumeUid};
use crate::observed::{Growth, Origin, Stamp, VolumeView};
use crate::quantity;

const CLUSTER_UUID: &str = "quorate.dev/cluster-uuid";
const OWNER_UID: &str = "quorate.dev/owner-uid";
const ORDINAL: &str = "quorate.dev/ordinal";
const MEMBER_ID: &str = "quorate.dev/member-id";
const INCARNATION: &str = "quorate.dev/incarnation";
/// Annotation of a PVC that was retained when its cluster was deleted: the cluster's name and UID.
pub const RETAINED_FROM: &str = "quorate.dev/retained-from";

pub fn spec(storage: &StorageSpec) -> PersistentVolumeClaimSpec {
    let mode = match storage.access_mode {
        AccessMode::ReadWriteOnce => "ReadWriteOnce",
        AccessMode::ReadWriteOncePod => "ReadWriteOncePod",
    };
    let size = Quantity(storage.size.clone());
    PersistentVolumeClaimSpec {
        access_modes: Some(vec![mode.to_owned()]),
        storage_class_name: storage.storage_class_name.clone(),
        resources: Some(VolumeResourceRequirements {
            requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
            limits: None,
        }),
        ..PersistentVolumeClaimSpec::default()
    }
}

/// Builds a member's PVC. It has no owner reference, so that it can outlive its cluster.
pub(super) fn claim(names: &Names, storage: &StorageSpec, stamp: &Stamp) -> PersistentVolumeClaim {
    let mut all = claim_metadata::annotations(storage);
    all.extend(annotations(stamp));
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(names.claim(stamp.slot)),
            namespace: Some(names.namespace.clone()),
            labels: Some(claim_metadata::labels(names, storage)),
            annotations: Some(all),
            ..ObjectMeta::default()
        },
        spec: Some(spec(storage)),
        status: None,
    }
}

pub(super) fn annotations(stamp: &Stamp) -> BTreeMap<String, String> {
    BTreeMap::from([
        (CLUSTER_UUID.to_owned(), stamp.cluster_uuid.to_string()),
        (OWNER_UID.to_owned(), stamp.owner_uid.to_string()),
        (ORDINAL.to_owned(), stamp.slot.to_string()),
        (MEMBER_ID.to_owned(), stamp.member.to_hex()),
        (INCARNATION.to_owned(), stamp.incarnation.to_string()),
    ])
}

/// Parses the ownership annotations of a PVC. Returns `None` if any is missing or invalid.
pub(super) fn stamp(claim: &PersistentVolumeClaim) -> Option<Stamp> {
    let annotations = claim.metadata.annotations.as_ref()?;
    let text = |key: &str| annotations.get(key);
    Some(Stamp {
        cluster_uuid: text(CLUSTER_UUID)?.parse().ok()?,
        owner_uid: ObjectUid(text(OWNER_UID)?.clone()),
        slot: Slot(text(ORDINAL)?.parse().ok()?),
        member: text(MEMBER_ID)?.parse().ok()?,
        incarnation: text(INCARNATION)?.parse().ok()?,
    })
}

fn requested(claim: &PersistentVolumeClaim) -> Option<u64> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    let storage = resources.requests.as_ref()?.get("storage")?;
    quantity::bytes(&storage.0)
}

/// Returns the resize progress from the PVC's status. The caller checks whether the StorageClass
/// allows expansion.
fn growth(claim: &PersistentVolumeClaim) -> Growth {
    let Some(status) = &claim.status else {
        return Growth::Possible;
    };
    let condition = |type_: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == type_ && condition.status == "True")
    };
    let allocated = status.allocated_resource_statuses.as_ref();
    let stage = allocated.and_then(|stages| stages.get("storage"));
    let stage = stage.map_or("", String::as_str);
    for type_ in ["ControllerResizeError", "NodeResizeError"] {
        if let Some(error) = condition(type_) {
            return Growth::Failed(error.message.clone().unwrap_or_else(|| type_.to_owned()));
        }
    }
    // Some failures have no condition, such as `ControllerResizeInfeasible` or `NodeResizeFailed`.
    if stage.ends_with("Infeasible") || stage.ends_with("Failed") {
        return Growth::Failed(stage.to_owned());
    }
    if let Some(pending) = condition("FileSystemResizePending") {
        let since = pending.last_transition_time.as_ref().map(UnixMs::from);
        return since.map_or(Growth::UnderWay, |since| Growth::Unmounted { since });
    }
    if condition("Resizing").is_some() || !stage.is_empty() {
        return Growth::UnderWay;
    }
    Growth::Possible
}

fn has_data_source(claim: &PersistentVolumeClaim) -> bool {
    let spec = claim.spec.as_ref();
    spec.is_some_and(|spec| spec.data_source.is_some() || spec.data_source_ref.is_some())
}

/// Returns whether a PVC is a copy. One that was filled from a snapshot or another PVC is, unless
/// an older operator has already used it for the KvCluster `owner`.
fn origin(claim: &PersistentVolumeClaim, owner: &ObjectUid) -> Origin {
    let is_in_use = stamp(claim).is_some_and(|stamp| stamp.is_owned_by(owner));
    match names::origin(&claim.metadata) {
        Origin::Unmarked if has_data_source(claim) && !is_in_use => Origin::Copy,
        origin => origin,
    }
}

/// Returns the planner's view of a PVC. The caller fills in `node_gone` and `labelled`, which
/// depend on the Nodes and on the desired labels.
pub(super) fn view(claim: &PersistentVolumeClaim, owner: &ObjectUid) -> VolumeView {
    let meta = &claim.metadata;
    let status = claim.status.as_ref();
    let capacity = status
        .and_then(|status| status.capacity.as_ref())
        .and_then(|capacity| capacity.get("storage"));
    let released = meta
        .annotations
        .as_ref()
        .is_some_and(|annotations| annotations.contains_key(RETAINED_FROM));
    let bound = is_bound(claim);
    let spec = claim.spec.as_ref();
    let has_volume = spec.is_some_and(|spec| spec.volume_name.is_some());
    VolumeView {
        uid: VolumeUid(meta.uid.clone().unwrap_or_default()),
        stamp: stamp(claim),
        origin: origin(claim, owner),
        deleting: meta.deletion_timestamp.is_some(),
        labelled: true,
        never_provided: !bound && !has_volume && !has_data_source(claim),
        released,
        capacity_bytes: capacity.and_then(|quantity| quantity::bytes(&quantity.0)),
        // The requested size cannot be changed until the PVC is bound.
        requested_bytes: requested(claim).filter(|_| bound),
        growth: growth(claim),
        node_gone: false,
        other_class: None,
        name: meta.name.clone(),
    }
}

pub(super) fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    let status = claim.status.as_ref();
    status.is_some_and(|status| status.phase.as_deref() == Some("Bound"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ClusterUuid, MemberId};

    fn stamped() -> (Stamp, PersistentVolumeClaim) {
        let stamp = Stamp {
            cluster_uuid: ClusterUuid(uuid::Uuid::from_u128(7)),
            owner_uid: ObjectUid::from("owner"),
            slot: Slot(2),
            member: MemberId(u64::MAX),
            incarnation: 3,
        };
        let names = Names {
            namespace: "data".to_owned(),
            cluster: "orders".to_owned(),
            uid: ObjectUid::from("owner"),
            domain: None,
            certified_domains: [].into(),
        };
        let claim = claim(&names, &StorageSpec::default(), &stamp);
        (stamp, claim)
    }

    #[test]
    fn volume_owner_round_trips_through_pvc_annotations() {
        let (expected, claim) = stamped();
        assert_eq!(stamp(&claim), Some(expected));
        assert_eq!(claim.metadata.name.as_deref(), Some("data-orders-2"));
        assert_eq!(claim.metadata.owner_references, None);
    }

    #[test]
    fn resize_progress_is_read_from_the_pvc_status() {
        let condition = |type_: &str| {
            serde_json::json!([{"type": type_, "status": "True", "message": "the pool is full",
                "lastTransitionTime": "1970-01-01T00:00:05Z"}])
        };
        let since = crate::ids::UnixMs(5_000);
        let failed = Growth::Failed("the pool is full".to_owned());
        for (type_, stage, expected) in [
            ("", "", Growth::Possible),
            ("Resizing", "", Growth::UnderWay),
            ("", "ControllerResizeInProgress", Growth::UnderWay),
            (
                "FileSystemResizePending",
                "NodeResizePending",
                Growth::Unmounted { since },
            ),
            (
                "ControllerResizeError",
                "ControllerResizeInProgress",
                failed.clone(),
            ),
            ("NodeResizeError", "", failed),
            (
                "",
                "NodeResizeInfeasible",
                Growth::Failed("NodeResizeInfeasible".to_owned()),
            ),
        ] {
            let mut status = serde_json::json!({"phase": "Bound", "conditions": condition(type_)});
            if !stage.is_empty() {
                status["allocatedResourceStatuses"] = serde_json::json!({"storage": stage});
            }
            let (_, mut claim) = stamped();
            claim.status = Some(serde_json::from_value(status).unwrap());
            assert_eq!(
                view(&claim, &"owner".into()).growth,
                expected,
                "{type_} {stage}"
            );
            // The PVC requests the default size of 8Gi, which is reported only once it is bound.
            assert_eq!(view(&claim, &"owner".into()).requested_bytes, Some(8 << 30));
        }
        let (_, unbound) = stamped();
        assert_eq!(view(&unbound, &"owner".into()).requested_bytes, None);
    }

    #[test]
    fn incomplete_or_invalid_pvc_ownership_annotations_are_ignored() {
        for key in [CLUSTER_UUID, OWNER_UID, ORDINAL, MEMBER_ID, INCARNATION] {
            let (_, mut claim) = stamped();
            let annotations = claim.metadata.annotations.as_mut().unwrap();
            annotations.remove(key);
            assert_eq!(stamp(&claim), None, "without {key}");
        }
        let (_, mut claim) = stamped();
        let annotations = claim.metadata.annotations.as_mut().unwrap();
        annotations.insert(MEMBER_ID.to_owned(), "0".to_owned());
        assert_eq!(stamp(&claim), None);
    }
}
