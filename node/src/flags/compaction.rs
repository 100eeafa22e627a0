//! Combines the two auto-compaction flags into one value.
//!
//! The mode determines the unit of the retention: a duration or a number of revisions. A duration
//! without a unit means hours.

use super::error::UsageError;
use super::read::Raw;
use crate::config::AutoCompaction;
use quorate_api::text::excerpt;
use quorate_api::units::duration_ms;
use std::fmt::Display;

/// The minimum periodic retention, in ms. It limits the compactor to ten checks per second.
pub(super) const RETENTION_MS_MIN: u64 = 1_000;
/// Longest retention by time, hours: ten years.
const RETENTION_HOURS_MAX: u64 = 87_600;
const HOUR_MS: u64 = 3_600_000;
pub(super) const RETENTION_MS_MAX: u64 = RETENTION_HOURS_MAX * HOUR_MS;
const TEXT_BYTES_MAX: usize = 64;

pub(super) fn auto_compaction(raw: &Raw) -> Result<AutoCompaction, UsageError> {
    let text = raw.text("auto-compaction-retention");
    // As in etcd, an empty retention means the default, 0.
    let text = if text.is_empty() { "0" } else { text };
    if text.len() > TEXT_BYTES_MAX {
        return refuse(text, format!("is longer than {TEXT_BYTES_MAX} bytes"));
    }
    if text.starts_with('-') {
        return refuse(text, "is negative; use 0 to disable auto-compaction");
    }
    match raw.text("auto-compaction-mode") {
        "periodic" => periodic(text),
        "revision" => revision(text),
        _ => Err(raw.invalid("auto-compaction-mode", "is neither periodic nor revision")),
    }
}

fn periodic(text: &str) -> Result<AutoCompaction, UsageError> {
    let ms = match whole_number(text) {
        Some(hours) => Some(hours.saturating_mul(HOUR_MS)),
        None => duration_ms(text),
    };
    match ms {
        Some(0) => Ok(AutoCompaction::Off),
        Some(ms) if ms < RETENTION_MS_MIN => refuse(text, "is too short; the minimum is 1s"),
        Some(ms) if ms > RETENTION_MS_MAX => refuse(
            text,
            format!(
                "is too long; use at most {RETENTION_HOURS_MAX}h, or 0 to disable auto-compaction"
            ),
        ),
        Some(retention_ms) => Ok(AutoCompaction::Periodic { retention_ms }),
        None => refuse(
            text,
            "is not a duration such as 30m, 1h30m or 24h. A number without a unit means hours, and \
             0 disables auto-compaction",
        ),
    }
}

fn revision(text: &str) -> Result<AutoCompaction, UsageError> {
    match whole_number(text) {
        Some(0) => Ok(AutoCompaction::Off),
        Some(keep) => Ok(AutoCompaction::Revision { keep }),
        None => refuse(
            text,
            "is not a number of revisions. With --auto-compaction-mode=revision, use a number such \
             as 10000, or 0 to disable auto-compaction",
        ),
    }
}

/// Parses a number without a unit. It saturates at `u64::MAX`.
fn whole_number(text: &str) -> Option<u64> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u64::MAX))
}

fn refuse(text: &str, why: impl Display) -> Result<AutoCompaction, UsageError> {
    Err(UsageError::invalid(format!(
        "--auto-compaction-retention {:?} {why}",
        excerpt(text)
    )))
}
