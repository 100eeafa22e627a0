//! The flags of continuous backup.

use super::error::UsageError;
use super::read::Raw;
use super::table::flags;
use crate::config::Backup;
use quorate_backup::store::Location;
use std::ops::RangeInclusive;
use std::path::PathBuf;

const INTERVAL_MS: RangeInclusive<u64> = 1000..=3_600_000;
/// The minimum backup retention, in ms. A shorter one was probably given in the wrong unit.
const RETENTION_MS_MIN: u64 = 3_600_000;

/// Validates the settings. It opens no files, so that a missing file cannot stop a member.
pub(super) fn settings(raw: &Raw) -> Result<Option<Backup>, UsageError> {
    let text = |flag| Some(raw.text(flag).to_owned()).filter(|text| !text.is_empty());
    let Some(url) = text("backup-url") else {
        let mut others = flags().filter(|flag| flag.name.starts_with("backup-"));
        return match others.find(|flag| raw.text(flag.name) != flag.default) {
            Some(flag) => Err(UsageError::invalid(format!(
                "--{} has no effect without --backup-url; set both or neither",
                flag.name
            ))),
            None => Ok(None),
        };
    };
    let settings = Backup {
        url,
        endpoint: text("backup-endpoint"),
        region: text("backup-region"),
        ca_file: text("backup-ca-file").map(PathBuf::from),
        credentials: text("backup-credentials").map(PathBuf::from),
        ambient_credentials: raw.bool("backup-ambient-credentials")?,
        key_file: text("backup-key-file").map(PathBuf::from),
        interval_ms: raw.duration_ms("backup-interval")?,
        retention_ms: Some(raw.duration_ms("backup-retention")?).filter(|ms| *ms > 0),
    };
    if !INTERVAL_MS.contains(&settings.interval_ms) {
        return Err(raw.invalid("backup-interval", "must be between 1s and 1h"));
    }
    if settings
        .retention_ms
        .is_some_and(|ms| ms < RETENTION_MS_MIN)
    {
        return Err(raw.invalid(
            "backup-retention",
            "must be at least 1h, or 0 to delete nothing",
        ));
    }
    let location = Location::of(&settings);
    let location = location.map_err(|why| UsageError::invalid(format!("--backup-url: {why}")))?;
    if location.is_kept() {
        return Err(raw.invalid(
            "backup-url",
            "names a kept snapshot; use the URL of the archive",
        ));
    }
    Ok(Some(settings))
}
