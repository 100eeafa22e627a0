//! The flags that can change at runtime. The settings file overrides the command line.

use super::compaction::auto_compaction;
use super::error::UsageError;
use super::read::Raw;
use crate::config::{Console, HotSettings, QUOTA_BYTES_DEFAULT};
use std::collections::BTreeMap;

pub(super) fn hot(raw: &Raw) -> Result<HotSettings, UsageError> {
    Ok(HotSettings {
        log_level: log_level(raw)?,
        quota_backend_bytes: quota(raw)?,
        auto_compaction: auto_compaction(raw)?,
        client_plaintext: raw.bool("client-plaintext")?,
        await_auth: raw.bool("await-auth")?,
        console: console(raw)?,
    })
}

/// Returns `base`, overridden by the values in `file`, which is keyed by flag name.
pub fn hot_over(
    base: &HotSettings,
    file: BTreeMap<&'static str, String>,
) -> Result<HotSettings, UsageError> {
    let raw = Raw::of(file);
    let mut settings = hot(&raw)?;
    if !raw.is_set("log-level") {
        settings.log_level = base.log_level;
    }
    if !raw.is_set("quota-backend-bytes") {
        settings.quota_backend_bytes = base.quota_backend_bytes;
    }
    // Override the compaction mode and retention together, because the mode sets the unit.
    if !raw.is_set("auto-compaction-mode") && !raw.is_set("auto-compaction-retention") {
        settings.auto_compaction = base.auto_compaction;
    }
    if !raw.is_set("client-plaintext") {
        settings.client_plaintext = base.client_plaintext;
    }
    if !raw.is_set("await-auth") {
        settings.await_auth = base.await_auth;
    }
    if !raw.is_set("console") {
        settings.console = base.console;
    }
    Ok(settings)
}

/// Maps `--log-level` to one of this server's four levels.
pub(super) fn log_level(raw: &Raw) -> Result<&'static str, UsageError> {
    match raw.text("log-level").to_ascii_lowercase().as_str() {
        "debug" => Ok("debug"),
        "info" => Ok("info"),
        "warn" | "warning" => Ok("warn"),
        // Map etcd's levels above `error`, which this logger lacks, to `error`.
        "error" | "dpanic" | "panic" | "fatal" => Ok("error"),
        other => Err(UsageError::invalid(format!(
            "--log-level \"{other}\" must be one of debug, info, warn, error"
        ))),
    }
}

fn console(raw: &Raw) -> Result<Console, UsageError> {
    match raw.text("console") {
        "off" => Ok(Console::Off),
        "read-only" => Ok(Console::ReadOnly),
        "on" => Ok(Console::On),
        other => Err(UsageError::invalid(format!(
            "--console \"{other}\" must be one of off, read-only, on"
        ))),
    }
}

fn quota(raw: &Raw) -> Result<Option<u64>, UsageError> {
    Ok(match raw.number("quota-backend-bytes")? {
        0 => Some(QUOTA_BYTES_DEFAULT),
        bytes => u64::try_from(bytes).ok(),
    })
}
