//! Invariant checkers for the Raft core.
//!
//! They observe the cluster from outside: each member's memory, each disk's durable contents, every
//! message, and the run so far. They share no code with the core.
//!
//! Each file checks a group of related properties. Violations use the property names in
//! `docs/internals/simulation.md`.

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

/// The facts about the run so far that the checkers need.
#[derive(Default)]
pub struct Checks {
    /// The leader of each term.
    leaders: BTreeMap<Term, MemberId>,
    /// The vote of each member in each term, across restarts.
    votes: BTreeMap<(MemberId, Term), MemberId>,
    /// The last log entry of each candidate, according to its vote request.
    campaigns: BTreeMap<(MemberId, Term), EntryId>,
    /// Every entry that was ever appended, with its content hash and its predecessor's term.
    entries: BTreeMap<EntryId, (u64, Option<Term>)>,
    /// The term and fingerprint of the entry that was committed at each index.
    pub committed: BTreeMap<LogIndex, (Term, u64)>,
    /// The highest index that was first committed in each term.
    committed_in: BTreeMap<Term, LogIndex>,
    /// The simulator's sequence number at which each heartbeat round of a leader was first sent.
    rounds: BTreeMap<(MemberId, Term, u64), u64>,
    /// For each leader and term, the latest heartbeat round that it has seen each member respond
    /// to.
    answers: BTreeMap<(MemberId, Term), BTreeMap<MemberId, u64>>,
    /// The recent traffic between a leader and a peer, by leader, term and peer.
    links: BTreeMap<(MemberId, Term, MemberId), steps::Link>,
    /// The state machine's digest after each applied index.
    digests: BTreeMap<LogIndex, u64>,
    /// The log index of each acknowledged request.
    pub acknowledged: BTreeMap<u64, LogIndex>,
    /// Highest index at which a request was acknowledged so far.
    pub floor: LogIndex,
}

/// Returns whether a majority of the voters satisfies `counts`, in both halves if joint.
fn is_quorum(membership: &Membership, counts: impl Fn(&MemberId) -> bool) -> bool {
    let mut halves = [&membership.voters, &membership.outgoing].into_iter();
    halves
        .all(|half| half.is_empty() || half.iter().filter(|id| counts(id)).count() * 2 > half.len())
}
