//! Passes entries from a member that cannot campaign to a candidate whose log is older.
//!
//! Such a member is under repair, or is not a voter in its own membership. It must reject the
//! candidate, but cannot lead in its place. With the entries, the candidate can win.
//!
//! The candidate acknowledges nothing, and its log remains a prefix of some leader's log. That is
//! all that an election relies on (thesis §3.6.3). It replaces only entries that the leader of a
//! later term lacked, so no commit has counted its copy of them.

use crate::common::{Common, Need};
use crate::follower;
use crate::message::{Entry, Message, Payload};
use crate::node::{Node, Role, Turn};
use crate::output::{Output, RoleChange};
use crate::salvage::Suffix;
use crate::types::{EntryId, LogIndex, MemberId, Term};
use alloc::vec::Vec;

/// The most entries in one offer.
const OFFER_ENTRIES_MAX: usize = 4096;

impl Common {
    /// Sends a pre-candidate whose log ends at `theirs` the entries that it lacks, so that it can
    /// win in place of this member, which cannot campaign. They may include salvaged entries.
    pub fn offer(&self, candidate: MemberId, theirs: EntryId, out: &mut Output) {
        let Some(Suffix { mut prev, entries }) = self.known_suffix() else {
            return;
        };

        // The candidate accepts the entries only if `end` is newer than its own last entry.
        let end = entries.last().map_or(prev, |entry| entry.id);

        // Skip the entries that the candidate may have already.
        let shared_count = entries.partition_point(|entry| {
            entry.id.index <= theirs.index && entry.id.term <= theirs.term
        });
        prev = entries[..shared_count]
            .last()
            .map_or(prev, |entry| entry.id);

        // The entry that crosses the size limit is included, so even a large one is sent.
        let mut bytes = 0;
        let fits = |entry: &Entry| {
            let has_room = bytes < self.config.append_bytes_max;
            bytes += entry.payload_bytes();
            has_room
        };
        let entries = entries
            .into_iter()
            .skip(shared_count)
            .take(OFFER_ENTRIES_MAX)
            .take_while(fits)
            .collect();

        self.send(
            candidate,
            Message::Offer { prev, entries, end },
            Need::Nothing,
            out,
        );
    }

    /// Returns as much as possible of the log by which this member votes.
    fn known_suffix(&self) -> Option<Suffix> {
        let salvaged = (self.fetching.salvage).suffix(self.log_end()?, &self.log, self.commit());
        if !self.log.contains(salvaged.prev) {
            return Some(salvaged);
        }

        // The salvaged entries connect to the log, so put its entries in front of them.
        let prev = self.log.base();
        let intact = self.log.between(prev.index, salvaged.prev.index).cloned();
        let entries = intact.chain(salvaged.entries).collect();
        Some(Suffix { prev, entries })
    }
}

impl Node {
    /// Stores offered entries from a log that ends at `end`, which may replace uncommitted entries
    /// and raise our term. An offer that this member cannot use is dropped without a response.
    pub(crate) fn handle_offer(
        &mut self,
        prev: EntryId,
        entries: Vec<Entry>,
        end: EntryId,
        out: &mut Output,
    ) -> Turn {
        let common = &mut self.common;
        // A candidate has already named its last entry, and counts votes in its membership.
        let is_eligible_role = matches!(self.role, Role::Follower | Role::PreCandidate(_));
        let is_wanted = is_eligible_role && common.leader().is_none() && common.may_campaign();

        // Only a leader can tell when it is safe to take this member's vote away (C6).
        let demotes_us = entries
            .iter()
            .filter(|entry| !common.log.contains(entry.id))
            .any(|entry| match &entry.payload {
                Payload::Membership { membership, .. } => !membership.is_voter(common.id()),
                Payload::Empty | Payload::Command(_) => false,
            });

        let is_newer = end > common.log.last() && end.term <= common.term();
        let first = first_new_index(common, prev, &entries)
            .filter(|_| is_wanted && is_newer && !demotes_us);
        let Some(first) = first else {
            return Turn::Stay;
        };

        mark!("election: a voter passes its entries to the candidate");
        if first <= common.log.last().index && end.term < common.term() {
            // A leader of the current term may believe that this member has the replaced entries.
            common.adopt_term(Term(common.term().0 + 1));
        }
        follower::store(common, entries, out);

        // This ends any pre-vote. The next one will name the new end of our log.
        Turn::Follow(RoleChange::Lost)
    }
}

/// Returns the index of the first entry that the log lacks, if the entries can be stored.
fn first_new_index(common: &Common, prev: EntryId, entries: &[Entry]) -> Option<LogIndex> {
    let first = entries
        .iter()
        .find(|entry| !common.log.contains(entry.id))?
        .id
        .index;
    let fits = follower::is_well_formed(prev, entries, common.term()) && common.log.contains(prev);
    (fits && first > common.commit()).then_some(first)
}
