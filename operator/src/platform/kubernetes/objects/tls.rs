//! The volumes and mounts that provide certificates to a pod. Pure.
//!
//! Secrets are mounted as directories, because a `subPath` mount is never updated. A missing Secret
//! prevents the pod from starting, and a node opens no port without the files that its flags name.

use k8s_openapi::api::core::v1::{
    KeyToPath, ProjectedVolumeSource, SecretProjection, SecretVolumeSource, Volume, VolumeMount,
    VolumeProjection,
};

use super::super::tls::{BUNDLE, KEY, LEAF, Source, volume_name};
use super::Inputs;
use crate::arguments::tls::{FOLDER, ports};
use crate::certificates::Use;
use crate::crd::TlsMode;

/// The mode of the certificate files: readable only by their owner and the process's group.
const FILE_MODE: i32 = 0o440;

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
    ports(inputs.spec).into_iter().map(volume).collect()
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
    ports(inputs.spec).into_iter().map(mount).collect()
}
