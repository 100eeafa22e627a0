//! The volume, mount and egress rules that give a pod access to the etcd of a live switch. Pure.

use k8s_openapi::api::core::v1::{SecretVolumeSource, Volume, VolumeMount};
use k8s_openapi::api::networking::v1::NetworkPolicyEgressRule;
use quorate_api::client::Endpoint;
use std::collections::BTreeSet;

use super::backup::{FILE_MODE, rule};
use crate::arguments::switch::{FOLDER, VOLUME};
use crate::crd::KvClusterSpec;

pub(super) fn volume(spec: &KvClusterSpec) -> Option<Volume> {
    Some(Volume {
        name: VOLUME.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(spec.switch()?.secret_name.clone()?),
            default_mode: Some(FILE_MODE),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    })
}

pub(super) fn mount(spec: &KvClusterSpec) -> Option<VolumeMount> {
    Some(VolumeMount {
        name: volume(spec)?.name,
        mount_path: FOLDER.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    })
}

/// A NetworkPolicy cannot name a host, so etcd's ports are open to every address.
pub(super) fn egress(spec: &KvClusterSpec) -> Vec<NetworkPolicyEgressRule> {
    let urls = spec
        .switch()
        .into_iter()
        .flat_map(|switch| &switch.endpoints);
    let ports = BTreeSet::from_iter(urls.filter_map(|url| Endpoint::parse(url).ok()?.port()));
    ports.into_iter().map(|port| rule((None, port))).collect()
}
