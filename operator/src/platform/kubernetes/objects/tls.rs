//! The volumes, mounts and flags that provide certificates to a pod. Pure.
//!
//! Secrets are mounted as directories, because a `subPath` mount is never updated. A missing Secret
//! prevents the pod from starting, and a node opens no port without the files that its flags name.

use k8s_openapi::api::core::v1::{
    KeyToPath, ProjectedVolumeSource, SecretProjection, SecretVolumeSource, Volume, VolumeMount,
    VolumeProjection,
};

use super::super::tls::{BUNDLE, KEY, LEAF, Source, cluster_names, volume_name};
use super::Inputs;
use crate::certificates::{Holder, Use};
use crate::crd::{ClientAuth, TlsMode};

/// The directory that contains the certificate files of all ports.
const FOLDER: &str = "/etc/quorate/tls";
/// The mode of the certificate files: readable only by their owner and the process's group.
const FILE_MODE: i32 = 0o440;

/// Returns the ports that use TLS, each with its kind of certificate and its TLS mode.
fn ports(inputs: &Inputs) -> Vec<(&'static str, Use, TlsMode)> {
    let tls = &inputs.spec.tls;
    let mut ports = Vec::new();
    if tls.peer.mode != TlsMode::Disabled {
        // The admin port never depends on user-provided certificates.
        ports.push(("admin", Use::Peer, TlsMode::OperatorManaged));
        ports.push(("peer", Use::Peer, tls.peer.mode));
    }
    if tls.client.mode != TlsMode::Disabled {
        ports.push(("client", Use::Client, tls.client.mode));
    }
    ports
}

pub(super) fn volumes(inputs: &Inputs) -> Vec<Volume> {
    let volume = |(port, of, mode): (&str, Use, TlsMode)| {
        let name = volume_name(port);
        let Source { secret, ca } = match mode {
            TlsMode::OperatorManaged => Source::managed(inputs.names, of),
            _ => Source::wanted(inputs.names, &inputs.spec.tls, of),
        };
        let Some(ca) = ca else {
            let source = SecretVolumeSource {
                secret_name: Some(secret),
                default_mode: Some(FILE_MODE),
                ..SecretVolumeSource::default()
            };
            return Volume {
                name,
                secret: Some(source),
                ..Volume::default()
            };
        };
        let source = ProjectedVolumeSource {
            default_mode: Some(FILE_MODE),
            sources: Some(vec![
                projection(secret, &[LEAF, KEY]),
                projection(ca, &[BUNDLE]),
            ]),
        };
        Volume {
            name,
            projected: Some(source),
            ..Volume::default()
        }
    };
    ports(inputs).into_iter().map(volume).collect()
}

fn projection(secret: String, keys: &[&str]) -> VolumeProjection {
    let item = |key: &&str| KeyToPath {
        key: (*key).to_owned(),
        path: (*key).to_owned(),
        mode: None,
    };
    VolumeProjection {
        secret: Some(SecretProjection {
            name: secret,
            items: Some(keys.iter().map(item).collect()),
            optional: None,
        }),
        ..VolumeProjection::default()
    }
}

pub(super) fn mounts(inputs: &Inputs) -> Vec<VolumeMount> {
    let mount = |(port, _, _): (&str, Use, TlsMode)| VolumeMount {
        name: volume_name(port),
        mount_path: format!("{FOLDER}/{port}"),
        read_only: Some(true),
        ..VolumeMount::default()
    };
    ports(inputs).into_iter().map(mount).collect()
}

/// Returns the flags for the certificate files and for client authentication.
pub(super) fn arguments(inputs: &Inputs) -> Vec<String> {
    let names = cluster_names(inputs.names);
    let mut flags = Vec::new();
    for (port, _, from) in ports(inputs) {
        let prefix = match port {
            "client" => String::new(),
            port => format!("{port}-"),
        };
        flags.push(format!("--{prefix}cert-file={FOLDER}/{port}/{LEAF}"));
        flags.push(format!("--{prefix}key-file={FOLDER}/{port}/{KEY}"));
        let auth = inputs.spec.tls.client.client_auth;
        if port != "client" || auth != ClientAuth::None {
            flags.push(format!(
                "--{prefix}trusted-ca-file={FOLDER}/{port}/{BUNDLE}"
            ));
        }
        match (port, auth) {
            ("admin", _) => {
                let caller = names.common_name(Holder::Operator);
                flags.push(format!("--admin-cert-allowed-cn={caller}"));
            }
            // The common name is checked only in operator-managed certificates, because an external
            // CA chooses its own names.
            ("peer", _) if from == TlsMode::OperatorManaged => {
                let member = names.common_name(Holder::Member);
                flags.push(format!("--peer-cert-allowed-cn={member}"));
            }
            ("client", ClientAuth::Required) => flags.push("--client-cert-auth".to_owned()),
            ("client", ClientAuth::Optional) => flags.push("--client-cert-optional".to_owned()),
            _ => {}
        }
    }
    flags
}
