//! Invariant checkers for the Raft core.
//!
//! They observe the cluster from outside: each member's memory, each disk's durable contents, every
//! message, and the run so far. They share no code with the core.
//!
//! Each file checks a group of related properties. Violations use the property names in
//! `docs/simulation.md`.

mod commits;
mod configuration;
mod elections;
mod logs;
mod messages;
mod requests;
mod steps;

use crate::core::host::Host;
use quorate_raft::{EntryId, LogIndex, MemberId, Membership, Term};
use std::collections::BTreeMap;

/// Every member of the simulation.
pub type Hosts = BTreeMap<MemberId, Host>;

/// What the checkers remember.
#[derive(Default)]
pub struct Checks {
    /// Who led each term.
    leaders: BTreeMap<Term, MemberId>,
    /// Whom each member voted for, in any of its lives.
    votes: BTreeMap<(MemberId, Term), MemberId>,
    /// Where the log of each candidate ends, by what it said when it asked for votes.
    campaigns: BTreeMap<(MemberId, Term), EntryId>,
    /// Every entry that was ever appended: its content and the term before it.
    entries: BTreeMap<EntryId, (u64, Option<Term>)>,
    /// What was committed at each index.
    pub committed: BTreeMap<LogIndex, (Term, u64)>,
    /// The highest index that was first committed in each term.
    committed_in: BTreeMap<Term, LogIndex>,
    /// When each heartbeat round of a leader began to leave, as a sequence number of the world.
    rounds: BTreeMap<(MemberId, Term, u64), u64>,
    /// The newest round of a leader that each member's answer has reached it for.
    answers: BTreeMap<(MemberId, Term), BTreeMap<MemberId, u64>>,
    /// By leader, term and peer.
    links: BTreeMap<(MemberId, Term, MemberId), steps::Link>,
    /// Digest of the machine after each index.
    digests: BTreeMap<LogIndex, u64>,
    /// Where each acknowledged request stands.
    pub acknowledged: BTreeMap<u64, LogIndex>,
    /// Highest index at which a request was acknowledged so far.
    pub floor: LogIndex,
}

/// Whether those that count are a majority of the voters, of both halves while joint.
fn is_quorum(membership: &Membership, counts: impl Fn(&MemberId) -> bool) -> bool {
    let mut halves = [&membership.voters, &membership.outgoing].into_iter();
    halves
        .all(|half| half.is_empty() || half.iter().filter(|id| counts(id)).count() * 2 > half.len())
}
