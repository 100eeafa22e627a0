//! Passes each peer message to the component that handles it, and tracks the connected peers.

use crate::core::Core;
use crate::peer::{PeerMessage, Protocol};
use quorate_raft::{Envelope, MemberId, Message};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The connection on which a peer receives this member's messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connection {
    /// The time at which the transport opened the connection. Unlike `since_ms`, it is constant.
    pub id: u64,
    pub since_ms: u64,
}

impl Core {
    pub(super) fn peer_message(&mut self, from: MemberId, message: PeerMessage) {
        match message {
            PeerMessage::Raft(envelope) => self.raft_message(envelope),
            PeerMessage::Forward { term, commands } => self.receive_forward(from, term, commands),
            PeerMessage::ForwardRefused { term, why, tickets } => {
                self.forward_refused(from, term, why, tickets)
            }
            PeerMessage::CheckForwards { term, first, last } => {
                self.reject_lost(from, term, first, last);
            }
            PeerMessage::Call { call, request } => self.remote_call(from, call, request),
            PeerMessage::CallReply { call, outcome } => self.call_reply(from, call, outcome),
            PeerMessage::Ping { sent_ns } => {
                self.send(from, PeerMessage::Pong { sent_ns });
                let unix_ms = self.time.own_ms();
                self.send(from, PeerMessage::Time { sent_ns, unix_ms });
            }
            // The driver handles these messages before they reach the core.
            PeerMessage::Pong { .. }
            | PeerMessage::Time { .. }
            | PeerMessage::Health { .. }
            | PeerMessage::BackupReport { .. }
            | PeerMessage::BackupSettings { .. }
            | PeerMessage::BackupCheck => {}
            PeerMessage::Resources { report } => self.record_resource_report(from, report),
            PeerMessage::Serving { report } => self.record_serving_report(from, report),
            PeerMessage::RaiseFeatureLevel => self.levels.request(),
            PeerMessage::Watched => {
                self.announce_commits_eagerly(from, 2 * self.config.election_ms)
            }
            PeerMessage::Leases {
                term,
                call,
                questions,
            } => self.receive_inquiry(from, term, call, questions),
            PeerMessage::LeasesReply { call, answers } => self.leases.answered(call, answers),
            PeerMessage::Compare { index, digest } => self.comparison.ask(from, index, digest),
            PeerMessage::Compared { is_equal } => self.compared(from, is_equal),
            // Values from a peer with another history must not be used for a repair.
            PeerMessage::Values { .. } if self.has_diverged(from) => {}
            PeerMessage::FetchValues { .. } | PeerMessage::Values { .. } => {
                self.effects.values.push((from, message))
            }
            PeerMessage::HistoryWanted { at_least } => self.history_wanted(from, at_least),
        }
    }

    /// Passes a message to Raft, unless this member must drop it. Raft tolerates lost messages.
    fn raft_message(&mut self, envelope: Envelope) {
        let is_valid = self.filter.accepts(&self.raft, &envelope);
        if is_valid {
            self.check_senders_history(&envelope);
        }

        // The message may prove that this member has lost entries which it acknowledged. Raft then
        // gets no message until the driver has recorded that loss.
        let is_trusted = is_valid && !self.differs_from(envelope.from);
        self.has_proof_of_loss |= is_trusted && self.raft.proves_loss(&envelope);

        // While the state is being replaced, only the current leader's messages get through.
        let is_listening = !self.exchanging || self.is_from_current_leader(&envelope);
        let has_room = self.has_room_for(&envelope.message);
        if is_trusted && is_listening && has_room && !self.has_proof_of_loss {
            self.observe_rival(&envelope);
            self.raft.step(envelope, &mut self.out);
        } else {
            self.counts.dropped += 1;
        }
    }

    /// Returns false for new entries while the apply backlog is full. Raft resends them, and
    /// heartbeats continue.
    fn has_room_for(&self, message: &Message) -> bool {
        let appends = matches!(message, Message::Append { entries, .. } if !entries.is_empty());
        !(appends && self.to_apply.is_full())
    }

    /// Sends a message, unless the peer may not know it and would close the connection. Every
    /// message of the core passes through here.
    pub(super) fn send(&mut self, to: MemberId, message: PeerMessage) {
        let needed = message.protocol();
        let is_supported = needed == Protocol::BASE
            || match self.protocol_of(to) {
                Some(theirs) => theirs >= needed,
                // The core learns of a new connection only at the next tick. Until then, it sends
                // the messages that the peer has already shown it supports.
                None => message.presumes_support(),
            };

        if is_supported {
            self.effects.send.push((to, message));
        }
    }

    /// Sends a message to every connected peer that supports it.
    pub(super) fn broadcast(&mut self, message: &PeerMessage) {
        for peer in Vec::from_iter(self.connected.keys().copied()) {
            self.send(peer, message.clone());
        }
    }

    /// Pings every connected peer, so that both ends detect a broken connection. Also sends this
    /// member's reports, and tells the leader whether it has watchers.
    pub fn ping(&mut self, sent_ns: u64, is_watched: bool) {
        self.broadcast(&PeerMessage::Ping { sent_ns });

        self.raft.announce_counts(&mut self.out);
        self.share_resources();
        self.share_serving();
        self.probe();

        // The leader does not delay commit notifications to a follower that has watchers.
        if let Some(leader) = self.raft.leader().filter(|_| is_watched && !self.leads()) {
            self.send(leader, PeerMessage::Watched);
        }
    }

    /// Sends this member's health report to every connected peer that supports it.
    pub fn share_health_report(&mut self, report: &Arc<[u8]>) {
        let report = Arc::clone(report);
        self.broadcast(&PeerMessage::Health { report });
    }

    /// Sends the leader's report on the backup to every peer.
    pub fn share_backup_report(&mut self, report: &Arc<[u8]>) {
        let report = Arc::clone(report);
        self.broadcast(&PeerMessage::BackupReport { report });
    }

    /// Sends this follower's backup settings to the leader.
    pub fn share_backup_settings(&mut self, settings: Arc<[u8]>) {
        if let Some(leader) = self.raft.leader() {
            self.send(leader, PeerMessage::BackupSettings { settings });
        }
    }

    /// Asks the leader to check the backup archive.
    pub fn ask_for_backup_check(&mut self) {
        if let Some(leader) = self.raft.leader() {
            self.send(leader, PeerMessage::BackupCheck);
        }
    }

    /// Handles a message that the transport has certainly not sent, for lack of a connection.
    pub fn not_sent(&mut self, to: MemberId, message: PeerMessage) {
        self.connected.remove(&to);
        self.requeue_proposals_of(message);
    }

    /// Queues the proposals in a `Forward` message again. The message must never have been sent.
    pub(super) fn requeue_proposals_of(&mut self, message: PeerMessage) {
        if let PeerMessage::Forward { term, commands } = message {
            let tickets = commands.into_iter().map(|(ticket, _)| ticket);
            let counters = self.tickets.redeem(tickets);
            self.proposals.mark_unsent(counters, term);
        }
    }

    /// Sets the peers that receive our messages. If that leaves a leaving member without a quorum,
    /// its pending requests fail.
    pub fn set_connected(&mut self, connected: BTreeMap<MemberId, Connection>) {
        for member in self.members.iter() {
            let id = MemberId(member.id);
            if !connected.contains_key(&id) {
                self.raft.connection_lost(id);
            }
        }
        self.raft.set_connected(connected.keys().copied());

        // A peer that returns may complete a quorum, which must not wait for an election timeout.
        // While the state is being replaced, this member would drop the response.
        for (peer, connection) in &connected {
            let is_new = (self.connected.get(peer)).is_none_or(|known| known.id != connection.id);
            if is_new && !self.exchanging {
                self.raft.repeat_pre_vote(*peer, &mut self.out);
            }
        }

        self.connected = connected;
        self.end_futile_drain();
    }
}
