//! Passes each peer message to the component that handles it, and tracks the connected peers.

use crate::core::Core;
use crate::peer::PeerMessage;
use quorate_raft::{Envelope, MemberId, Message};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Core {
    pub(super) fn peer_message(&mut self, from: u64, message: PeerMessage) {
        match message {
            PeerMessage::Raft(envelope) => self.raft_message(envelope),
            PeerMessage::Forward { term, commands } => self.take_forward(from, term, commands),
            PeerMessage::ForwardRefused {
                term,
                why,
                counters,
            } => self.forward_refused(from, term, why, counters),
            PeerMessage::CheckForwards { term, first, last } => {
                self.reject_lost(from, term, first, last);
            }
            PeerMessage::Call { call, request } => self.remote_call(from, call, request),
            PeerMessage::CallReply { call, outcome } => self.call_reply(from, call, outcome),
            PeerMessage::Ping { sent_ns } => {
                self.send(from, PeerMessage::Pong { sent_ns });
                let unix_ms = self.time.own_ms();
                self.send_if_understood(from, PeerMessage::Time { sent_ns, unix_ms });
            }
            // The driver handles these messages before they reach the core.
            PeerMessage::Pong { .. }
            | PeerMessage::Time { .. }
            | PeerMessage::Health { .. }
            | PeerMessage::BackupReport { .. }
            | PeerMessage::BackupSettings { .. }
            | PeerMessage::BackupCheck => {}
            PeerMessage::Resources { report } => self.hear_resources(from, report),
            PeerMessage::Serving { report } => self.hear_serving(from, report),
            PeerMessage::RaiseFeatureLevel => self.levels.request(),
            PeerMessage::Watched => self.tell_commits_at_once(from, 2 * self.config.election_ms),
            PeerMessage::Leases {
                term,
                call,
                questions,
            } => self.take_inquiry(from, term, call, questions),
            PeerMessage::LeasesReply { call, answers } => self.leases.answered(call, answers),
            PeerMessage::Compare { index, digest } => self.comparison.ask(from, index, digest),
            PeerMessage::Compared { is_equal } => self.compared(from, is_equal),
            PeerMessage::Values { .. } if self.has_diverged(from) => {}
            PeerMessage::FetchValues { .. } | PeerMessage::Values { .. } => {
                self.effects.values.push((from, message))
            }
            PeerMessage::HistoryWanted { at_least } => self.history_wanted(from, at_least),
        }
    }

    fn raft_message(&mut self, envelope: Envelope) {
        let is_valid = self.filter.accepts(&self.raft, &envelope);
        if is_valid {
            self.check_senders_history(&envelope);
        }

        let is_trusted = is_valid && !self.differs_from(envelope.from.0);
        self.has_proof_of_loss |= is_trusted && self.raft.proves_loss(&envelope);

        let is_heard = !self.exchanging || self.is_of_leader(&envelope);
        let has_room = self.has_room_for(&envelope.message);
        if is_trusted && is_heard && has_room && !self.has_proof_of_loss {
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

    pub(super) fn send(&mut self, to: u64, message: PeerMessage) {
        self.effects.send.push((to, message));
    }

    /// Pings every connected peer, so that both ends detect a broken connection. Also sends this
    /// member's reports, and tells the leader whether it has watchers.
    pub fn ping(&mut self, sent_ns: u64, is_watched: bool) {
        let pings = self.connected.keys();
        let pings = pings.map(|peer| (*peer, PeerMessage::Ping { sent_ns }));
        self.effects.send.extend(pings);
        self.raft.announce_counts(&mut self.out);
        self.share_resources();
        self.share_serving();
        self.probe();
        if let Some(leader) = self.raft.leader().filter(|_| is_watched && !self.leads()) {
            self.send(leader.0, PeerMessage::Watched);
        }
    }

    /// Sends this member's health report to every peer that understands it.
    pub fn share_health_report(&mut self, report: &Arc<[u8]>) {
        for peer in Vec::from_iter(self.connected.keys().copied()) {
            if self.speaks(peer, 8) {
                let report = Arc::clone(report);
                self.send(peer, PeerMessage::Health { report });
            }
        }
    }

    /// Sends the leader's report on the backup to every peer.
    pub fn share_backup_report(&mut self, report: &Arc<[u8]>) {
        for peer in Vec::from_iter(self.connected.keys().copied()) {
            let report = Arc::clone(report);
            self.send_if_understood(peer, PeerMessage::BackupReport { report });
        }
    }

    /// Sends this follower's backup settings to the leader.
    pub fn share_backup_settings(&mut self, settings: Arc<[u8]>) {
        if let Some(leader) = self.raft.leader().filter(|it| self.speaks(it.0, 7)) {
            self.send(leader.0, PeerMessage::BackupSettings { settings });
        }
    }

    /// Asks the leader to check the backup archive.
    pub fn ask_for_backup_check(&mut self) {
        if let Some(leader) = self.raft.leader() {
            self.send_if_understood(leader.0, PeerMessage::BackupCheck);
        }
    }

    pub fn not_sent(&mut self, to: u64, message: PeerMessage) {
        self.connected.remove(&to);
        self.take_back(message);
    }

    pub(super) fn take_back(&mut self, message: PeerMessage) {
        if let PeerMessage::Forward { term, commands } = message {
            let tickets = commands.into_iter().map(|(ticket, _)| ticket);
            let counters = self.tickets.redeem(tickets);
            self.proposals.mark_unsent(counters, term);
        }
    }

    pub fn set_connected(&mut self, connected: BTreeMap<u64, u64>) {
        for member in self.members.iter() {
            if !connected.contains_key(&member.id) {
                self.raft.connection_lost(MemberId(member.id));
            }
        }
        self.raft
            .set_connected(connected.keys().copied().map(MemberId));
        self.connected = connected;
        self.end_futile_drain();
    }
}
