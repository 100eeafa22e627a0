//! The representation of the current operation in the status: one flat struct for every kind.
//!
//! If a field that the kind requires is missing, the error names that field.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{DirectoryId, MemberId, Slot, SlotUid, UnixMs, VolumeUid};
use crate::message::shorten;
use crate::record::{
    Abort, ExpandVolumes, Hibernate, Newcomer, Operation, OperationKind, Replace, Restart,
    ScaleDown, ScaleUp, TransferAttempt, Update,
};

/// The recorded operation, with its progress message.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(try_from = "Row", into = "Row")]
pub struct OperationStatus {
    /// The operation.
    pub operation: Operation,
    /// What the operation is waiting for.
    pub message: Option<String>,
}

impl From<Operation> for OperationStatus {
    fn from(operation: Operation) -> OperationStatus {
        OperationStatus {
            operation,
            message: None,
        }
    }
}

/// Operation in progress.
#[derive(Serialize, Deserialize, JsonSchema, Default)]
#[serde(rename_all = "camelCase", default)]
struct Row {
    /// `ScaleUp`, `ScaleDown`, `Replace`, `Update`, `ExpandVolumes` or `Hibernate`.
    #[serde(rename = "type")]
    #[schemars(length(max = 32))]
    type_: String,
    /// ID of the operation.
    #[schemars(length(max = 16))]
    id: String,
    /// Number of voting members when the operation started.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_replicas: Option<u32>,
    /// Number of voting members requested when the operation started.
    #[serde(skip_serializing_if = "Option::is_none")]
    to_replicas: Option<u32>,
    /// Ordinal that the operation acts on.
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<Slot>,
    /// ID of the member that is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    member_id: Option<MemberId>,
    /// ID of the member that is added.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    new_member_id: Option<MemberId>,
    /// Number of volumes that the ordinal has had, including the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<u64>,
    /// Revision of the template that every pod gets.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    revision: Option<String>,
    /// Number of pods when the operation started.
    #[serde(skip_serializing_if = "Option::is_none")]
    live_replicas: Option<u32>,
    /// Size that every volume gets, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    /// UID of the pod that the operation removes or restarts.
    #[serde(rename = "podUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pod_uid: Option<SlotUid>,
    /// UID of the PVC when the operation started.
    #[serde(rename = "claimUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    claim_uid: Option<VolumeUid>,
    /// ID of the data directory of the new member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    directory_id: Option<DirectoryId>,
    /// Reason for the replacement of a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    evidence: Option<String>,
    /// Why the operation is being aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", length(max = 32))]
    abort: Option<Abort>,
    /// Term in which a transfer of leadership was tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    transfer_term: Option<u64>,
    /// Time at which a transfer of leadership was tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    transfer_at: Option<UnixMs>,
    /// Time at which the operation started.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<UnixMs>,
    /// Time at which the operation is aborted, or an update is reported as stalled.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<UnixMs>,
    /// Number of attempts to transfer leadership during an update.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<u32>,
    /// What the operation waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    message: Option<String>,
}

/// Why a `Row` cannot be converted into an operation.
#[derive(Debug, thiserror::Error)]
enum RowError {
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`type` has the unknown value `{0}`")]
    Type(String),
}

fn needed<T>(field: &'static str, value: Option<T>) -> Result<T, RowError> {
    value.ok_or(RowError::Missing(field))
}

impl TryFrom<Row> for OperationStatus {
    type Error = RowError;

    fn try_from(row: Row) -> Result<OperationStatus, RowError> {
        let transfer = row.transfer_term.zip(row.transfer_at);
        let transfer = transfer.map(|(term, at)| TransferAttempt { term, at });
        let slot = || needed("slot", row.slot);
        let from = || needed("fromReplicas", row.from_replicas);
        let to = || needed("toReplicas", row.to_replicas);
        let member = || needed("memberId", row.member_id);
        let kind = match row.type_.as_str() {
            "ScaleUp" => OperationKind::ScaleUp(ScaleUp {
                from: from()?,
                to: to()?,
                newcomer: row.newcomer()?,
                abort: row.abort,
            }),
            "ScaleDown" => OperationKind::ScaleDown(ScaleDown {
                from: from()?,
                to: to()?,
                slot: slot()?,
                victim: member()?,
                life: row.pod_uid,
                volume: row.claim_uid,
                transfer,
            }),
            "Replace" => OperationKind::Replace(Replace {
                old_member: member()?,
                newcomer: row.newcomer()?,
                old_life: row.pod_uid,
                old_volume: row.claim_uid,
                evidence: row.evidence.unwrap_or_default(),
                transfer,
                abort: row.abort,
            }),
            "Hibernate" => OperationKind::Hibernate(Hibernate {
                size: from()?,
                top: slot()?,
            }),
            "Update" => OperationKind::Update(Update {
                revision: needed("revision", row.revision)?,
                at: match (row.pod_uid, row.deadline) {
                    (Some(life), Some(deadline)) => Some(Restart {
                        slot: needed("slot", row.slot)?,
                        life,
                        deadline,
                    }),
                    _ => None,
                },
                transfer,
                transfers: row.attempts.unwrap_or(0),
            }),
            "ExpandVolumes" => OperationKind::ExpandVolumes(ExpandVolumes {
                bytes: needed("sizeBytes", row.size_bytes)?,
                slots: needed("liveReplicas", row.live_replicas)?,
            }),
            _ => return Err(RowError::Type(row.type_)),
        };
        Ok(OperationStatus {
            operation: Operation {
                id: row.id,
                started_at: needed("startedAt", row.started_at)?,
                kind,
            },
            message: row.message,
        })
    }
}

impl Row {
    fn newcomer(&self) -> Result<Newcomer, RowError> {
        Ok(Newcomer {
            slot: needed("slot", self.slot)?,
            member: needed("newMemberId", self.new_member_id)?,
            incarnation: needed("incarnation", self.incarnation)?,
            deadline: needed("deadline", self.deadline)?,
            directory: self.directory_id.clone(),
        })
    }

    fn with_newcomer(self, newcomer: Newcomer, abort: Option<Abort>) -> Row {
        Row {
            slot: Some(newcomer.slot),
            new_member_id: Some(newcomer.member),
            incarnation: Some(newcomer.incarnation),
            deadline: Some(newcomer.deadline),
            directory_id: newcomer.directory,
            abort,
            ..self
        }
    }

    fn with_transfer(self, transfer: Option<TransferAttempt>) -> Row {
        Row {
            transfer_term: transfer.map(|attempt| attempt.term),
            transfer_at: transfer.map(|attempt| attempt.at),
            ..self
        }
    }
}

impl From<OperationStatus> for Row {
    fn from(status: OperationStatus) -> Row {
        let OperationStatus { operation, message } = status;
        let row = Row {
            type_: operation.kind.name().to_owned(),
            id: operation.id,
            started_at: Some(operation.started_at),
            message,
            ..Row::default()
        };
        match operation.kind {
            OperationKind::ScaleUp(up) => Row {
                from_replicas: Some(up.from),
                to_replicas: Some(up.to),
                ..row.with_newcomer(up.newcomer, up.abort)
            },
            OperationKind::ScaleDown(down) => Row {
                from_replicas: Some(down.from),
                to_replicas: Some(down.to),
                slot: Some(down.slot),
                member_id: Some(down.victim),
                pod_uid: down.life,
                claim_uid: down.volume,
                ..row.with_transfer(down.transfer)
            },
            OperationKind::Replace(replace) => Row {
                member_id: Some(replace.old_member),
                pod_uid: replace.old_life,
                claim_uid: replace.old_volume,
                evidence: Some(shorten(&replace.evidence, 1024)),
                ..row
                    .with_newcomer(replace.newcomer, replace.abort)
                    .with_transfer(replace.transfer)
            },
            OperationKind::Hibernate(hibernate) => Row {
                from_replicas: Some(hibernate.size),
                slot: Some(hibernate.top),
                ..row
            },
            OperationKind::ExpandVolumes(expand) => Row {
                size_bytes: Some(expand.bytes),
                live_replicas: Some(expand.slots),
                ..row
            },
            OperationKind::Update(update) => Row {
                revision: Some(update.revision),
                slot: update.at.as_ref().map(|at| at.slot),
                deadline: update.at.as_ref().map(|at| at.deadline),
                pod_uid: update.at.map(|at| at.life),
                attempts: (update.transfers > 0).then_some(update.transfers),
                ..row.with_transfer(update.transfer)
            },
        }
    }
}
