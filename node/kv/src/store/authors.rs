//! Assigns numbers to the authors of changes, and frees the numbers that the history no longer has.

use super::Store;
use crate::authors::SETTLED_ROW;
use crate::index::{Want, kept};
use crate::state::CHUNK_ENTRIES;
use quorate_base::caller::Caller;
use quorate_base::codec::encoded;
use quorate_base::feature_level::FeatureLevel;
use quorate_storage::revision_log::{MetaKind, Record};
use std::ops::ControlFlow;

/// The first revision of an author that has no readable version.
const UNUSED: i64 = i64::MAX;

impl Store {
    /// Returns the number of an author, and records the author if it is new.
    pub(super) fn author(&mut self, caller: &Caller) -> u16 {
        if *caller == Caller::UNKNOWN {
            return 0;
        }
        let known = self.shared.authors.read().find(caller);
        if let Some(number) = known {
            return number;
        }
        let drops_address = caller.address.is_some()
            && self.feature_level() >= FeatureLevel::REUSED_AUTHORS
            && self.shared.authors.read().is_full();
        if drops_address {
            return self.author(&Caller {
                identity: caller.identity.clone(),
                address: None,
            });
        }
        let Some(number) = self.shared.authors.write().add(caller.clone()) else {
            return 0;
        };
        self.save_author(number, &encoded(caller));
        number
    }

    /// Frees the numbers that no readable version has, if enough authors were added.
    ///
    /// The caller must have recorded the compaction. A backup can be restored up to any record, and
    /// must not make a version readable whose number was freed.
    pub(super) fn sweep_authors(&mut self, compacted: i64) {
        let keys = self.shared.state.read().index.live();
        if self.feature_level() < FeatureLevel::REUSED_AUTHORS
            || !self.shared.authors.read().is_sweep_due(keys)
        {
            return;
        }
        let first = self.first_revisions(compacted);
        let settled = first[1..]
            .iter()
            .filter(|revision| **revision <= compacted)
            .count() as u64;
        let mut authors = self.shared.authors.write();
        authors.settled = settled;
        let freed = authors.remove(|number| first[usize::from(number)] == UNUSED);
        drop(authors);
        for number in freed {
            self.save_author(number, &[]);
        }
        self.record(&Record::Meta {
            kind: MetaKind::Cluster,
            key: SETTLED_ROW,
            bytes: &settled.to_le_bytes(),
        });
    }

    /// Returns the revision of the oldest readable version for each author number. The result does
    /// not depend on how far this member has pruned its index.
    fn first_revisions(&self, compacted: i64) -> Vec<i64> {
        let mut first = vec![UNUSED; 1 << u16::BITS];
        let mut next_key = Some(Vec::new());
        while let Some(from) = next_key.take() {
            let mut left = 0..CHUNK_ENTRIES;
            let state = self.shared.state.read();
            state.index.visit(&from, Want::All, |entry| {
                if left.next().is_none() {
                    next_key = Some(entry.key().to_vec());
                    return ControlFlow::Break(());
                }
                let mut next = None;
                let newest = entry.versions().rev();
                for version in newest
                    .take_while(|version| kept(version, next.replace(version.main), compacted))
                {
                    let oldest = &mut first[usize::from(version.label.author())];
                    *oldest = version.main.min(*oldest);
                }
                ControlFlow::Continue(())
            });
        }
        first
    }

    fn save_author(&mut self, number: u16, bytes: &[u8]) {
        self.record(&Record::Meta {
            kind: MetaKind::Author,
            key: &number.to_be_bytes(),
            bytes,
        });
    }
}
