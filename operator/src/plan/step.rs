//! The steps that a plan can request. A pass applies at most one, and each is idempotent.
//!
//! A step on a replaceable object carries that object's `uid`. A membership change carries the
//! configuration that it was planned on (`expected`). A platform applies steps and makes no
//! decisions.
//!
//! Must not know: how a platform applies a step.

use crate::certificates::{self, Use};
use crate::crd::ANNOTATION_RECOVER_QUORUM;
use crate::ids::{ClusterId, ClusterUuid, MemberId, Slot, SlotUid, UnixMs, VolumeUid};
use crate::observed::{Role, Stamp};
use crate::record::{Backoff, BootstrapRecord, Operation, Record, Recovery};

/// One effect.
///
/// What a platform owes for each of them is written at the variant. All of them are idempotent: the
/// operator may die after the effect and before it learns of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Put our finalizer on the object, under the object's UID.
    AddFinalizer,
    /// Take our finalizer off the object; afterwards nothing of the cluster is ours.
    DropFinalizer,
    /// Write a latch, compare-and-set. See [`Step::recorded`].
    Latch(Latch),
    /// Write or rewrite the intent, compare-and-set. Durable before this returns.
    WriteIntent(Operation),
    /// Clear the intent of that ID, compare-and-set, and remember the backoff in the same write.
    ClearIntent {
        id: String,
        outcome: Outcome,
        /// A pause before the next one, after an abort that may recur.
        backoff: Option<Backoff>,
    },
    /// Write the recovery from a lost quorum down, compare-and-set.
    WriteRecovery(Recovery),
    /// Forget the recovery of that token, compare-and-set: it is called off.
    ClearRecovery {
        token: String,
        at: UnixMs,
    },
    /// Write down what became of a request, compare-and-set.
    NoteRequest {
        annotation: &'static str,
        value: String,
        result: String,
        at: UnixMs,
    },
    /// Take a request off the object, if it still says the same.
    DropRequest {
        annotation: &'static str,
        value: String,
    },
    /// Apply one object other than the set of slots, by name.
    EnsureObject {
        /// As named by [`Observed::objects_due`](crate::observed::Observed::objects_due).
        name: String,
    },
    /// Carry out one step for the certificates that the operator keeps: a write to a Secret, under
    /// the version that this pass saw. Never `Wait` or `Rest`.
    Certify {
        of: Use,
        step: certificates::Step,
    },
    /// Make the slot's volume exist with this stamp. Creation and stamp are one atomic effect. With
    /// `adopt`, the existing volume of that UID gets the stamp instead, and its content stays. An
    /// existing volume with another UID or stamp is a conflict: refuse, change nothing.
    EnsureVolume {
        stamp: Stamp,
        adopt: Option<VolumeUid>,
    },
    /// Delete the slot's volume of that UID. While something runs on it, it is only marked
    /// (`deleting`) and goes when that has ended. Absent, or another UID: nothing is done.
    DeleteVolume {
        slot: Slot,
        uid: VolumeUid,
    },
    /// Mark a volume as kept after its cluster.
    ReleaseVolume {
        slot: Slot,
        uid: VolumeUid,
    },
    /// Ask for another size of the slot's volume of that UID. Another UID, or a volume that was
    /// changed since it was read, is a conflict.
    ResizeVolume {
        slot: Slot,
        uid: VolumeUid,
        bytes: u64,
    },
    /// Make the set have slots `0..count`, creating it if need be: start what is missing, stop
    /// gracefully what is above. `was` is what the decision rests on: another value is a conflict.
    SetSlots {
        count: u32,
        was: Option<u32>,
    },
    /// Delete the set with everything that runs in it, gracefully. Volumes stay.
    DeleteSlots,
    /// Delete the set and nothing else: what runs in it goes on without it, until
    /// [`Step::SetSlots`] makes a set that takes it over.
    OrphanSlots,
    /// End the life of that UID, gracefully. A platform whose set starts slots again by itself will
    /// do so; on others the planner follows with [`Step::RestartSlot`].
    StopSlot {
        slot: Slot,
        uid: SlotUid,
        /// The voter that lives there and serves: right before the effect a member is asked whether
        /// it may stop (`CanStop`), and if not, nothing is done.
        asking: Option<MemberId>,
    },
    /// Start a slot whose life of that UID has ended.
    RestartSlot {
        slot: Slot,
        uid: SlotUid,
    },
    /// Make the platform's role label say that role.
    LabelSlot {
        slot: Slot,
        uid: SlotUid,
        /// The role to show; `None` takes the label off.
        role: Option<Role>,
    },
    /// Send the unjoined node in a slot the restore request that this pass has read.
    Restore {
        slot: Slot,
        token: String,
        mode: RestoreMode,
    },
    /// Tell the unjoined node in a slot to bootstrap the cluster, alone.
    Bootstrap {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        member: MemberId,
        /// The position of its restored data. The node rejects the call if it has any other data.
        restored: Option<String>,
    },
    /// Tell the fenced node in a slot to begin the epoch as the only member.
    Recover {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        epoch: u64,
    },
    /// Add a learner whose address is that of a slot.
    MemberAdd {
        slot: Slot,
        /// Its ID, never used before.
        member: MemberId,
        expected: u64,
    },
    /// Tell the node in a slot which member it is.
    Join {
        slot: Slot,
        cluster_uuid: ClusterUuid,
        member: MemberId,
        /// Slots of members it can ask.
        seeds: Vec<Slot>,
        /// The removed ID whose kept directory is moved aside.
        displaces: Option<MemberId>,
    },
    Promote {
        member: MemberId,
        expected: u64,
    },
    TransferLeader {
        from: MemberId,
        /// A voter that has caught up.
        to: MemberId,
    },
    /// Remove a member. Absence is success.
    MemberRemove {
        member: MemberId,
        expected: u64,
    },
    /// Have a member make users and roles what this pass has compared them with.
    DeclareAuth {
        /// What differed, for people.
        changes: Vec<String>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// Restore up to the target or the end of the archive. This also promotes a standby.
    Finish,
    Follow,
    /// Finish with the data that a standby has, without contacting the bucket.
    Force,
}

/// A latch: a fact that is written once and that the world cannot tell again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Latch {
    /// The identities of a cluster that is to be created.
    Identity {
        cluster_uuid: ClusterUuid,
        /// The first member, in state `Pending`.
        bootstrap: BootstrapRecord,
    },
    /// The cluster is taken over from its volumes: it exists already, and its members are to be
    /// started before they can be asked.
    Adopting { cluster_uuid: ClusterUuid },
    /// The bootstrap instruction is about to be sent to this volume and directory.
    Issued(BootstrapRecord),
    Done {
        /// The cluster; differs from what is latched only in an adoption.
        cluster_uuid: ClusterUuid,
        /// The first member, in state `Done`.
        bootstrap: BootstrapRecord,
        cluster_id: ClusterId,
        /// The epoch: 1, or what an adopted cluster says.
        epoch: u64,
    },
    /// A lost quorum was recovered: the epoch has begun, and what was in flight is forgotten.
    Recovered { epoch: u64, at: UnixMs },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Done,
    /// Undone, or given up before its first effect.
    Aborted,
}

/// A step that failed, and is left alone until its next try.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failed {
    /// The step with all that it names: one that names anything else is another.
    pub step: Step,
    pub why: String,
    pub times: u32,
    pub again: UnixMs,
}

impl Step {
    /// The step's name, for metrics and events: bounded values.
    pub fn name(&self) -> &'static str {
        match self {
            Step::AddFinalizer => "add-finalizer",
            Step::DropFinalizer => "drop-finalizer",
            Step::Latch(_) => "latch",
            Step::WriteIntent(_) => "write-intent",
            Step::ClearIntent { .. } => "clear-intent",
            Step::WriteRecovery(_) => "write-recovery",
            Step::ClearRecovery { .. } => "clear-recovery",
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
            Step::StopSlot { .. } => "stop-slot",
            Step::RestartSlot { .. } => "restart-slot",
            Step::LabelSlot { .. } => "label-slot",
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

    /// The record after this step, if it is one that writes the record; otherwise `None`.
    ///
    /// Both platforms use this, so that a step means the same on both.
    pub fn recorded(&self, record: &Record) -> Option<Record> {
        let mut next = record.clone();
        match self {
            Step::Latch(Latch::Identity {
                cluster_uuid,
                bootstrap,
            }) => {
                next.cluster_uuid = Some(*cluster_uuid);
                next.bootstrap = Some(bootstrap.clone());
            }
            Step::Latch(Latch::Adopting { cluster_uuid }) => {
                next.cluster_uuid = Some(*cluster_uuid);
            }
            Step::Latch(Latch::Issued(bootstrap)) => next.bootstrap = Some(bootstrap.clone()),
            Step::Latch(Latch::Done {
                cluster_uuid,
                bootstrap,
                cluster_id,
                epoch,
            }) => {
                next.cluster_uuid = Some(*cluster_uuid);
                next.bootstrap = Some(bootstrap.clone());
                next.cluster_id = Some(*cluster_id);
                next.epoch = *epoch;
            }
            Step::Latch(Latch::Recovered { epoch, at }) => {
                next.epoch = *epoch;
                // Whatever was in flight was of members that are gone.
                if let Some(done) = next.recovery.take() {
                    let result = format!(
                        "Epoch {epoch} started from member {}. Writes that were acknowledged \
                         after entry {} of its log are lost.",
                        done.member, done.last_index
                    );
                    next.remember(ANNOTATION_RECOVER_QUORUM, &done.token, result, *at);
                }
                next.operation = None;
                next.backoff = None;
                next.config_index_seen = 0;
            }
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
                // Another operation than the one that ended is never cleared.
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
