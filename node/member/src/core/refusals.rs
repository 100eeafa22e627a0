//! Handles peers' rejections of this member, which then continues, pauses, or stops permanently.
//!
//! Peers can lie. Without TLS, any process at an address in the membership can pose as a peer. So a
//! report from a minority has no durable effect and cannot shut the member down. Two kinds of
//! evidence need no majority: a seal proves that a later start of this data directory was seen
//! ([`OwnIncarnation`]), and the log tells a member of its own removal.
//!
//! A data directory that some peers do not recognize may be a new one under an existing ID, which
//! has lost that member's votes and acknowledgments (N9). Until a majority of the other voters
//! accepts it, the member neither sends messages to its peers nor processes theirs. To them it
//! looks partitioned, which Raft tolerates.
//!
//! [`OwnIncarnation`]: quorate_base::incarnation::OwnIncarnation

use crate::core::Core;
use crate::core::verdict::{PeerResponse, Verdict, judge};
use crate::peer::HelloRefusal;
use quorate_raft::{MemberId, mark};
use std::collections::BTreeMap;

pub struct Refusals {
    /// The reason with which each peer last rejected this member.
    by_peer: BTreeMap<MemberId, PeerResponse>,
    verdict: Verdict,
}

impl Refusals {
    pub const fn new() -> Self {
        Self {
            by_peer: BTreeMap::new(),
            verdict: Verdict::TakePart,
        }
    }

    fn peers(&self) -> String {
        let ids = self.by_peer.keys().map(MemberId::to_string);
        Vec::from_iter(ids).join(",")
    }

    pub const fn verdict(&self) -> Verdict {
        self.verdict
    }
}

impl Core {
    /// Handles a rejection by a peer that this member dialed, or a proof from an incoming peer that
    /// this member is stale.
    pub(super) fn refused(&mut self, by: MemberId, why: HelloRefusal) {
        let response = match why {
            HelloRefusal::Removed => PeerResponse::Removed,
            HelloRefusal::OtherDirectory => PeerResponse::OtherDirectory,
            HelloRefusal::Stale(seen) if self.config.life.is_outlived_by(by.0, &seen) => {
                PeerResponse::LaterStart
            }
            // These rejections are temporary, or say nothing about this member's data directory.
            HelloRefusal::Stale(_)
            | HelloRefusal::OtherCluster
            | HelloRefusal::OtherMember
            | HelloRefusal::OtherEpoch
            | HelloRefusal::NotReady
            | HelloRefusal::Unconfirmed
            | HelloRefusal::Version
            | HelloRefusal::FeatureLevel(_)
            | HelloRefusal::Busy => return,
        };

        // `weigh_refusals` forgets the rejections of peers that count as connected.
        self.connected.remove(&by);
        if self.refusals.by_peer.insert(by, response) != Some(response) {
            tracing::warn!(%by, reason = %why, "a peer rejected this member");
        }
        self.weigh_refusals();
    }

    /// Decides whether the rejections by unconnected peers make this member pause or stop.
    pub(super) fn weigh_refusals(&mut self) {
        let connected = &self.connected;
        self.refusals
            .by_peer
            .retain(|by, _| !connected.contains_key(by));
        if self.refusals.by_peer.is_empty() && self.refusals.verdict == Verdict::TakePart {
            return;
        }

        let voters = self.raft.membership().all_voters();
        let others = voters.filter(|id| *id != self.raft.id()).map(|id| {
            let accepted = connected
                .contains_key(&id)
                .then_some(PeerResponse::Accepted);
            let refused = self.refusals.by_peer.get(&id).copied();
            refused.or(accepted).unwrap_or(PeerResponse::Nothing)
        });
        // Even an unknown peer can prove that this data directory is an outdated copy.
        let proofs = self
            .refusals
            .by_peer
            .values()
            .copied()
            .filter(|response| *response == PeerResponse::LaterStart);
        let others: Vec<PeerResponse> = others.chain(proofs).collect();

        let verdict = judge(&others);
        if verdict == self.refusals.verdict {
            return;
        }

        self.refusals.verdict = verdict;
        mark!("life: doubted by a peer", verdict == Verdict::StayOut);
        match verdict {
            Verdict::TakePart => {
                tracing::info!("this member is participating in the cluster again")
            }
            Verdict::StayOut => tracing::error!(
                refused_by = %self.refusals.peers(),
                "another voter knows this member ID with a different data directory. This member \
                 is unavailable until a majority of the other voters accepts or rejects its \
                 directory. Start any stopped members. If its disk was wiped, remove this member \
                 and add a new one"
            ),
            Verdict::Removed => {
                tracing::warn!(
                    "a majority of the other voters reports that this member was removed"
                );
                mark!("life: peers tell of its removal");
                self.removed = true;
            }
            Verdict::Stale => tracing::error!(
                refused_by = %self.refusals.peers(),
                "this member is stale: the other voters have seen a later start of it, or a \
                 different data directory under its ID"
            ),
        }
    }

    pub(super) fn is_reported_removed(&self) -> bool {
        self.refusals
            .by_peer
            .values()
            .any(|response| *response == PeerResponse::Removed)
    }

    /// Returns whether this member must neither send nor process peer messages.
    pub(super) fn is_cut_off(&self) -> bool {
        matches!(self.refusals.verdict, Verdict::StayOut | Verdict::Stale)
    }
}
