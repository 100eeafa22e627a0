//! Combines `spec.bootstrap.restore` with the content of its Secrets into a request for a node.
//!
//! The request carries the Secrets, so the pod template does not depend on the restore.
//!
//! Must not know: where Secrets are stored.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use quorate_api::admin::v1 as pb;
use quorate_api::settings::digest;
use serde_json::json;

use super::backup::entries;
use crate::arguments::backup::{CA, KEYS};
use crate::crd::{IfEmpty, KvCluster, RestoreSpec};
use crate::plan::RestoreMode;
use crate::record::Record;

/// A restore request without its mode. It holds credentials, so its `Debug` output is empty.
#[derive(Clone)]
pub(super) struct Source {
    request: pb::RestoreRequest,
    /// A digest of the restore request, which changes whenever the request does.
    pub digest: String,
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Source")
    }
}

/// Returns `spec.bootstrap.restore`, or `None` once the cluster has been bootstrapped.
pub(super) fn wanted<'a>(cluster: &'a KvCluster, record: &Record) -> Option<&'a RestoreSpec> {
    cluster.spec.restore().filter(|_| !record.is_bootstrapped())
}

impl Source {
    /// Builds the request. `secrets` holds the existing Secrets, by name. An error is a sentence
    /// with the remedy. `salt` keeps the digest, which is logged, from identifying a password.
    pub fn new(
        spec: &RestoreSpec,
        secrets: &BTreeMap<String, Secret>,
        salt: &str,
    ) -> Result<Source, String> {
        let access = &spec.access;
        let entry = |name: Option<&String>, key| {
            let text = name.map(|name| entry(secrets, name, key)).transpose();
            text.map(Option::unwrap_or_default)
        };
        let credentials = access.credentials_secret().map(|name| texts(secrets, name));
        let credentials = credentials.transpose()?.unwrap_or_default();
        let ca = entry(access.ca_secret_name.as_ref(), CA)?;
        let keys = entry(access.keys_secret(), KEYS)?;
        let content = json!([salt, spec, credentials, ca, keys]);
        let request = pb::RestoreRequest {
            url: spec.url.clone().unwrap_or_default(),
            endpoint: access.endpoint.clone().unwrap_or_default(),
            region: access.region.clone().unwrap_or_default(),
            ca,
            credentials: credentials.into_iter().collect(),
            ambient: access.is_ambient(),
            keys,
            at: spec
                .at
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            timeline: spec.timeline.clone().unwrap_or_default(),
            min_revision: spec.min_revision.unwrap_or(0),
            allow_empty: spec.if_empty == IfEmpty::New,
            ..pb::RestoreRequest::default()
        };
        let digest = digest(content.to_string().as_bytes());
        Ok(Source { request, digest })
    }

    pub fn request(&self, token: &str, mode: RestoreMode) -> pb::RestoreRequest {
        pb::RestoreRequest {
            token: token.to_owned(),
            follow: mode == RestoreMode::Follow,
            force: mode == RestoreMode::Force,
            ..self.request.clone()
        }
    }
}

/// Returns the entries of a Secret as text. Only an encryption key can be binary.
fn texts(
    secrets: &BTreeMap<String, Secret>,
    name: &str,
) -> Result<BTreeMap<String, String>, String> {
    let secret = secrets.get(name);
    let secret = secret.ok_or_else(|| unusable(name, "does not exist"))?;
    let text = |(key, value): (&str, &[u8])| match str::from_utf8(value) {
        Ok(text) => Some((key.to_owned(), text.to_owned())),
        Err(_) if key == KEYS && value.len() == 32 => {
            let digits = value.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            let digits = digits.filter_map(|it| char::from_digit(it.into(), 16));
            Some((key.to_owned(), digits.collect()))
        }
        Err(_) => None,
    };
    Ok(entries(secret).into_iter().filter_map(text).collect())
}

fn entry(secrets: &BTreeMap<String, Secret>, name: &str, key: &str) -> Result<String, String> {
    let text = texts(secrets, name)?
        .remove(key)
        .filter(|text| !text.is_empty());
    text.ok_or_else(|| unusable(name, &format!("has no text in its key `{key}`")))
}

fn unusable(name: &str, why: &str) -> String {
    format!(
        "Secret {name}, which spec.bootstrap.restore refers to, {why}. The restore continues as \
         soon as the Secret is complete."
    )
}
