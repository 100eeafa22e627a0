//! Builds the planner's view of the volumes from their PVCs.
//!
//! StorageClasses and Nodes are read only for a PVC that must grow, that has another StorageClass
//! than the spec, or whose pod cannot be scheduled. A quiet cluster costs no such reads.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;

use super::access::call;
use super::names::Names;
use super::platform::Kubernetes;
use super::{claim_metadata, claims};
use crate::crd::StorageSpec;
use crate::ids::Slot;
use crate::observed::{Growth, LifeState, OtherClass, Pending, Seen, SlotsView, VolumeView};
use crate::quantity;

impl Kubernetes {
    /// Returns the view of each volume from its PVC and, where needed, its StorageClass and Node.
    pub(super) async fn volumes(
        &self,
        names: &Names,
        storage: &StorageSpec,
        claims: &Seen<BTreeMap<Slot, PersistentVolumeClaim>>,
        slots: &Seen<SlotsView>,
    ) -> Seen<BTreeMap<Slot, VolumeView>> {
        let claims = match claims {
            Seen::Known(claims) => claims,
            Seen::Unknown(why) => return Seen::Unknown(why.clone()),
        };
        let wanted = quantity::bytes(&storage.size);
        let views = claims.iter().map(|(slot, claim)| async move {
            let mut view = claims::view(claim, &names.uid);
            view.labelled = claim_metadata::patch(names, storage, &claim.metadata).is_none();
            view.other_class = self.other_class(claim, storage).await;
            // Check for expansion support only if the PVC must grow and is not being resized.
            let small = view
                .requested_bytes
                .zip(wanted)
                .is_some_and(|(is, to)| is < to);
            if small && view.growth == Growth::Possible {
                view.growth = self.permission_to_grow(claim).await;
            }
            let life = slots.known().and_then(|slots| slots.lives.get(slot));
            // Check the Node only if the pod cannot be scheduled.
            if life.is_some_and(|life| life.state == LifeState::Pending(Pending::Unschedulable)) {
                view.node_gone = self.is_on_deleted_node(claim).await;
            }
            (*slot, view)
        });
        Seen::Known(join_all(views).await.into_iter().collect())
    }

    async fn permission_to_grow(&self, claim: &PersistentVolumeClaim) -> Growth {
        let class = claim
            .spec
            .as_ref()
            .and_then(|spec| spec.storage_class_name.as_ref());
        let Some(class) = class.filter(|class| !class.is_empty()) else {
            return Growth::Refused("it has no StorageClass".to_owned());
        };
        let classes: Api<StorageClass> = Api::all(self.client.clone());
        let doing = format!("StorageClass {class} cannot be read");
        match call(&doing, classes.get_opt(class)).await {
            Ok(Some(found)) if found.allow_volume_expansion == Some(true) => Growth::Possible,
            Ok(Some(_)) => Growth::Refused(format!(
                "StorageClass {class} does not set allowVolumeExpansion"
            )),
            Ok(None) => Growth::Refused(format!("StorageClass {class} does not exist")),
            Err(error) => Growth::Unknown(error.to_string()),
        }
    }

    /// Compares the StorageClass of a PVC with the spec. A spec without a class accepts any,
    /// because the default class of a Kubernetes cluster can change.
    async fn other_class(
        &self,
        claim: &PersistentVolumeClaim,
        storage: &StorageSpec,
    ) -> Option<OtherClass> {
        let wanted = storage.storage_class_name.as_deref()?;
        let has = claim.spec.as_ref()?.storage_class_name.as_deref();
        if has.unwrap_or_default() == wanted {
            return None;
        }
        let classes: Api<StorageClass> = Api::all(self.client.clone());
        let doing = format!("StorageClass {wanted} cannot be read");
        let obstacle = match wanted {
            "" => None,
            _ => match call(&doing, classes.get_opt(wanted)).await {
                Ok(Some(_)) => None,
                Ok(None) => Some(format!(
                    "StorageClass {wanted} does not exist. Create it, or correct \
                     spec.storage.storageClassName"
                )),
                Err(error) => Some(error.to_string()),
            },
        };
        let wanted = wanted.to_owned();
        Some(OtherClass { wanted, obstacle })
    }
}
