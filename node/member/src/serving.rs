//! The serving state of a member, which says whether it should have clients.
//!
//! `core/serving.rs` computes it. Probes, the status and the client port only read it.

/// Whether a member can serve clients, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serving {
    /// The member serves every request. A short election does not change that.
    Serving,
    /// The member is opening its data, has not caught up since it started, or is quarantined.
    Starting,
    /// The member lags behind a quorum.
    Behind,
    /// No quorum confirms the member's reads, and the others have none either.
    NoQuorum,
    /// The cluster has a leader, but does not commit or apply writes.
    Stalled,
    /// The member still serves, but its disk is stalled and the others do not need it for a quorum.
    DiskStalled,
    /// No quorum confirms the member's reads, and the others may have one.
    CutOff,
    /// The member is stopping, or is about to be removed.
    Leaving,
    /// The node is not a working member, or its disk has been stalled for too long.
    Out,
}

/// What the clients of a member should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// They would gain nothing from a move.
    Stay,
    /// They should use another member. A new connection waits, because the state is temporary.
    Wait,
    /// They should use another member. A new connection can still get the status and local reads.
    Leave,
}

impl Serving {
    /// Every state, in the order of the documentation.
    pub const ALL: [Self; 9] = [
        Self::Serving,
        Self::Starting,
        Self::Behind,
        Self::NoQuorum,
        Self::Stalled,
        Self::DiskStalled,
        Self::CutOff,
        Self::Leaving,
        Self::Out,
    ];

    /// Returns the name that the status, the logs and the metrics use, such as `cut-off`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Starting => "starting",
            Self::Behind => "behind",
            Self::NoQuorum => "no-quorum",
            Self::Stalled => "stalled",
            Self::DiskStalled => "disk-stalled",
            Self::CutOff => "cut-off",
            Self::Leaving => "leaving",
            Self::Out => "out",
        }
    }

    /// Returns what the member's clients should do in this state.
    #[must_use]
    pub const fn clients(self) -> Clients {
        match self {
            Self::Serving | Self::NoQuorum | Self::Stalled | Self::DiskStalled => Clients::Stay,
            Self::Starting | Self::Behind | Self::Leaving => Clients::Wait,
            Self::CutOff | Self::Out => Clients::Leave,
        }
    }
}
