//! Decides which side continues when this member and a peer have different histories.
//!
//! Neither member can tell which history is right. So each ignores the other's Raft messages, and
//! serves nothing until it has a leader again. At most one of the two can then keep a quorum,
//! because a third member agrees with only one. The other member stops for good.
//!
//! If neither keeps a quorum, both wait and record nothing, so that either can start a new epoch.

use crate::core::Core;
use crate::core::serving::track_since;
use crate::peer::PeerMessage;
use quorate_raft::{Envelope, MemberId, quorum};
use std::collections::BTreeSet;

/// A peer must keep its quorum for this many election timeouts without this member's support.
const OUTVOTED_ELECTIONS: u64 = 3;

#[derive(Default)]
pub struct Dispute {
    /// The peers whose history differs.
    differing: BTreeSet<MemberId>,
    /// Whether no quorum has confirmed a read since the last of them was found.
    is_open: bool,
    outvoted_since_ms: Option<u64>,
}

impl Dispute {
    /// Records that a quorum without the differing peers has confirmed a read.
    pub const fn settle(&mut self) {
        self.is_open = false;
    }
}

impl Core {
    /// Records that a peer has another history, and stops following it.
    pub(super) fn dispute(&mut self, peer: MemberId, why: &str) {
        if !self.dispute.differing.insert(peer) {
            return;
        }

        tracing::error!(
            %peer,
            why,
            "this member and a peer have different histories. The one without a quorum stops. Keep \
             its data directory, which may have the only copy of acknowledged writes"
        );
        self.dispute.is_open = true;
        self.raft.forget_leader(peer, &mut self.out);
    }

    /// Starts a dispute if `envelope` is from a leader that lacks an entry which is committed here.
    /// Reminds any sender with another history of that, because a new connection makes it forget.
    pub(super) fn check_senders_history(&mut self, envelope: &Envelope) {
        let peer = envelope.from;
        if self.raft.contradicts_commit(envelope) {
            self.dispute(
                peer,
                "the peer leads without an entry that is committed here",
            );
        }

        if self.differs_from(peer) {
            self.send(peer, PeerMessage::Compared { is_equal: false });
        }
    }

    /// Compares again with a peer that has connected, because it may have restarted with other
    /// data.
    pub fn peer_connected(&mut self, peer: MemberId) {
        self.dispute.differing.remove(&peer);
        self.comparison.forget(peer);
    }

    pub(super) fn differs_from(&self, peer: MemberId) -> bool {
        self.dispute.differing.contains(&peer)
    }

    /// Returns whether this member must not serve, because its history may be the wrong one.
    pub(super) fn is_disputed(&self) -> bool {
        self.dispute.is_open && self.raft.leader().is_none()
    }

    pub(super) fn tick_dispute(&mut self) {
        let membership = self.raft.membership();
        let has_quorum = |id| self.serving_report_of(id).is_some_and(|it| it.has_quorum);
        let differing = self.dispute.differing.iter().copied();
        let rivals = Vec::from_iter(differing.filter(|peer| has_quorum(*peer)));

        // An image from before the cluster grew has a quorum too, but among fewer voters. So one
        // rival's quorum is enough only if this member is the one that knows fewer voters.
        let knows_fewer = rivals.iter().any(|peer| !membership.is_voter(*peer));
        let is_left_out = !self.has_quorum() && quorum::agrees(membership, has_quorum);
        let is_outvoted = !rivals.is_empty() && (knows_fewer || is_left_out);

        let now_ms = self.time.ms();
        track_since(&mut self.dispute.outvoted_since_ms, is_outvoted, now_ms);
    }

    /// Returns whether this member must stop for good, because a quorum has another history.
    pub fn is_outvoted(&self) -> bool {
        let limit_ms = OUTVOTED_ELECTIONS * self.config.election_ms;
        let since_ms = self.dispute.outvoted_since_ms;
        since_ms.is_some_and(|ms| self.time.ms() >= ms + limit_ms)
    }

    pub(super) fn describe_dispute(&self) -> Option<String> {
        self.is_disputed().then(|| {
            "this member's history differs from a peer's, so it serves nothing until a quorum \
             agrees with it. Start all members, and keep every data directory"
                .to_owned()
        })
    }
}
