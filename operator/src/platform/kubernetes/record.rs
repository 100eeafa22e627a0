//! Writes the records, status and finalizer of the KvCluster.
//!
//! Every write carries the resourceVersion that this pass read. The API server therefore rejects a
//! decision based on an older object (409), and the next pass plans again.
//!
//! Must not know: what a record means.

use kube::Api;
use kube::api::Patch;
use kube::core::{ApiResource, DynamicObject, ObjectMeta};
use serde_json::{Value, json};

use super::Error;
use super::access::call;
use super::apply::{self, merge, post};
use super::platform::{Kubernetes, Observation};
use crate::crd::{FINALIZER, KvCluster, KvClusterStatus};
use crate::plan::Step;

impl Kubernetes {
    /// Returns an untyped API for KvClusters, which can read one that does not deserialize.
    fn untyped(&self) -> Api<DynamicObject> {
        let resource = ApiResource::erase::<KvCluster>(&());
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    /// Reads the KvCluster. If it cannot be deserialized, the error names the invalid field.
    pub(super) async fn read_cluster(&self) -> Result<Option<KvCluster>, Error> {
        let doing = format!("KvCluster {}/{} cannot be read", self.namespace, self.name);
        let Some(object) = call(&doing, self.untyped().get_opt(&self.name)).await? else {
            return Ok(None);
        };
        let wrong = |why: String| Error::Unreadable(format!("{doing}: {why}"));
        let object = serde_json::to_value(object).map_err(|error| wrong(error.to_string()))?;
        let cluster = serde_path_to_error::deserialize(object);
        cluster.map(Some).map_err(|error| wrong(error.to_string()))
    }

    /// Applies a step to the operator's persistent record, and writes that to the status.
    pub(super) async fn write_record(
        &self,
        observation: &mut Observation,
        step: &Step,
    ) -> Result<(), Error> {
        let record = step.recorded(&observation.observed.record);
        let record = record.ok_or_else(|| {
            Error::Refused(format!(
                "step {} does not write to the KvCluster",
                step.name()
            ))
        })?;
        let cluster = &mut observation.cluster;
        let mut status = cluster.status.clone().unwrap_or_default();
        status.set_record(&record);
        let written = self.replace_status(cluster, status).await?;
        take_over(cluster, written);
        Ok(())
    }

    /// Writes the status if it has changed.
    pub(super) async fn write_status(
        &self,
        observation: &Observation,
        status: &KvClusterStatus,
    ) -> Result<(), Error> {
        let mut status = status.clone();
        status.selector = Some(observation.live.names.selector_text());
        let same = observation.cluster.status.as_ref() == Some(&status);
        if same {
            return Ok(());
        }
        self.replace_status(&observation.cluster, status).await?;
        Ok(())
    }

    async fn replace_status(
        &self,
        cluster: &KvCluster,
        status: KvClusterStatus,
    ) -> Result<KvCluster, Error> {
        let mut cluster = cluster.clone();
        cluster.status = Some(status);
        cluster.metadata.managed_fields = None;
        let params = post();
        let objects = self.objects();
        let write = objects.replace_status(&self.name, &params, &cluster);
        call("the status cannot be written", write).await
    }

    pub(super) async fn finalize(
        &self,
        cluster: &mut KvCluster,
        wanted: bool,
    ) -> Result<(), Error> {
        let patch = finalizer_patch(&cluster.metadata, wanted);
        let doing = "the finalizer cannot be written";
        let written = merge(&self.objects(), &self.name, &patch, doing).await?;
        take_over(cluster, written);
        Ok(())
    }

    /// Removes a request annotation, unless the KvCluster has changed since this pass read it.
    pub(super) async fn drop_request(
        &self,
        cluster: &mut KvCluster,
        annotation: &str,
        value: &str,
    ) -> Result<(), Error> {
        let annotations = cluster.metadata.annotations.as_ref();
        let found = annotations.and_then(|annotations| annotations.get(annotation));
        if found.is_none_or(|found| found != value) {
            return Ok(());
        }
        let patch = json!({"metadata": {
            "uid": cluster.metadata.uid,
            "resourceVersion": cluster.metadata.resource_version,
            "annotations": {annotation: null},
        }});
        let doing = format!("annotation {annotation} cannot be removed");
        let written = merge(&self.objects(), &self.name, &patch, &doing).await?;
        take_over(cluster, written);
        Ok(())
    }

    /// Reports in the conditions that the KvCluster cannot be decoded, and changes nothing else.
    pub async fn report_unreadable(&self, why: &str, now: &str) -> Result<(), Error> {
        let objects = self.untyped();
        let doing = "the status cannot be written";
        let Some(object) = call(doing, objects.get_opt(&self.name)).await? else {
            return Ok(());
        };
        let stored = &object.data["status"]["conditions"];
        let mut conditions: Vec<Value> = stored.as_array().cloned().unwrap_or_default();
        let before = conditions.clone();
        for (type_, status) in [
            ("Ready", "False"),
            ("Stalled", "True"),
            ("Degraded", "True"),
        ] {
            let is_it = |condition: &Value| condition["type"] == type_;
            let last = before.iter().find(|condition| is_it(condition));
            let since = last.filter(|last| last["status"] == status);
            let since = since.map_or(json!(now), |last| last["lastTransitionTime"].clone());
            conditions.retain(|condition| !is_it(condition));
            conditions.push(json!({
                "type": type_,
                "status": status,
                "reason": "InvalidSpec",
                "message": why,
                "lastTransitionTime": since,
                "observedGeneration": object.metadata.generation,
            }));
        }
        let said = conditions
            .iter()
            .all(|condition| before.contains(condition));
        if said {
            return Ok(());
        }
        let patch = json!({
            "metadata": {"resourceVersion": object.metadata.resource_version},
            "status": {"conditions": conditions},
        });
        let params = apply::patch();
        let change = Patch::Merge(&patch);
        let write = objects.patch_status(&self.name, &params, &change);
        call(doing, write).await.map(|_| ())
    }
}

/// Copies the metadata and status of the written object, but keeps the active spec.
fn take_over(cluster: &mut KvCluster, written: KvCluster) {
    cluster.metadata = written.metadata;
    cluster.status = written.status;
}

/// Returns a merge patch that adds or removes our finalizer, unless the object has changed.
pub(super) fn finalizer_patch(metadata: &ObjectMeta, is_wanted: bool) -> Value {
    let mut finalizers = metadata.finalizers.clone().unwrap_or_default();
    finalizers.retain(|finalizer| finalizer != FINALIZER);
    finalizers.extend(is_wanted.then(|| FINALIZER.to_owned()));
    json!({"metadata": {
        "uid": metadata.uid,
        "resourceVersion": metadata.resource_version,
        "finalizers": finalizers,
    }})
}
