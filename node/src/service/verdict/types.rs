//! The verdict on a cluster's health, and the reports that members exchange for it.
//!
//! The numbers in the codec are part of the peer protocol, and must never change.

use quorate_base::codec::codec;
use quorate_member::Serving;

/// Whether a cluster serves, and what is at risk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub(super) state: State,
    /// How many more voters can fail. It is `None` unless the cluster is known to serve.
    pub failures_tolerated: Option<u64>,
    /// The members that do not work as they should, by ID.
    pub faults: Vec<(u64, Fault)>,
    /// Whether the continuous backup works.
    pub backup: Backup,
}

impl Verdict {
    pub(super) const UNKNOWN: Self = Self {
        state: State::NoView,
        failures_tolerated: None,
        faults: Vec::new(),
        backup: Backup::Unknown,
    };

    /// Returns the verdict in one word.
    #[must_use]
    pub const fn health(&self) -> Health {
        match self.state {
            State::Healthy => Health::Healthy,
            State::Degraded | State::SourceDiverged => Health::Degraded,
            State::NoSpace(_) => Health::NoSpace,
            State::NoQuorum | State::Stalled | State::NobodyServes | State::Corrupt => {
                Health::Unavailable
            }
            State::Unreported | State::NoView => Health::Unknown,
        }
    }
}

/// A verdict in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Every member serves, and the backup is not failing.
    Healthy,
    /// The cluster serves, but a member, the backup or the source of a switch is at fault.
    Degraded,
    /// The cluster serves reads and deletes, but rejects other writes.
    NoSpace,
    /// The cluster completes no writes.
    Unavailable,
    /// The member has no current view of the cluster.
    Unknown,
}

impl Health {
    /// Every value, in the order of the documentation.
    pub const ALL: [Self; 5] = [
        Self::Healthy,
        Self::Degraded,
        Self::NoSpace,
        Self::Unavailable,
        Self::Unknown,
    ];

    /// Returns the name that the status and the metrics use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::NoSpace => "no-space",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        }
    }
}

/// A [`Health`] with its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Healthy,
    Degraded,
    NoSpace(Resource),
    NoQuorum,
    Stalled,
    NobodyServes,
    Corrupt,
    Unreported,
    NoView,
    /// The etcd of a live switch has writes that this cluster lacks.
    SourceDiverged,
}

/// The reason why writes are rejected with `NOSPACE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Quota,
    Volume,
    Memory,
    /// The `NOSPACE` alarm, which outlasts its cause.
    Alarm,
}

/// What is wrong with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It does not respond.
    Unreachable,
    /// It responds, but reaches no quorum.
    CutOff,
    /// It lags.
    Behind,
    /// Its disk completes no writes.
    DiskStalled,
    /// Its volume is nearly full.
    VolumeFull,
    /// It has not caught up since its start.
    Starting,
    /// It is stopping, or is about to be removed.
    Leaving,
    /// It does not work as a member, for example during the repair of its log.
    Out,
    /// It serves, but some of its data is damaged.
    Damaged,
    /// It serves, but lacks a link to another voter, which an election may need.
    Partitioned,
}

impl Fault {
    /// Returns the name that the status and the metrics use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::CutOff => "cut-off",
            Self::Behind => "behind",
            Self::DiskStalled => "disk-stalled",
            Self::VolumeFull => "volume-full",
            Self::Starting => "starting",
            Self::Leaving => "leaving",
            Self::Out => "out",
            Self::Damaged => "damaged",
            Self::Partitioned => "partitioned",
        }
    }

    pub(super) const fn counts_for_quorum(self) -> bool {
        matches!(self, Self::Damaged)
    }
}

/// The state of the continuous backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// No member has a backup URL.
    Off,
    /// The archive is current, and can be restored.
    Ok,
    /// A restore would fail, lack writes, or need a choice.
    Failing,
    /// It fails, because only other members than the leader have its settings.
    OffOnLeader,
    /// No leader has checked the archive yet.
    Unknown,
}

impl Backup {
    /// Returns the name that the status uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Ok => "ok",
            Self::Failing | Self::OffOnLeader => "failing",
            Self::Unknown => "unknown",
        }
    }
}

/// What a member says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberReport {
    pub serving: Serving,
    pub has_stalled_disk: bool,
    pub has_full_volume: bool,
    pub is_damaged: bool,
    /// The resource for which it rejects writes.
    pub shortage: Option<Resource>,
    pub has_backup: bool,
    /// The peers from which it has a current report.
    pub hears: Vec<u64>,
}

impl MemberReport {
    /// Returns whether the member completes the requests of its clients.
    pub const fn serves(&self) -> bool {
        matches!(self.serving, Serving::Serving | Serving::DiskStalled)
    }
}

/// What a member sends to its peers with each ping.
pub(super) struct Report {
    /// How long the report is current. That depends on the sender's election timeout.
    pub valid_ms: u64,
    pub member: MemberReport,
    /// Only the leader sends one.
    pub verdict: Option<Verdict>,
}

codec! {
    enum State {
        1 = Healthy,
        2 = Degraded,
        3 = NoSpace(resource),
        4 = NoQuorum,
        5 = Stalled,
        6 = NobodyServes,
        7 = Corrupt,
        8 = Unreported,
        9 = NoView,
        10 = SourceDiverged,
    }

    enum Resource {
        1 = Quota,
        2 = Volume,
        3 = Memory,
        4 = Alarm,
    }

    enum Fault {
        1 = Unreachable,
        2 = CutOff,
        3 = Behind,
        4 = DiskStalled,
        5 = VolumeFull,
        6 = Starting,
        7 = Leaving,
        8 = Out,
        9 = Damaged,
        10 = Partitioned,
    }

    enum Backup {
        1 = Off,
        2 = Ok,
        3 = Failing,
        4 = Unknown,
        5 = OffOnLeader,
    }

    struct Verdict { state, failures_tolerated, faults, backup }
    struct MemberReport { serving, has_stalled_disk, has_full_volume, is_damaged, shortage, has_backup, hears }
    struct Report { valid_ms, member, verdict }
}
