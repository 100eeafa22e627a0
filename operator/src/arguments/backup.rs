//! The flags and Secret files that give a process access to the archive. All platforms share them.
//!
//! Each Secret is a directory with one file per entry. Members read the files again when they
//! change, so the flags do not depend on the content.
//!
//! Must not know: how the directories are provided.

use crate::crd::{Archive, KvClusterSpec};

/// The directory of a pod that contains the mounted Secrets.
pub const ROOT: &str = "/etc/quorate/backup";
/// The key of the encryption Secret that holds the encryption keys.
pub const KEYS: &str = "keys";
/// The key of the CA Secret that holds the certificate.
pub const CA: &str = "ca.crt";

/// Returns the name of each directory, with the Secret that it holds if the spec names one.
pub fn directories(archive: Archive<'_>) -> [(&'static str, Option<&String>); 3] {
    let access = archive.access;
    [
        ("credentials", access.credentials_secret()),
        ("encryption", access.keys_secret()),
        ("ca", access.ca_secret_name.as_ref()),
    ]
}

/// Returns the flags that members and `quorate backup` share. `root` contains the directories.
pub fn access_flags(archive: Archive, root: &str) -> Vec<String> {
    let access = archive.access;
    let [credentials, encryption, ca] =
        directories(archive).map(|(name, secret)| secret.map(|_| format!("{root}/{name}")));
    let mut flags = flags([
        ("endpoint", access.endpoint.clone()),
        ("region", access.region.clone()),
        ("ca-file", ca.map(|it| format!("{it}/{CA}"))),
        ("credentials", credentials),
        ("key-file", encryption.map(|it| format!("{it}/{KEYS}"))),
    ]);
    if access.is_ambient() {
        flags.push("--backup-ambient-credentials".to_owned());
    }
    flags
}

/// Returns all backup flags of a member, or none if backup is off.
pub fn member_flags(spec: &KvClusterSpec, root: &str) -> Vec<String> {
    let (Some(backup), Some(archive)) = (&spec.backup, spec.archive()) else {
        return Vec::new();
    };
    let own = flags([
        ("url", backup.url.clone()),
        ("interval", backup.interval.clone()),
        ("retention", backup.retention()),
    ]);
    [own, access_flags(archive, root)].concat()
}

fn flags<const N: usize>(values: [(&str, Option<String>); N]) -> Vec<String> {
    let flag = |(name, value): (&str, Option<String>)| Some(format!("--backup-{name}={}", value?));
    values.into_iter().filter_map(flag).collect()
}
