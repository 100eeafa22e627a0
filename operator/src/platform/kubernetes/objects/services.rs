//! The two Services: a headless one by which members find each other, and one for clients.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::names::{PORT_ADMIN, PORT_CLIENT, PORT_PEER};
use super::{Inputs, Object, present};
use crate::crd::{IpFamilyPolicy, ServiceType, TrafficPolicy};

pub(super) fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    }
}

/// Renders the headless Service. It publishes pods before they are ready, because a starting member
/// and its peers must be able to find each other (H46).
pub(super) fn peers(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let service = Service {
        metadata: names.metadata(names.peers()),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            selector: Some(names.selector()),
            ports: Some(vec![
                port("client", PORT_CLIENT),
                port("peer", PORT_PEER),
                port("admin", PORT_ADMIN),
            ]),
            ..ServiceSpec::default()
        }),
        status: None,
    };
    present(&service, names.peers())
}

/// Renders the client Service, whose endpoints are the ready pods of the current epoch.
pub(super) fn client(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let wanted = &inputs.spec.service;
    let type_ = match wanted.type_ {
        ServiceType::ClusterIP => "ClusterIP",
        ServiceType::NodePort => "NodePort",
        ServiceType::LoadBalancer => "LoadBalancer",
    };
    let policy = match wanted.external_traffic_policy {
        TrafficPolicy::Cluster => "Cluster",
        TrafficPolicy::Local => "Local",
    };
    // A ClusterIP Service does not accept an external traffic policy.
    let policy = (wanted.type_ != ServiceType::ClusterIP).then(|| policy.to_owned());
    let families = wanted.ip_family_policy.map(|policy| match policy {
        IpFamilyPolicy::SingleStack => "SingleStack",
        IpFamilyPolicy::PreferDualStack => "PreferDualStack",
        IpFamilyPolicy::RequireDualStack => "RequireDualStack",
    });
    let mut labels = wanted.labels.clone();
    labels.extend(names.labels());
    let service = Service {
        metadata: ObjectMeta {
            labels: Some(labels),
            annotations: Some(wanted.annotations.clone()),
            ..names.metadata(names.client())
        },
        spec: Some(ServiceSpec {
            type_: Some(type_.to_owned()),
            selector: Some(names.serving_selector(inputs.epoch)),
            ports: Some(vec![ServicePort {
                node_port: wanted.node_port,
                ..port("client", PORT_CLIENT)
            }]),
            ip_family_policy: families.map(str::to_owned),
            load_balancer_source_ranges: Some(wanted.load_balancer_source_ranges.clone()),
            load_balancer_class: wanted.load_balancer_class.clone(),
            external_traffic_policy: policy,
            ..ServiceSpec::default()
        }),
        status: None,
    };
    present(&service, names.client())
}
