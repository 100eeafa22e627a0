//! The steps that a plan can request. A pass applies at most one, and each is idempotent.
//!
//! A step on a replaceable object carries that object's `uid`. A membership change carries the
//! configuration that it was planned on (`expected`). A platform applies steps and makes no
//! decisions.
//!
//! Must not know: how a platform applies a step.

use crate::certificates::{self, Use};
use crate::crd::{ANNOTATION_ADOPT_COPIES, ANNOTATION_RECOVER_QUORUM};
use crate::desired::Switch;
use crate::ids::{ClusterId, ClusterUuid, MemberId, Slot, SlotUid, UnixMs, VolumeUid};
use crate::observed::{Role, Stamp};
use crate::record::{Backoff, BootstrapRecord, Copies, Operation, Record, Recovery};

/// One effect that a platform applies.
///
/// Each variant documents what a platform must guarantee. All steps are idempotent, because the
/// operator may crash after an effect and before it learns the result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Add or remove the operator's finalizer, unless the object has changed.
    SetFinalizer {
        is_needed: bool,
    },
    /// Remove the finalizer of a deleted object. The operator then no longer manages the cluster.
    DropFinalizer,
    /// Record a write-once fact in the status, compare-and-set. See [`Step::recorded`].
    Latch(Latch),
    /// Durably record or update the operation in progress, compare-and-set.
    WriteIntent(Operation),
    /// Clear the recorded operation with this ID and store the backoff, in one compare-and-set.
    ClearIntent {
        id: String,
        outcome: Outcome,
        /// The delay before the next attempt, after an abort that may recur.
        backoff: Option<Backoff>,
    },
    /// Record a recovery from quorum loss, compare-and-set.
    WriteRecovery(Recovery),
    /// Cancel the recovery with this token, compare-and-set.
    ClearRecovery {
        token: String,
        at: UnixMs,
    },
    /// Record copied volumes and their adoption, or clear that record, compare-and-set.
    WriteCopies(Option<Copies>),
    /// Record the result of a request, compare-and-set.
    NoteRequest {
        annotation: &'static str,
        value: String,
        result: String,
        at: UnixMs,
    },
    /// Remove a request's annotation, if it still has this value.
    DropRequest {
        annotation: &'static str,
        value: String,
    },
    /// Apply the named object. This never creates or scales the StatefulSet.
    EnsureObject {
        /// The object's name in [`Observed::objects_due`](crate::observed::Observed::objects_due).
        name: String,
    },
    /// Apply one step for the operator-managed certificates. It writes a Secret, conditional on the
    /// version that this pass read. The step is never `Wait` or `Rest`.
    Certify {
        of: Use,
        step: certificates::Step,
    },
    /// Atomically create a member's volume with these ownership annotations. With `adopt`, the
    /// existing volume of that UID gets the annotations instead, and keeps its content. An existing
    /// volume with another UID or owner is a conflict, and is left unchanged.
    EnsureVolume {
        stamp: Stamp,
        adopt: Option<VolumeUid>,
    },
    /// Delete the volume with this UID. A volume in use is only marked (`deleting`) until its pod
    /// stops. Does nothing if the volume is absent or has another UID.
    DeleteVolume {
        slot: Slot,
        uid: VolumeUid,
    },
    /// Mark a volume as retained after the deletion of its cluster.
    ReleaseVolume {
        slot: Slot,
        uid: VolumeUid,
    },
    /// Request a new size for the volume with this UID. It is a conflict if the UID differs or the
    /// volume has changed since it was read.
    ResizeVolume {
        slot: Slot,
        uid: VolumeUid,
        bytes: u64,
    },
    /// Create or scale the StatefulSet to `count` replicas. Surplus pods stop gracefully. It is a
    /// conflict if the current count differs from `was`.
    SetSlots {
        count: u32,
        was: Option<u32>,
    },
    /// Gracefully delete the StatefulSet and its pods. The volumes are kept.
    DeleteSlots,
    /// Delete only the StatefulSet. Its pods keep running, and are adopted when [`Step::SetSlots`]
    /// creates a new one.
    OrphanSlots,
    /// Give the StatefulSet its previous template, until the spec asks for another one.
    RollBack,
    /// Gracefully stop the pod or process with this UID. If the platform does not restart it
    /// automatically, the planner follows with [`Step::RestartSlot`].
    StopSlot {
        slot: Slot,
        uid: SlotUid,
        /// The serving voter in the pod. If set, the platform calls `CanStop` for it just before
        /// stopping the pod, and does nothing if that call or the disruption budget denies the
        /// stop.
        asking: Option<MemberId>,
    },
    /// Delete the pod with this UID without waiting for its node to confirm that it has stopped.
    AbandonSlot {
        slot: Slot,
        uid: SlotUid,
    },
    /// Restart the exited process that has this UID.
    RestartSlot {
        slot: Slot,
        uid: SlotUid,
    },
    /// Set the role label of a member's pod.
    LabelSlot {
        slot: Slot,
        uid: SlotUid,
        /// The new role. `None` removes the label.
        role: Option<Role>,
    },
    /// Let the Services and the disruption budget select a pod, or withdraw it from them.
    SelectSlot {
        slot: Slot,
        uid: SlotUid,
        selected: bool,
    },
    /// Send the restore request to a node that has not joined a cluster yet.
    Restore {
        slot: Slot,
        token: String,
        mode: RestoreMode,
    },
    /// Tell a node that has not joined a cluster to bootstrap one as its only member.
    Bootstrap {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        member: MemberId,
        /// Identifies the restored data, if any. A node with other data rejects the bootstrap.
        restored: Option<String>,
    },
    /// Tell the surviving node of a lost quorum to start a new epoch as the only member.
    Recover {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        epoch: u64,
        /// Whether its volume is a copy, so that the revision must be raised.
        is_copy: bool,
    },
    /// Revoke the certificates that a restore has revived in these keyspaces.
    RevokeStrays {
        keyspaces: Vec<String>,
    },
    /// End the quarantine of a member, which then serves clients.
    AdmitClients {
        slot: Slot,
    },
    /// Record the digests of the operator's CAs in the cluster's data.
    TrustAuthorities {
        trusted: Vec<String>,
    },
    /// Start one attempt to take over from etcd. Repeating the request starts no other.
    FinishSwitch(Switch),
    /// Stop guarding the fence of the old etcd. The cluster rejects this while that etcd runs.
    ForgetEtcd,
    /// Add a learner with the peer address of this pod ordinal.
    MemberAdd {
        slot: Slot,
        /// The new member's ID, which has never been used before.
        member: MemberId,
        expected: u64,
    },
    /// Tell a new node to join the cluster with this member ID.
    Join {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        member: MemberId,
        /// The pod ordinals of the voters that the joining node can contact.
        seeds: Vec<Slot>,
        /// The removed member whose data is still on the volume. The node moves that data aside.
        displaces: Option<MemberId>,
    },
    Promote {
        member: MemberId,
        expected: u64,
    },
    TransferLeader {
        from: MemberId,
        /// The new leader, which must be a voter that has caught up.
        to: MemberId,
    },
    /// Remove a member. Succeeds if the member has already been removed.
    MemberRemove {
        member: MemberId,
        expected: u64,
    },
    /// Have a member apply the users and roles that this pass compared with the cluster.
    DeclareAuth {
        /// Descriptions of the changes to users and roles, for status messages.
        changes: Vec<String>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// Restore up to the requested point or the end of the archive. This also promotes a standby.
    Finish,
    Follow,
    /// Promote a standby with the data that it already has, without contacting the bucket.
    Force,
}

/// A fact that is recorded once, because it cannot be observed again later.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Latch {
    /// The IDs of a cluster that is about to be created.
    Identity {
        cluster_uuid: ClusterUuid,
        /// The bootstrap record of the first member, in state `Pending`.
        bootstrap: BootstrapRecord,
    },
    /// The cluster is being adopted from its volumes. It already exists, but its members must be
    /// started before they can be queried.
    Adopting { cluster_uuid: ClusterUuid },
    /// The bootstrap instruction is about to be sent to this volume and directory.
    Issued(BootstrapRecord),
    Done {
        /// The cluster's UUID. It differs from the recorded one only if a cluster is adopted.
        cluster_uuid: ClusterUuid,
        /// The bootstrap record of the first member, in state `Done`.
        bootstrap: BootstrapRecord,
        cluster_id: ClusterId,
        /// The epoch: 1, or the one that an adopted cluster reports.
        epoch: u64,
    },
    /// A recovery has started the new epoch. Any operation in progress is dropped.
    Recovered { epoch: u64, at: UnixMs },
    /// One of the copies has started the new epoch. Any operation in progress is dropped.
    CopiesAdopted {
        cluster_uuid: ClusterUuid,
        /// The bootstrap record for a cluster that has none.
        bootstrap: BootstrapRecord,
        cluster_id: ClusterId,
        epoch: u64,
        at: UnixMs,
    },
}

impl Latch {
    /// Writes this fact into the record.
    fn apply(&self, record: &mut Record) {
        match self {
            Latch::Identity {
                cluster_uuid,
                bootstrap,
            } => {
                record.cluster_uuid = Some(*cluster_uuid);
                record.bootstrap = Some(bootstrap.clone());
            }
            Latch::Adopting { cluster_uuid } => record.cluster_uuid = Some(*cluster_uuid),
            Latch::Issued(bootstrap) => record.bootstrap = Some(bootstrap.clone()),
            Latch::Done {
                cluster_uuid,
                bootstrap,
                cluster_id,
                epoch,
            } => {
                record.cluster_uuid = Some(*cluster_uuid);
                record.bootstrap = Some(bootstrap.clone());
                record.cluster_id = Some(*cluster_id);
                record.epoch = *epoch;
            }
            Latch::Recovered { epoch, at } => {
                if let Some(done) = record.recovery.take() {
                    let result = format!(
                        "Epoch {epoch} started from member {}. Writes that were acknowledged \
                         after entry {} of its log are lost.",
                        done.member, done.last_index
                    );
                    record.remember(ANNOTATION_RECOVER_QUORUM, &done.token, result, *at);
                }
                record.begin_epoch(*epoch);
            }
            Latch::CopiesAdopted {
                cluster_uuid,
                bootstrap,
                cluster_id,
                epoch,
                at,
            } => {
                if let Some(done) = record.copies.take().and_then(|copies| copies.adoption) {
                    let result = format!(
                        "Epoch {epoch} started from the copy of ordinal {}. Writes that were \
                         acknowledged after that copy was made are lost.",
                        bootstrap.slot
                    );
                    record.remember(ANNOTATION_ADOPT_COPIES, &done.token, result, *at);
                }
                record.cluster_uuid = Some(*cluster_uuid);
                record.cluster_id = Some(*cluster_id);
                record.bootstrap.get_or_insert_with(|| bootstrap.clone());
                record.begin_epoch(*epoch);
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Done,
    /// The operation was rolled back, or was abandoned before it changed anything.
    Aborted,
}

/// A step that failed and is postponed until its retry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failed {
    /// The step, including its arguments. A step with other arguments is not postponed.
    pub step: Step,
    pub why: String,
    pub times: u32,
    pub again: UnixMs,
}

impl Step {
    /// Returns the step's name for metrics and events. The set of names is fixed.
    pub fn name(&self) -> &'static str {
        match self {
            Step::SetFinalizer { is_needed: true } => "add-finalizer",
            Step::SetFinalizer { is_needed: false } => "remove-finalizer",
            Step::DropFinalizer => "drop-finalizer",
            Step::Latch(_) => "latch",
            Step::WriteIntent(_) => "write-intent",
            Step::ClearIntent { .. } => "clear-intent",
            Step::WriteRecovery(_) => "write-recovery",
            Step::ClearRecovery { .. } => "clear-recovery",
            Step::WriteCopies(_) => "write-copies",
            Step::RevokeStrays { .. } => "revoke-strays",
            Step::AdmitClients { .. } => "admit-clients",
            Step::TrustAuthorities { .. } => "trust-authorities",
            Step::FinishSwitch(_) => "finish-switch",
            Step::ForgetEtcd => "forget-etcd",
            Step::NoteRequest { .. } => "note-request",
            Step::DropRequest { .. } => "drop-request",
            Step::Recover { .. } => "recover",
            Step::EnsureObject { .. } => "ensure-object",
            Step::Certify { .. } => "certify",
            Step::EnsureVolume { .. } => "ensure-volume",
            Step::DeleteVolume { .. } => "delete-volume",
            Step::ReleaseVolume { .. } => "release-volume",
            Step::ResizeVolume { .. } => "resize-volume",
            Step::SetSlots { .. } => "set-slots",
            Step::DeleteSlots => "delete-slots",
            Step::OrphanSlots => "orphan-slots",
            Step::RollBack => "roll-back",
            Step::StopSlot { .. } => "stop-slot",
            Step::AbandonSlot { .. } => "abandon-slot",
            Step::RestartSlot { .. } => "restart-slot",
            Step::LabelSlot { .. } => "label-slot",
            Step::SelectSlot { .. } => "select-slot",
            Step::Restore { .. } => "restore",
            Step::Bootstrap { .. } => "bootstrap",
            Step::MemberAdd { .. } => "member-add",
            Step::Join { .. } => "join",
            Step::Promote { .. } => "promote",
            Step::TransferLeader { .. } => "transfer-leader",
            Step::MemberRemove { .. } => "member-remove",
            Step::DeclareAuth { .. } => "declare-auth",
        }
    }

    /// Returns the operator's record after this step, or `None` if the step does not change it.
    pub fn recorded(&self, record: &Record) -> Option<Record> {
        let mut next = record.clone();
        match self {
            Step::Latch(latch) => latch.apply(&mut next),
            Step::WriteCopies(copies) => next.copies.clone_from(copies),
            Step::WriteRecovery(recovery) => next.recovery = Some(recovery.bounded()),
            Step::ClearRecovery { token, at } => {
                let same = |recovery: &mut Recovery| recovery.token == *token;
                if let Some(done) = next.recovery.take_if(same) {
                    let result = "The recovery was canceled before any data was lost.".to_owned();
                    next.remember(ANNOTATION_RECOVER_QUORUM, &done.token, result, *at);
                }
            }
            Step::NoteRequest {
                annotation,
                value,
                result,
                at,
            } => next.remember(annotation, value, result.clone(), *at),
            Step::WriteIntent(operation) => next.operation = Some(operation.clone()),
            Step::ClearIntent {
                id,
                outcome: _,
                backoff,
            } => {
                // Clear only the operation with this ID, never a later one.
                if next
                    .operation
                    .as_ref()
                    .is_some_and(|operation| operation.id == *id)
                {
                    next.operation = None;
                    next.backoff = backoff.clone();
                }
            }
            _ => return None,
        }
        Some(next)
    }
}
