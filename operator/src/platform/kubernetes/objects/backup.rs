//! The volumes, mounts and egress rules that give a pod access to an archive. Pure.
//!
//! Secrets are mounted as directories, because a `subPath` mount is never updated. They are
//! optional, because a missing backup Secret must not keep a member from starting (H80).

use k8s_openapi::api::core::v1::{SecretVolumeSource, Volume, VolumeMount};
use k8s_openapi::api::networking::v1::{IPBlock, NetworkPolicyEgressRule, NetworkPolicyPeer};

use super::policy::port;
use crate::arguments::backup::{ROOT, directories};
use crate::crd::backup_rules::BACKUP_VOLUMES;
use crate::crd::{Archive, KvClusterSpec};

/// The mode of the mounted Secrets: readable only by their owner and the process's group.
pub(super) const FILE_MODE: i32 = 0o440;
const HTTP: u16 = 80;
const HTTPS: u16 = 443;
/// The services on a node that issue tokens for a workload identity.
const TOKEN_SERVICES: [(&str, u16); 4] = [
    // The instance metadata service of AWS, Azure and Google Cloud.
    ("169.254.169.254/32", HTTP),
    // The GKE metadata server, after the node has redirected the connection.
    ("169.254.169.252/32", 988),
    // The EKS Pod Identity agent.
    ("169.254.170.23/32", HTTP),
    ("fd00:ec2::23/128", HTTP),
];

/// Returns each mounted directory with its Secret.
fn secrets(spec: &KvClusterSpec) -> impl Iterator<Item = (&'static str, &String)> {
    let all = spec.archive().into_iter().flat_map(directories);
    all.filter_map(|(directory, secret)| Some((directory, secret?)))
}

pub(super) fn volumes(spec: &KvClusterSpec) -> impl Iterator<Item = Volume> {
    secrets(spec).map(|(directory, secret)| Volume {
        name: format!("{BACKUP_VOLUMES}{directory}"),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.clone()),
            default_mode: Some(FILE_MODE),
            optional: Some(true),
            items: None,
        }),
        ..Volume::default()
    })
}

pub(super) fn mounts(spec: &KvClusterSpec) -> impl Iterator<Item = VolumeMount> {
    secrets(spec).map(|(directory, _)| VolumeMount {
        name: format!("{BACKUP_VOLUMES}{directory}"),
        mount_path: format!("{ROOT}/{directory}"),
        read_only: Some(true),
        ..VolumeMount::default()
    })
}

/// A NetworkPolicy cannot name a host, so the bucket's port is open to every address.
pub(super) fn egress<'a>(
    archives: impl IntoIterator<Item = Archive<'a>>,
) -> Vec<NetworkPolicyEgressRule> {
    let mut targets = Vec::new();
    for archive in archives.into_iter().filter(|it| !it.is_directory()) {
        let endpoint = archive.access.endpoint.as_deref();
        targets.push((None, endpoint.map_or(HTTPS, port_of)));
        if archive.access.is_ambient() {
            // AWS STS and Microsoft Entra ID are public HTTPS services.
            targets.push((None, HTTPS));
            targets.extend(TOKEN_SERVICES.map(|(cidr, port)| (Some(cidr), port)));
        }
    }
    targets.sort_unstable();
    targets.dedup();
    targets.into_iter().map(rule).collect()
}

pub(super) fn rule((cidr, number): (Option<&str>, u16)) -> NetworkPolicyEgressRule {
    let peer = |cidr: &str| NetworkPolicyPeer {
        ip_block: Some(IPBlock {
            cidr: cidr.to_owned(),
            except: None,
        }),
        ..NetworkPolicyPeer::default()
    };
    NetworkPolicyEgressRule {
        ports: Some(vec![port("TCP", number)]),
        to: cidr.map(|cidr| vec![peer(cidr)]),
    }
}

fn port_of(endpoint: &str) -> u16 {
    let url = endpoint.parse::<http::Uri>().unwrap_or_default();
    match url.port_u16() {
        Some(port) => port,
        None if url.scheme_str() == Some("http") => HTTP,
        None => HTTPS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_of_an_endpoint_defaults_to_that_of_its_scheme() {
        for (endpoint, port) in [
            ("https://s3.example.com", 443),
            ("http://s3.example.com/", 80),
            ("https://s3.example.com:9000/", 9000),
            ("http://[fd00::1]", 80),
            ("http://[fd00::1]:8333", 8333),
        ] {
            assert_eq!(port_of(endpoint), port, "{endpoint}");
        }
    }
}
