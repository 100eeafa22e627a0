//! Decides whether a local volume is bound to a node that no longer exists (H34, H67).
//!
//! The answer can make the operator delete a PVC, so anything that cannot be read or interpreted
//! counts as a node that exists.

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim,
};
use kube::Api;
use kube::api::ListParams;

use super::access::call;
use super::platform::Kubernetes;

const NAME_FIELD: &str = "metadata.name";

/// The last segments of the label keys that identify a single node, as in `kubernetes.io/hostname`
/// and `openebs.io/nodename`. A zone or a pool without nodes is not lost: an autoscaler may add
/// one.
const NODE_KEYS: [&str; 5] = ["host", "hostname", "node", "nodeid", "nodename"];

impl Kubernetes {
    pub(super) async fn is_on_deleted_node(&self, claim: &PersistentVolumeClaim) -> bool {
        self.find_node(claim).await == Some(false)
    }

    /// Returns whether a node of the PVC's volume exists, or `None` if that is unknown.
    async fn find_node(&self, claim: &PersistentVolumeClaim) -> Option<bool> {
        let name = claim.spec.as_ref()?.volume_name.as_ref()?;
        let volumes: Api<PersistentVolume> = Api::all(self.client.clone());
        let volume = call("the PersistentVolume cannot be read", volumes.get(name))
            .await
            .ok()?;
        let terms = volume.spec?.node_affinity?.required?.node_selector_terms;
        let nodes: Api<Node> = Api::all(self.client.clone());
        let doing = "the Nodes cannot be read";
        // Node selector terms are ORed, so the volume is lost only if no term matches a Node.
        for term in &terms {
            let NodeSelectorRequirement { key, values, .. } = single_nodes(term)?;
            for value in values.as_ref().filter(|values| !values.is_empty())? {
                // Look up by name too, because a CSI driver labels a new Node only after a delay.
                if call(doing, nodes.get_opt(value)).await.ok()?.is_some() {
                    return Some(true);
                }
                if key == NAME_FIELD {
                    continue;
                }
                let labelled = ListParams::default().labels(&format!("{key}={value}"));
                let found = call(doing, nodes.list(&labelled)).await.ok()?;
                if !found.items.is_empty() {
                    return Some(true);
                }
            }
        }
        (!terms.is_empty()).then_some(false)
    }
}

/// Returns the requirement that restricts a term to particular nodes.
fn single_nodes(term: &NodeSelectorTerm) -> Option<&NodeSelectorRequirement> {
    let by_label = term.match_expressions.iter().flatten();
    let mut all = by_label.chain(term.match_fields.iter().flatten());
    all.find(|requirement| {
        let last = requirement.key.rsplit('/').next().unwrap_or_default();
        let last = last.to_lowercase().replace(['-', '_'], "");
        let names_nodes = requirement.key == NAME_FIELD || NODE_KEYS.contains(&last.as_str());
        names_nodes && requirement.operator == "In"
    })
}
