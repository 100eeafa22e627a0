//! Validates `spec.backup` and `spec.bootstrap.restore`, as `crd/backup_rules.rs` does.

use regex::Regex;
use serde_json::Value;

use super::Findings;
use crate::crd::backup_rules::{
    ARCHIVE_URL, BACKUP_VOLUMES, CRON, ENDPOINT, FOLLOW_OR_AT, INTERVAL_RANGE, KEPT_SNAPSHOT,
    NEEDS_CREDENTIALS, NEEDS_URL, NEEDS_VERSION, NEW_OR_TARGET, NO_SCHEDULE, NOT_KEPT, OLD_FIELDS,
    ONLY_FOR_BUCKETS, ONLY_FOR_S3, REGION, RESTORE_TARGET, RETENTION, Syntax, TARGET_SYNTAX,
    VERSION_WITHOUT_BACKUP,
};
use crate::crd::{Archive, ArchiveAccess, BackupSpec, IfEmpty, KvClusterSpec, RestoreSpec};
use crate::desired::Restore;
use crate::quantity::duration_ms;

const BACKUP: &str = "spec.backup";
const RESTORE: &str = "spec.bootstrap.restore";

pub(super) fn check(spec: &KvClusterSpec, found: &mut Findings) {
    let is_used = spec.archive().is_some() || spec.restore().is_some();
    if is_used && spec.version == VERSION_WITHOUT_BACKUP {
        found.refuse("spec.version", NEEDS_VERSION);
    }
    let Some(backup) = &spec.backup else { return };
    if backup.schedule.is_some() || backup.on_delete == Some(true) {
        found.refuse(BACKUP, NO_SCHEDULE);
    }
    let Some(archive) = backup.archive() else {
        let has_settings = backup.interval.is_some() || backup.verify_schedule.is_some();
        match has_settings || backup.access != ArchiveAccess::default() {
            true => found.refuse(BACKUP, NEEDS_URL),
            false => {
                found.warn("spec.backup has no effect without url; set it, or remove the field")
            }
        }
        return;
    };
    check_archive(BACKUP, archive, found);
    if matches(KEPT_SNAPSHOT, archive.url) {
        found.refuse("spec.backup.url", NOT_KEPT);
    }
    check_settings(backup, found);
    for (index, extra) in spec.extra_volumes.iter().enumerate() {
        if extra.volume.name.starts_with(BACKUP_VOLUMES) {
            found.refuse(
                format!("spec.extraVolumes[{index}].volume.name"),
                format!("spec.backup reserves the prefix `{BACKUP_VOLUMES}`; choose another name"),
            );
        }
    }
}

fn check_settings(backup: &BackupSpec, found: &mut Findings) {
    if backup.destination.is_some() || backup.suspend == Some(true) {
        found.refuse(BACKUP, OLD_FIELDS);
    }
    if let Some(interval) = &backup.interval {
        let is_in_range = duration_ms(interval).is_some_and(|ms| (1_000..=3_600_000).contains(&ms));
        if !is_in_range || interval.contains(['d', 'w']) {
            found.refuse("spec.backup.interval", INTERVAL_RANGE);
        }
    }
    if backup
        .retention()
        .is_some_and(|it| !matches(RETENTION, &it))
    {
        let problem = "must be 0, or whole hours, days or weeks, as in 36h or 7d";
        found.refuse("spec.backup.retention", problem);
    }
    if backup.retention.as_ref().is_some_and(Value::is_object) {
        found.warn(
            "spec.backup.retention is an object of the first release, so the default of 7d \
             applies; set a duration",
        );
    }
    let schedule = backup.verify_schedule.as_deref();
    check_syntax("spec.backup.verifySchedule", schedule, &CRON, found);
    for (field, (name, range)) in schedule.unwrap_or_default().split(' ').zip(CRON_FIELDS) {
        // In a cron field, the number after a slash is a step, so its range is not checked.
        let bounds = field.split(',').filter_map(|item| item.split('/').next());
        let mut numbers = bounds
            .flat_map(|it| it.split('-'))
            .flat_map(str::parse::<u64>);
        if let Some(number) = numbers.find(|number| !range.contains(number)) {
            let (first, last) = range.into_inner();
            let problem = format!("has {number} as the {name}; use {first} to {last}");
            found.refuse("spec.backup.verifySchedule", &problem);
        }
    }
}

/// The fields of a cron schedule, with the values that a CronJob accepts.
const CRON_FIELDS: [(&str, std::ops::RangeInclusive<u64>); 5] = [
    ("minute", 0..=59),
    ("hour", 0..=23),
    ("day of the month", 1..=31),
    ("month", 1..=12),
    ("day of the week", 0..=6),
];

pub(super) fn restore(spec: &RestoreSpec, found: &mut Findings) -> Restore {
    match spec.archive() {
        Some(archive) => check_archive(RESTORE, archive, found),
        None => found.refuse(RESTORE, NEEDS_URL),
    }
    let at = spec.at.as_ref().map(ToString::to_string);
    if at.as_ref().is_some_and(|at| !matches(RESTORE_TARGET, at)) {
        found.refuse("spec.bootstrap.restore.at", TARGET_SYNTAX);
    }
    if spec.follow && at.is_some() {
        found.refuse(RESTORE, FOLLOW_OR_AT);
    }
    let allow_empty = spec.if_empty == IfEmpty::New;
    let has_target = at.is_some() || spec.timeline.is_some() || spec.min_revision.is_some();
    if allow_empty && (spec.follow || has_target) {
        found.refuse(RESTORE, NEW_OR_TARGET);
    }
    Restore {
        follow: spec.follow,
        allow_empty,
    }
}

fn check_archive(path: &str, archive: Archive, found: &mut Findings) {
    let access = archive.access;
    let endpoint = access.endpoint.as_deref();
    check_syntax(
        &format!("{path}.url"),
        Some(archive.url),
        &ARCHIVE_URL,
        found,
    );
    check_syntax(&format!("{path}.endpoint"), endpoint, &ENDPOINT, found);
    if archive.is_directory() {
        let texts = [&access.endpoint, &access.region, &access.ca_secret_name];
        if access.credentials.is_some() || texts.iter().any(|it| it.is_some()) {
            found.refuse(path, ONLY_FOR_BUCKETS);
        }
    } else if access.credentials_secret().is_some() == access.is_ambient() {
        found.refuse(path, NEEDS_CREDENTIALS);
    }
    match &access.region {
        Some(_) if matches("^(gs|az):", archive.url) => found.refuse(path, ONLY_FOR_S3),
        Some(region) if !matches(REGION, region) => {
            found.refuse(format!("{path}.region"), "must be a name such as eu-west-1");
        }
        Some(_) | None => {}
    }
}

fn check_syntax(path: &str, text: Option<&str>, syntax: &Syntax, found: &mut Findings) {
    if text.is_some_and(|text| !matches(syntax.pattern, text)) {
        found.refuse(path, syntax.message);
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    Regex::new(pattern).is_ok_and(|regex| regex.is_match(text))
}
