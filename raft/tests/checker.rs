//! Checks cluster-wide invariants after every step.
//!
//! The checker inspects memory, disks and messages, and shares no code with the implementation.

use crate::member::{Disk, Member};
use crate::shared::Shared;
use quorate_raft::{
    AppendOutcome, Entry, EntryId, Envelope, HardState, LogIndex, MemberId, Membership, Message,
    Node, Payload, Persist, ReadFloor, ReadId, ReadOutcome, RoleKind, Term,
};
use std::collections::{BTreeMap, BTreeSet};

type Members = BTreeMap<MemberId, Shared<Member>>;

/// The recorded history that later steps must stay consistent with.
#[derive(Clone, Default, Hash)]
pub struct Checker {
    /// The leader of each term.
    leaders: Shared<BTreeMap<Term, MemberId>>,
    /// The votes that were sent, by voter and term.
    votes: Shared<BTreeMap<(MemberId, Term), MemberId>>,
    /// Every entry that was ever written: its predecessor and its payload (log matching).
    entries: Shared<BTreeMap<EntryId, (EntryId, Payload)>>,
    /// Every committed entry, with the term in which it was committed.
    pub committed: Shared<BTreeMap<LogIndex, (Entry, Term)>>,
    /// The applied index of each running member.
    applied: Shared<BTreeMap<MemberId, LogIndex>>,
    /// For each open read, the member that registered it and the commit index at that time.
    reads: Shared<BTreeMap<ReadId, (MemberId, LogIndex)>>,
    /// Whether a test has forged a message, so that no sender accounts for it.
    pub has_forgery: bool,
}

impl Checker {
    /// Checks a member that has just started from its disk.
    pub fn started(&mut self, id: MemberId, members: &Members) {
        let node = members[&id].node.as_ref().expect("it runs");
        assert_eq!(
            node.role(),
            RoleKind::Follower,
            "member {id} starts as a follower"
        );
        assert_eq!(
            node.membership(),
            members[&id].disk.membership(),
            "config-from-log at start"
        );
        self.applied.insert(id, node.status().applied);
    }

    /// Records that a member replaced its state machine with a snapshot.
    pub fn installed(&mut self, id: MemberId, last: LogIndex) {
        self.applied.insert(id, last);
    }

    /// Checks a write that a member has requested.
    pub fn written(&mut self, id: MemberId, persist: &Persist, before: &Node, members: &Members) {
        let log = &members[&id].written;
        let mut previous = persist.entries.first().map_or(EntryId::default(), |first| {
            let index = first.id.index.previous();
            let term = log.term_at(index);
            EntryId {
                term: term.unwrap_or_else(|| panic!("{id} writes with a gap")),
                index,
            }
        });
        if let Some(first) = persist.entries.first() {
            assert!(
                first.id.index > before.commit(),
                "committed-immutable: {id} cuts at {}",
                first.id
            );
            let leads = before.role() == RoleKind::Leader && before.term() == first.id.term;
            assert!(
                !leads || first.id.index > log.last().index,
                "leader-append-only: {id}"
            );
        }
        for entry in &persist.entries {
            assert_eq!(entry.id.index, previous.index.next(), "log-shape of {id}");
            assert!(entry.id.term >= previous.term, "log-shape of {id}");
            let fact = (previous, entry.payload.clone());
            let known = self.entries.entry(entry.id).or_insert_with(|| fact.clone());
            assert_eq!(
                *known, fact,
                "log-matching: {id} writes another {}",
                entry.id
            );
            previous = entry.id;
        }
        let node = members[&id].node.as_ref().expect("it runs");
        for entry in &persist.entries {
            if let Payload::Membership { membership, .. } = &entry.payload
                && node.role() == RoleKind::Leader
                && entry.id.term == node.term()
            {
                self.membership_proposed(entry.id, membership, log, node);
            }
        }
    }

    /// Checks that a leader makes one membership change at a time, after a commit in its term.
    fn membership_proposed(&self, at: EntryId, to: &Membership, log: &Disk, node: &Node) {
        let own = node.term_at(node.commit()) == Some(at.term);
        assert!(own, "config-after-own-term: {at}, commit {}", node.commit());
        let from = log.membership();
        let newest = log.entries.iter().rev().find(|entry| is_membership(entry));
        let settled = newest.is_none_or(|entry| entry.id.index <= node.commit());
        assert!(
            settled,
            "one-pending-config: {at} while {from:?} is pending"
        );
        if from.outgoing.is_empty() {
            let differ = from.voters.symmetric_difference(&to.voters).count();
            assert!(
                differ <= 1 || to.outgoing == from.voters,
                "config-chain: {from:?} -> {to:?}"
            );
        } else {
            assert_eq!(
                (&to.voters, to.outgoing.len()),
                (&from.voters, 0),
                "config-chain"
            );
        }
    }

    /// Checks that an outgoing message relies only on durable state, and is not a second vote.
    pub fn sent(&mut self, envelope: &Envelope, members: &Members) {
        let Envelope {
            from,
            to,
            term,
            message,
        } = envelope;
        let disk = &members[from].disk;
        let HardState {
            term: durable_term,
            vote,
        } = disk.hard_state;
        let says = |what| panic!("persist-before-send: {what}: {envelope:?}, on disk {disk:?}");
        let promises_term = !matches!(
            message,
            Message::PreVote { .. }
                | Message::PreVoteResponse { .. }
                | Message::Received { .. }
                | Message::UnsyncedReadIndex { .. }
        );
        if promises_term && !message.is_leaderless() && durable_term < *term {
            says("the term");
        }
        match message {
            Message::Vote { .. } if durable_term == *term && vote != Some(*from) => {
                says("own vote");
            }
            Message::VoteResponse { granted: true } => {
                if durable_term == *term && vote != Some(*to) {
                    says("the vote");
                }
                let given = *self.votes.entry((*from, *term)).or_insert(*to);
                assert_eq!(given, *to, "vote-once: {from} in term {term}");
            }
            Message::AppendResponse {
                outcome: AppendOutcome::Matched { last },
            } if durable_term == *term && disk.last().index < *last => {
                says("the entries");
            }
            Message::PreVote { .. }
            | Message::PreVoteResponse { .. }
            | Message::Vote { .. }
            | Message::VoteResponse { .. }
            | Message::Append { .. }
            | Message::AppendResponse { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. }
            | Message::HeartbeatResponse { .. }
            | Message::Received { .. }
            | Message::ReadIndex { .. }
            | Message::UnsyncedReadIndex { .. }
            | Message::ReadIndexResponse { .. }
            | Message::Fetch { .. }
            | Message::Fetched { .. }
            | Message::Offer { .. }
            | Message::TimeoutNow => {}
        }
    }

    /// Checks that the receiver takes a real message neither for a false one, nor for proof of a
    /// loss that has not happened.
    pub fn delivered(&self, envelope: &Envelope, members: &Members) {
        if self.has_forgery {
            return;
        }

        let member = &members[&envelope.to];
        let receiver = member.node.as_ref().expect("it runs");
        assert_eq!(
            receiver.impossible(envelope),
            None,
            "real-message: {envelope:?}"
        );
        assert!(
            !receiver.contradicts_commit(envelope),
            "one-history: {envelope:?}"
        );
        assert!(
            !receiver.proves_loss(envelope) || member.has_returned_to_image(),
            "no-false-loss: {envelope:?}"
        );
    }

    pub fn entries_written(&self) -> BTreeSet<EntryId> {
        self.entries.keys().copied().collect()
    }

    /// Checks the committed entries that a member outputs for applying.
    pub fn applied(&mut self, id: MemberId, before: &Node, apply: &[Entry], members: &Members) {
        let node = members[&id].node.as_ref().expect("it runs");
        for entry in apply {
            let index = entry.id.index;
            let applied = self.applied.insert(id, index).expect("it was started");
            assert_eq!(index, applied.next(), "apply-once: {id}");
            if let Some((known, _)) = self.committed.get(&index) {
                assert_eq!(
                    known, entry,
                    "committed-immutable: {id} applies another {index}"
                );
            } else {
                assert_eq!(
                    node.role_or_before(before),
                    RoleKind::Leader,
                    "{id} commits {index}"
                );
                self.check_quorum(id, entry, before, node, members);
                self.committed.insert(index, (entry.clone(), node.term()));
            }
        }
    }

    /// Checks that a commit is durable on a quorum, and ends at an entry of the leader's term.
    fn check_quorum(
        &self,
        id: MemberId,
        entry: &Entry,
        before: &Node,
        node: &Node,
        members: &Members,
    ) {
        // A joint entry needs both voter sets to commit. The leave entry may be appended in the
        // same step, and the entries after the joint entry then need only the incoming voters.
        let still_joint = before.membership().is_joint()
            && (node.membership().is_joint() || entry.id.index <= before.status().membership_index);
        let counted = if still_joint {
            before.membership()
        } else {
            node.membership()
        };
        let holds = |voter: &MemberId| {
            members.get(voter).is_some_and(|member| {
                // A member may have acknowledged an entry before it lost it. Counting that is safe,
                // because the member votes only for a candidate that has the entry.
                let mut earlier = member.damaged.iter();
                member.disk.holds(entry.id) || earlier.any(|earlier| earlier.contains(&entry.id))
            })
        };
        for voters in [&counted.voters, &counted.outgoing] {
            let copies = voters.iter().filter(|voter| holds(voter)).count();
            assert!(
                voters.is_empty() || copies > voters.len() / 2,
                "committed-on-quorum: {id} commits {} with {copies} durable copies in {voters:?}",
                entry.id
            );
        }
        assert_eq!(
            node.term_at(node.commit()),
            Some(node.term()),
            "commit-current-term: {id}"
        );
    }

    /// Records the commit index just before a read is registered.
    pub fn read_began(&mut self, id: MemberId, read: ReadId) {
        let committed = self
            .committed
            .last_key_value()
            .map_or(LogIndex(0), |(index, _)| *index);
        self.reads.insert(read, (id, committed));
    }

    /// Checks that a completed read's index is at least the commit index from when it started.
    pub fn read_ended(&mut self, ended: &ReadFloor) {
        let committed = self.reads.remove(&ended.read);
        let (_, committed) = committed.unwrap_or_else(|| panic!("{:?} ended twice", ended.read));
        if let ReadOutcome::Floor(floor) = ended.outcome {
            assert!(
                floor >= committed,
                "read-floor: {floor}, but {committed} was committed before"
            );
        }
    }

    /// Forgets a read that was rejected at registration.
    pub fn read_refused(&mut self, read: ReadId) {
        self.reads.remove(&read);
    }

    /// Forgets the reads of a crashed member. Their clients would see the connection close.
    pub fn crashed(&mut self, id: MemberId) {
        self.reads.retain(|_, (asked, _)| *asked != id);
    }

    /// Returns the number of reads that have not completed.
    pub fn open_reads(&self) -> usize {
        self.reads.len()
    }

    /// Checks a member's state after a step.
    pub fn stepped(&mut self, id: MemberId, before: &Node, members: &Members) {
        let member = &members[&id];
        let node = member.node.as_ref().expect("it runs");
        assert!(node.term() >= before.term(), "term-monotone: {id}");
        assert!(node.commit() >= before.commit(), "commit-monotone: {id}");
        assert_eq!(
            node.membership(),
            member.written.membership(),
            "config-from-log: {id}"
        );
        assert_eq!(
            node.last(),
            member.written.last(),
            "the writes of {id} are its log"
        );
        let campaigns = matches!(node.role(), RoleKind::Candidate | RoleKind::PreCandidate);
        assert!(
            !campaigns || node.membership().is_voter(id),
            "no-learner-campaign: {id}"
        );
        if node.role() == RoleKind::Leader {
            self.check_leader(id, before, members);
        }
    }

    /// Checks that a new leader has the votes of a quorum, and the entries of all earlier terms.
    fn check_elected(&self, node: &Node, disk: &Disk) {
        let id = node.id();
        let term = node.term();
        let has_voted = |voter: &&MemberId| match **voter == id {
            true => {
                disk.hard_state
                    == HardState {
                        term,
                        vote: Some(id),
                    }
            }
            false => self.has_forgery || self.votes.get(&(**voter, term)) == Some(&id),
        };
        for voters in [&node.membership().voters, &node.membership().outgoing] {
            let votes = voters.iter().filter(has_voted).count();
            assert!(
                voters.is_empty() || votes > voters.len() / 2,
                "elected-by-quorum: {id} leads {term} with {votes} votes in {voters:?}"
            );
        }
        let first = node.status().first;
        // Late votes can elect a leader after a later term has already committed entries.
        for (entry, _) in self.committed.values().filter(|(_, then)| *then < term) {
            let index = entry.id.index;
            assert!(
                index < first || node.term_at(index) == Some(entry.id.term),
                "leader-completeness: {id} leads {term} without {}",
                entry.id
            );
        }
    }

    fn check_leader(&mut self, id: MemberId, before: &Node, members: &Members) {
        let node = members[&id].node.as_ref().expect("it runs");
        let first = *self.leaders.entry(node.term()).or_insert(id);
        assert_eq!(
            first,
            id,
            "one-leader-per-term: {first} and {id} in {}",
            node.term()
        );
        let status = node.status();
        if before.role() != RoleKind::Leader || before.term() != node.term() {
            self.check_elected(node, &members[&id].disk);
        }
        for peer in &status.peers {
            assert!(peer.next > peer.matched, "match-is-durable: next {peer:?}");
            let Some(member) = members.get(&peer.id) else {
                continue;
            };
            // Skip a peer that lost entries: the leader's match index may still count them (N5).
            if member.damaged.is_some() {
                continue;
            }
            // A peer in a later term may have overwritten the entries that it acknowledged.
            let same_term = member.disk.hard_state.term <= node.term();
            if let Some(term) = node.term_at(peer.matched)
                && same_term
                && peer.matched > LogIndex(0)
            {
                let id = EntryId {
                    term,
                    index: peer.matched,
                };
                assert!(
                    member.disk.holds(id),
                    "match-is-durable: {peer:?} lacks {id}"
                );
            }
        }
    }
}

fn is_membership(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Membership { .. })
}

/// Finds the role in which a node committed. A leader can commit its removal and step down at once.
trait RoleOrBefore {
    fn role_or_before(&self, before: &Node) -> RoleKind;
}

impl RoleOrBefore for Node {
    fn role_or_before(&self, before: &Node) -> RoleKind {
        let is = self.role();
        let was = before.role();
        if is == RoleKind::Leader { is } else { was }
    }
}
