//! Reads the manifest file, and reloads it whenever its content changes.
//!
//! An invalid manifest never takes effect. The last valid one stays active, and the error is shown.
//!
//! Must not know: the cluster, where the last valid manifest is stored.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::crd::KvCluster;

use super::files;

const MANIFEST_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub(super) struct Manifest {
    path: PathBuf,
    /// The cluster to read, if the file has several.
    name: Option<String>,
    stamp: Option<Stamp>,
    pub text: String,
    /// The parsed cluster, or an error with the file, line, field and remedy.
    pub content: Result<KvCluster, String>,
}

/// File metadata that changes on every save, whether an editor overwrites or replaces the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
    length: u64,
    inode: u64,
}

impl Manifest {
    pub fn read(path: &Path, name: Option<&str>) -> Manifest {
        let content = Err(String::new());
        let mut manifest = Manifest {
            path: path.to_owned(),
            name: name.map(str::to_owned),
            stamp: None,
            text: String::new(),
            content,
        };
        manifest.load();
        manifest
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reloads the file if its metadata has changed. Returns whether the text or the error changed.
    pub fn refresh(&mut self) -> bool {
        // If the metadata could not be read, the file is reloaded every time.
        if self.stamp.is_some() && self.stamp == stamp(&self.path) {
            return false;
        }
        let before = (self.text.clone(), self.content.clone().err());
        self.load();
        before != (self.text.clone(), self.content.clone().err())
    }

    fn load(&mut self) {
        self.stamp = stamp(&self.path);
        let shown = self.path.display();
        let text = files::read(&self.path, MANIFEST_BYTES_MAX).and_then(|bytes| {
            quorate_api::text::decode(&bytes).map_err(|why| io::Error::other(format!("it {why}")))
        });
        match text {
            Ok(text) => {
                self.content = parse(&self.path, &text, self.name.as_deref());
                self.text = text;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.content = Err(format!("{shown}: there is no such file. Check the path."));
            }
            Err(error) => self.content = Err(format!("{shown}: cannot be read: {error}.")),
        }
    }
}

fn stamp(path: &Path) -> Option<Stamp> {
    use std::os::unix::fs::MetadataExt as _;
    let metadata = fs::metadata(path).ok()?;
    let modified = metadata.modified().ok();
    Some(Stamp {
        modified,
        length: metadata.len(),
        inode: metadata.ino(),
    })
}

pub(super) fn parse(path: &Path, text: &str, name: Option<&str>) -> Result<KvCluster, String> {
    let parsed = crate::manifest::parse_named(&path.display().to_string(), text, name);
    let mut cluster = parsed.map_err(|error| error.to_string())?;
    // Local members always run this binary, so raise an older `spec.version` to its version.
    let numbers = |version: &str| {
        let parts = version.split('.').map(|part| part.parse().ok());
        parts.collect::<Option<Vec<u64>>>()
    };
    let own = env!("CARGO_PKG_VERSION");
    if numbers(&cluster.spec.version)
        .is_some_and(|version| version.len() == 3 && Some(version) < numbers(own))
    {
        own.clone_into(&mut cluster.spec.version);
    }
    Ok(cluster)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_version_in_local_manifest_is_raised_to_the_binary_version() {
        let version = |wanted: &str| {
            let text = format!(
                "{{apiVersion: quorate.dev/v1alpha1, kind: KvCluster, metadata: {{name: a}}, \
                 spec: {{version: {wanted}}}}}"
            );
            parse(Path::new("a.yaml"), &text, None)
                .expect("valid")
                .spec
                .version
        };
        assert_eq!(version("0.1.0"), env!("CARGO_PKG_VERSION"));
        assert_eq!(version("9.0.0"), "9.0.0");
    }

    const GOOD: &str = "apiVersion: quorate.dev/v1alpha1\nkind: KvCluster\nmetadata: {name: demo}\n\
                        spec: {replicas: 3}\n";

    #[test]
    fn manifest_change_is_detected_by_content_and_errors_name_the_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.yaml");
        fs::write(&path, GOOD).unwrap();
        let mut manifest = Manifest::read(&path, None);
        assert_eq!(manifest.content.as_ref().unwrap().spec.replicas, 3);
        assert!(!manifest.refresh());
        fs::write(&path, GOOD.replace('3', "many")).unwrap();
        assert!(manifest.refresh());
        let why = manifest.content.clone().unwrap_err();
        assert!(
            why.contains("cluster.yaml:4") && why.contains("replicas"),
            "{why}"
        );
        fs::remove_file(&path).unwrap();
        assert!(manifest.refresh());
        assert!(
            manifest
                .content
                .clone()
                .unwrap_err()
                .contains("no such file")
        );
        assert!(!manifest.refresh());
        fs::write(&path, GOOD).unwrap();
        assert!(manifest.refresh());
        assert!(manifest.content.is_ok());
    }
}
