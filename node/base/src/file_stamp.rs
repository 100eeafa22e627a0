//! Detects from file system metadata whether a file has changed, without reading it.
//!
//! It follows symbolic links, because Kubernetes updates mounted Secrets and ConfigMaps by swapping
//! a link. It does not know what a file contains or when it is checked.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The file system metadata that identifies one version of a file's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStamp {
    device: u64,
    inode: u64,
    len: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl FileStamp {
    /// Returns the file's current stamp, or `None` if the file is missing or inaccessible.
    pub fn of(path: &Path) -> Option<Self> {
        let found = std::fs::metadata(path).ok()?;
        Some(Self {
            device: found.dev(),
            inode: found.ino(),
            len: found.len(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        })
    }
}
