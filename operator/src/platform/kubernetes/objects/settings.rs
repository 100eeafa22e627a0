//! The ConfigMap of settings that members reload at runtime. It is updated in place.
//!
//! It is mounted as a directory, because a `subPath` mount is never updated and an environment
//! variable changes only on restart. The pod template does not depend on its content, so a change
//! restarts no pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, ConfigMapVolumeSource, Volume, VolumeMount};

use super::{Inputs, Object, present};
use crate::settings::file;

const FOLDER: &str = "/etc/quorate/settings";
const FILE: &str = "settings";
const VOLUME: &str = "quorate-settings";

fn name(inputs: &Inputs) -> String {
    format!("{}-settings", inputs.names.cluster)
}

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let (names, name) = (inputs.names, name(inputs));
    let map = ConfigMap {
        metadata: names.metadata(name.clone()),
        data: Some(BTreeMap::from([(FILE.to_owned(), file(inputs.spec))])),
        ..ConfigMap::default()
    };
    present(&map, name)
}

pub(super) fn volume(inputs: &Inputs) -> Volume {
    Volume {
        name: VOLUME.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: name(inputs),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    }
}

pub(super) fn mount() -> VolumeMount {
    VolumeMount {
        name: VOLUME.to_owned(),
        mount_path: FOLDER.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    }
}

pub(super) fn argument() -> String {
    format!("--settings-file={FOLDER}/{FILE}")
}
