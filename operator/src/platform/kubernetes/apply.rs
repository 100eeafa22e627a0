//! Applies one step as one effect, without making decisions.
//!
//! Every delete carries a UID, and every update a UID or resourceVersion from this pass, so a
//! delayed request can affect only its intended object (H51). Creating an object that exists or
//! deleting one that is missing counts as success (H52).

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::DynamicObject;
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Error;
use super::access::{call, call_optional, failed};
use super::claim_metadata;
use super::claims::{self, RETAINED_FROM};
use super::names::{ANNOTATION_OWN_UID, FIELD_MANAGER, Names, PodAddresses};
use super::objects::{ISSUER_GROUP, Object};
use super::platform::{Kubernetes, LiveObjects, Observation};
use crate::crd::StorageSpec;
use crate::ids::{Slot, VolumeUid};
use crate::observed::Stamp;
use crate::plan::Step;
use crate::platform::members::Members;
use crate::quantity;

/// The maximum replica count of a StatefulSet, which exceeds the size of any cluster.
const SLOTS_MAX: u32 = 16;

pub(super) fn post() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

pub(super) fn patch() -> PatchParams {
    PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

/// Applies a merge patch. `change` must include the UID or resourceVersion of the intended object.
pub(super) async fn merge<K>(
    api: &Api<K>,
    name: &str,
    change: &Value,
    doing: &str,
) -> Result<K, Error>
where
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let params = patch();
    let change = Patch::Merge(change);
    call(doing, api.patch(name, &params, &change)).await
}

/// Deletes the object with this UID. It succeeds without effect if that object no longer exists.
pub(super) async fn delete<K>(
    api: &Api<K>,
    name: &str,
    uid: &str,
    params: DeleteParams,
) -> Result<(), Error>
where
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let params = params.preconditions(Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: None,
    });
    let doing = format!("{name} cannot be deleted");
    match call(&doing, api.delete(name, &params)).await {
        Ok(_) | Err(Error::Conflict(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns the patch that resizes a PVC. It keeps the spec's notation, such as `10Gi`, if that
/// equals the planned size.
fn resize(text: &str, bytes: u64) -> Value {
    let size = match quantity::bytes(text) == Some(bytes) {
        true => text.to_owned(),
        false => bytes.to_string(),
    };
    json!({"spec": {"resources": {"requests": {"storage": size}}}})
}

impl Kubernetes {
    pub(super) async fn effect(
        &mut self,
        observation: &mut Observation,
        step: &Step,
    ) -> Result<(), Error> {
        let cluster = &mut observation.cluster;
        let live = &observation.live;
        match step {
            Step::SetFinalizer { is_needed } => self.finalize(cluster, *is_needed).await,
            Step::DropFinalizer => self.finalize(cluster, false).await,
            Step::Latch(_)
            | Step::WriteIntent(_)
            | Step::ClearIntent { .. }
            | Step::WriteRecovery(_)
            | Step::ClearRecovery { .. }
            | Step::WriteCopies(_)
            | Step::NoteRequest { .. } => self.write_record(observation, step).await,
            Step::DropRequest { annotation, value } => {
                self.drop_request(cluster, annotation, value).await
            }
            Step::EnsureObject { name } if *name == set_id(&live.names.cluster) => {
                self.replace_template(observation).await
            }
            Step::RollBack => self.roll_back(live).await,
            Step::EnsureObject { name } => self.ensure_object(live, name).await,
            Step::Certify { of, step } => self.certify(observation, *of, step).await,
            Step::EnsureVolume { stamp, adopt } => match adopt {
                Some(uid) => {
                    self.adopt_volume(live, &cluster.spec.storage, stamp, uid)
                        .await
                }
                None => self.ensure_volume(live, &cluster.spec.storage, stamp).await,
            },
            Step::DeleteVolume { slot, uid } => {
                let name = live.names.claim(*slot);
                delete(&self.claims(), &name, &uid.0, DeleteParams::default()).await
            }
            Step::ReleaseVolume { slot, uid } => self.release_volume(live, *slot, uid).await,
            Step::ResizeVolume { slot, uid, bytes } => {
                let change = resize(&cluster.spec.storage.size, *bytes);
                self.change_claim(live, *slot, uid, change).await
            }
            Step::SetSlots { count, was } => self.set_slots(live, *count, *was).await,
            Step::DeleteSlots => self.delete_set(live, DeleteParams::background()).await,
            Step::OrphanSlots => self.delete_set(live, DeleteParams::orphan()).await,
            Step::StopSlot { slot, uid, asking } => {
                self.stop_pod(observation, *slot, uid, *asking).await
            }
            Step::AbandonSlot { slot, uid } => self.abandon_pod(live, *slot, uid).await,
            // The StatefulSet recreates a deleted pod automatically.
            Step::RestartSlot { slot, uid } => self.delete_pod(live, *slot, uid).await,
            Step::LabelSlot { slot, uid, role } => self.label_pod(live, *slot, uid, *role).await,
            Step::SelectSlot {
                slot,
                uid,
                selected,
            } => self.select_pod(observation, *slot, uid, *selected).await,
            Step::RevokeStrays { .. } => self.revoke_revived(live).await,
            Step::Restore { .. }
            | Step::AdmitClients { .. }
            | Step::TrustAuthorities { .. }
            | Step::FinishSwitch(_)
            | Step::ForgetEtcd
            | Step::Bootstrap { .. }
            | Step::Recover { .. }
            | Step::MemberAdd { .. }
            | Step::Join { .. }
            | Step::Promote { .. }
            | Step::TransferLeader { .. }
            | Step::MemberRemove { .. }
            | Step::DeclareAuth { .. } => self.call_member(observation, step).await,
        }
    }

    async fn call_member(&mut self, observation: &Observation, step: &Step) -> Result<(), Error> {
        let name = |slot| observation.live.names.pod(slot);
        let members = self.members()?;
        Ok(members.call(&observation.observed, step, name).await?)
    }

    /// Returns the client for the members' admin service. Fails if no member has been queried yet.
    pub(super) fn members(&mut self) -> Result<&mut Members<PodAddresses>, Error> {
        self.members
            .as_mut()
            .ok_or_else(|| Error::Refused("no member has been queried yet".to_owned()))
    }

    /// Applies or deletes one supporting object.
    async fn ensure_object(&mut self, live: &LiveObjects, id: &str) -> Result<(), Error> {
        let Some(wanted) = live.rendered.iter().find(|object| object.id == id) else {
            return Err(Error::Conflict(format!(
                "{id} is no longer required by the spec"
            )));
        };
        let there = live.around.get(id);
        if let Some(there) = there
            && !is_ours(there, &live.names)
        {
            return Err(Error::Refused(format!(
                "{id} exists and does not belong to this cluster. Remove or rename it, or wait \
                 until the cluster that owns it is deleted. Nothing was changed"
            )));
        }
        let api = wanted.api(&self.client, &self.namespace);
        match (&wanted.body, there) {
            (Some(body), _) => self.apply_object(&api, wanted, body).await,
            (None, Some(there)) => {
                let uid = there["metadata"]["uid"].as_str().unwrap_or_default();
                delete(&api, &wanted.name, uid, DeleteParams::background()).await
            }
            (None, None) => Ok(()),
        }
    }

    async fn apply_object(
        &mut self,
        api: &Api<DynamicObject>,
        wanted: &Object,
        body: &Value,
    ) -> Result<(), Error> {
        let params = PatchParams::apply(FIELD_MANAGER)
            .force()
            .validation_strict();
        let change = Patch::Apply(body);
        let write = api.patch(&wanted.name, &params, &change);
        let doing = format!("{} cannot be applied", wanted.id);
        let written = match wanted.resource.group.as_str() {
            // Applying creates a missing object, so "not found" means that its CRD is missing.
            ISSUER_GROUP => call_optional(&doing, write).await?.ok_or_else(|| {
                Error::Refused(format!(
                    "{doing}: its CRD is missing. Is cert-manager installed? Install it, or \
                     choose another spec.tls.*.mode"
                ))
            })?,
            _ => call(&doing, write).await?,
        };
        let version = written.metadata.resource_version.unwrap_or_default();
        let digest = wanted.digest.clone();
        self.applied.insert(wanted.id.clone(), (digest, version));
        Ok(())
    }

    async fn set_slots(
        &mut self,
        live: &LiveObjects,
        count: u32,
        was: Option<u32>,
    ) -> Result<(), Error> {
        if count > SLOTS_MAX {
            let text = format!("{count} pods exceed the limit of {SLOTS_MAX}");
            return Err(Error::Refused(text));
        }
        let name = &live.names.cluster;
        let sets = self.sets();
        match (was, set_version(live)?) {
            (None, None) => {
                let Some(wanted) = live.rendered_set.clone() else {
                    return Err(Error::Refused(
                        "the StatefulSet cannot be rendered".to_owned(),
                    ));
                };
                let mut body = wanted.body;
                body["spec"]["replicas"] = json!(count);
                let set = super::decode(&body)
                    .map_err(|error| Error::Refused(format!("invalid StatefulSet: {error}")))?;
                // Create instead of applying, so that a concurrently created StatefulSet keeps its
                // replica count.
                let doing = format!("StatefulSet {name} cannot be created");
                let params = post();
                let written = call(&doing, sets.create(&params, &set)).await?;
                let version = written.metadata.resource_version.unwrap_or_default();
                self.applied.insert(set_id(name), (wanted.digest, version));
                Ok(())
            }
            (Some(_), Some((uid, version))) => {
                let change = json!({
                    "metadata": {"uid": uid, "resourceVersion": version},
                    "spec": {"replicas": count},
                });
                let doing = format!("StatefulSet {name} cannot be scaled");
                let written = merge(&sets, name, &change, &doing).await?;
                // Only the replica count changed, so the applied template is still current.
                let now = written.metadata.resource_version.unwrap_or_default();
                if let Some((_, applied)) = self.applied.get_mut(&set_id(name))
                    && *applied == version
                {
                    *applied = now;
                }
                Ok(())
            }
            (was, there) => {
                let state = there.map_or("is missing", |_| "exists");
                let text = format!("the StatefulSet had {was:?} replicas, but it {state} now");
                Err(Error::Conflict(text))
            }
        }
    }

    async fn delete_set(&self, live: &LiveObjects, params: DeleteParams) -> Result<(), Error> {
        let name = &live.names.cluster;
        match set_version(live)? {
            Some((uid, _)) => delete(&self.sets(), name, &uid, params).await,
            None => Ok(()),
        }
    }

    async fn ensure_volume(
        &self,
        live: &LiveObjects,
        storage: &StorageSpec,
        stamp: &Stamp,
    ) -> Result<(), Error> {
        let claim = claims::claim(&live.names, storage, stamp);
        let name = live.names.claim(stamp.slot);
        let doing = format!("PVC {name} cannot be created");
        let claims = self.claims();
        let Err(error) = call(&doing, async { Ok(claims.create(&post(), &claim).await) }).await?
        else {
            return Ok(());
        };
        let exists = matches!(&error, kube::Error::Api(status) if status.is_already_exists());
        if !exists {
            return Err(failed(&doing, &error));
        }
        let there: Option<PersistentVolumeClaim> = call(&doing, claims.get_opt(&name)).await?;
        let same = there.is_some_and(|there| {
            let stays = there.meta().deletion_timestamp.is_none();
            stays && claims::stamp(&there).as_ref() == Some(stamp)
        });
        match same {
            true => Ok(()),
            false => Err(Error::Conflict(format!(
                "a different PVC {name} already exists"
            ))),
        }
    }

    /// Writes the ownership annotations to a PVC that lost them, or that another client such as the
    /// StatefulSet controller created. The PVC then counts as an original, and not as retained.
    async fn adopt_volume(
        &self,
        live: &LiveObjects,
        storage: &StorageSpec,
        stamp: &Stamp,
        uid: &VolumeUid,
    ) -> Result<(), Error> {
        let claim = live.claims.get(&stamp.slot);
        let change =
            claim.and_then(|claim| claim_metadata::patch(&live.names, storage, &claim.metadata));
        let mut change = change.unwrap_or_default();
        let annotations = &mut change["metadata"]["annotations"];
        for (key, value) in claims::annotations(stamp) {
            annotations[key] = json!(value);
        }
        annotations[ANNOTATION_OWN_UID] = json!(uid.0);
        annotations[RETAINED_FROM] = Value::Null;
        self.change_claim(live, stamp.slot, uid, change).await
    }

    async fn release_volume(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &VolumeUid,
    ) -> Result<(), Error> {
        let from = format!("{}/{}", live.names.cluster, live.names.uid);
        let change = json!({"metadata": {"annotations": {RETAINED_FROM: from}}});
        self.change_claim(live, slot, uid, change).await
    }

    /// Patches the PVC with this UID, unless it has changed since it was read.
    async fn change_claim(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &VolumeUid,
        mut change: Value,
    ) -> Result<(), Error> {
        let name = live.names.claim(slot);
        let seen = live.claims.get(&slot).map(|claim| &claim.metadata);
        let Some(seen) = seen.filter(|seen| seen.uid.as_ref() == Some(&uid.0)) else {
            return Err(Error::Conflict(format!("PVC {name} has been replaced")));
        };
        change["metadata"]["uid"] = json!(uid.0);
        change["metadata"]["resourceVersion"] = json!(seen.resource_version);
        let doing = format!("PVC {name} cannot be changed");
        merge(&self.claims(), &name, &change, &doing).await?;
        Ok(())
    }
}

/// Returns the UID and resourceVersion of the live StatefulSet, or `None` if it does not exist.
pub(super) fn set_version(live: &LiveObjects) -> Result<Option<(String, String)>, Error> {
    let set = live.set.known();
    let set = set.ok_or_else(|| Error::Conflict("the StatefulSet could not be read".to_owned()))?;
    let text = |key: &str| {
        let value = set.as_ref()?["metadata"][key].as_str()?;
        Some(value.to_owned())
    };
    Ok(text("uid").zip(text("resourceVersion")))
}

/// Returns the object ID that plans use for the StatefulSet's template.
pub(super) fn set_id(cluster: &str) -> String {
    format!("statefulset/{cluster}")
}

pub(super) fn is_ours(live: &Value, names: &Names) -> bool {
    serde_json::from_value(live["metadata"].clone()).is_ok_and(|metadata| names.own(&metadata))
}

/// Returns whether the object was orphaned by an earlier cluster of the same name.
pub(super) fn is_left(live: &Value, names: &Names) -> bool {
    let metadata = serde_json::from_value(live["metadata"].clone());
    metadata.is_ok_and(|metadata| names.are_left_on(&metadata))
}
