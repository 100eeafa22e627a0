//! Catches errors that Kubernetes would otherwise report only when it creates the pods.
//!
//! Must not know: which rules the API server also checks.

use std::collections::BTreeSet;

use super::Findings;
use crate::crd::{
    ImageSpec, KvClusterSpec, MEMBER_CONTAINER, OWN_FOLDERS, RESERVED_LABELS, RESERVED_PREFIX,
    RESERVED_VOLUMES,
};
use crate::desired::Sizes;
use crate::fit::MEMORY_BYTES_MIN;
use crate::quantity::amount;

/// Returns whether the text is a valid prefix of a label or annotation key, which is a DNS name.
fn is_prefix(text: &str) -> bool {
    let is_part = |part: &str| {
        let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !part.is_empty()
            && part.bytes().all(inner)
            && !part.starts_with('-')
            && !part.ends_with('-')
    };
    text.len() <= 253 && text.split('.').all(is_part)
}

/// Returns whether the text is a valid label value, or a valid key without its prefix.
fn is_word(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let ends = [text.chars().next(), text.chars().next_back()];
    let mut ends = ends.into_iter().flatten();
    text.len() <= 63 && text.bytes().all(inner) && ends.all(|end| end.is_ascii_alphanumeric())
}

pub(super) fn check_labels(spec: &KvClusterSpec, found: &mut Findings) {
    const WORD: &str = "use at most 63 letters, digits, `-`, `_` and `.`, and begin and end with a \
                        letter or digit";
    let pod = &spec.pod_metadata;
    let nodes = &spec.scheduling.node_selector;
    let service = &spec.service;
    let storage = &spec.storage;
    for (path, map, are_labels, has_reserved) in [
        ("spec.podMetadata.labels", &pod.labels, true, true),
        (
            "spec.podMetadata.annotations",
            &pod.annotations,
            false,
            true,
        ),
        ("spec.scheduling.nodeSelector", nodes, true, false),
        ("spec.service.labels", &service.labels, true, true),
        (
            "spec.service.annotations",
            &service.annotations,
            false,
            false,
        ),
        ("spec.storage.labels", &storage.labels, true, true),
        (
            "spec.storage.annotations",
            &storage.annotations,
            false,
            true,
        ),
    ] {
        for (key, value) in map {
            let is_own_label = are_labels && RESERVED_LABELS.contains(&key.as_str());
            if has_reserved && (is_own_label || key.starts_with(RESERVED_PREFIX)) {
                let problem = "is reserved for the operator; use another key";
                found.refuse(format!("{path}.{key}"), problem);
            }
            let (prefix, name) = key.split_once('/').unwrap_or(("example.com", key));
            if name.is_empty() || !is_word(name) || !is_prefix(prefix) {
                let problem = format!(
                    "`{key}` is not a valid key; after an optional prefix such as \
                        `example.com/`, {WORD}"
                );
                found.refuse(path, problem);
            }
            if are_labels && !is_word(value) {
                let problem = format!("`{value}` is not a valid label value; {WORD}");
                found.refuse(format!("{path}.{key}"), problem);
            }
        }
    }
}

/// Rejects a request above its limit, and a memory limit in millibytes.
pub(super) fn check_resources(spec: &KvClusterSpec, found: &mut Findings) {
    let resources = spec.resources();
    let requests = &resources.requests;
    let limits = &resources.limits;
    let is_tiny =
        |text: &str| amount(text).is_some_and(|bytes| bytes > 0 && Some(bytes) < amount("1Mi"));
    for (field, map) in [("limits", limits), ("requests", requests)] {
        let memory = map.as_ref().and_then(|map| map.get("memory"));
        let Some(memory) = memory.filter(|memory| is_tiny(&memory.0)) else {
            continue;
        };
        let path = format!("spec.resources.{field}.memory");
        let problem = format!(
            "{} is below 1Mi; write mebibytes as in `512Mi`, because `512m` is half a byte",
            memory.0
        );
        match field {
            "limits" => found.refuse(path, problem),
            _ => found.warn(format!("{path}: {problem}")),
        }
    }
    if let Some((limit, field)) = Sizes::of(spec).memory
        && (1 << 20..MEMORY_BYTES_MIN).contains(&limit)
    {
        found.warn(format!(
            "{field}: a member needs at least 128Mi, and may be killed with less"
        ));
    }
    for (name, request) in requests.iter().flatten() {
        let limit = limits.as_ref().and_then(|limits| limits.get(name));
        if let Some(limit) = limit
            && let (Some(requested), Some(allowed)) = (amount(&request.0), amount(&limit.0))
            && requested > allowed
        {
            found.refuse(
                format!("spec.resources.requests.{name}"),
                format!(
                    "{} exceeds the limit of {}; raise spec.resources.limits.{name}, or lower \
                     the request",
                    request.0, limit.0
                ),
            );
        }
    }
}

pub(super) fn check_image(image: &ImageSpec, found: &mut Findings) {
    let name = image.repository.rsplit('/').next().unwrap_or_default();
    // An image reference may have both a tag and a digest, so a tag is allowed with a digest.
    if image.repository.contains('@') || (name.contains(':') && image.digest.is_none()) {
        let problem = "must not contain a tag or a digest; use spec.image.tag or spec.image.digest";
        found.refuse("spec.image.repository", problem);
    }
}

pub(super) fn check_volumes(spec: &KvClusterSpec, found: &mut Findings) {
    let mut names = BTreeSet::from(RESERVED_VOLUMES);
    for (index, extra) in spec.extra_volumes.iter().enumerate() {
        let path = format!("spec.extraVolumes[{index}]");
        let name = &extra.volume.name;
        if !names.insert(name) {
            let problem = format!("the pod already has a volume `{name}`; choose another name");
            found.refuse(format!("{path}.volume.name"), problem);
        }
        if extra.read_only && extra.mount_path.is_none() {
            let problem = "has no effect without mountPath; set it in the sidecar's volumeMounts";
            found.refuse(format!("{path}.readOnly"), problem);
        }
        if let Some(mount) = extra.mount_path.as_ref().filter(|it| !is_free(it)) {
            found.refuse(
                format!("{path}.mountPath"),
                format!("`{mount}` {OWN_FOLDERS}"),
            );
        }
    }
}

/// Returns whether a mount path is normalized and outside the members' own directories.
fn is_free(path: &str) -> bool {
    let mut parts = path.split('/');
    let is_plain = parts.next() == Some("") && parts.all(|part| !matches!(part, "" | "." | ".."));
    let mut own = ["/var/lib/quorate", "/etc/quorate"].into_iter();
    let hides = own.any(|own| {
        let rest = path.strip_prefix(own);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    });
    is_plain && !hides
}

pub(super) fn check_containers(spec: &KvClusterSpec, found: &mut Findings) {
    let mut names = BTreeSet::from([MEMBER_CONTAINER]);
    for (field, containers) in [
        ("initContainers", &spec.init_containers),
        ("sidecars", &spec.sidecars),
    ] {
        for (index, container) in containers.iter().enumerate() {
            let name = &container.name;
            if !names.insert(name) {
                let problem =
                    format!("the pod already has a container `{name}`; choose another name");
                found.refuse(format!("spec.{field}[{index}].name"), problem);
            }
        }
    }
}
