//! The serving state of a member, which says whether it should have clients.
//!
//! `core/serving.rs` computes it. Probes, the status and the client port only read it.

use crate::types::{MemberStatus, Phase};
use quorate_base::codec::codec;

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
    /// The node is not a working member, its volume is full, or its disk has stalled for too long.
    Out,
}

/// What the clients of a member should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// They would gain nothing from a move.
    Stay,
    /// They should prefer another member. This one still serves those that have no other.
    Move,
    /// They must use another member, as if this one were down.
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

    /// Returns whether clients would gain nothing from a move.
    #[must_use]
    pub const fn keeps_clients(self) -> bool {
        matches!(
            self,
            Self::Serving | Self::NoQuorum | Self::Stalled | Self::DiskStalled
        )
    }
}

impl MemberStatus {
    /// Returns what this member's clients should do.
    #[must_use]
    pub fn clients(&self) -> Clients {
        // A member with a full volume works for as long as it has memory for new entries.
        let works = self.phase == Phase::Joined && !self.resources.sheds_clients;
        match self.serving {
            serving if serving.keeps_clients() => Clients::Stay,
            Serving::Behind | Serving::CutOff => Clients::Move,
            Serving::Out if works => Clients::Move,
            _ => Clients::Leave,
        }
    }

    pub(crate) fn serving_and_clients(&self) -> (Serving, Clients) {
        (self.serving, self.clients())
    }
}

codec! {
    enum Serving {
        1 = Serving,
        2 = Starting,
        3 = Behind,
        4 = NoQuorum,
        5 = Stalled,
        6 = DiskStalled,
        7 = CutOff,
        8 = Leaving,
        9 = Out,
    }
}
