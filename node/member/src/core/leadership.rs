//! Transfers leadership, and decides whether a member can stop without losing quorum.

use crate::core::calls::RunningTransfer;
use crate::core::input::AdminReply;
use crate::core::{Core, PROMOTE_LAG_MAX};
use crate::types::{AdminError, CanStop, RequestError};
use quorate_raft::{MemberId, PeerStatus, TransferError, mark};

impl Core {
    /// Starts a transfer to `to`, or to the best successor. The reply waits until the transfer
    /// ends.
    pub(super) fn transfer(&mut self, to: Option<MemberId>, reply: AdminReply<MemberId>) {
        if !self.leads() {
            return reply.send(Err(AdminError::NotLeader));
        }
        if self.calls.transfer.is_some() {
            return reply.send(Err(AdminError::ChangePending));
        }
        let Some(to) = to.or_else(|| self.best_successor()) else {
            return reply.send(Err(AdminError::BadTransferee));
        };

        match self.raft.transfer_leadership(to, &mut self.out) {
            Ok(()) => {
                let since_ms = self.time.ms();
                self.calls.transfer = Some(RunningTransfer {
                    to,
                    reply,
                    since_ms,
                });
            }
            Err(TransferError::AlreadyLeader) => reply.send(Ok(to)),
            Err(TransferError::NotLeader(_)) => reply.send(Err(AdminError::NotLeader)),
            Err(TransferError::NotVoter(_)) => reply.send(Err(AdminError::BadTransferee)),
            Err(TransferError::Running(_)) => reply.send(Err(AdminError::ChangePending)),
        }
    }

    /// Returns the best voter to lead next. It prefers recent contact, then a member that is not
    /// leaving, then a healthy disk, then intact data, then the longest log.
    pub(super) fn best_successor(&self) -> Option<MemberId> {
        let voters = &self.raft.membership().voters;
        let status = self.raft.status();
        let others = status.peers.iter().filter(|peer| peer.id != status.id);
        let eligible = others.filter(|peer| {
            voters.contains(&peer.id) && !peer.repairing && self.connected.contains_key(&peer.id)
        });

        // Silence counts in steps of ten ticks, so that a small difference does not decide.
        let silence = |peer: &PeerStatus| peer.silent_ticks.map_or(u32::MAX, |ticks| ticks / 10);
        eligible
            .max_by_key(|peer| {
                (
                    std::cmp::Reverse(silence(peer)),
                    self.serving_report_of(peer.id)
                        .is_none_or(|it| !it.is_leaving),
                    self.has_fit_disk(peer.id),
                    !self.is_damaged(peer.id),
                    peer.matched,
                )
            })
            .map(|peer| peer.id)
    }

    /// Returns whether a quorum of voters is connected, counting this member if it is a voter.
    pub(super) fn reaches_quorum(&self) -> bool {
        let membership = self.raft.membership();
        let reached = |id: &&MemberId| **id == self.raft.id() || self.connected.contains_key(*id);
        [&membership.voters, &membership.outgoing]
            .into_iter()
            .filter(|voters| !voters.is_empty())
            .all(|voters| voters.iter().filter(reached).count() > voters.len() / 2)
    }

    /// Updates the pending calls after a change of leader. A requested transfer ends once a leader
    /// is known, and fails unless that leader is its target.
    pub(super) fn handle_leader_change(&mut self, leader: Option<MemberId>) {
        self.calls_after_leader_change(leader);

        let Some(leader) = leader else { return };
        if let Some(transfer) = self.calls.transfer.take() {
            let arrived = transfer.to == leader;
            transfer.reply.send(if arrived {
                Ok(leader)
            } else {
                Err(AdminError::TransferTimeout)
            });
        }
    }

    pub(super) fn transfer_aborted(&mut self) {
        if let Some(transfer) = self.calls.transfer.take() {
            transfer.reply.send(Err(AdminError::TransferTimeout));
        }
    }

    /// Decides whether the responsive, up-to-date voters still form a quorum without `id`.
    pub(super) fn can_stop(&self, id: MemberId) -> Result<CanStop, AdminError> {
        if !self.leads() {
            return Err(AdminError::NotLeader);
        }

        // A member that is not a voter counts toward no quorum.
        let status = self.raft.status();
        let voters = &self.raft.membership().voters;
        if !voters.contains(&id) {
            return Ok(CanStop {
                allowed: true,
                reason: String::new(),
            });
        }

        // A peer that has never responded to this leader does not count as healthy.
        let silent_ms_max = 2 * self.config.election_ms;
        let is_healthy_peer = |peer: &PeerStatus| {
            let silent_ms = peer
                .silent_ticks
                .map(|ticks| u64::from(ticks) * self.config.tick_ms);
            silent_ms.is_some_and(|silent_ms| silent_ms <= silent_ms_max)
                && !peer.repairing
                && peer.matched.0 + PROMOTE_LAG_MAX >= status.commit.0
        };
        let is_healthy_voter = |voter: &&MemberId| {
            let mut peers = status.peers.iter();
            // A voter with a stalled disk does not count, because it makes no write durable.
            (**voter == id || !self.has_stalled_disk(**voter))
                && (**voter == status.id
                    || peers.any(|peer| peer.id == **voter && is_healthy_peer(peer)))
        };

        let healthy: Vec<MemberId> = voters.iter().filter(is_healthy_voter).copied().collect();
        let left = healthy.iter().filter(|voter| **voter != id).count();
        let needed = voters.len() / 2 + 1;
        // With one or two voters, no member can ever be spared. A stop is then allowed if all
        // voters are healthy, so that the quorum returns when the member does.
        let is_small_and_healthy = voters.len() <= 2 && healthy.len() == voters.len();
        if left >= needed || is_small_and_healthy {
            return Ok(CanStop {
                allowed: true,
                reason: String::new(),
            });
        }

        mark!("stop: would cost the quorum");
        let reason = format!(
            "without member {id}, {left} of {} voters would be healthy and {needed} are needed",
            voters.len()
        );
        Ok(CanStop {
            allowed: false,
            reason,
        })
    }

    /// Starts a leadership transfer to the best connected voter. Returns whether one has started.
    pub fn hand_over(&mut self) -> bool {
        let Some(to) = self.best_successor() else {
            return false;
        };

        match self.raft.transfer_leadership(to, &mut self.out) {
            Ok(()) => {
                tracing::info!(%to, "transferring leadership");
                true
            }
            Err(error) => {
                tracing::warn!(%error, "cannot transfer leadership");
                false
            }
        }
    }

    /// Returns whether this stopping member is no longer the leader, or has no possible successor.
    ///
    /// The successor may be stopping too. If it disconnects, the next one is tried. When none is
    /// left, waiting is pointless, because nothing can be committed without a quorum.
    fn has_handed_over(&mut self) -> bool {
        if !self.leads() {
            return true;
        }

        match self.raft.status().transferring_to {
            Some(to) if self.connected.contains_key(&to) => return false,
            Some(to) => {
                tracing::info!(%to, "the target of the leadership transfer disconnected");
                self.raft.abandon_transfer(&mut self.out);
            }
            None => {}
        }

        !self.hand_over()
    }

    /// Begins a planned stop. The member transfers leadership, and serves while its clients leave.
    pub(super) fn leave(&mut self) {
        if !std::mem::replace(&mut self.leaving, true) && self.leads() {
            self.hand_over();
        }
    }

    pub fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// Fails the requests of a leaving member that has no quorum, so that they do not delay its
    /// stop.
    pub(super) fn end_futile_drain(&mut self) {
        if self.leaving && !self.reaches_quorum() {
            self.stopping = true;
            self.fail_all(&RequestError::Stopped);
        }
    }

    /// Stops accepting requests, and transfers leadership.
    pub fn begin_stop(&mut self) {
        self.leave();
        self.stopping = true;
    }

    /// Returns whether a stopping member may exit. It must have given up leadership, and its
    /// pending requests must have completed or be unable to. Any that remain then fail with an
    /// error that leaves their outcome unknown.
    pub fn may_end(&mut self) -> bool {
        let is_drained = self.proposals.len() == 0 && self.reads.len() == 0;
        self.has_handed_over() && (is_drained || !self.reaches_quorum())
    }
}
