//! Checks that each watcher received exactly the changes made: G1 to G14 in
//! `docs/internals/safety.md`.
//!
//! The expected events are the differences between consecutive revisions, which were copied with
//! range requests. This module must not know about the node's implementation.

use super::history::{Entry, Keys};
use crate::violation::{Violation, ensure};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    pub key: String,
    pub before: Option<Entry>,
    pub after: Option<Entry>,
}

#[derive(Clone, Debug)]
pub enum Heard {
    Created(i64),
    Events(Vec<Change>),
    Progress(i64),
    Compacted(i64),
}

/// One watcher on one stream.
#[derive(Clone, Debug, Default)]
pub struct Watched {
    /// The watched key, or `None` for all keys.
    pub key: Option<String>,
    /// The start revision. 0 starts at the watcher's creation.
    pub start: i64,
    pub prev_kv: bool,
    pub no_put: bool,
    pub no_delete: bool,
    pub heard: Vec<Heard>,
}

/// No client writes this key, and its watchers do not ask for progress notifications.
pub const QUIET_KEY: &str = "kquiet";

impl Watched {
    pub fn is_quiet(&self) -> bool {
        self.key.as_deref() == Some(QUIET_KEY)
    }

    /// Returns the revision at which a client would resume after this many responses.
    pub fn next_after(&self, responses: usize) -> i64 {
        match self.heard[..responses].last() {
            Some(Heard::Created(revision)) if self.start == 0 => revision + 1,
            Some(Heard::Created(_)) | None => self.start,
            Some(Heard::Events(changes)) => changes.last().map_or(0, |last| last.revision + 1),
            Some(Heard::Progress(revision)) => revision + 1,
            Some(Heard::Compacted(first)) => *first,
        }
    }

    fn expected(&self, revisions: &BTreeMap<i64, Keys>, from: i64, until: i64) -> Vec<Change> {
        let mut changes = Vec::new();
        for (&revision, after) in revisions.range(from.max(2)..until.max(2)) {
            let before = &revisions[&(revision - 1)];
            for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
                let before = before.get(key);
                let after = after.get(key);
                let is_filtered = if after.is_some() {
                    self.no_put
                } else {
                    self.no_delete
                };
                if before != after && !is_filtered && self.key.as_ref().is_none_or(|own| own == key)
                {
                    let before = before.filter(|_| self.prev_kv).cloned();
                    let after = after.cloned();
                    changes.push(Change {
                        revision,
                        key: key.clone(),
                        before,
                        after,
                    });
                }
            }
        }
        changes
    }
}

/// Checks the responses that one watcher received. `compactions` holds the revisions at which a
/// compaction was requested.
pub fn judge(
    watched: &Watched,
    revisions: &BTreeMap<i64, Keys>,
    compactions: &BTreeSet<i64>,
) -> Result<(), Violation> {
    for (at, heard) in watched.heard.iter().enumerate() {
        let from = watched.next_after(at);
        let until = watched.next_after(at + 1);
        let story = || {
            format!(
                "a watcher of {:?} whose next revision is {from} receives {heard:?}",
                watched.key
            )
        };
        let has_ended = matches!(watched.heard[..at].last(), Some(Heard::Compacted(_)));
        let is_in_order =
            matches!(heard, Heard::Created(_)) == (at == 0) && !has_ended && from <= until;
        ensure(is_in_order, "watch-ordered", story)?;
        let (found, property) = match heard {
            Heard::Created(_) => continue,
            Heard::Compacted(first) => {
                ensure(
                    *first > from && compactions.contains(first),
                    "watch-resumable",
                    story,
                )?;
                continue;
            }
            Heard::Progress(_) => (&[][..], "watch-progress"),
            Heard::Events(changes) => (&changes[..], "watch-reliable"),
        };
        let mut expected = watched.expected(revisions, from, until);
        for (expected, found) in expected.iter_mut().zip(found) {
            // An event at the compacted revision may lack its previous value (G8).
            expected
                .before
                .take_if(|_| found.before.is_none() && compactions.contains(&found.revision));
        }
        let is_true = expected == found && revisions.contains_key(&(until - 1));
        ensure(is_true, property, || {
            format!("{}, expected {expected:?}", story())
        })?;
    }
    Ok(())
}
