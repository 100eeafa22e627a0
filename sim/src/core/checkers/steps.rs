//! Checks the effect of a single message or tick on a member: `prevote-inert`, `learns-term`,
//! `old-term-inert`, `repeats-vote`, `steps-down`, `bounded-resend` and `read-context-fresh`.
//!
//! A bug in one of these rarely loses data, and the cluster eventually recovers from it, so no
//! other checker would detect it.

use super::Checks;
use crate::core::host::Running;
use crate::core::options::ELECTION_TICKS;
use crate::violation::{Violation, ensure};
use quorate_raft::{EntryId, Envelope, MemberId, Message, RoleKind};

/// The recent traffic between a leader and one peer.
#[derive(Default)]
pub struct Link {
    /// The number of ticks since the peer last responded.
    silent_ticks: u32,
    pub has_answered: bool,
    /// The first entry of the latest append, and the number of appends that have started with it
    /// since the last tick or response.
    repeated: Option<(EntryId, u32)>,
}

impl Checks {
    /// Delivers a message to a member, and checks its effect.
    pub fn step(&mut self, envelope: Envelope, running: &mut Running) -> Result<(), Violation> {
        let Envelope { from, to, term, .. } = envelope;
        let before = running.node.hard_state();
        let ours = running.memory.last();
        let mut is_inert = false;
        let mut may_ignore = false;
        let mut is_repeated = false;
        match envelope.message {
            Message::PreVote { .. } => is_inert = true,
            Message::PreVoteResponse { granted } => may_ignore = granted,
            Message::Vote { last, transfer } => {
                may_ignore = !transfer;
                is_repeated = (before.term, before.vote, last) == (term, Some(from), ours);
            }
            Message::AppendResponse { .. } | Message::HeartbeatResponse { .. } => {
                let link = self.links.entry((to, term, from)).or_default();
                link.silent_ticks = 0;
                link.has_answered = true;
                if matches!(envelope.message, Message::AppendResponse { .. }) {
                    link.repeated = None;
                }
            }
            Message::Received { .. } => {
                self.links.entry((to, term, from)).or_default().repeated = None
            }
            _ => {}
        }
        let unmoved = (term < before.term).then(|| running.node.status().peers);
        let witness = match envelope.message {
            Message::ReadIndex { .. } => Some(from),
            Message::UnsyncedReadIndex { .. } => Some(to),
            _ => None,
        };
        running.node.step(envelope, &mut running.out);
        if let Some(witness) = witness {
            confirmed_by_the_two(witness, to, running)?;
        }
        running
            .node
            .set_receipts(running.sends_receipts, &mut running.out);
        let is_unmoved = unmoved.is_none_or(|peers| peers == running.node.status().peers);
        ensure(is_unmoved, "old-term-inert", || {
            format!(
                "a message from {from} in old term {term} changes the state of {to} in term {}",
                before.term
            )
        })?;
        let after = running.node.hard_state();
        ensure(!is_inert || after == before, "prevote-inert", || {
            format!("a pre-vote from {from} changes {to} from {before:?} to {after:?}")
        })?;
        ensure(
            is_inert || may_ignore || after.term >= term,
            "learns-term",
            || {
                format!(
                    "{to} receives term {term} from {from}, but stays in term {}",
                    after.term
                )
            },
        )?;
        let refusal = Message::VoteResponse { granted: false };
        let messages = &running.out.messages;
        let refuses = || messages.iter().any(|sent| sent.message == refusal);
        ensure(!is_repeated || !refuses(), "repeats-vote", || {
            format!("{to} voted for {from} in term {term}, but rejects the repeated request")
        })
    }

    /// Checks, before a member's tick, that a leader has recent responses from a quorum.
    pub fn tick(&mut self, id: MemberId, running: &Running) -> Result<(), Violation> {
        if running.node.role() != RoleKind::Leader {
            return Ok(());
        }
        let term = running.node.term();
        let membership = running.node.membership();
        let mut silent = Vec::new();
        for peer in membership.members().filter(|peer| *peer != id) {
            let link = self.links.entry((id, term, peer)).or_default();
            silent.extend((link.silent_ticks > ELECTION_TICKS).then_some(peer));
            link.silent_ticks += 1;
            link.repeated = None;
        }
        let hears = super::is_quorum(membership, |voter| !silent.contains(voter));
        ensure(hears, "steps-down", || {
            format!(
                "{id} still leads term {term}, although {silent:?} have not responded for an \
                 election timeout"
            )
        })
    }

    /// Checks that entries are resent at most once between two ticks.
    pub fn resent(&mut self, envelope: &Envelope) -> Result<(), Violation> {
        let Envelope { from, to, term, .. } = *envelope;
        let Message::Append { entries, .. } = &envelope.message else {
            return Ok(());
        };
        let Some(first) = entries.first().map(|entry| entry.id) else {
            return Ok(());
        };
        let link = self.links.entry((from, term, to)).or_default();
        let same = link.repeated.filter(|(id, _)| *id == first);
        let count = same.map_or(1, |(_, count)| count + 1);
        link.repeated = Some((first, count));
        ensure(count <= 2, "bounded-resend", || {
            format!("{from} sends entry {first} to {to} {count} times within one tick")
        })
    }
}

/// Checks that a leader confirms a follower's read immediately only if the two are a quorum.
fn confirmed_by_the_two(
    follower: MemberId,
    leader: MemberId,
    running: &Running,
) -> Result<(), Violation> {
    let mut sent = running.out.messages.iter().map(|it| &it.message);
    let is_confirmed =
        sent.any(|message| matches!(message, Message::ReadIndexResponse { floor: Some(_), .. }));
    let membership = running.node.membership();
    let suffice = super::is_quorum(membership, |voter| [follower, leader].contains(voter));
    ensure(!is_confirmed || suffice, "read-context-fresh", || {
        format!("{leader} confirms a read for {follower} without a quorum: {membership:?}")
    })
}
