//! The leader role: handles each message, tick and completed write.
//!
//! The leader's own disk counts as one voter among the others. It sends appends while it is still
//! writing them, but its own log counts toward a quorum only as far as it is durable
//! (thesis §10.2.1).
//!
//! See also `replicate.rs` for replication, `change.rs` for membership changes, `read.rs` for
//! reads, and `transfer.rs` for leadership transfer.

use crate::common::{Common, Need};
use crate::error::ProposeError;
use crate::message::{Entry, Envelope, Message, Payload};
use crate::node::Turn;
use crate::output::{Output, PeerStatus, RoleChange};
use crate::progress::{Contact, Flow, Progress};
use crate::quorum;
use crate::read::Reads;
use crate::transfer::Transfer;
use crate::types::{EntryId, LogIndex, MemberId};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The state that only a leader has.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    /// The replication progress of every other member.
    pub peers: BTreeMap<MemberId, Progress>,
    /// The index of our term's first entry. Once it is committed, so are all earlier entries, and
    /// our commit index is up to date.
    pub term_start: LogIndex,
    pub round: u64,
    /// The last heartbeat round that was sent to all peers.
    pub round_for_all: u64,
    pub reads: Reads,
    pub transfer: Option<Transfer>,
    ticks_since_heartbeat: u32,
    /// The last index that is both committed and locally durable. `tail_bytes` counts from here.
    tail_start: LogIndex,
    tail_bytes: usize,
}

impl Leader {
    /// Becomes the leader and appends an empty entry. Commits and reads wait for that entry,
    /// because until it is committed we do not know which inherited entries are (thesis §3.6.2,
    /// §6.4).
    pub fn begin(common: &mut Common, out: &mut Output) -> (Self, Turn) {
        assert!(
            common.hard_state_is_durable(),
            "won term {} before the vote for ourselves was on disk: {:?}",
            common.term(),
            common.hard_state,
        );

        let last = common.log.last().index;
        let tail_start = common.commit().min(common.log.durable());
        let mut leader = Self {
            peers: BTreeMap::new(),
            term_start: last.next(),
            round: 0,
            round_for_all: 0,
            reads: Reads::default(),
            transfer: None,
            ticks_since_heartbeat: 0,
            tail_start,
            tail_bytes: common.log.bytes_between(tail_start, last),
        };

        common.set_leader(Some(common.id()), out);
        leader.track_members(common);
        let turn = leader.append(common, [Payload::Empty], out);
        (leader, turn)
    }

    /// Handles a message as the leader.
    pub fn step(&mut self, common: &mut Common, envelope: Envelope, out: &mut Output) -> Turn {
        let Envelope {
            from,
            to: _,
            term,
            message,
        } = envelope;

        match message {
            Message::PreVote { last } => common.answer_pre_vote(from, term, last, out),
            Message::Vote { last, transfer: _ } => common.answer_vote(from, last, out),
            // Ignore late responses to the election that we have already won (A10).
            Message::PreVoteResponse { granted: _ } | Message::VoteResponse { granted: _ } => {}
            // No other leader exists in our term, which `follow_leader` has already asserted.
            Message::Append { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. } => {}
            Message::AppendResponse { outcome } => {
                return self.append_response(common, from, outcome, out);
            }
            Message::Received { outcome } => self.receipt(common, from, outcome, out),
            Message::UnsyncedReadIndex { read } => self.queue_remote_read(common, from, read, out),
            Message::HeartbeatResponse { round } => {
                self.heartbeat_response(common, from, round, out);
            }
            Message::ReadIndex { read } => self.remote_read(common, from, read, out),
            // Ignore the response to a read that we forwarded before we became the leader.
            Message::ReadIndexResponse { read: _, floor: _ } => {}
            Message::TimeoutNow => common.ignore(from, "timeout-now: leading already", out),
            // `Node::step` handles these in every role.
            Message::Fetch { .. } | Message::Fetched { .. } | Message::Offer { .. } => {}
        }

        Turn::Stay
    }

    /// Steps down if no quorum is in contact. Otherwise advances the timers and sends heartbeats.
    pub fn tick(&mut self, common: &mut Common, out: &mut Output) -> Turn {
        for peer in self.peers.values_mut() {
            peer.tick(self.round);
        }
        if !self.has_quorum_contact(common) {
            return Turn::Follow(RoleChange::QuorumLost);
        }

        self.tick_transfer(common, out);

        // If a read round that went to only some peers is still unconfirmed, one of them may be
        // down. All peers are then asked before the next regular heartbeat is due.
        self.ticks_since_heartbeat += 1;
        if self.ticks_since_heartbeat >= common.config.heartbeat_ticks || self.awaits_prompt_round()
        {
            self.begin_round(common, out);
        }

        // A leader that a joint change removes may have found no successor yet, or its transfer may
        // have timed out.
        self.leave_joint(common, out)
    }

    /// Appends all of `commands` or none, and returns the ID of the first entry.
    pub fn propose(
        &mut self,
        common: &mut Common,
        commands: &mut Vec<Arc<[u8]>>,
        out: &mut Output,
    ) -> Result<(EntryId, Turn), ProposeError> {
        if let Some(transfer) = &self.transfer {
            mark!("proposal: refused during a transfer");
            return Err(ProposeError::Transferring(transfer.to));
        }
        // The entry that took our vote must stay the last one, so that we can name a successor.
        if !common.log.membership().is_voter(common.id()) {
            mark!("proposal: refused by a removed leader");
            return Err(ProposeError::SteppingDown);
        }

        let bytes: usize = commands.iter().map(|command| command.len()).sum();
        let tail = self.tail_bytes.saturating_add(bytes);
        // Accept a proposal larger than `uncommitted_bytes_max` if nothing else is pending.
        if self.tail_bytes > 0 && tail > common.config.uncommitted_bytes_max {
            mark!("proposal: too much is uncommitted");
            return Err(ProposeError::TooMuchUncommitted);
        }

        let first = EntryId {
            term: common.term(),
            index: common.log.last().index.next(),
        };
        let turn = self.append(common, commands.drain(..).map(Payload::Command), out);
        Ok((first, turn))
    }

    /// Appends entries in our term and replicates them. A membership takes effect immediately.
    pub fn append(
        &mut self,
        common: &mut Common,
        payloads: impl IntoIterator<Item = Payload>,
        out: &mut Output,
    ) -> Turn {
        assert!(
            common.leader() == Some(common.id()),
            "a follower of {:?} appends",
            common.leader()
        );

        for payload in payloads {
            let id = EntryId {
                term: common.term(),
                index: common.log.last().index.next(),
            };
            let entry = Entry { id, payload };
            self.tail_bytes = self.tail_bytes.saturating_add(entry.payload_bytes());
            common.log.push(entry);
        }

        self.replicate_to_all(common, out);
        // Our own copy does not count until it is durable, but a new membership may have changed
        // the quorum.
        self.advance(common, out)
    }

    /// Commits the entries that a quorum has, then resumes the work that was waiting for a commit.
    /// That can append the entry that leaves a joint membership, or make us step down.
    pub fn advance(&mut self, common: &mut Common, out: &mut Output) -> Turn {
        let raised = self.raise_commit(common);
        // A completed local write can shrink the tail even if it commits nothing.
        self.shrink_tail(common);
        if !raised {
            return Turn::Stay;
        }

        self.replicate_to_all(common, out);
        self.begin_waiting_reads(common, out);
        self.membership_committed(common, out)
    }

    /// Commits up to the last entry that is durable on a quorum, if that entry is of our term.
    /// Returns whether the commit index rose.
    fn raise_commit(&self, common: &mut Common) -> bool {
        let held = |id| self.held_by(common, id).0;
        let index = LogIndex(quorum::reached(common.log.membership(), held));

        // Commit only entries of our own term (Raft §5.4.2). A later leader can overwrite an entry
        // of an older term even if a majority has it (figure 8, B1).
        if index <= common.commit() || index < self.term_start {
            mark!(
                "commit: an older term is not counted",
                index > common.commit()
            );
            return false;
        }

        assert!(
            common.log.term_at(index) == Some(common.term()),
            "committed {index} by counting, but it is of term {:?}",
            common.log.term_at(index),
        );
        mark!(
            "commit: without the leader's disk",
            index > common.log.durable()
        );
        common.commit_to(index);
        true
    }

    /// Returns the last index of our log that is known to be durable on member `id`.
    pub fn held_by(&self, common: &Common, id: MemberId) -> LogIndex {
        if id == common.id() {
            // The leader's own entries count toward a quorum only once they are durable (B11).
            common.log.durable()
        } else {
            self.peers.get(&id).map_or(LogIndex(0), |peer| peer.matched)
        }
    }

    /// Returns whether an entry of our term is committed, so that our commit index is up to date.
    pub fn knows_commit(&self, common: &Common) -> bool {
        common.commit() >= self.term_start
    }

    pub fn contact(&self, common: &Common, id: MemberId) -> Contact {
        if id == common.id() {
            return Contact::Answers;
        }
        self.peers
            .get(&id)
            .map_or(Contact::Silent, |peer| peer.contact(&common.config))
    }

    /// Returns whether a quorum is in contact. A peer that has had no time to respond counts too.
    fn has_quorum_contact(&self, common: &Common) -> bool {
        quorum::agrees(common.log.membership(), |id| {
            let supports = self.peers.get(&id).is_some_and(|it| it.support_ticks > 0);
            supports || self.contact(common, id) != Contact::Silent
        })
    }

    /// Handles a heartbeat response, which shows that the peer accepts us as its leader.
    fn heartbeat_response(
        &mut self,
        common: &mut Common,
        from: MemberId,
        round: u64,
        out: &mut Output,
    ) {
        let latest_round = self.round;
        // The first voters to respond to a full round become the recipients of read rounds.
        let is_prompt = round == self.round_for_all
            && common.log.membership().is_voter(from)
            && !self.prompt_peers_form_quorum(common);

        let Some(peer) = self.peers.get_mut(&from) else {
            mark!("change: a removed member answers");
            common.ignore(from, "heartbeat answer: not a member", out);
            return;
        };
        if round > latest_round {
            common.ignore(from, "heartbeat answer: of no round of ours", out);
            return;
        }

        peer.answers();
        peer.round = peer.round.max(round);
        peer.is_prompt |= is_prompt;
        // A member under repair that can still vote sends round 0, to keep us from stepping down.
        if round == 0 {
            peer.support_ticks = common.config.election_ticks;
        }

        if peer.has_lost_append(round) {
            self.replicate_or_ask(common, from, out);
        }
        self.confirm_reads(common, out);
    }

    /// Starts a heartbeat round to all peers, which maintains our leadership and confirms the reads
    /// registered so far.
    pub fn begin_round(&mut self, common: &mut Common, out: &mut Output) {
        self.ticks_since_heartbeat = 0;
        self.round_for_all = self.round + 1;
        for peer in self.peers.values_mut() {
            peer.is_prompt = false;
        }
        self.send_heartbeats(common, |_| true, out);
    }

    /// Starts a heartbeat round for reads, sent only to the quorum that last responded fastest.
    pub fn begin_prompt_round(&mut self, common: &mut Common, out: &mut Output) {
        self.send_heartbeats(common, |peer| peer.is_prompt, out);
    }

    /// Starts the next round with the selected peers, and assigns the waiting reads to it.
    fn send_heartbeats(
        &mut self,
        common: &mut Common,
        is_recipient: fn(&Progress) -> bool,
        out: &mut Output,
    ) {
        self.round += 1;
        for (id, peer) in self.peers.iter().filter(|(_, peer)| is_recipient(peer)) {
            // Cap the commit index at the last entry that the peer is known to hold (B6).
            let commit = common.commit().min(peer.matched);
            let message = Message::Heartbeat {
                commit,
                round: self.round,
            };
            common.send(*id, message, Need::Nothing, out);
        }

        self.assign_waiting_reads(common);
        // If we are the only voter, the round is already confirmed.
        self.confirm_reads(common, out);
    }

    /// Makes `peers` match the current membership.
    pub fn track_members(&mut self, common: &Common) {
        let membership = common.log.membership();
        self.peers.retain(|id, _| membership.contains(*id));
        for id in membership.members().filter(|id| *id != common.id()) {
            let next = common.log.last().index.next();
            self.peers.entry(id).or_insert_with(|| Progress::new(next));
        }
    }

    /// Stops counting entries toward `uncommitted_bytes_max` once they are committed and locally
    /// durable (B16). A stalled disk or an unreachable quorum therefore blocks new proposals.
    fn shrink_tail(&mut self, common: &Common) {
        let start = common
            .commit()
            .min(common.log.durable())
            .max(self.tail_start);
        self.tail_bytes -= common.log.bytes_between(self.tail_start, start);
        self.tail_start = start;
    }

    /// Returns the progress of every member, including this leader, ordered by ID.
    pub fn peer_status(&self, common: &Common) -> Vec<PeerStatus> {
        let own = PeerStatus {
            id: common.id(),
            matched: common.log.durable(),
            next: common.log.last().index.next(),
            silent_ticks: Some(0),
            snapshotting: false,
            repairing: false,
        };

        let mut rows: Vec<_> = self
            .peers
            .iter()
            .map(|(id, peer)| PeerStatus {
                id: *id,
                matched: peer.matched,
                next: peer.next,
                silent_ticks: peer.silent_ticks(),
                snapshotting: peer.flow == Flow::Snapshot,
                repairing: peer.repairing,
            })
            .chain(core::iter::once(own))
            .collect();
        rows.sort_by_key(|row| row.id);
        rows
    }
}
