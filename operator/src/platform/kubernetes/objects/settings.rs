//! The ConfigMap of settings that members reload at runtime. It is updated in place.
//!
//! It is mounted as a directory, because a `subPath` mount is never updated and an environment
//! variable changes only on restart. The pod template does not depend on its content, so a change
//! restarts no pod.
//!
//! It also names the ServiceAccount, and the volume has a token of it. A member does not start
//! while their UIDs differ, as they do in a restored namespace.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    ConfigMap, ConfigMapProjection, ProjectedVolumeSource, ServiceAccountTokenProjection, Volume,
    VolumeMount, VolumeProjection,
};
use quorate_api::settings::{ACCOUNT_FILE, TOKEN_FILE};

use super::{Inputs, Object, account, present};
use crate::arguments::{SETTINGS_FILE, SETTINGS_FOLDER};
use crate::settings::file;

const VOLUME: &str = "quorate-settings";
/// The audience of the token. Nothing accepts it, so the token grants no access.
const AUDIENCE: &str = "quorate.dev/account-check";

fn name(inputs: &Inputs) -> String {
    format!("{}-settings", inputs.names.cluster)
}

/// Returns the ID of the ConfigMap.
pub fn id(inputs: &Inputs) -> String {
    super::id::<ConfigMap>(&name(inputs))
}

pub(super) fn render(inputs: &Inputs) -> Result<Object, String> {
    let names = inputs.names;
    let name = name(inputs);
    let settings = file(inputs.spec, inputs.quota_bytes);
    let mut data = BTreeMap::from([(SETTINGS_FILE.to_owned(), settings)]);
    if let Some(live) = inputs.account {
        let account = account::name(names, inputs.spec);
        let uid = live.uid.as_deref().unwrap_or_default();
        let created = live.creation_timestamp.as_ref();
        let created_s = created.map_or(0, |time| time.0.as_second());
        data.insert(
            ACCOUNT_FILE.to_owned(),
            format!("{account} {uid} {created_s}"),
        );
    }
    let map = ConfigMap {
        metadata: names.metadata(name.clone()),
        data: Some(data),
        ..ConfigMap::default()
    };
    present(&map, name)
}

pub(super) fn volume(inputs: &Inputs) -> Volume {
    let settings = VolumeProjection {
        config_map: Some(ConfigMapProjection {
            name: name(inputs),
            ..ConfigMapProjection::default()
        }),
        ..VolumeProjection::default()
    };
    let token = VolumeProjection {
        service_account_token: Some(ServiceAccountTokenProjection {
            audience: Some(AUDIENCE.to_owned()),
            expiration_seconds: Some(86_400),
            path: TOKEN_FILE.to_owned(),
        }),
        ..VolumeProjection::default()
    };
    Volume {
        name: VOLUME.to_owned(),
        projected: Some(ProjectedVolumeSource {
            sources: Some(vec![settings, token]),
            default_mode: None,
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
