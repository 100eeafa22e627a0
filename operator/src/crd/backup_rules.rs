//! The CEL rules for `spec.backup` and `spec.bootstrap.restore`.
//!
//! `validate` uses the same patterns and messages, so the API server and `operator check` cannot
//! disagree on them.

use super::reserved::BuiltRule;

/// The syntax of a text field, and the message for a value that does not match it.
pub struct Syntax {
    pub pattern: &'static str,
    pub message: &'static str,
}

/// The syntax of a backup URL. It excludes `$`, which the kubelet expands in a container's
/// arguments, and path segments that consist only of dots.
pub const ARCHIVE_URL: Syntax = Syntax {
    pattern: r"^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*|file:///[.]*[^/.?#$\s][^/?#$\s]*)(/[.]*[^/.?#$\s][^/?#$\s]*)*/?$",
    message: "must be s3://BUCKET/PATH, gs://BUCKET/PATH, az://CONTAINER/PATH or file:///PATH",
};
pub const ENDPOINT: Syntax = Syntax {
    pattern: r"^https?://([A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9A-Fa-f:.]+\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?/?$",
    message: "must be http://HOST or https://HOST, with an optional port and no path",
};
pub const CRON: Syntax = Syntax {
    pattern: r"^(@(yearly|monthly|weekly|daily|hourly)|[-0-9A-Za-z*/,?]+( [-0-9A-Za-z*/,?]+){4})?$",
    message: "must be a cron schedule with five fields, as in '17 3 * * *', or '' for none",
};
pub const REGION: &str = "^[-A-Za-z0-9_]+$";
pub const KEPT_SNAPSHOT: &str = "://.*/kept/[^/]+/?$";
/// The pattern of `spec.backup.retention`: `0`, or a duration in hours, days or weeks.
pub const RETENTION: &str = "^(0|([1-9][0-9]{0,4}[hdw])+)$";
pub const RESTORE_TARGET: &str = "^([1-9][0-9]{0,17}|[0-9]{4}-[01][0-9]-[0-3][0-9][T ][0-2][0-9]:[0-5][0-9]:[0-5][0-9]([.][0-9]{1,9})?(Z| UTC| ?[+-][0-9]{2}:[0-9]{2}))$";

/// The prefix of the volumes that backup adds to a pod. It is reserved only while backup is on, so
/// that objects of earlier releases stay valid.
pub const BACKUP_VOLUMES: &str = "quorate-backup-";
/// The only released version whose members have no backup.
pub const VERSION_WITHOUT_BACKUP: &str = "0.1.0";

pub const NO_SCHEDULE: &str = "schedule and onDelete are not supported, because backup is continuous; remove them, and set url and credentials";
pub const OLD_FIELDS: &str = "destination and suspend cannot be combined with url; remove them";
pub const NEEDS_URL: &str = "url is required; set it, or remove the whole section";
pub const NEEDS_CREDENTIALS: &str =
    "a bucket needs exactly one of credentials.secretName and credentials.ambient";
pub const ONLY_FOR_BUCKETS: &str =
    "endpoint, region, caSecretName and credentials have no effect with file://; remove them";
pub const ONLY_FOR_S3: &str = "region applies only to s3://; remove it";
pub const NOT_KEPT: &str = "must not end in kept/NAME, which is a kept snapshot of an archive";
pub const INTERVAL_RANGE: &str = "must be a duration from 1s to 1h, as in 5s";
pub const TARGET_SYNTAX: &str = "must be a revision, or a time as in 2026-01-31T14:30:00Z";
pub const FOLLOW_OR_AT: &str = "a standby follows the end of the archive; remove at or follow";
pub const NEW_OR_TARGET: &str = "ifEmpty New cannot be combined with at, timeline, minRevision or follow, which expect \
     data; remove one";
pub const NEEDS_VERSION: &str =
    "spec.backup.url and spec.bootstrap.restore need a spec.version above 0.1.0; raise it";

const BACKUP: &[&str] = &["spec", "backup"];
const RESTORE: &[&str] = &["spec", "bootstrap", "restore"];

fn rule(path: &'static [&'static str], rule: impl Into<String>, message: &str) -> BuiltRule {
    BuiltRule {
        path,
        rule: rule.into(),
        message: message.to_owned(),
    }
}

fn syntax(path: &'static [&'static str], syntax: &Syntax) -> BuiltRule {
    let matches = format!("self.matches(r'{}')", syntax.pattern);
    rule(path, matches, syntax.message)
}

pub(super) fn rules() -> Vec<BuiltRule> {
    let sections = [BACKUP, RESTORE].into_iter().flat_map(access);
    let fields = [
        syntax(&["spec", "backup", "url"], &ARCHIVE_URL),
        syntax(&["spec", "backup", "endpoint"], &ENDPOINT),
        syntax(&["spec", "backup", "verifySchedule"], &CRON),
        syntax(&["spec", "bootstrap", "restore", "url"], &ARCHIVE_URL),
        syntax(&["spec", "bootstrap", "restore", "endpoint"], &ENDPOINT),
        rule(
            &["spec", "bootstrap", "restore", "at"],
            format!("type(self) == int || self.matches(r'{RESTORE_TARGET}')"),
            TARGET_SYNTAX,
        ),
    ];
    let all = sections.chain(fields).chain(backup()).chain(restore());
    all.collect()
}

fn access(path: &'static [&'static str]) -> [BuiltRule; 3] {
    [
        rule(
            path,
            "!has(self.url) || self.url.startsWith('file://') || (has(self.credentials) && \
             has(self.credentials.secretName) != (has(self.credentials.ambient) && \
             self.credentials.ambient))",
            NEEDS_CREDENTIALS,
        ),
        rule(
            path,
            "!has(self.url) || !self.url.startsWith('file://') || !(has(self.endpoint) || \
             has(self.region) || has(self.caSecretName) || has(self.credentials))",
            ONLY_FOR_BUCKETS,
        ),
        rule(
            path,
            "!has(self.url) || !has(self.region) || !self.url.matches('^(gs|az):')",
            ONLY_FOR_S3,
        ),
    ]
}

fn backup() -> [BuiltRule; 7] {
    let is_on = "(has(self.backup) && has(self.backup.url))";
    [
        rule(
            BACKUP,
            "!has(self.schedule) && !(has(self.onDelete) && self.onDelete)",
            NO_SCHEDULE,
        ),
        rule(
            BACKUP,
            "!has(self.url) || !(has(self.destination) || (has(self.suspend) && self.suspend))",
            OLD_FIELDS,
        ),
        rule(
            BACKUP,
            "has(self.url) || !(has(self.endpoint) || has(self.region) || has(self.caSecretName) \
             || has(self.credentials) || has(self.encryption) || has(self.interval) || \
             has(self.verifySchedule))",
            NEEDS_URL,
        ),
        rule(
            &["spec", "backup", "url"],
            format!("!self.matches('{KEPT_SNAPSHOT}')"),
            NOT_KEPT,
        ),
        rule(
            &["spec", "backup", "interval"],
            "self.matches('^([0-9.]+(ms|[smh]))+$') && duration(self) >= duration('1s') && \
             duration(self) <= duration('1h')",
            INTERVAL_RANGE,
        ),
        rule(
            &["spec"],
            format!(
                "!{is_on} || !has(self.extraVolumes) || self.extraVolumes.all(v, \
                 !v.volume.name.startsWith('{BACKUP_VOLUMES}'))"
            ),
            &format!("spec.backup reserves the volume names that start with {BACKUP_VOLUMES}"),
        ),
        rule(
            &["spec"],
            format!(
                "self.version != '{VERSION_WITHOUT_BACKUP}' || !({is_on} || (has(self.bootstrap) \
                 && has(self.bootstrap.restore)))"
            ),
            NEEDS_VERSION,
        ),
    ]
}

fn restore() -> [BuiltRule; 4] {
    [
        rule(RESTORE, "has(self.url)", NEEDS_URL),
        rule(RESTORE, "!(self.follow && has(self.at))", FOLLOW_OR_AT),
        rule(
            RESTORE,
            "self.ifEmpty != 'New' || !(self.follow || has(self.at) || has(self.timeline) || has(self.minRevision))",
            NEW_OR_TARGET,
        ),
        rule(
            &[],
            "!has(oldSelf.spec.bootstrap) || !has(oldSelf.spec.bootstrap.restore) || \
             (has(self.spec.bootstrap) && has(self.spec.bootstrap.restore)) || !has(self.status) \
             || !has(self.status.bootstrap) || self.status.bootstrap.state == 'Done'",
            "spec.bootstrap.restore cannot be removed before the cluster exists; to start empty, \
             delete the KvCluster and its PVC",
        ),
    ]
}
