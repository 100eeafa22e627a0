//! Explains a missing pod from the events of the StatefulSet controller, the only source of the
//! cause.
//!
//! For example, a quota or an admission policy may forbid the pod. An event can be outdated, so
//! it only changes messages and the order of safe changes.
//!
//! Must not know: what follows from the cause.

use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

use super::access::call;
use super::names::Names;
use super::platform::Kubernetes;
use crate::ids::{Slot, UnixMs};
use crate::observed::SlotsView;

impl Kubernetes {
    /// Returns why the first missing pod could not be created, according to the latest event.
    pub(super) async fn refused_pod(&self, names: &Names, slots: &SlotsView) -> Option<String> {
        let mut wanted = (0..slots.count?).map(Slot);
        let pod = names.pod(wanted.find(|slot| !slots.lives.contains_key(slot))?);
        let events: Api<Event> = Api::namespaced(self.client.clone(), &self.namespace);
        let set = &names.cluster;
        let of_set = format!("involvedObject.kind=StatefulSet,involvedObject.name={set}");
        let params = ListParams::default().fields(&of_set);
        // If the events cannot be read, the pod is still reported as missing, but without a cause.
        let events = call("the events cannot be listed", events.list(&params)).await;
        let about = format!(" Pod {pod} in StatefulSet {set} ");
        let said = events.ok()?.into_iter().filter_map(|event| {
            let at = event.last_timestamp.as_ref().map(UnixMs::from);
            let message = event.message.filter(|message| message.contains(&about))?;
            Some((at, event.reason?, message))
        });
        let (_, reason, message) = said.max()?;
        let (_, why) = message.split_once("failed error: ")?;
        // These errors are transient: the pod is created once the old PVC or pod is deleted.
        if why.contains("is being deleted") || why.contains("already exists") {
            return None;
        }
        let remedy = match why.contains("exceeded quota") {
            true => "Raise that quota, or lower spec.resources. ",
            false => "",
        };
        (reason == "FailedCreate").then(|| {
            format!(
                "{pod} cannot be created: {}. {remedy}Kubernetes retries within 15 minutes.",
                why.trim_end_matches('.')
            )
        })
    }
}
