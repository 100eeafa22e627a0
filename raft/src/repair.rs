//! Restores a damaged log without a leader, and decides when a repair is complete.
//!
//! A member that knows its last entry fetches the missing ones from any peer. It never truncates an
//! entry because no peer has it. If that entry was not committed, the members without it elect a
//! leader, which replaces it. `docs/internals/repair.md` explains why these rules are safe.

use crate::common::{Common, Need};
use crate::follower;
use crate::message::Message;
use crate::node::{Node, Turn};
use crate::output::Output;
use crate::salvage::{Remnant, Salvage, Suffix};
use crate::types::{EntryId, LogIndex, MemberId};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// The most indexes that one fetch asks for.
const FETCH_ENTRIES_MAX: u64 = 1024;

/// The search for the entries that this member has lost.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Fetching {
    pub salvage: Salvage,
    /// The peers that the driver can reach. The damage may hide the entries that added them.
    connected: BTreeSet<MemberId>,
    missing: Option<Missing>,
    /// The number of ticks until the next attempt.
    wait_ticks: u32,
}

/// The entry that a repair is waiting for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Missing {
    /// The last entry whose payload or predecessor is unknown.
    pub entry: EntryId,
    /// The peers that have responded without it.
    pub lacking: BTreeSet<MemberId>,
}

impl Node {
    /// Returns whether this member is under repair ([`crate::Repair`]).
    pub fn is_repairing(&self) -> bool {
        self.common.repair.is_some()
    }

    /// Returns whether this member knows the last entry that it has written, and so can vote.
    pub fn knows_log_end(&self) -> bool {
        self.common.log_end().is_some()
    }

    /// Returns whether this member needs a snapshot because it has lost its state machine.
    pub fn lacks_state(&self) -> bool {
        self.common.lacks_state()
    }

    /// Returns the entry that this member has lost and has not found on a peer yet.
    pub fn missing_entry(&self) -> Option<&Missing> {
        self.common.end_to_restore()?;
        self.common.fetching.missing.as_ref()
    }

    /// Sets the peers that a repair asks for entries, in addition to the members in the log.
    pub fn set_connected(&mut self, peers: impl IntoIterator<Item = MemberId>) {
        if self.is_repairing() {
            self.common.fetching.connected = peers.into_iter().collect();
        }
    }

    /// Returns whether a repair has durably restored everything up to the known end of the log.
    pub fn is_restored(&self) -> bool {
        let log = &self.common.log;
        let restored = self.common.repair.and_then(|repair| repair.restored);
        !self.lacks_state() && restored.is_some_and(|at| at.min(log.last().index) <= log.durable())
    }

    /// Ends a repair, once the driver has recorded on disk that it is complete ([`crate::Repair`]).
    pub fn repaired(&mut self, out: &mut Output) {
        if self.common.repair.is_none() {
            return;
        }
        assert!(
            !self.common.lacks_state(),
            "member {} has no state machine yet",
            self.common.id()
        );

        // The leader has counted none of our entries during the repair. Let it start now.
        self.common.repair = None;
        self.common.fetching = Fetching::default();
        if let Some(leader) = self.common.leader() {
            follower::acknowledge_commit(&self.common, leader, out);
        }
        self.finish(Turn::Stay, out);
    }
}

impl Common {
    /// Returns the entry by which this member votes: the last one that it had before any damage.
    pub fn log_end(&self) -> Option<EntryId> {
        self.repair
            .map_or(Some(self.log.last()), |repair| repair.end)
    }

    fn end_to_restore(&self) -> Option<EntryId> {
        self.repair.filter(|repair| repair.restored.is_none())?.end
    }

    /// Tries to restore the log once per half election timeout, and fetches what is still missing.
    pub fn tick_repair(&mut self, out: &mut Output) {
        if self.end_to_restore().is_none() {
            return;
        }

        if self.fetching.wait_ticks == 0 {
            self.fetching.wait_ticks = self.config.election_ticks / 2;
            if let Some(missing) = self.restore(out) {
                self.fetch(missing, out);
            }
        }
        self.fetching.wait_ticks -= 1;
    }

    /// Restores the log if all of its entries are known. Otherwise returns the last missing one.
    fn restore(&mut self, out: &mut Output) -> Option<EntryId> {
        let end = self.end_to_restore()?;
        let Suffix { prev, entries } = self.fetching.salvage.suffix(end, &self.log, self.commit());
        if self.log.contains(prev) {
            mark!(
                "repair: the log is restored from remnants",
                !entries.is_empty()
            );
            follower::store(self, entries, out);
        } else if prev.index > self.commit() {
            return Some(prev);
        }

        // Either the lost entries are back, or committed entries have replaced or overtaken them.
        self.repair.as_mut()?.restored = Some(end.index);
        None
    }

    /// Asks all peers for `entry`, and for the lost entries just before it. A leader sends them
    /// without being asked.
    fn fetch(&mut self, entry: EntryId, out: &mut Output) {
        // Keep the peers that are known to lack the entry, unless a different one is missing now.
        let missing = &mut self.fetching.missing;
        missing.take_if(|missing| missing.entry != entry);
        missing.get_or_insert(Missing {
            entry,
            lacking: BTreeSet::new(),
        });

        if self.leader().is_some() {
            return;
        }

        // Request the range back to the nearest remnant with a payload, or else to the commit
        // index.
        let last = entry.index;
        let mut earlier_remnants = self.fetching.salvage.at(LogIndex(0)..=last.previous());
        let intact = earlier_remnants.rfind(|remnant| remnant.payload.is_some());
        let first = intact.map_or(self.commit(), |remnant| remnant.id.index);

        let mut peers = self.fetching.connected.clone();
        peers.extend(self.log.membership().members());
        peers.remove(&self.id());
        for peer in peers {
            self.send(peer, Message::Fetch { first, last }, Need::Nothing, out);
        }
    }

    /// Sends what this member knows about the entries from `last` down to `first`, as far as one
    /// message allows.
    pub fn answer_fetch(&self, to: MemberId, first: LogIndex, last: LogIndex, out: &mut Output) {
        let mut remnants = Vec::new();
        let mut bytes = 0;
        let indexes = (first.0..=last.0).rev().take(FETCH_ENTRIES_MAX as usize);
        for index in indexes.map(LogIndex) {
            let is_full = bytes >= self.config.append_bytes_max;
            let salvaged = self.fetching.salvage.at(index..=index).cloned();
            for mut remnant in self.remnant_in_log(index).into_iter().chain(salvaged) {
                // Even without its payload, an entry shows where its term has started.
                remnant.payload.take_if(|_| is_full);
                bytes += remnant.payload_bytes();
                remnants.push(remnant);
            }
        }

        self.send(to, Message::Fetched { last, remnants }, Need::Nothing, out);
    }

    fn remnant_in_log(&self, index: LogIndex) -> Option<Remnant> {
        self.log.term_at(index)?;
        let previous = self.log.term_at(index.previous())?;
        let entry = self.log.between(index.previous(), index).next()?;
        Some(Remnant {
            id: entry.id,
            previous: Some(previous),
            payload: Some(entry.payload.clone()),
        })
    }

    /// Handles a peer's response to the fetch of the entry at `last`, and restores the log if no
    /// entry is missing any longer.
    pub fn fetched(
        &mut self,
        from: MemberId,
        last: LogIndex,
        remnants: Vec<Remnant>,
        out: &mut Output,
    ) {
        let Some(end) = self.end_to_restore() else {
            return;
        };

        // An entry of the lost log cannot have a later term or a higher index than its end.
        let is_useful = |remnant: &Remnant| remnant.id <= end && remnant.id.index <= end.index;
        self.fetching
            .salvage
            .extend(remnants.into_iter().filter(is_useful));
        let Some(entry) = self.restore(out) else {
            return;
        };

        match &mut self.fetching.missing {
            // The same entry is still missing. The peer lacks it if this response is about it.
            Some(missing) if missing.entry == entry => {
                missing
                    .lacking
                    .extend((last == entry.index).then_some(from));
            }
            // A different entry is missing now, so request it without waiting for the timer.
            Some(_) | None => self.fetch(entry, out),
        }
    }
}
