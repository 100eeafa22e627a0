//! Splits the members' settings in a spec into reloadable settings and startup settings.
//!
//! Pure. Assumes a validated spec.
//!
//! Must not know: files, objects, what a flag means.

use crate::crd::{AutoCompactionMode, ConsoleMode, KvClusterSpec, Plaintext, TlsMode};
use quorate_api::settings::{digest, known, write};
use std::collections::BTreeMap;

pub type Settings = BTreeMap<String, String>;

/// Returns the content of the settings file that members reload at runtime.
pub fn file(spec: &KvClusterSpec, quota_bytes: u64) -> String {
    let mut settings = hot(spec);
    settings.insert("quota-backend-bytes".to_owned(), quota_bytes.to_string());
    write(&settings)
}

/// Returns the digest that a member reports once it has loaded [`file()`].
pub fn file_digest(spec: &KvClusterSpec, quota_bytes: u64) -> String {
    digest(file(spec, quota_bytes).as_bytes())
}

/// Settings that change without a restart, by flag name. The quota also depends on the members.
pub fn hot(spec: &KvClusterSpec) -> Settings {
    let config = spec.config.iter();
    let config = config.filter(|(name, _)| known(name).is_some());
    let config = config.map(|(name, value)| (name.clone(), value.clone()));
    config
        .chain(auto_compaction(spec))
        .chain(client_plaintext(spec))
        .chain(await_auth(spec))
        .chain(console(spec))
        .collect()
}

/// Returns the settings that a member reads only at startup, by flag name.
pub fn cold(spec: &KvClusterSpec) -> Settings {
    let mut settings = spec.config.clone();
    settings.retain(|name, _| known(name).is_none());
    settings
}

/// Returns how many bytes of key revisions fit on a volume of this size. The rest is needed for
/// compacted data that is not yet freed, a snapshot from the leader, the WAL and a reserve.
pub const fn history_bytes(volume_bytes: u64) -> u64 {
    volume_bytes / 4
}

/// Returns the setting that lets a member with TLS also serve plaintext clients. If the spec
/// disables TLS, it applies to the members that have not been restarted yet.
fn client_plaintext(spec: &KvClusterSpec) -> Settings {
    let client = &spec.tls.client;
    let is_served = client.mode == TlsMode::Disabled || client.plaintext == Plaintext::Allowed;
    let setting = is_served.then(|| ("client-plaintext".to_owned(), "true".to_owned()));
    setting.into_iter().collect()
}

/// Makes members reject clients until auth is enabled, so that no client can make itself root.
fn await_auth(spec: &KvClusterSpec) -> Option<(String, String)> {
    let enabled = spec.auth.as_ref().is_some_and(|auth| auth.enabled);
    enabled.then(|| ("await-auth".to_owned(), "true".to_owned()))
}

/// Returns the console setting, unless it is the default: older members would reject the key.
fn console(spec: &KvClusterSpec) -> Option<(String, String)> {
    let mode = match spec.console {
        ConsoleMode::Enabled => return None,
        ConsoleMode::ReadOnly => "read-only",
        ConsoleMode::Disabled => "off",
    };
    Some(("console".to_owned(), mode.to_owned()))
}

pub(crate) fn auto_compaction(spec: &KvClusterSpec) -> Settings {
    let mode = match spec.auto_compaction.mode {
        AutoCompactionMode::Periodic => "periodic",
        AutoCompactionMode::Revision => "revision",
    };
    let retention = spec.auto_compaction.retention.clone();
    BTreeMap::from([
        ("auto-compaction-mode".to_owned(), mode.to_owned()),
        ("auto-compaction-retention".to_owned(), retention),
    ])
}
