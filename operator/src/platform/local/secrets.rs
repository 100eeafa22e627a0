//! Writes the Secrets of `spec.backup` as files, as a kubelet does for a Secret volume.
//!
//! Only the owner can read them. A file is replaced atomically, and only when its content changes.
//!
//! Must not know: what the entries mean.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use k8s_openapi::api::core::v1::Secret;

use super::{Error, files};
use crate::arguments::backup::directories;
use crate::crd::KvCluster;
use crate::manifest::{self, MANIFEST_BYTES_MAX};
use crate::platform::backup::entries;

/// Returns the Secrets of `spec.backup` that a manifest contains, or what is wrong with them.
pub(super) fn read(text: &str, cluster: &KvCluster) -> Result<BTreeMap<String, Secret>, String> {
    let Some(archive) = cluster.spec.archive() else {
        return Ok(BTreeMap::new());
    };
    let secrets = manifest::secrets(text, cluster, archive.access.secret_names())?;
    for (name, secret) in &secrets {
        if !entries(secret).keys().all(|key| is_file_name(key)) {
            return Err(format!(
                "Secret {name} has an invalid key; use letters, digits, `-`, `_` and `.`, and do \
                 not start with `.`."
            ));
        }
    }
    Ok(secrets)
}

fn is_file_name(key: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=200).contains(&key.len()) && !key.starts_with('.') && key.bytes().all(is_allowed)
}

/// Makes the directories below `root` hold the Secrets that the spec names. A missing Secret is an
/// empty directory. A directory that the spec no longer names stays until shutdown, because
/// members that have not been restarted still read it.
pub(super) fn write(
    root: &Path,
    cluster: &KvCluster,
    secrets: &BTreeMap<String, Secret>,
) -> Result<(), Error> {
    for (directory, name) in cluster.spec.archive().into_iter().flat_map(directories) {
        if let Some(name) = name {
            let content = secrets.get(name).map(entries).unwrap_or_default();
            write_directory(&root.join(directory), &content)?;
        }
    }
    Ok(())
}

fn write_directory(directory: &Path, content: &BTreeMap<&str, &[u8]>) -> Result<(), Error> {
    files::create_dir(directory)?;
    for (name, bytes) in content {
        let path = directory.join(name);
        if !files::read(&path, MANIFEST_BYTES_MAX as u64).is_ok_and(|there| there == *bytes) {
            files::write(&path, bytes)?;
        }
    }
    let unreadable = |error| Error::io("cannot read", directory, error);
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        if !content.contains_key(&*entry.file_name().to_string_lossy()) {
            files::remove(&entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn apply(root: &Path, entries: &str) -> Result<(), String> {
        let text = format!(
            "{{apiVersion: quorate.dev/v1alpha1, kind: KvCluster, metadata: {{name: a}}, spec: \
             {{backup: {{url: 's3://b/a', credentials: {{secretName: s3}}}}}}}}\n---\n\
             {{apiVersion: v1, kind: Secret, metadata: {{name: s3}}, stringData: {entries}}}\n"
        );
        let cluster = manifest::parse("a.yaml", &text).unwrap();
        write(root, &cluster, &read(&text, &cluster)?).map_err(|error| error.to_string())
    }

    #[test]
    fn secret_files_are_owner_only_and_track_the_manifest() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("credentials");
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        apply(root.path(), "{ID: one, TOKEN: t}").unwrap();
        assert_eq!(
            (mode(&directory), mode(&directory.join("ID"))),
            (0o700, 0o600)
        );
        apply(root.path(), "{ID: two}").unwrap();
        assert_eq!(fs::read_to_string(directory.join("ID")).unwrap(), "two");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }

    #[test]
    fn secret_key_that_is_not_a_valid_file_name_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let error = apply(root.path(), "{../outside: x}").unwrap_err();
        assert!(error.contains("Secret s3 has an invalid key"), "{error}");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
