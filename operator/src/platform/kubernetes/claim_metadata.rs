//! The labels and annotations of a PVC, other than its ownership annotations. Pure.
//!
//! The operator lists the keys that it has copied from the spec in an annotation of the PVC. That
//! lets it remove a key that the spec no longer has, and keep the keys of other controllers.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::names::Names;
use crate::crd::StorageSpec;

type Texts = BTreeMap<String, String>;

const COPIED: &str = "quorate.dev/copied-metadata";

#[derive(Default, Deserialize, Serialize)]
struct Copied {
    labels: Vec<String>,
    annotations: Vec<String>,
}

/// Returns the annotations that keep Argo CD from deleting a PVC. When it tracks resources by
/// label, it considers the PVCs part of an Application that has the cluster's name (H70).
pub(super) fn protection() -> Texts {
    let pairs = [
        ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
        (
            "argocd.argoproj.io/sync-options",
            "Prune=false,Delete=false",
        ),
    ];
    Texts::from(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())))
}

pub(super) fn labels(names: &Names, storage: &StorageSpec) -> Texts {
    let mut labels = storage.labels.clone();
    labels.extend(names.labels());
    labels
}

pub(super) fn annotations(storage: &StorageSpec) -> Texts {
    let mut annotations = protection();
    annotations.extend(storage.annotations.clone());
    if !storage.labels.is_empty() || !storage.annotations.is_empty() {
        let copied = Copied {
            labels: storage.labels.keys().cloned().collect(),
            annotations: storage.annotations.keys().cloned().collect(),
        };
        annotations.insert(COPIED.to_owned(), json!(copied).to_string());
    }
    annotations
}

/// Returns the merge patch that brings the metadata of a live PVC up to date, or `None` if it is.
pub(super) fn patch(names: &Names, storage: &StorageSpec, live: &ObjectMeta) -> Option<Value> {
    let listed = live.annotations.as_ref().and_then(|all| all.get(COPIED));
    let copied = listed.and_then(|text| serde_json::from_str(text).ok());
    let mut copied: Copied = copied.unwrap_or_default();
    copied.annotations.push(COPIED.to_owned());
    let labels = changes(live.labels.as_ref(), labels(names, storage), copied.labels);
    let annotations = changes(
        live.annotations.as_ref(),
        annotations(storage),
        copied.annotations,
    );
    let differs = !labels.is_empty() || !annotations.is_empty();
    differs.then(|| json!({"metadata": {"labels": labels, "annotations": annotations}}))
}

/// Returns the entries to set, with `None` for those to remove.
fn changes(
    live: Option<&Texts>,
    wanted: Texts,
    copied: Vec<String>,
) -> BTreeMap<String, Option<String>> {
    let mut changes = BTreeMap::from_iter(copied.into_iter().map(|key| (key, None)));
    changes.extend(wanted.into_iter().map(|(key, value)| (key, Some(value))));
    changes.retain(|key, value| live.and_then(|live| live.get(key)) != value.as_ref());
    changes
}
