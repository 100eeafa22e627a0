//! The spec fields for continuous backup and for a restore.
//!
//! `spec.backup` has no schema defaults. The first release stored that section in every object, and
//! the API server would add the defaults to clusters that have no backup.
//!
//! Must not know: the content of Secrets, how members receive these settings.

use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::backup_rules::{REGION, RETENTION};
use super::spec::{KvClusterSpec, Unavailable};

const VERIFY_SCHEDULE: &str = "17 3 * * *";

/// Continuous backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// URL of the archive: `s3://BUCKET/PATH`, `gs://BUCKET/PATH`, `az://CONTAINER/PATH`, or
    /// `file:///PATH` on a volume of `extraVolumes` that all members share. Default: no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub url: Option<String>,
    #[serde(flatten)]
    pub access: ArchiveAccess,
    /// Time between uploads, from `1s` to `1h`. If all volumes are lost, about one interval of
    /// writes is lost. Default: `5s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 32),
        regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|[smhdw]))*$")
    )]
    pub interval: Option<String>,
    /// How far back the cluster can be restored, in hours, days or weeks, as in `36h` or `4w`. `0`
    /// deletes nothing, and needs no permission to delete. Default: `7d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "retention_schema")]
    pub retention: Option<Value>,
    /// Cron schedule of the CronJob `<name>-verify`, which restores the archive into a temporary
    /// directory. `""` disables it. Default: `17 3 * * *`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub verify_schedule: Option<String>,
    /// Deprecated and rejected. Backup is continuous; set `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub schedule: Option<String>,
    /// Deprecated, and rejected if true. Deleting a cluster does not delete its archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_delete: Option<bool>,
    /// Deprecated, and rejected if it is true while `url` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspend: Option<bool>,
    /// Deprecated, and rejected while `url` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<Unavailable>,
}

/// The field has no type, because the first release stored an object in it. With a type, the API
/// server would reject server-side apply for those clusters. The operator itself rejects a number
/// without a unit, because the API server would advise lowering it to 0, which disables pruning.
fn retention_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-preserve-unknown-fields": true,
        "pattern": RETENTION,
        "maxLength": 32,
    })
}

#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveAccess {
    /// URL of the server, as in `https://s3.example.com:9000`. Default: the cloud provider's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300))]
    pub endpoint: Option<String>,
    /// Region of an S3 bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = REGION))]
    pub region: Option<String>,
    /// Name of the Secret whose key `ca.crt` holds CAs that are trusted in addition to the public
    /// ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
    /// Credentials for the bucket. Exactly one field must be set. Required unless the URL starts
    /// with `file://`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<CredentialsSpec>,
    /// Encryption of the archive. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,
}

/// Credentials for a bucket.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CredentialsSpec {
    /// Name of the Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or
    /// `GOOGLE_SERVICE_ACCOUNT_KEY`, or `AZURE_STORAGE_ACCOUNT_NAME` with
    /// `AZURE_STORAGE_ACCOUNT_KEY` or `AZURE_STORAGE_SAS_KEY`. Changing its content restarts no
    /// member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Use the workload identity of the pod. See `spec.serviceAccountName`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ambient: bool,
}

/// Encryption of an archive.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionSpec {
    /// Name of the Secret whose key `keys` holds one 32-byte key per line, in base64 or
    /// hexadecimal. The first encrypts, and all decrypt. Keep a copy outside Kubernetes: the
    /// archive cannot be restored without it.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// The backup that a cluster is created from.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSpec {
    /// URL of an archive, of a kept snapshot (`ARCHIVE/kept/NAME`), or of a snapshot file of
    /// Quorate or etcd. Required. It may be the same as `spec.backup.url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub url: Option<String>,
    #[serde(flatten)]
    pub access: ArchiveAccess,
    /// Revision or RFC 3339 time to restore, as in `2026-01-31T14:30:00Z`. Default: the end of the
    /// archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "target_schema")]
    pub at: Option<NumberOrText>,
    /// Timeline to restore, or a unique prefix of its name. Needed only if several timelines fit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub timeline: Option<String>,
    /// Highest revision that clients have seen, if the backup cannot know it. The new cluster
    /// starts above it. Needed only for a revision that is ahead of the clock or has over 14
    /// digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 4_503_599_627_370_495_i64))]
    pub min_revision: Option<i64>,
    /// Action when the archive can be listed and is empty: `Fail` waits, and `New` creates an empty
    /// cluster.
    #[serde(default)]
    pub if_empty: IfEmpty,
    /// Run a standby: one pod that applies new changes from the archive and serves no clients.
    /// Setting it to false promotes the standby.
    #[serde(default)]
    pub follow: bool,
}

/// `IntOrString` cannot be used, because revisions and sizes exceed 32 bits.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(untagged, expecting = "expected an integer or a string")]
pub enum NumberOrText {
    Number(i64),
    Text(String),
}

fn target_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": 64,
        "minimum": 1,
    })
}

impl fmt::Display for NumberOrText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NumberOrText::Number(number) => number.fmt(f),
            NumberOrText::Text(text) => text.fmt(f),
        }
    }
}

/// Action when the archive is empty.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IfEmpty {
    /// Report it, and create no cluster.
    #[default]
    Fail,
    /// Create an empty cluster.
    New,
}

/// The location of an archive, and the means to access it.
#[derive(Clone, Copy, Debug)]
pub struct Archive<'a> {
    pub url: &'a str,
    pub access: &'a ArchiveAccess,
}

impl Archive<'_> {
    pub fn is_directory(&self) -> bool {
        self.url.starts_with("file://")
    }
}

impl ArchiveAccess {
    pub fn is_ambient(&self) -> bool {
        self.credentials.as_ref().is_some_and(|it| it.ambient)
    }

    pub fn credentials_secret(&self) -> Option<&String> {
        self.credentials.as_ref()?.secret_name.as_ref()
    }

    pub fn keys_secret(&self) -> Option<&String> {
        self.encryption.as_ref().map(|it| &it.secret_name)
    }

    pub fn secret_names(&self) -> impl Iterator<Item = &String> {
        let ca = self.ca_secret_name.as_ref();
        let all = [self.credentials_secret(), self.keys_secret(), ca];
        all.into_iter().flatten()
    }
}

impl BackupSpec {
    /// Returns `None` if backup is off.
    pub fn archive(&self) -> Option<Archive<'_>> {
        let url = self.url.as_deref()?;
        let access = &self.access;
        Some(Archive { url, access })
    }

    /// Returns the retention as text, or `None` if it is unset or an object, as 0.1.0 stored it.
    pub fn retention(&self) -> Option<String> {
        match self.retention.as_ref()? {
            Value::Object(_) => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }
}

impl RestoreSpec {
    pub fn archive(&self) -> Option<Archive<'_>> {
        let url = self.url.as_deref()?;
        let access = &self.access;
        Some(Archive { url, access })
    }
}

impl KvClusterSpec {
    /// Returns the location to which the members upload backups, or `None` if backup is off.
    pub fn archive(&self) -> Option<Archive<'_>> {
        self.backup.as_ref()?.archive()
    }

    /// Returns `None` if backup or its verification is off.
    pub fn verify_schedule(&self) -> Option<&str> {
        let backup = self.backup.as_ref().filter(|it| it.url.is_some())?;
        let schedule = backup.verify_schedule.as_deref().unwrap_or(VERIFY_SCHEDULE);
        Some(schedule).filter(|it| !it.is_empty())
    }

    pub fn restore(&self) -> Option<&RestoreSpec> {
        self.bootstrap.as_ref()?.restore.as_ref()
    }
}
