//! What each version of the peer protocol has added.
//!
//! A peer closes the connection on a message that it does not know. So each message names the
//! version that added it, and the core checks that before it sends the message.

use super::{Capabilities, ForwardRefusal, PROTOCOL_MIN, PeerMessage};
use quorate_raft::{Envelope, Message};

/// A version of the peer protocol. It has one name for each feature that it has added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Protocol(pub u32);

impl Protocol {
    /// The messages that every peer knows.
    pub const BASE: Self = Self(PROTOCOL_MIN);

    /// The handshake carries capabilities, and the feature level can rise.
    pub const FEATURE_LEVELS: Self = Self(5);

    /// Members compare their wall clocks.
    pub const CLOCK_REPORTS: Self = Self(6);
    /// The leader reports on the backup, and checks the archive on request.
    pub const BACKUP_REPORTS: Self = Self(6);
    /// Members report their disk health and memory limits. The leader schedules segment rewrites.
    pub const RESOURCE_REPORTS: Self = Self(6);
    /// A follower with a slow disk receives entries and reads without waiting for its syncs.
    pub const RECEIPTS: Self = Self(6);

    /// Log entries use a second connection.
    pub const ENTRIES_CONNECTION: Self = Self(7);
    /// A follower can ask the leader which forwarded proposals were lost.
    pub const FORWARD_CHECKS: Self = Self(7);
    /// Members report their serving states. A voter sends its clients away before its removal.
    pub const SERVING_REPORTS: Self = Self(7);
    /// Followers report their backup settings.
    pub const BACKUP_SETTINGS: Self = Self(7);
    /// A member fetches damaged entries and values from any peer, without a leader.
    pub const PEER_REPAIR: Self = Self(7);

    /// The receiver of a connection confirms the data that arrives.
    pub const CONFIRMATIONS: Self = Self(8);
    /// Members report their health, and the leader its verdict.
    pub const HEALTH_REPORTS: Self = Self(8);
    /// The leader names the last entry that it counts on a follower, which can then detect a loss.
    pub const LOSS_DETECTION: Self = Self(8);
    /// The leader applies its committed entries before it responds to a lease request.
    pub const CURRENT_LEASE_REPLIES: Self = Self(8);
}

impl Capabilities {
    /// Returns whether these capabilities include `protocol`.
    pub(crate) const fn supports(&self, protocol: Protocol) -> bool {
        self.protocol >= protocol.0
    }
}

impl PeerMessage {
    /// Returns the lowest protocol in which a peer can decode this message.
    pub const fn protocol(&self) -> Protocol {
        match self {
            Self::Raft(envelope) => raft_protocol(&envelope.message),
            Self::ForwardRefused { why, .. } => match why {
                ForwardRefusal::NotLeader
                | ForwardRefusal::Busy
                | ForwardRefusal::Inadmissible
                | ForwardRefusal::NoSpace => Protocol::BASE,
                ForwardRefusal::Lost => Protocol::FORWARD_CHECKS,
            },
            Self::Forward { .. }
            | Self::Call { .. }
            | Self::CallReply { .. }
            | Self::Ping { .. }
            | Self::Pong { .. }
            | Self::HistoryWanted { .. }
            | Self::Leases { .. }
            | Self::LeasesReply { .. }
            | Self::Compare { .. }
            | Self::Compared { .. }
            | Self::Watched => Protocol::BASE,
            Self::RaiseFeatureLevel => Protocol::FEATURE_LEVELS,
            Self::Time { .. } => Protocol::CLOCK_REPORTS,
            Self::BackupReport { .. } | Self::BackupCheck => Protocol::BACKUP_REPORTS,
            Self::Resources { .. } => Protocol::RESOURCE_REPORTS,
            Self::CheckForwards { .. } => Protocol::FORWARD_CHECKS,
            Self::Serving { .. } => Protocol::SERVING_REPORTS,
            Self::BackupSettings { .. } => Protocol::BACKUP_SETTINGS,
            Self::FetchValues { .. } | Self::Values { .. } => Protocol::PEER_REPAIR,
            Self::Health { .. } => Protocol::HEALTH_REPORTS,
        }
    }

    /// Returns whether this message is sent even while the recipient's protocol is unknown. Such a
    /// message is created only after the recipient has shown that it supports the message.
    pub const fn presumes_support(&self) -> bool {
        matches!(
            self,
            // This responds to a request of the same protocol.
            Self::ForwardRefused { why: ForwardRefusal::Lost, .. }
            // Every member has reported that it supports a higher feature level.
            | Self::RaiseFeatureLevel
            // Receipts are turned on only for a leader that supports them.
            | Self::Raft(Envelope {
                message: Message::Received { .. } | Message::UnsyncedReadIndex { .. },
                ..
            })
        )
    }
}

const fn raft_protocol(message: &Message) -> Protocol {
    match message {
        Message::PreVote { .. }
        | Message::PreVoteResponse { .. }
        | Message::Vote { .. }
        | Message::VoteResponse { .. }
        | Message::Append { .. }
        | Message::AppendResponse { .. }
        | Message::Committed { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexResponse { .. }
        | Message::TimeoutNow => Protocol::BASE,
        Message::Received { .. } | Message::UnsyncedReadIndex { .. } => Protocol::RECEIPTS,
        Message::Fetch { .. } | Message::Fetched { .. } | Message::Offer { .. } => {
            Protocol::PEER_REPAIR
        }
        Message::Counted { .. } => Protocol::LOSS_DETECTION,
    }
}
