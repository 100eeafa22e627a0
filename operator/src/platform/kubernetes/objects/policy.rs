//! The members' NetworkPolicy. It opens the peer port to members, the admin port to the operator,
//! and the client port as the spec specifies. Members can reach DNS, each other, their archives,
//! and the etcd of a live switch.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::names::{PORT_ADMIN, PORT_CLIENT, PORT_METRICS, PORT_PEER, owned};
use super::{Inputs, Object, absent, backup, present, switch};
use crate::crd::RestoreSpec;

/// Policies apply to the port of the DNS pod, which is 5353 on OpenShift.
const DNS_PORTS: [u16; 2] = [53, 5353];
/// Either set of labels identifies the operator's pod. `nameOverride` changes the first.
const OPERATOR_LABELS: [&[(&str, &str)]; 2] = [
    &[("app.kubernetes.io/name", "quorate-operator")],
    &[
        ("app.kubernetes.io/part-of", "quorate"),
        ("app.kubernetes.io/component", "operator"),
    ],
];

/// Renders the NetworkPolicy, or marks it as absent if the spec disables it.
pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let wanted = &inputs.spec.network_policy;
    if !wanted.enabled {
        return Ok(absent::<NetworkPolicy>(names.cluster.clone()));
    }
    let members = || NetworkPolicyPeer {
        pod_selector: Some(labels(names.selector())),
        ..NetworkPolicyPeer::default()
    };
    let operator = OPERATOR_LABELS.map(|pairs| NetworkPolicyPeer {
        namespace_selector: Some(LabelSelector::default()),
        pod_selector: Some(labels(owned(pairs))),
        ip_block: None,
    });
    let from = |sources: &Vec<NetworkPolicyPeer>| (!sources.is_empty()).then(|| sources.clone());
    let restore = inputs.spec.restore().filter(|_| !inputs.exists);
    let archives = [
        inputs.spec.archive(),
        restore.and_then(RestoreSpec::archive),
    ];
    let buckets = backup::egress(archives.into_iter().flatten());
    let etcd = switch::egress(inputs.spec);
    let egress = [
        dns(),
        NetworkPolicyEgressRule {
            ports: Some(vec![port("TCP", PORT_PEER)]),
            to: Some(vec![members()]),
        },
    ];
    let policy = NetworkPolicy {
        metadata: names.metadata(names.cluster.clone()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(labels(names.selector())),
            policy_types: Some(vec!["Ingress".to_owned(), "Egress".to_owned()]),
            ingress: Some(vec![
                ingress(PORT_PEER, Some(vec![members()])),
                ingress(PORT_ADMIN, Some(operator.into())),
                ingress(PORT_CLIENT, from(&wanted.client_from)),
                ingress(PORT_METRICS, from(&wanted.metrics_from)),
            ]),
            egress: Some([&egress[..], &buckets, &etcd, &wanted.egress].concat()),
        }),
    };
    present(&policy, names.cluster.clone())
}

pub(super) fn dns() -> NetworkPolicyEgressRule {
    let ports = DNS_PORTS.map(|number| [port("UDP", number), port("TCP", number)]);
    NetworkPolicyEgressRule {
        ports: Some(ports.concat()),
        to: None,
    }
}

pub(super) fn labels(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels),
        match_expressions: None,
    }
}

pub(super) fn port(protocol: &str, port: u16) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(i32::from(port))),
        protocol: Some(protocol.to_owned()),
        end_port: None,
    }
}

fn ingress(to: u16, from: Option<Vec<NetworkPolicyPeer>>) -> NetworkPolicyIngressRule {
    NetworkPolicyIngressRule {
        from,
        ports: Some(vec![port("TCP", to)]),
    }
}
