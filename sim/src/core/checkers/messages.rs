//! Checks `persist-before-send`: the state that a message relies on is durable before it is sent.
//!
//! The check lists the required state for each message type.

use super::Checks;
use crate::core::store::Durable;
use crate::violation::{Violation, ensure};
use quorate_raft::{AppendOutcome, Envelope, HardState, Message};

impl Checks {
    /// Checks an outgoing message against `durable`, the contents of its sender's disk.
    pub fn sent(&mut self, envelope: &Envelope, durable: &Durable) -> Result<(), Violation> {
        self.vote(envelope)?;
        self.resent(envelope)?;
        let on_disk = durable.hard_state;
        let missing = match &envelope.message {
            // These messages do not depend on durable state.
            Message::PreVote { .. }
            | Message::PreVoteResponse { .. }
            | Message::Fetch { .. }
            | Message::Fetched { .. }
            | Message::Offer { .. }
            | Message::Received { .. }
            | Message::UnsyncedReadIndex { .. } => None,
            Message::Vote { .. } => vote_missing(on_disk, envelope, envelope.from),
            Message::VoteResponse { granted: true } => vote_missing(on_disk, envelope, envelope.to),
            Message::Append { .. }
            | Message::Committed { .. }
            | Message::Heartbeat { .. }
            | Message::Counted { .. }
            | Message::TimeoutNow => vote_missing(on_disk, envelope, envelope.from),
            Message::AppendResponse {
                outcome: AppendOutcome::Matched { last },
            } => {
                term_missing(on_disk, envelope).or_else(|| {
                    // A later term may have truncated the entries that this response acknowledges.
                    let held = durable.last().index >= *last || on_disk.term > envelope.term;
                    (!held).then(|| format!("the log up to {last} (on disk: {})", durable.last()))
                })
            }
            Message::AppendResponse {
                outcome: AppendOutcome::Conflict { .. } | AppendOutcome::Repairing { .. },
            }
            | Message::VoteResponse { granted: false }
            | Message::HeartbeatResponse { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexResponse { .. } => term_missing(on_disk, envelope),
        };
        ensure(missing.is_none(), "persist-before-send", || {
            format!(
                "{} sends {:?} in term {} before this is durable: {}",
                envelope.from,
                envelope.message,
                envelope.term,
                missing.unwrap_or_default()
            )
        })
    }
}

fn term_missing(on_disk: HardState, envelope: &Envelope) -> Option<String> {
    (on_disk.term < envelope.term)
        .then(|| format!("term {} (on disk: {})", envelope.term, on_disk.term))
}

fn vote_missing(
    on_disk: HardState,
    envelope: &Envelope,
    candidate: quorate_raft::MemberId,
) -> Option<String> {
    let held = on_disk.term > envelope.term
        || (on_disk.term == envelope.term && on_disk.vote == Some(candidate));
    (!held).then(|| {
        format!(
            "the vote for {candidate} in term {} (on disk: {on_disk:?})",
            envelope.term
        )
    })
}
