//! Test cases for the CRD's CEL rules on `spec.backup` and `spec.bootstrap.restore`.

use super::cel_cases::{Before, Case, change, new};

const RESTORE: &str = "spec.bootstrap.restore";
const CREDENTIALS: &str = "a bucket needs exactly one of";
const DIRECTORY: &str = "endpoint, region, caSecretName and credentials have no effect";
const REGION: &str = "region applies only to s3://";
const IMMUTABLE: &str = "bootstrap cannot be changed once the cluster exists";
const STANDBY: &str = r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","follow":true}}}}"#;
const RESTORED: &str = r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","at":7}}}}"#;
const PENDING: &str = r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef","bootstrap":{"state":"Pending","ordinal":0,"memberId":"1","incarnation":1,"fromBackup":true}}}"#;
const ISSUED: &str = r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef","bootstrap":{"state":"Issued","ordinal":0,"memberId":"1","incarnation":1,"fromBackup":true}}}"#;
const DONE: &str = r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef","bootstrap":{"state":"Done","ordinal":0,"memberId":"1","incarnation":1,"fromBackup":true}}}"#;
const DONE_EMPTY: &str = r#"{"status":{"clusterUUID":"01234567-89ab-cdef-0123-456789abcdef","bootstrap":{"state":"Done","ordinal":0,"memberId":"1","incarnation":1}}}"#;

const fn before(object: &'static str, status: &'static str) -> Before {
    Before { object, status }
}

pub const CASES: &[Case] = &[
    new(
        "spec.backup",
        "schedule and onDelete are not supported",
        r#"{"spec":{"backup":{"onDelete":false,"retention":{"count":7},"suspend":false}}}"#,
        r#"{"spec":{"backup":{"onDelete":true}}}"#,
    ),
    new(
        "spec.backup",
        "destination and suspend cannot be combined",
        r#"{"spec":{"backup":{"url":"file:///a","retention":{"count":7},"suspend":false}}}"#,
        r#"{"spec":{"backup":{"url":"file:///a","suspend":true}}}"#,
    ),
    new(
        "spec.backup",
        "url is required",
        r#"{"spec":{"backup":{"destination":{"s3":{"bucket":"b"}}}}}"#,
        r#"{"spec":{"backup":{"credentials":{"ambient":true}}}}"#,
    ),
    new(
        "spec.backup",
        CREDENTIALS,
        r#"{"spec":{"backup":{"url":"gs://b","credentials":{"secretName":"s","ambient":false}}}}"#,
        r#"{"spec":{"backup":{"url":"gs://b","credentials":{"secretName":"s","ambient":true}}}}"#,
    ),
    new(
        "spec.backup",
        DIRECTORY,
        r#"{"spec":{"backup":{"url":"file:///a/b/","encryption":{"secretName":"s"}}}}"#,
        r#"{"spec":{"backup":{"url":"file:///a/b/","region":"north"}}}"#,
    ),
    new(
        "spec.backup",
        REGION,
        r#"{"spec":{"backup":{"url":"s3://b","credentials":{"secretName":"s"},"region":"north"}}}"#,
        r#"{"spec":{"backup":{"url":"gs://b","credentials":{"secretName":"s"},"region":"north"}}}"#,
    ),
    new(
        "spec.backup.url",
        "must not end in kept/NAME",
        r#"{"spec":{"backup":{"url":"s3://kept/a","credentials":{"secretName":"s"}}}}"#,
        r#"{"spec":{"backup":{"url":"s3://b/kept/a","credentials":{"secretName":"s"}}}}"#,
    ),
    new(
        "spec.backup.url",
        "must be s3://BUCKET/PATH",
        r#"{"spec":{"backup":{"url":"file:///a"}}}"#,
        r#"{"spec":{"backup":{"url":"file://a"}}}"#,
    ),
    new(
        "spec.backup.endpoint",
        "must be http://HOST",
        r#"{"spec":{"backup":{"url":"s3://b/a","credentials":{"secretName":"s"},"endpoint":"http://[::1]:65535"}}}"#,
        r#"{"spec":{"backup":{"url":"s3://b/a","credentials":{"secretName":"s"},"endpoint":"http://[::1]:65536"}}}"#,
    ),
    new(
        "spec.backup.interval",
        "must be a duration from 1s to 1h",
        r#"{"spec":{"backup":{"url":"file:///a","interval":"1h"}}}"#,
        r#"{"spec":{"backup":{"url":"file:///a","interval":"999ms"}}}"#,
    ),
    new(
        "spec.backup.verifySchedule",
        "must be a cron schedule",
        r#"{"spec":{"backup":{"url":"file:///a","verifySchedule":""}}}"#,
        r#"{"spec":{"backup":{"url":"file:///a","verifySchedule":"3 * * *"}}}"#,
    ),
    new(
        "spec",
        "spec.backup reserves the volume names",
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"quorate-backup-ca","emptyDir":{}}}]}}"#,
        r#"{"spec":{"extraVolumes":[{"volume":{"name":"quorate-backup-ca","emptyDir":{}}}],"backup":{"url":"file:///a"}}}"#,
    ),
    new(
        "spec",
        "spec.backup.url and spec.bootstrap.restore need a spec.version",
        r#"{"spec":{"version":"0.1.0","backup":{"onDelete":false}}}"#,
        r#"{"spec":{"version":"0.1.0","backup":{"url":"file:///a"}}}"#,
    ),
    new(
        "spec.config",
        "use spec.autoCompaction",
        r#"{"spec":{"backup":{"url":"file:///a"}}}"#,
        r#"{"spec":{"config":{"backup-url":"file:///a"}}}"#,
    ),
    new(
        RESTORE,
        "url is required",
        RESTORED,
        r#"{"spec":{"bootstrap":{"restore":{}}}}"#,
    ),
    new(
        RESTORE,
        CREDENTIALS,
        r#"{"spec":{"bootstrap":{"restore":{"url":"az://c/a","credentials":{"ambient":true}}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"az://c/a"}}}}"#,
    ),
    new(
        RESTORE,
        DIRECTORY,
        STANDBY,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","caSecretName":"s"}}}}"#,
    ),
    new(
        RESTORE,
        REGION,
        r#"{"spec":{"bootstrap":{"restore":{"url":"s3://b","credentials":{"secretName":"s"},"region":"north"}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"az://b","credentials":{"secretName":"s"},"region":"north"}}}}"#,
    ),
    new(
        RESTORE,
        "a standby follows the end of the archive",
        STANDBY,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","follow":true,"at":7}}}}"#,
    ),
    new(
        "spec.bootstrap.restore.at",
        "must be a revision, or a time",
        RESTORED,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","at":"1h"}}}}"#,
    ),
    new(
        RESTORE,
        "ifEmpty New cannot be combined",
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","ifEmpty":"New"}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","ifEmpty":"New","follow":true}}}}"#,
    ),
    new(
        "spec.bootstrap.restore.url",
        "must be s3://BUCKET/PATH",
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a/kept/b"}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a/../b"}}}}"#,
    ),
    new(
        "spec.bootstrap.restore.endpoint",
        "must be http://HOST",
        r#"{"spec":{"bootstrap":{"restore":{"url":"s3://b","credentials":{"secretName":"s"},"endpoint":"https://a/"}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"s3://b","credentials":{"secretName":"s"},"endpoint":"https://a/b"}}}}"#,
    ),
    change(
        "",
        "spec.bootstrap.restore cannot be removed",
        before(STANDBY, PENDING),
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///b","follow":false}}}}"#,
        r#"{"spec":{"bootstrap":null}}"#,
    ),
    change(
        "",
        IMMUTABLE,
        before(RESTORED, ISSUED),
        r#"{"spec":{"replicas":5}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"at":null}}}}"#,
    ),
    change(
        "",
        IMMUTABLE,
        before(RESTORED, DONE),
        r#"{"spec":{"bootstrap":{"restore":{"at":null}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"at":8}}}}"#,
    ),
    change(
        "",
        IMMUTABLE,
        before("{}", DONE_EMPTY),
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","ifEmpty":"New"}}}}"#,
        r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a"}}}}"#,
    ),
];

/// Merge patches for a minimal KvCluster, and whether the OpenAPI schema accepts each result.
#[rustfmt::skip]
pub const SCHEMA: &[(&str, bool)] = &[
    (r#"{"spec":{"backup":{"url":"file:///a","retention":"1d12h"}}}"#, true),
    (r#"{"spec":{"backup":{"url":"file:///a","retention":0}}}"#, true),
    (r#"{"spec":{"backup":{"url":"file:///a","retention":"30m"}}}"#, false),
    (r#"{"spec":{"backup":{"url":"s3://b","credentials":{"secretName":"s"},"region":"a b"}}}"#, false),
    (r#"{"spec":{"backup":{"url":"file:///a","encrypton":{}}}}"#, false),
    (r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","at":5000000000}}}}"#, true),
    (r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","at":"2026-01-31T14:30:00+01:00"}}}}"#, true),
    (r#"{"spec":{"bootstrap":{"restore":{"url":"file:///a","at":0}}}}"#, false),
];
