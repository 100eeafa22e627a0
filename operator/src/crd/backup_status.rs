//! The status fields for continuous backup and for a restore.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::UnixMs;
use crate::record::RestorePoint;

/// The archive, as the leader last reported it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupStatus {
    /// URL of the archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// State of the uploads: `Ready`, `NoBase`, `Lagging`, `Denied`, `Unreachable` or
    /// `Misconfigured`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", length(max = 32))]
    pub health: Option<BackupHealth>,
    /// Why the uploads fail or lag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Timeline that the cluster writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<String>,
    /// Why this timeline does not continue the one before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
    /// Oldest revision of the timeline that can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_revision: Option<i64>,
    /// Earliest time of the timeline that can be restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_time: Option<UnixMs>,
    /// Latest archived revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_revision: Option<i64>,
    /// Latest archived time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_time: Option<UnixMs>,
    /// Time of the latest base, which is a full copy of the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_base_time: Option<UnixMs>,
    /// Time at which these fields last changed. Revisions and times change at most once a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_time: Option<UnixMs>,
    /// Scheduled verification. Present from just before its CronJob is created until it is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification: Option<VerificationStatus>,
}

/// The state of the uploads. The names are reasons of the condition `BackupReady`.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupHealth {
    /// The archive can be restored and is up to date.
    Ready,
    /// The timeline has no complete base yet.
    NoBase,
    /// A change has waited too long for its upload.
    Lagging,
    /// The bucket rejects the credentials.
    Denied,
    /// The bucket does not respond, or responds with another error.
    Unreachable,
    /// The credentials, the CA or the encryption keys are missing or invalid, or another cluster
    /// writes to the same URL.
    Misconfigured,
}

/// Scheduled verification of the archive.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct VerificationStatus {
    /// Time at which the CronJob was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_time: Option<UnixMs>,
    /// Time at which the last successful verification finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success_time: Option<UnixMs>,
    /// Why the last scheduled verification failed. A later success clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The restore that creates the cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreStatus {
    /// `Pending`, `Running`, `Following` (a standby), `Failed`, `Restored`, or `Empty` if the
    /// archive was empty.
    #[schemars(with = "String", length(max = 16))]
    pub state: RestoreState,
    /// Percentage of the data that has been downloaded, while the state is `Running`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<u8>,
    /// The data that the first member has.
    #[serde(flatten)]
    pub point: RestorePoint,
    /// Time at which these fields last changed. For a standby, that is at most once a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update_time: Option<UnixMs>,
}

/// The state of a restore.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreState {
    /// The first pod has not received the request.
    #[default]
    Pending,
    /// It lists or downloads the archive.
    Running,
    /// It is a standby.
    Following,
    /// The last attempt failed.
    Failed,
    /// The data is complete.
    Restored,
    /// The archive is empty, and the spec allows that.
    Empty,
}
