//! The result of a rule: a step, or a note with the reason for waiting or for rejecting a change.
//!
//! Must not know: the rules.

use super::facts::Facts;
use super::step::{Outcome, Step};
use crate::record::Operation;

pub(super) enum Decision {
    /// This rule has nothing to say.
    Pass,
    Act(Step),
    /// Something is worth saying, and keeps no other rule from acting.
    Mention(Note),
    /// Something is awaited or refused: only rules that never wait for this one may still act.
    Wait(Note),
    /// No rule below may act.
    Halt(Note),
    /// No rule below may act, except that slots whose volume is their own are kept running.
    Conflict(Note),
}

/// The operation is over, and nothing has to be waited for before the next.
pub(super) fn end(operation: &Operation, outcome: Outcome) -> Decision {
    Decision::Act(Step::ClearIntent {
        id: operation.id.clone(),
        outcome,
        backoff: None,
    })
}

/// Something that is awaited or refused, for people and for conditions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Note {
    pub reason: Reason,
    /// A sentence: what, to which, and what to do.
    pub message: String,
}

pub(super) fn note(reason: Reason, message: impl Into<String>) -> Note {
    Note {
        reason,
        message: message.into(),
    }
}

/// Without a membership that can be trusted, nothing is decided.
pub(super) fn unread(facts: &Facts) -> Note {
    note(Reason::Unreachable, facts.unread())
}

/// The reasons of notes. Their names are the reasons of conditions and labels of metrics.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    Bootstrapping,
    Restoring,
    /// The first pod cannot restore the backup, or the spec no longer names one.
    RestoreFailed,
    RestoreSecretMissing,
    /// The first pod follows an archive, as the spec requests.
    Standby,
    /// A standby has data, but cannot apply new changes.
    StandbyBehind,
    ScalingUp,
    ScalingDown,
    Repairing,
    /// Members are restarted with the newest template.
    Updating,
    /// A restarted member does not serve; no other is stopped.
    UpdateStalled,
    /// The cluster is going to sleep or waking.
    Hibernating,
    Hibernated,
    Deleting,
    Paused,
    /// What a decision needs could not be read.
    Unreachable,
    QuorumLost,
    /// The change asked for would leave too few voters.
    WouldLoseQuorum,
    /// A new member was given up; the next try comes later.
    LearnerStuck,
    /// A member or a volume is of another cluster.
    ClusterIdMismatch,
    /// A volume is not the one that belongs here.
    StaleVolume,
    /// It cannot be known whether the first member acknowledged writes.
    BootstrapLost,
    /// Volumes of this cluster exist and its records do not.
    AdoptionRequired,
    /// A member is lost and the policy is to report it.
    MemberLost,
    CrashLooping,
    Resizing,
    ResizeFailed,
    /// Volumes are to grow, and their class does not let them.
    NotExpandable,
    /// Volumes are to grow, and whether their class lets them could not be read.
    ExpansionUnknown,
    /// The spec asks for less than the volumes have.
    ShrinkRefused,
    /// Members are replaced so that their volumes have the StorageClass of the spec.
    ChangingStorageClass,
    /// The StorageClass cannot be changed until the user does something.
    StorageClassBlocked,
    /// Certificates that somebody else provides are not there or cannot be used.
    CertificatesMissing,
    /// Members keep their certificates for peers: with those that the spec names, they would refuse
    /// each other.
    CertificatesRefused,
    /// Members have not taken the newest settings yet.
    SettingsPending,
    /// A member cannot use the newest settings.
    SettingsRefused,
    /// Whether users and roles are as declared is not known yet.
    AuthPending,
    /// A Secret that the spec names for a user holds no password that can be used.
    PasswordMissing,
    Recovering,
    RecoveryRefused,
    StepFailed,
}

impl Reason {
    pub fn name(self) -> &'static str {
        match self {
            Reason::Bootstrapping => "Bootstrapping",
            Reason::Restoring => "Restoring",
            Reason::RestoreFailed => "RestoreFailed",
            Reason::RestoreSecretMissing => "RestoreSecretMissing",
            Reason::Standby => "Standby",
            Reason::StandbyBehind => "StandbyBehind",
            Reason::ScalingUp => "ScalingUp",
            Reason::ScalingDown => "ScalingDown",
            Reason::Repairing => "Repairing",
            Reason::Updating => "Updating",
            Reason::UpdateStalled => "UpdateStalled",
            Reason::Hibernating => "Hibernating",
            Reason::Hibernated => "Hibernated",
            Reason::Deleting => "Deleting",
            Reason::Paused => "Paused",
            Reason::Unreachable => "Unreachable",
            Reason::QuorumLost => "QuorumLost",
            Reason::WouldLoseQuorum => "WouldLoseQuorum",
            Reason::LearnerStuck => "LearnerStuck",
            Reason::ClusterIdMismatch => "ClusterIDMismatch",
            Reason::StaleVolume => "StaleVolume",
            Reason::BootstrapLost => "BootstrapLost",
            Reason::AdoptionRequired => "AdoptionRequired",
            Reason::MemberLost => "MemberLost",
            Reason::CrashLooping => "CrashLooping",
            Reason::Resizing => "Resizing",
            Reason::ResizeFailed => "ResizeFailed",
            Reason::NotExpandable => "NotExpandable",
            Reason::ExpansionUnknown => "ExpansionUnknown",
            Reason::ShrinkRefused => "ShrinkRefused",
            Reason::ChangingStorageClass => "ChangingStorageClass",
            Reason::StorageClassBlocked => "StorageClassBlocked",
            Reason::CertificatesMissing => "CertificatesMissing",
            Reason::CertificatesRefused => "CertificatesRefused",
            Reason::SettingsPending => "SettingsPending",
            Reason::SettingsRefused => "SettingsRefused",
            Reason::AuthPending => "AuthPending",
            Reason::PasswordMissing => "PasswordMissing",
            Reason::Recovering => "Recovering",
            Reason::RecoveryRefused => "RecoveryRefused",
            Reason::StepFailed => "StepFailed",
        }
    }

    /// The spec requests this state, so there is nothing to wait for.
    pub fn is_requested(self) -> bool {
        matches!(self, Reason::Paused | Reason::Hibernated | Reason::Standby)
    }

    /// It stands until somebody changes something. Other refusals may end by themselves, when
    /// members come back.
    pub fn needs_somebody(self) -> bool {
        let may_end = [
            Reason::WouldLoseQuorum,
            Reason::QuorumLost,
            Reason::CrashLooping,
        ];
        self.is_refusal() && !may_end.contains(&self)
    }

    /// A refusal stands until somebody or something changes; otherwise it is a matter of time.
    pub fn is_refusal(self) -> bool {
        matches!(
            self,
            Reason::QuorumLost
                | Reason::WouldLoseQuorum
                | Reason::LearnerStuck
                | Reason::ClusterIdMismatch
                | Reason::StaleVolume
                | Reason::BootstrapLost
                | Reason::RestoreFailed
                | Reason::RestoreSecretMissing
                | Reason::StandbyBehind
                | Reason::AdoptionRequired
                | Reason::MemberLost
                | Reason::CrashLooping
                | Reason::CertificatesMissing
                | Reason::CertificatesRefused
                | Reason::UpdateStalled
                | Reason::ResizeFailed
                | Reason::NotExpandable
                | Reason::ExpansionUnknown
                | Reason::ShrinkRefused
                | Reason::StorageClassBlocked
                | Reason::SettingsRefused
                | Reason::PasswordMissing
                | Reason::RecoveryRefused
                | Reason::StepFailed
        )
    }
}
