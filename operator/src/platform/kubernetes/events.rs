//! Derives Kubernetes events from the applied step and from changes in the conditions. Pure.
//!
//! Reasons are a closed set, because users filter by them. Frequently changing text belongs in
//! conditions, because events with the same reason are merged.

use crate::certificates::{self, Use};
use crate::condition::{Reason, Truth, Type};
use crate::crd::{BackupHealth, ConditionStatus, KvClusterStatus, RestoreState};
use crate::ids::{MemberId, Slot};
use crate::plan::{Latch, Outcome, RestoreMode, Step};
use crate::record::{BootstrapRecord, BootstrapState, Copies, OperationKind, Recovery};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    pub warning: bool,
    pub reason: &'static str,
    pub note: String,
    pub action: &'static str,
    pub slot: Option<Slot>,
}

impl Notice {
    fn normal(reason: &'static str, note: impl Into<String>) -> Notice {
        Notice {
            warning: false,
            reason,
            note: note.into(),
            action: "observe",
            slot: None,
        }
    }

    fn warning(reason: &'static str, note: impl Into<String>) -> Notice {
        Notice {
            warning: true,
            ..Notice::normal(reason, note)
        }
    }

    fn about(self, slot: Slot) -> Notice {
        Notice {
            slot: Some(slot),
            ..self
        }
    }

    /// Returns the text of the event. It starts with the pod, because `kubectl describe` does not
    /// show the related object.
    pub fn text(&self, cluster: &str) -> String {
        match self.slot {
            Some(slot) => format!("{cluster}-{slot}: {}", self.note),
            None => self.note.clone(),
        }
    }

    /// Associates the event with the member's pod, according to the last published status.
    fn of(self, member: MemberId, before: &KvClusterStatus) -> Notice {
        let mut rows = before.members.iter();
        let row = rows.find(|row| row.member_id == Some(member));
        Notice {
            slot: row.map(|row| row.ordinal),
            ..self
        }
    }
}

/// Returns the event for an applied step, if it has one. `before` is the status before the pass.
pub fn of_step(step: &Step, before: &KvClusterStatus) -> Option<Notice> {
    let said = match step {
        Step::Latch(latch) => of_latch(latch, before)?,
        Step::WriteRecovery(recovery) => of_recovery(recovery),
        Step::ClearRecovery { .. } => Notice::warning(
            "RecoveryCancelled",
            "The recovery was canceled and caused no data loss.",
        ),
        Step::WriteCopies(copies) => of_copies(copies.as_ref()?, before)?,
        Step::RevokeStrays { keyspaces } => revoked(keyspaces),
        Step::WriteIntent(intent) => of_intent(&intent.kind, before)?,
        Step::ClearIntent { outcome, .. } => of_end(*outcome, before)?,
        Step::MemberAdd { slot, member, .. } => {
            let note = format!("Member {member} was added as a learner.");
            Notice::normal("MemberAdded", note).about(*slot)
        }
        Step::Promote { member, .. } => {
            let note = format!("Member {member} was promoted to voter.");
            Notice::normal("MemberPromoted", note).of(*member, before)
        }
        Step::MemberRemove { member, .. } => {
            let note = format!("Member {member} was removed.");
            Notice::normal("MemberRemoved", note).of(*member, before)
        }
        Step::TransferLeader { from, to } => {
            let note = format!("Transferring leadership from member {from} to member {to}.");
            Notice::normal("LeaderTransferred", note).of(*to, before)
        }
        Step::DeclareAuth { changes } => {
            let note = format!("Changed to match spec.auth: {}.", changes.join("; "));
            Notice::normal("AuthChanged", note)
        }
        Step::StopSlot { slot, asking, .. } => of_stop(*slot, asking.is_some(), before),
        Step::SetSlots { was: None, .. } if is_bootstrapped(before) => Notice::normal(
            "StatefulSetRecreated",
            "The StatefulSet was recreated; the pods kept running.",
        ),
        Step::Restore { slot, mode, .. } => of_restore(*mode, before).about(*slot),
        Step::Certify { of, step } => of_certificates(*of, step, before)?,
        Step::DropFinalizer => Notice::normal(
            "ClusterDeleted",
            "The operator no longer manages the cluster.",
        ),
        // These steps emit no event, because another event or a condition already reports them.
        Step::SetFinalizer { .. }
        | Step::NoteRequest { .. }
        | Step::DropRequest { .. }
        | Step::Recover { .. }
        | Step::AdmitClients { .. }
        | Step::TrustAuthorities { .. }
        | Step::FinishSwitch(_)
        | Step::ForgetEtcd
        | Step::EnsureObject { .. }
        | Step::EnsureVolume { .. }
        | Step::DeleteVolume { .. }
        | Step::ReleaseVolume { .. }
        | Step::ResizeVolume { .. }
        | Step::SetSlots { .. }
        | Step::DeleteSlots
        | Step::OrphanSlots
        | Step::RollBack
        | Step::AbandonSlot { .. }
        | Step::RestartSlot { .. }
        | Step::LabelSlot { .. }
        | Step::SelectSlot { .. }
        | Step::Bootstrap { .. }
        | Step::Join { .. } => return None,
    };
    Some(Notice {
        action: step.name(),
        ..said
    })
}

fn of_latch(latch: &Latch, before: &KvClusterStatus) -> Option<Notice> {
    match latch {
        Latch::Identity { .. } | Latch::Adopting { .. } | Latch::Issued(_) => None,
        Latch::Done { cluster_uuid, .. } => {
            let (reason, note) = match &before.bootstrap {
                Some(BootstrapRecord {
                    restored: Some(point),
                    ..
                }) => ("Restored", format!("The cluster was created with {point}")),
                Some(it) if it.from_backup => (
                    "Bootstrapped",
                    "The archive is empty, so an empty cluster was created".to_owned(),
                ),
                Some(_) => ("Bootstrapped", "The cluster was created".to_owned()),
                None => (
                    "Adopted",
                    "The cluster was adopted with its data".to_owned(),
                ),
            };
            let note = format!("{note}; its UUID is {cluster_uuid}.");
            let bootstrap = before.bootstrap.as_ref();
            let restored = bootstrap.and_then(|it| it.restored.as_ref());
            Some(match restored.and_then(|it| it.warning.as_ref()) {
                Some(why) => Notice::warning(reason, format!("{note} Changes are missing: {why}.")),
                None => Notice::normal(reason, note),
            })
        }
        Latch::Recovered { epoch, .. } => {
            let recovery = before.recovery.as_ref()?;
            let note = format!(
                "Epoch {epoch} has started from member {}. Writes that were acknowledged after \
                 entry {} of its log are lost.",
                recovery.member, recovery.last_index
            );
            Some(Notice::warning("QuorumRecovered", note))
        }
        Latch::CopiesAdopted { bootstrap, .. } => {
            let note = "The cluster continues from this copy. Later writes are lost.";
            Some(Notice::warning("CopiesAdopted", note).about(bootstrap.slot))
        }
    }
}

fn of_copies(copies: &Copies, before: &KvClusterStatus) -> Option<Notice> {
    let is_new = before.copies.is_none();
    is_new.then(|| Notice::warning("CopiesFound", &copies.evidence))
}

/// Returns the event for keyspaces that have lost revoked certificates.
pub fn revoked(keyspaces: &[String]) -> Notice {
    let note = format!(
        "Revoked certificates that no KvKeyspace has any more, perhaps after a restore. The keys \
         stay. Keyspaces: {}.",
        keyspaces.join(", ")
    );
    Notice::warning("TenantsRevoked", note)
}

fn of_restore(mode: RestoreMode, before: &KvClusterStatus) -> Notice {
    let state = before.restore.as_ref().map(|it| it.state);
    match mode {
        RestoreMode::Force => Notice::warning(
            "PromotionForced",
            "Promoting the standby without reading the archive. Changes that it lacks are lost.",
        ),
        RestoreMode::Finish if state == Some(RestoreState::Following) => Notice::normal(
            "PromotionStarted",
            "Promoting the standby after it has applied the rest of the archive.",
        ),
        RestoreMode::Finish => Notice::normal("RestoreStarted", "Restoring the backup."),
        RestoreMode::Follow => {
            Notice::normal("RestoreStarted", "Restoring the backup as a standby.")
        }
    }
}

/// Warns about a gap in the backup archive, or about a new timeline that lacks a full backup.
fn of_timeline(before: &KvClusterStatus, after: &KvClusterStatus) -> Option<Notice> {
    let before = before.backup.as_ref()?;
    let after = after.backup.as_ref()?;
    let is_new = before.gap.is_none() || before.timeline != after.timeline;
    if let Some(gap) = after.gap.as_ref().filter(|_| is_new) {
        let note = format!("The archive has a gap, and a new timeline has started: {gap}.");
        return Some(Notice::warning("BackupGap", note));
    }
    let health = (before.health, after.health);
    let lost_base = health == (Some(BackupHealth::Ready), Some(BackupHealth::NoBase));
    let note = "A new timeline has started. It cannot be restored until its base is complete.";
    (lost_base && before.url == after.url).then(|| Notice::warning("BackupFailed", note))
}

fn of_recovery(recovery: &Recovery) -> Notice {
    let note = format!(
        "Recovering into epoch {} from member {} alone, whose log ends at entry {}. The recovery \
         is canceled if the old quorum returns first.",
        recovery.new_epoch, recovery.member, recovery.last_index
    );
    Notice::warning("RecoveryStarted", note).about(recovery.slot)
}

/// Returns the event for a recorded operation. A rolling update gets one only when it starts.
fn of_intent(kind: &OperationKind, before: &KvClusterStatus) -> Option<Notice> {
    match kind {
        OperationKind::Update(update) if before.operation.is_none() => {
            let note = format!("Restarting all pods with revision {}.", update.revision);
            Some(Notice::normal("UpdateStarted", note))
        }
        _ => None,
    }
}

fn of_end(outcome: Outcome, before: &KvClusterStatus) -> Option<Notice> {
    let kind = &before.operation.as_ref()?.operation.kind;
    let (reason, note) = match (kind, outcome) {
        (OperationKind::Replace(replace), Outcome::Done) => {
            let note = format!("The member was replaced, because {}.", replace.evidence);
            return Some(Notice::normal("MemberReplaced", note).about(replace.newcomer.slot));
        }
        (OperationKind::Replace(_), Outcome::Aborted) => {
            ("RepairCancelled", "The replacement was aborted.")
        }
        (OperationKind::Update(_), Outcome::Done) => {
            ("UpdateCompleted", "Every pod has the latest template.")
        }
        (OperationKind::ExpandVolumes(_), Outcome::Done) => {
            ("VolumeExpanded", "Every volume has its new size.")
        }
        (OperationKind::Hibernate(_), Outcome::Done) => ("Woken", "The cluster is serving again."),
        (_, Outcome::Aborted) => ("OperationAborted", "The operation was aborted."),
        (_, Outcome::Done) => return None,
    };
    Some(Notice::normal(reason, note))
}

/// Reports a pod restart. It is a warning if an update interrupts a cluster of one or two voters.
fn of_stop(slot: Slot, is_asked: bool, before: &KvClusterStatus) -> Notice {
    let operation = before.operation.as_ref();
    let kind = operation.map(|status| &status.operation.kind);
    let updates = matches!(kind, Some(OperationKind::Update(_)));
    if updates && !is_asked && before.replicas.is_some_and(|size| size <= 2) {
        let note = "Restarting the pod. The cluster is unavailable until it is ready again.";
        return Notice::warning("UpdateWithoutRedundancy", note).about(slot);
    }
    Notice::normal("PodRestarting", "Restarting the pod.").about(slot)
}

fn is_bootstrapped(before: &KvClusterStatus) -> bool {
    let bootstrap = before.bootstrap.as_ref();
    bootstrap.is_some_and(|bootstrap| bootstrap.state == BootstrapState::Done)
}

/// Returns the event for a certificate step. Creating the first CA or a bundle has none.
fn of_certificates(of: Use, step: &certificates::Step, before: &KvClusterStatus) -> Option<Notice> {
    let label = of.label();
    let phase = |note: String| Some(Notice::normal("CARotationPhase", note));
    match step {
        certificates::Step::IssueLeaf(_) if !is_bootstrapped(before) => {
            let note = format!("The first {label} certificate was issued.");
            Some(Notice::normal("CertificateIssued", note))
        }
        certificates::Step::IssueLeaf(_) => {
            let note = format!("A new {label} certificate was issued.");
            Some(Notice::normal("CertificateRotated", note))
        }
        certificates::Step::CreateNext => phase(format!("The {label} CA is being rotated.")),
        certificates::Step::Enter(next) => phase(format!(
            "The {label} CA rotation entered phase {}.",
            next.label()
        )),
        certificates::Step::Finish => phase(format!("The {label} CA was rotated.")),
        certificates::Step::CreateAuthority
        | certificates::Step::WriteBundle(_)
        | certificates::Step::Wait { .. }
        | certificates::Step::Rest { .. } => None,
    }
}

/// A condition's type, status and reason, whether its event is a warning, and the event's reason.
#[rustfmt::skip]
const CONDITIONS: &[(Type, Truth, Reason, bool, &str)] = &[
    (Type::QuorumHealthy, Truth::False, Reason::QuorumLost, true, "QuorumLost"),
    (Type::StorageReady, Truth::False, Reason::VolumeDeleting, true, "VolumeDeleting"),
    (Type::StorageReady, Truth::False, Reason::StaleVolume, true, "StaleVolume"),
    (Type::StorageReady, Truth::False, Reason::NoSpace, true, "NoSpace"),
    (Type::StorageReady, Truth::False, Reason::DiskStalled, true, "DiskStalled"),
    (Type::StorageReady, Truth::False, Reason::DataDamaged, true, "DataDamaged"),
    (Type::StorageReady, Truth::False, Reason::ResizeFailed, true, "ResizeFailed"),
    (Type::StorageReady, Truth::False, Reason::NotExpandable, true, "ResizeFailed"),
    (Type::StorageReady, Truth::False, Reason::ShrinkRefused, true, "ResizeFailed"),
    (Type::StorageReady, Truth::False, Reason::StorageClassBlocked, true, "StorageClassBlocked"),
    (Type::TlsReady, Truth::False, Reason::NotInForce, true, "TLSNotInForce"),
    (Type::TlsReady, Truth::False, Reason::PeerCaNotShared, true, "TLSNotInForce"),
    (Type::TlsReady, Truth::False, Reason::Expiring, true, "CertificateExpiring"),
    (Type::TlsReady, Truth::True, Reason::AuthorityReplaced, true, "AuthorityReplaced"),
    (Type::Ready, Truth::False, Reason::InvalidSpec, true, "InvalidSpec"),
    (Type::Ready, Truth::False, Reason::StepFailed, true, "StepFailed"),
    (Type::Ready, Truth::False, Reason::ForeignChange, true, "ForeignChange"),
    (Type::Ready, Truth::False, Reason::WouldLoseQuorum, true, "WouldLoseQuorum"),
    (Type::Ready, Truth::False, Reason::RecoveryRefused, true, "RecoveryRefused"),
    (Type::Ready, Truth::False, Reason::LearnerStuck, true, "LearnerStuck"),
    (Type::Ready, Truth::False, Reason::MemberLost, true, "MemberLost"),
    (Type::Ready, Truth::False, Reason::UpdateStalled, true, "UpdateStalled"),
    (Type::Ready, Truth::False, Reason::UpdateRolledBack, true, "UpdateRolledBack"),
    (Type::Ready, Truth::False, Reason::DataDoesNotFit, true, "DataDoesNotFit"),
    (Type::Ready, Truth::False, Reason::ClusterIdMismatch, true, "ClusterIDMismatch"),
    (Type::Ready, Truth::False, Reason::BootstrapLost, true, "BootstrapLost"),
    (Type::Ready, Truth::False, Reason::AdoptionRequired, true, "AdoptionRequired"),
    (Type::Ready, Truth::False, Reason::PodStuckTerminating, true, "PodStuckTerminating"),
    (Type::Ready, Truth::False, Reason::FailedCreate, true, "FailedCreate"),
    (Type::Ready, Truth::False, Reason::Unschedulable, true, "Unschedulable"),
    (Type::Ready, Truth::False, Reason::VolumePending, true, "VolumePending"),
    (Type::Ready, Truth::False, Reason::ImagePullFailed, true, "ImagePullFailed"),
    (Type::Ready, Truth::False, Reason::CrashLooping, true, "CrashLooping"),
    (Type::Ready, Truth::False, Reason::RestoreFailed, true, "RestoreFailed"),
    (Type::Ready, Truth::False, Reason::RestoreSecretMissing, true, "RestoreSecretMissing"),
    (Type::Ready, Truth::False, Reason::StandbyBehind, true, "StandbyBehind"),
    (Type::BackupReady, Truth::False, Reason::Lagging, true, "BackupFailed"),
    (Type::BackupReady, Truth::False, Reason::Denied, true, "BackupFailed"),
    (Type::BackupReady, Truth::False, Reason::Unreachable, true, "BackupFailed"),
    (Type::BackupReady, Truth::False, Reason::Misconfigured, true, "BackupFailed"),
    (Type::BackupReady, Truth::False, Reason::VerifyFailed, true, "VerifyFailed"),
    (Type::BackupReady, Truth::True, Reason::Ready, false, "BackupReady"),
    (Type::Reconciling, Truth::False, Reason::Standby, false, "Standby"),
    (Type::Reconciling, Truth::False, Reason::Hibernated, false, "Hibernated"),
    (Type::Reconciling, Truth::False, Reason::Paused, false, "Paused"),
];

/// Returns the events for conditions that have changed since `before`.
pub fn of_conditions(before: &KvClusterStatus, after: &KvClusterStatus) -> Vec<Notice> {
    let mut said = Vec::from_iter(of_timeline(before, after));
    for (type_, status, reason, warning, event) in CONDITIONS {
        let holds = |found: &&ConditionStatus| found.status == *status && found.reason == *reason;
        if let Some(now) = after.condition(*type_).filter(holds)
            && before.condition(*type_).filter(holds).is_none()
        {
            said.push(Notice {
                warning: *warning,
                ..Notice::normal(event, now.message.clone())
            });
        }
    }
    let paused = |status: &KvClusterStatus| {
        let reconciling = status.condition(Type::Reconciling);
        reconciling.is_some_and(|it| it.reason == Reason::Paused)
    };
    if paused(before) && !paused(after) {
        let note = "The cluster is managed again.";
        said.push(Notice::normal("Resumed", note));
    }
    said
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::UnixMs;

    fn status(type_: &str, value: &str, reason: &str) -> KvClusterStatus {
        KvClusterStatus {
            conditions: vec![ConditionStatus {
                type_: type_.to_owned(),
                status: value.to_owned(),
                reason: reason.to_owned(),
                message: "why".to_owned(),
                last_transition_time: UnixMs(0),
                observed_generation: None,
            }],
            ..KvClusterStatus::default()
        }
    }

    #[test]
    fn condition_change_emits_its_event_only_once() {
        let well = status("QuorumHealthy", "True", "QuorumPresent");
        let lost = status("QuorumHealthy", "False", "QuorumLost");
        let said = of_conditions(&well, &lost);
        assert_eq!(said.len(), 1);
        assert_eq!((said[0].reason, said[0].warning), ("QuorumLost", true));
        assert_eq!(of_conditions(&lost, &lost), []);
        assert_eq!(of_conditions(&lost, &well), []);
    }

    #[test]
    fn pausing_and_resuming_send_events() {
        let paused = status("Reconciling", "False", "Paused");
        let free = status("Reconciling", "False", "Idle");
        assert_eq!(of_conditions(&free, &paused)[0].reason, "Paused");
        assert_eq!(of_conditions(&paused, &free)[0].reason, "Resumed");
    }
}
