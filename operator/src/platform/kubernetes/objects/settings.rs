//! The ConfigMap of settings that members reload at runtime. It is updated in place.
//!
//! It is mounted as a directory, because a `subPath` mount is never updated and an environment
//! variable changes only on restart. The pod template does not depend on its content, so a change
//! restarts no pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, ConfigMapVolumeSource, Volume, VolumeMount};

use super::{Inputs, Object, present};
use crate::arguments::{SETTINGS_FILE, SETTINGS_FOLDER};
use crate::settings::file;

const VOLUME: &str = "quorate-settings";

fn name(inputs: &Inputs) -> String {
    format!("{}-settings", inputs.names.cluster)
}

/// Returns the ID of the ConfigMap.
pub fn id(inputs: &Inputs) -> String {
    super::id::<ConfigMap>(&name(inputs))
}

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let (names, name) = (inputs.names, name(inputs));
    let map = ConfigMap {
        metadata: names.metadata(name.clone()),
        data: Some(BTreeMap::from([(
            SETTINGS_FILE.to_owned(),
            file(inputs.spec, inputs.quota_bytes),
        )])),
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
        mount_path: SETTINGS_FOLDER.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    }
}
