//! Rebuilds a damaged log from the remains of its entries, wherever they were found.
//!
//! An entry's ID determines its payload and its predecessor in every log (thesis §3.5). A
//! [`Remnant`] is therefore true no matter which member has it, even if that member has since
//! truncated the entry. Following the predecessors from the last entry yields exactly the lost log.

use crate::log::Log;
use crate::message::{Entry, Payload, SnapshotMeta};
use crate::types::{EntryId, LogIndex, Term};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

/// What is still known about an entry that some member has written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Remnant {
    /// The term and index of the entry.
    pub id: EntryId,
    /// The term of the entry before it.
    pub previous: Option<Term>,
    /// The content of the entry.
    pub payload: Option<Payload>,
}

impl Remnant {
    fn entry(&self) -> Option<Entry> {
        let id = self.id;
        self.payload.clone().map(|payload| Entry { id, payload })
    }

    pub(crate) fn payload_bytes(&self) -> usize {
        self.entry().map_or(0, |entry| entry.payload_bytes())
    }

    fn is_well_formed(&self) -> bool {
        self.previous.is_none_or(|term| term <= self.id.term)
            && (self.entry()).is_none_or(|entry| entry.brings_a_usable_membership())
    }
}

/// The remnants that a member under repair has found on its disk, or has fetched.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Salvage {
    remnants: BTreeMap<(LogIndex, Term), Remnant>,
    /// The lowest index at which each term is known to have an entry.
    term_starts: BTreeMap<Term, LogIndex>,
}

/// The last entries of a log, without a gap.
pub(crate) struct Suffix {
    pub prev: EntryId,
    pub entries: Vec<Entry>,
}

/// Returns the entries after `after` up to `last`, if `remnants` has all of them.
pub fn entries_between(
    remnants: Vec<Remnant>,
    after: EntryId,
    last: EntryId,
) -> Option<Vec<Entry>> {
    let base = SnapshotMeta {
        last: after,
        ..SnapshotMeta::default()
    };
    let mut salvage = Salvage::default();
    salvage.extend(remnants);

    let suffix = salvage.suffix(last, &Log::new(&base, Vec::new()), after.index);
    (suffix.prev == after).then_some(suffix.entries)
}

impl Salvage {
    /// Adds the well-formed remnants, and merges those of the same entry.
    pub fn extend(&mut self, remnants: impl IntoIterator<Item = Remnant>) {
        for remnant in remnants.into_iter().filter(Remnant::is_well_formed) {
            let EntryId { term, index } = remnant.id;
            let start = self.term_starts.entry(term).or_insert(index);
            *start = index.min(*start);

            let known = self
                .remnants
                .entry((index, term))
                .or_insert_with(|| remnant.clone());
            known.previous = known.previous.or(remnant.previous);
            known.payload = known.payload.take().or(remnant.payload);
        }
    }

    /// Returns the remnants at these indexes, of any term, in index order.
    pub fn at(
        &self,
        indexes: RangeInclusive<LogIndex>,
    ) -> impl DoubleEndedIterator<Item = &Remnant> {
        let keys = (*indexes.start(), Term(0))..=(*indexes.end(), Term(u64::MAX));
        self.remnants.range(keys).map(|(_, remnant)| remnant)
    }

    /// Follows the predecessors of `end` until one is in `log`, is at or below the index `commit`,
    /// or is incomplete.
    pub fn suffix(&self, end: EntryId, log: &Log, commit: LogIndex) -> Suffix {
        let mut entries = Vec::new();
        let mut prev = end;
        while prev.index > commit
            && !log.contains(prev)
            && let Some(remnant) = self.remnants.get(&(prev.index, prev.term))
            && let Some(entry) = remnant.entry()
            && let Some(term) = self.previous_term(remnant, log)
        {
            entries.push(entry);
            let index = prev.index.previous();
            prev = EntryId { term, index };
        }

        entries.reverse();
        Suffix { prev, entries }
    }

    /// The entries of a term are consecutive, so only the first one follows another term.
    fn previous_term(&self, remnant: &Remnant, log: &Log) -> Option<Term> {
        let EntryId { term, index } = remnant.id;
        remnant.previous.or_else(|| {
            let limit = index.previous().min(log.last().index);
            let has_earlier =
                self.term_starts[&term] < index || log.newest_before(limit, term).term == term;
            has_earlier.then_some(term)
        })
    }
}
