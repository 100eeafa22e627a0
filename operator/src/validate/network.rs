//! Validates the client Service and the NetworkPolicy.

use std::net::IpAddr;

use super::Findings;
use crate::crd::{KvClusterSpec, ServiceSpec, ServiceType, TrafficPolicy};

pub(super) fn check(spec: &KvClusterSpec, found: &mut Findings) {
    check_service(&spec.service, found);
    if !spec.network_policy.enabled && !spec.network_policy.egress.is_empty() {
        let problem = "needs spec.networkPolicy.enabled; without a policy, all egress is allowed";
        found.refuse("spec.networkPolicy.egress", problem);
    }
}

fn check_service(spec: &ServiceSpec, found: &mut Findings) {
    if spec.load_balancer_class.is_some() && spec.type_ != ServiceType::LoadBalancer {
        let problem = "needs spec.service.type LoadBalancer; set that type, or remove this field";
        found.refuse("spec.service.loadBalancerClass", problem);
    }
    let local = spec.external_traffic_policy == TrafficPolicy::Local;
    if local && spec.type_ == ServiceType::ClusterIP {
        let problem = "Local needs spec.service.type NodePort or LoadBalancer; set that type, or \
            remove this field";
        found.refuse("spec.service.externalTrafficPolicy", problem);
    }
    if spec.node_port.is_some() && spec.type_ == ServiceType::ClusterIP {
        let problem =
            "needs spec.service.type NodePort or LoadBalancer; set that type, or remove this field";
        found.refuse("spec.service.nodePort", problem);
    }
    let path = "spec.service.loadBalancerSourceRanges";
    let ranges = &spec.load_balancer_source_ranges;
    if !ranges.is_empty() && spec.type_ != ServiceType::LoadBalancer {
        let problem = "needs spec.service.type LoadBalancer; set that type, or remove this field";
        found.refuse(path, problem);
    }
    for (index, range) in ranges.iter().enumerate().filter(|(_, it)| !is_cidr(it)) {
        let problem = format!("`{range}` is not an address range; write it as in `10.0.0.0/8`");
        found.refuse(format!("{path}[{index}]"), problem);
    }
}

fn is_cidr(text: &str) -> bool {
    let Some((address, length)) = text.split_once('/') else {
        return false;
    };
    let bits = length.parse::<u8>().ok();
    match (address.parse(), bits.filter(|it| it.to_string() == length)) {
        (Ok(IpAddr::V4(_)), Some(bits)) => bits <= 32,
        (Ok(IpAddr::V6(_)), Some(bits)) => bits <= 128,
        _ => false,
    }
}
