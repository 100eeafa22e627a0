//! A member's periodic tasks.
//!
//! Every member publishes its name and addresses. The leader also promotes learners that were added
//! to become voters, corrects the time, and raises the revision of restored data. The tasks run on
//! every tick and never read a clock.

use crate::core::calls::{Origin, Requested};
use crate::core::input::Proposer;
use crate::core::proposals::Waiter;
use crate::core::{Core, PROMOTE_LAG_MAX};
use crate::peer::{MemberChange, MemberRequest};
use quorate_api::revisions::{Predecessor, first_revision, follows_clock};
use quorate_base::feature_level::FeatureLevel;
use quorate_kv::command::stamp;
use quorate_kv::{
    CLOCK_TOLERANCE_MS, Caller, Command, Compact, MemberOp, Op, PendingLeap, REVISION_MAX,
    RequestId, Revision,
};
use quorate_raft::{LogIndex, Term};
use std::sync::Arc;

/// The first request counter for the member's own proposals. Client requests stay below it.
const OWN_COUNTERS: u64 = 1 << 63;

/// The proposals and calls that the member makes itself.
pub struct OwnProposals {
    last_counter: u64,
    /// The counter of the pending proposal that publishes this member's name and URLs.
    publishing: Option<u64>,
    /// The Raft term of the last proposed time correction, and the future timestamp that it fixes.
    corrected: Option<(Term, u64)>,
    /// The Raft term in which this member has proposed the revision of restored data.
    leaped: Option<Term>,
}

impl OwnProposals {
    pub const fn new(first_counter: u64) -> Self {
        Self {
            last_counter: OWN_COUNTERS | first_counter,
            publishing: None,
            corrected: None,
            leaped: None,
        }
    }

    pub const fn next_counter(&mut self) -> u64 {
        self.last_counter += 1;
        self.last_counter
    }

    pub fn is_publishing(&self, counter: u64) -> bool {
        self.publishing == Some(counter)
    }

    pub fn applied(&mut self, counter: u64) {
        self.publishing.take_if(|pending| *pending == counter);
    }
}

impl Core {
    /// Promotes a learner that was added to become a voter, once it has caught up.
    pub(super) fn promote_intended_voter(&mut self) {
        if !self.leads() || self.calls.active.is_some() || !self.calls.queue.is_empty() {
            return;
        }
        let Some(learner) = self.members.iter().find(|member| member.becomes_voter) else {
            return;
        };

        // In a short log, even a learner that has never connected lags by only a few entries. So it
        // must also have acknowledged one.
        let status = self.raft.status();
        let has_caught_up = status.peers.iter().any(|peer| {
            peer.id.0 == learner.id
                && peer.matched > LogIndex(0)
                && peer.matched.0 + PROMOTE_LAG_MAX >= status.commit.0
        });

        if has_caught_up {
            let id = learner.id;
            let expected = None;
            self.calls.queue.push_back(Requested {
                origin: Origin::Intent,
                request: MemberRequest {
                    caller: Caller::NODE,
                    change: MemberChange::Promote { id, expected },
                },
                since_ms: self.time.ms(),
            });
        }
    }

    /// Proposes a correction if the stored timestamp of the last change is in the future.
    pub(super) fn correct_time(&mut self) {
        let now_ms = self.time.stamp_ms();
        let last_ms = self.store.last_change_ms();
        let attempt = Some((self.raft.term(), last_ms));
        let is_due = now_ms + CLOCK_TOLERANCE_MS < last_ms && self.own.corrected != attempt;
        let is_supported = self.store.feature_level() >= FeatureLevel::TIMESTAMPS;

        if is_due && is_supported && self.leads() && self.append_own(Op::CorrectTime) {
            self.own.corrected = attempt;
        }
    }

    /// Raises the revision of restored data, and compacts so that watchers start over.
    pub(super) fn start_history(&mut self) {
        let term = self.raft.term();
        let is_due = self.store.pending_leap() == Some(PendingLeap::ByLeader);
        // An earlier leader's entries may do the same, so wait until they are applied.
        if !is_due || !self.leads() || self.applied().term != term || self.own.leaped == Some(term)
        {
            return;
        }

        let known = self.store.reader().revision().0;
        let now_ms = self.time.unix_ms();
        let first = first_revision(Predecessor::Lost(known), now_ms);
        let first = first.min(REVISION_MAX).max(known + 1);
        let compact = Compact {
            // A leap takes two revisions.
            revision: Revision(first + 1),
            physical: false,
        };

        if self.append_own(Op::RaiseRevision(Revision(first)))
            && self.append_own(Op::Compact(compact))
        {
            self.own.leaped = Some(term);
            if !follows_clock(known, now_ms) {
                tracing::warn!(
                    revision = first,
                    "the restored revision is ahead of the clock, or the clock is wrong. To restore \
                     an earlier snapshot later, give the cluster's revision as --min-revision"
                );
            }
        }
    }

    /// Appends a command on the leader, without queueing or forwarding it. Returns whether it did.
    pub(super) fn append_own(&mut self, op: Op) -> bool {
        let mut command = self.own_command(0, &Caller::NODE, op);
        stamp(&mut command, self.time.stamp_ms());
        !self.stopping && self.raft.propose(&mut vec![command], &mut self.out).is_ok()
    }

    /// Proposes this member's name and client URLs if they need to be published.
    pub(super) fn publish_name_and_urls(&mut self) {
        // A proposal that has expired or was rejected is retried.
        self.own
            .publishing
            .take_if(|counter| !self.proposals.contains(*counter));
        if self.own.publishing.is_some() || self.raft.leader().is_none() || self.stopping {
            return;
        }

        let id = self.id().0;
        let name = &self.config.name;
        let urls = &self.config.client_urls;
        match self.members.iter().find(|member| member.id == id) {
            Some(me) if me.name != *name || me.client_urls != *urls => {}
            // During a repair, publish even if nothing changed. Applying this member's own entry
            // proves that the repair is complete.
            Some(_) | None if self.wants_proof() => {}
            // A store that version 0.2.0 has restored needs a command to raise its revision.
            Some(_) if self.store.pending_leap() == Some(PendingLeap::AtFirstCommand) => {}
            Some(_) | None => return,
        }

        let op = MemberOp::Publish {
            id,
            name: name.clone(),
            client_urls: urls.clone(),
        };
        let counter = self.propose_unawaited(&Caller::NODE, Op::Member(op), Proposer::AnyLeader);
        self.own.publishing = Some(counter);
    }

    /// Proposes a command that no client waits for, and returns its counter.
    pub(super) fn propose_unawaited(&mut self, caller: &Caller, op: Op, proposer: Proposer) -> u64 {
        let counter = self.own.next_counter();
        let command = self.own_command(counter, caller, op);
        self.proposals
            .add(counter, command, proposer, Waiter::Nobody, self.time.ms());
        counter
    }

    pub(super) fn own_command(&self, counter: u64, caller: &Caller, op: Op) -> Arc<[u8]> {
        let request = RequestId {
            member: self.config.boot_nonce,
            counter,
        };
        let command = Command::new(request, op);
        let caller = caller.clone();
        Command { caller, ..command }.encode()
    }
}
