//! Stops pods, and changes their labels. Every request names the pod's UID (H51).

use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Preconditions};
use serde_json::{Value, json};

use super::Error;
use super::access::{call, failed};
use super::apply::{delete, merge, post};
use super::names::{ANNOTATION_WITHDRAWN_AT, LABEL_EPOCH, LABEL_ROLE, role_name};
use super::platform::{Kubernetes, LiveObjects, Observation};
use crate::ids::{MemberId, Slot, SlotUid};
use crate::observed::Role;

impl Kubernetes {
    /// Stops a pod. `asking` is its voter, if that serves and the others keep a quorum without it.
    pub(super) async fn stop_pod(
        &mut self,
        observation: &Observation,
        slot: Slot,
        uid: &SlotUid,
        asking: Option<MemberId>,
    ) -> Result<(), Error> {
        let live = &observation.live;
        if asking.is_some() {
            let members = self.members()?;
            members.ask_to_stop(&observation.observed, asking).await?;
        }
        match (live.unready_pods.get(&slot), asking) {
            // The budget does not count an unready pod, but may still forbid its eviction.
            (Some(version), _) => self.delete_unchanged_pod(live, slot, uid, version).await,
            (None, Some(_)) => self.evict_pod(live, slot, uid).await,
            (None, None) => self.delete_pod(live, slot, uid).await,
        }
    }

    pub(super) async fn delete_pod(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &SlotUid,
    ) -> Result<(), Error> {
        let name = live.names.pod(slot);
        delete(&self.pods(), &name, &uid.0, DeleteParams::default()).await
    }

    /// Removes a pod from the API server at once, although its containers may still run.
    pub(super) async fn abandon_pod(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &SlotUid,
    ) -> Result<(), Error> {
        let at_once = DeleteParams::default().grace_period(0);
        delete(&self.pods(), &live.names.pod(slot), &uid.0, at_once).await
    }

    /// Deletes a pod unless it has changed. A pass can take seconds when members do not respond,
    /// and the pod may have become ready since it was read.
    async fn delete_unchanged_pod(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &SlotUid,
        version: &str,
    ) -> Result<(), Error> {
        let unchanged = Preconditions {
            uid: Some(uid.0.clone()),
            resource_version: Some(version.to_owned()),
        };
        let name = live.names.pod(slot);
        let params = DeleteParams::default().preconditions(unchanged);
        let doing = format!("{name} cannot be deleted");
        call(&doing, self.pods().delete(&name, &params)).await?;
        Ok(())
    }

    /// Deletes a pod if the disruption budget allows it. A member that a node drain has just
    /// evicted still serves for a moment, so only the API server knows that it is about to stop.
    async fn evict_pod(&self, live: &LiveObjects, slot: Slot, uid: &SlotUid) -> Result<(), Error> {
        let name = live.names.pod(slot);
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": uid.0}},
        });
        let doing = format!("{name} cannot be evicted");
        let pods = self.pods();
        let params = post();
        let request = pods.create_subresource::<_, Value>("eviction", &name, &params, &eviction);
        let error = match call(&doing, async { Ok(request.await) }).await? {
            Ok(_) => return Ok(()),
            Err(kube::Error::Api(status)) if status.message.contains("disruption budget") => {
                let why = "its PodDisruptionBudget allows no further disruption";
                return Err(Error::NotYet(why.to_owned()));
            }
            Err(error) => failed(&doing, &error),
        };
        match error {
            // The pod no longer exists.
            Error::Conflict(_) => Ok(()),
            error => Err(error),
        }
    }

    pub(super) async fn label_pod(
        &self,
        live: &LiveObjects,
        slot: Slot,
        uid: &SlotUid,
        role: Option<Role>,
    ) -> Result<(), Error> {
        let mut labels = json!(live.names.labels());
        labels[LABEL_ROLE] = json!(role.map(role_name));
        let metadata = json!({"uid": uid.0, "labels": labels});
        self.change_pod(live, slot, metadata).await
    }

    /// Restores or removes the epoch label, which the Services and the disruption budget select.
    pub(super) async fn select_pod(
        &self,
        observation: &Observation,
        slot: Slot,
        uid: &SlotUid,
        selected: bool,
    ) -> Result<(), Error> {
        let slots = observation.observed.slots.known();
        let epoch = slots.and_then(|slots| slots.lives.get(&slot)?.epoch);
        let label = epoch.filter(|_| selected).map(|epoch| epoch.to_string());
        let now = Timestamp::from_millisecond(self.clock.now().0).ok();
        let withdrawn_at = now.filter(|_| !selected).map(MicroTime);
        let metadata = json!({
            "uid": uid.0,
            "labels": {LABEL_EPOCH: label},
            "annotations": {ANNOTATION_WITHDRAWN_AT: withdrawn_at},
        });
        self.change_pod(&observation.live, slot, metadata).await
    }

    async fn change_pod(
        &self,
        live: &LiveObjects,
        slot: Slot,
        metadata: Value,
    ) -> Result<(), Error> {
        let name = live.names.pod(slot);
        let doing = format!("pod {name} cannot be labeled");
        merge(&self.pods(), &name, &json!({"metadata": metadata}), &doing).await?;
        Ok(())
    }
}
