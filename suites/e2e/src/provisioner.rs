//! A volume provisioner that backs each PVC with a directory, expands it online, and honors its
//! reclaim policy.
//!
//! The volumes are `local` volumes, because those honor `fsGroup`, which lets non-root pods write.
//! Their size is not enforced, except in the class `sized`, where each volume is an in-memory file
//! system of that size. That mount exists only inside the namespace and disappears with it.
//!
//! The provisioner polls the API five times a second on the plaintext port inside the namespace.
//! Its decisions are pure functions (`for_claim`, `for_volume`).

use crate::processes::PLAIN_API_PORT;
use crate::run::Run;
use crate::topology::Node;
use anyhow::{Context, Result, bail};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};
use serde_json::{Value, json};
use std::ffi::CString;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The provisioner's name in the storage classes of `assets/storage.yaml`.
const PROVISIONER: &str = "e2e.quorate.dev";

/// A change that a PVC or a volume needs.
#[derive(Debug, PartialEq)]
enum Action {
    /// Create a directory and a volume for a new PVC. `limit` is the enforced size, if any.
    Create {
        folder: String,
        volume: Value,
        limit: Option<String>,
    },
    /// Expand the volume and the PVC to the requested size.
    Grow {
        volume: String,
        namespace: String,
        claim: String,
        size: String,
        is_limited: bool,
    },
    /// Delete a released volume and its directory.
    Delete { volume: String },
}

/// Reconciles all PVCs and volumes once.
pub fn look(run: &Run) -> Result<()> {
    let classes = get("/apis/storage.k8s.io/v1/storageclasses")?;
    let claims = get("/api/v1/persistentvolumeclaims")?;
    let volumes = get("/api/v1/persistentvolumes")?;
    let folder = run.join("volumes");
    let items = |list: &Value| list["items"].as_array().cloned().unwrap_or_default();
    let mut actions = Vec::new();
    for claim in items(&claims) {
        let class = items(&classes)
            .into_iter()
            .find(|class| class["metadata"]["name"] == claim["spec"]["storageClassName"]);
        if let Some(class) = class {
            actions.extend(for_claim(&claim, &class, &folder));
        }
    }
    for volume in items(&volumes) {
        actions.extend(for_volume(&volume));
    }
    for action in actions {
        carry_out(&action, &folder)?;
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn for_claim(claim: &Value, class: &Value, folder: &Path) -> Option<Action> {
    if text(&class["provisioner"]) != PROVISIONER
        || !claim["metadata"]["deletionTimestamp"].is_null()
    {
        return None;
    }
    let meta = &claim["metadata"];
    let wanted = text(&claim["spec"]["resources"]["requests"]["storage"]);
    let volume = format!("pvc-{}", text(&meta["uid"]));
    let is_limited = text(&class["parameters"]["size"]) == "enforced";
    match text(&claim["status"]["phase"]) {
        "Pending" if claim["spec"]["volumeName"].is_null() => {
            let late = text(&class["volumeBindingMode"]) == "WaitForFirstConsumer";
            let node = &meta["annotations"]["volume.kubernetes.io/selected-node"];
            if late && node.is_null() {
                return None;
            }
            let path = folder.join(&volume).to_string_lossy().into_owned();
            Some(Action::Create {
                volume: volume_for(claim, class, &volume, &path),
                folder: path,
                limit: is_limited.then(|| wanted.to_owned()),
            })
        }
        "Bound" if wanted != text(&claim["status"]["capacity"]["storage"]) => Some(Action::Grow {
            volume: text(&claim["spec"]["volumeName"]).to_owned(),
            namespace: text(&meta["namespace"]).to_owned(),
            claim: text(&meta["name"]).to_owned(),
            size: wanted.to_owned(),
            is_limited,
        }),
        _ => None,
    }
}

fn volume_for(claim: &Value, class: &Value, name: &str, path: &str) -> Value {
    let meta = &claim["metadata"];
    let selected = meta["annotations"]["volume.kubernetes.io/selected-node"].as_str();
    let host = Node::hostname(selected.unwrap_or(&Node::FIRST.name()));
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": {"pv.kubernetes.io/provisioned-by": PROVISIONER},
        },
        "spec": {
            "capacity": {"storage": claim["spec"]["resources"]["requests"]["storage"]},
            "accessModes": claim["spec"]["accessModes"],
            "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
            "storageClassName": class["metadata"]["name"],
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": "kubernetes.io/hostname", "operator": "In", "values": [host]},
            ]}]}},
            "claimRef": {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "namespace": meta["namespace"],
                "name": meta["name"],
                "uid": meta["uid"],
            },
        },
    })
}

fn for_volume(volume: &Value) -> Option<Action> {
    let ours = volume["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] == PROVISIONER;
    let released = volume["status"]["phase"] == "Released";
    let delete = volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete";
    (ours && released && delete).then(|| Action::Delete {
        volume: text(&volume["metadata"]["name"]).to_owned(),
    })
}

fn carry_out(action: &Action, folder: &Path) -> Result<()> {
    match action {
        Action::Create {
            folder: path,
            volume,
            limit,
        } => {
            std::fs::create_dir_all(path)?;
            if let Some(size) = limit {
                set_limit(Path::new(path), size)?;
            }
            request("POST", "/api/v1/persistentvolumes", Some(volume)).map(drop)
        }
        Action::Grow {
            volume,
            namespace,
            claim,
            size,
            is_limited,
        } => {
            if *is_limited {
                set_limit(&folder.join(volume), size)?;
            }
            // Patch the volume first, so that a PVC never reports more capacity than its volume
            // has.
            let size_of_volume = json!({"spec": {"capacity": {"storage": size}}});
            let path = format!("/api/v1/persistentvolumes/{volume}");
            request("PATCH", &path, Some(&size_of_volume))?;
            let size_of_claim = json!({"status": {"capacity": {"storage": size}}});
            let path =
                format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{claim}/status");
            request("PATCH", &path, Some(&size_of_claim)).map(drop)
        }
        Action::Delete { volume } => {
            let path: PathBuf = folder.join(volume);
            if path.exists() {
                if is_mounted(&path)? {
                    unmount(&path, UnmountFlags::DETACH)?;
                }
                std::fs::remove_dir_all(&path)?;
            }
            let path = format!("/api/v1/persistentvolumes/{volume}");
            request("DELETE", &path, None).map(drop)
        }
    }
}

/// Mounts a tmpfs of this size on a directory, or resizes the tmpfs that is mounted there.
fn set_limit(folder: &Path, size: &str) -> Result<()> {
    // tmpfs writes `Mi` as `M` and `Gi` as `G`.
    let options = CString::new(format!("size={}", size.trim_end_matches('i')))?;
    let flags = MountFlags::empty();
    let done = if is_mounted(folder)? {
        mount_remount(folder, flags, options)
    } else {
        mount("tmpfs", folder, "tmpfs", flags, options.as_c_str())
    };
    done.with_context(|| format!("{} cannot have {size}", folder.display()))
}

fn is_mounted(folder: &Path) -> Result<bool> {
    let above = folder.parent().context("a volume lies in a folder")?;
    Ok(folder.metadata()?.dev() != above.metadata()?.dev())
}

fn get(path: &str) -> Result<Value> {
    request("GET", path, None)
}

/// Calls the API server. 404 and 409 are not errors, because the next poll sees the current state.
fn request(method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let (status, body) = quorate_support::http::request(PLAIN_API_PORT, method, path, &body)?;
    match status {
        200..=202 => Ok(serde_json::from_str(&body)?),
        404 | 409 => Ok(Value::Null),
        _ => bail!("{method} {path}: {status}: {body}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(phase: &str, size: &str, capacity: &str) -> Value {
        json!({
            "metadata": {"name": "data-x-0", "namespace": "n", "uid": "u-1"},
            "spec": {
                "storageClassName": "standard",
                "accessModes": ["ReadWriteOncePod"],
                "resources": {"requests": {"storage": size}},
            },
            "status": {"phase": phase, "capacity": {"storage": capacity}},
        })
    }

    fn class(mode: &str) -> Value {
        json!({
            "metadata": {"name": "standard"},
            "provisioner": PROVISIONER,
            "reclaimPolicy": "Delete",
            "volumeBindingMode": mode,
        })
    }

    #[test]
    fn new_pvc_gets_a_volume_reserved_for_it() {
        let action = for_claim(
            &claim("Pending", "1Gi", ""),
            &class("Immediate"),
            Path::new("/v"),
        );
        let Some(Action::Create {
            folder,
            volume,
            limit: None,
        }) = action
        else {
            panic!("no volume, or another one: {action:?}");
        };
        assert_eq!(folder, "/v/pvc-u-1");
        assert_eq!(volume["spec"]["claimRef"]["uid"], "u-1");
        assert_eq!(volume["spec"]["accessModes"], json!(["ReadWriteOncePod"]));
        assert_eq!(volume["spec"]["local"]["path"], "/v/pvc-u-1");
    }

    #[test]
    fn storage_class_can_enforce_the_volume_size() {
        let mut class = class("Immediate");
        class["parameters"] = json!({"size": "enforced"});
        let new = for_claim(&claim("Pending", "64Mi", ""), &class, Path::new("/v"));
        assert!(matches!(new, Some(Action::Create { limit: Some(size), .. }) if size == "64Mi"));
        let more = for_claim(&claim("Bound", "2Gi", "1Gi"), &class, Path::new("/v"));
        let Some(Action::Grow { is_limited, .. }) = more else {
            panic!("it does not grow: {more:?}");
        };
        assert!(is_limited);
    }

    #[test]
    fn wait_for_first_consumer_class_waits_for_the_scheduler() {
        let mut claim = claim("Pending", "1Gi", "");
        let class = class("WaitForFirstConsumer");
        assert_eq!(for_claim(&claim, &class, Path::new("/v")), None);
        claim["metadata"]["annotations"] = json!({"volume.kubernetes.io/selected-node": "node-1"});
        assert!(for_claim(&claim, &class, Path::new("/v")).is_some());
    }

    #[test]
    fn bound_pvc_is_expanded_only_while_it_requests_more_capacity() {
        let mut wants_more = claim("Bound", "2Gi", "1Gi");
        wants_more["spec"]["volumeName"] = json!("pvc-u-1");
        let action = for_claim(&wants_more, &class("Immediate"), Path::new("/v"));
        assert!(matches!(action, Some(Action::Grow { size, .. }) if size == "2Gi"));
        let done = claim("Bound", "2Gi", "2Gi");
        assert_eq!(for_claim(&done, &class("Immediate"), Path::new("/v")), None);
    }

    #[test]
    fn only_our_released_volumes_with_delete_policy_are_deleted() {
        let volume = |phase: &str, policy: &str, by: &str| {
            json!({
                "metadata": {
                    "name": "pvc-u-1",
                    "annotations": {"pv.kubernetes.io/provisioned-by": by},
                },
                "spec": {"persistentVolumeReclaimPolicy": policy},
                "status": {"phase": phase},
            })
        };
        assert!(for_volume(&volume("Released", "Delete", PROVISIONER)).is_some());
        for kept in [
            volume("Bound", "Delete", PROVISIONER),
            volume("Released", "Retain", PROVISIONER),
            volume("Released", "Delete", "other"),
        ] {
            assert_eq!(for_volume(&kept), None, "{kept}");
        }
    }
}
