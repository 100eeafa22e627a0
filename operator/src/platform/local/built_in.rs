//! The manifest that `quorate up` uses when it is given none.

use std::path::{Path, PathBuf};

use super::state::StateFile;
use super::{Error, files};

const MANIFEST: &str = "\
# `quorate up` runs this cluster. To scale it, change replicas and save the file.
apiVersion: quorate.dev/v1alpha1
kind: KvCluster
metadata:
  name: local
spec:
  replicas: 3
  storage:
    size: 1Gi
  # Members on one machine talk over loopback, without TLS.
  tls:
    peer: {mode: Disabled}
    client: {mode: Disabled}
";

/// Returns the path of the manifest in a data directory, and creates the file if it is missing. If
/// the directory already has a cluster, the file gets that cluster's last accepted manifest.
///
/// # Errors
/// The directory cannot be read or written.
pub fn built_in_manifest(dir: &Path) -> Result<PathBuf, Error> {
    let path = dir.join("kvcluster.yaml");
    if !path.exists() {
        files::create_dir(dir)?;
        let state = StateFile::of(dir).load()?;
        let text = state.as_ref().map_or(MANIFEST, |state| &state.manifest);
        files::write(&path, text.as_bytes())?;
    }
    Ok(path)
}
