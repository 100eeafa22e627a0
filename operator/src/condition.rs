//! The types, statuses and reasons of conditions.
//!
//! A stored status keeps them as text, so that it can be read after a newer operator has written
//! it. Programs depend on every name here. `docs/troubleshooting.md` explains the reasons.

/// Declares an enum with a `name` method, which returns a variant's identifier or given string.
macro_rules! named {
    ($(#[$doc:meta])* pub enum $enum:ident {
        $($(#[$about:meta])* $variant:ident $(= $name:literal)?,)*
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        #[allow(missing_docs, reason = "most names explain themselves")]
        pub enum $enum {
            $($(#[$about])* $variant,)*
        }

        impl $enum {
            /// Returns the name that users see.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => [$($name,)? stringify!($variant)][0],)*
                }
            }
        }

        impl PartialEq<$enum> for String {
            fn eq(&self, other: &$enum) -> bool {
                self == other.name()
            }
        }
    };
}
pub(crate) use named;

named! {
    /// The type of a condition. Only a `KvKeyspace` has `Moving`.
    pub enum Type {
        Ready,
        Reconciling,
        Stalled,
        Available,
        QuorumHealthy,
        StorageReady,
        TlsReady = "TLSReady",
        BackupReady,
        Bootstrapped,
        ClusterIdMismatch = "ClusterIDMismatch",
        Degraded,
        MembersReady,
        Paused,
        Progressing,
        ScaleOperationComplete,
        VersionUpToDate,
        Moving,
    }
}

named! {
    /// The status of a condition.
    pub enum Truth {
        True,
        False,
        Unknown,
    }
}

named! {
    /// The `reason` of a `KvCluster` condition. The planner's reasons are also metric labels.
    pub enum Reason {
        Bootstrapping,
        Restoring,
        /// The first pod cannot restore the backup, or the spec no longer names one.
        RestoreFailed,
        RestoreSecretMissing,
        /// The cluster is a standby: its only pod keeps applying changes from a backup archive.
        Standby,
        /// A standby has data, but cannot apply new changes.
        StandbyBehind,
        /// A live switch from etcd is importing, making an attempt, or waiting for etcd.
        Switching,
        ScalingUp,
        ScalingDown,
        Repairing,
        /// A pod is leaving the Services, so that its member can be removed.
        Draining,
        /// Members are being restarted with the latest template.
        Updating,
        /// A restarted member is not serving, so no other member is stopped.
        UpdateStalled,
        /// An update made the cluster reject writes, so the pods have their previous template.
        UpdateRolledBack,
        /// A lower memory limit or quota is held back, because the data would exceed it.
        DataDoesNotFit,
        /// The cluster is entering or leaving hibernation.
        Hibernating,
        Hibernated,
        Deleting,
        Paused,
        /// State that a decision depends on could not be read.
        Unreachable,
        QuorumLost,
        /// The requested change would leave too few voters.
        WouldLoseQuorum,
        /// Adding a member was aborted, and will be retried after a backoff.
        LearnerStuck,
        /// A member or a volume belongs to another cluster.
        ClusterIdMismatch = "ClusterIDMismatch",
        /// A volume belongs to another cluster or another member.
        StaleVolume,
        /// The operator cannot determine whether the first member acknowledged writes.
        BootstrapLost,
        /// The volumes hold data of a cluster that the status does not record, or are copies.
        AdoptionRequired,
        /// A member is lost, and `spec.repair` says to report it instead of replacing it.
        MemberLost,
        CrashLooping,
        Resizing,
        ResizeFailed,
        /// The volumes must grow, but their StorageClass does not allow expansion.
        NotExpandable,
        /// The volumes must grow, but it is unknown whether their StorageClass allows that.
        ExpansionUnknown,
        /// The spec requests a smaller size than the volumes have.
        ShrinkRefused,
        /// Members are replaced so that their volumes have the StorageClass of the spec.
        ChangingStorageClass,
        /// The StorageClass cannot be changed until the user does something.
        StorageClassBlocked,
        /// Externally provided certificates are missing or unusable.
        CertificatesMissing,
        /// Members keep their current peer certificates, because they would reject each other with
        /// those that the spec names.
        CertificatesRefused,
        /// Members have not loaded the latest settings yet.
        SettingsPending,
        /// A member cannot use the latest settings.
        SettingsRefused,
        /// It is not known yet whether users and roles match the spec.
        AuthPending,
        /// A Secret that the spec names for a user contains no usable password.
        PasswordMissing,
        /// Restored data serves no client until its users and certificates are checked.
        CheckingAccess,
        /// A Secret has a CA that the data records as dropped.
        AuthorityRevived,
        Recovering,
        RecoveryRefused,
        StepFailed,
        // The reasons below come only from status reporting, never from the planner.
        AllReady,
        AuthorityReplaced,
        BackupPending,
        Complete,
        Consistent,
        DataDamaged,
        Denied,
        Disabled,
        DiskStalled,
        Done,
        Expanding,
        Expiring,
        FailedCreate,
        ForeignChange,
        FullTolerance,
        Idle,
        ImagePullFailed,
        InvalidSpec,
        Lagging,
        Learner,
        MemberDown,
        MemberNotReady,
        Misconfigured,
        Mismatch,
        NoBase,
        NoQuorum,
        NoRedundancy,
        NoSpace,
        NotConfigured,
        NotInForce,
        NotPaused,
        NotReady,
        NotStalled,
        PausedBySpec,
        PeerCaNotShared = "PeerCANotShared",
        Pending,
        PodStuckTerminating,
        QuorumPresent,
        Ready,
        Reconciling,
        ReducedTolerance,
        RollingOut,
        Scaling,
        Serving,
        SharedNode,
        SharedZone,
        SidecarFailed,
        Unschedulable,
        UpToDate,
        VerifyFailed,
        VolumeDeleting,
        VolumeMissing,
        VolumePending,
        Waiting,
        WaitingForClients,
        WaitingForIssuer,
        WaitingForMember,
    }
}

impl Reason {
    /// Returns whether the spec itself asks for this state: paused, hibernated or standby.
    pub fn is_requested(self) -> bool {
        matches!(self, Reason::Paused | Reason::Hibernated | Reason::Standby)
    }

    /// Returns whether this is a refusal that only a user can resolve. Other refusals may clear
    /// automatically when members recover.
    pub fn needs_somebody(self) -> bool {
        let may_end = [
            Reason::WouldLoseQuorum,
            Reason::QuorumLost,
            Reason::CrashLooping,
        ];
        self.is_refusal() && !may_end.contains(&self)
    }

    /// Returns whether progress is blocked until something changes, rather than just taking time.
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
                | Reason::UpdateRolledBack
                | Reason::DataDamaged
                | Reason::DataDoesNotFit
                | Reason::ResizeFailed
                | Reason::NotExpandable
                | Reason::ExpansionUnknown
                | Reason::ShrinkRefused
                | Reason::StorageClassBlocked
                | Reason::SettingsRefused
                | Reason::PasswordMissing
                | Reason::AuthorityRevived
                | Reason::RecoveryRefused
                | Reason::StepFailed
        )
    }
}
