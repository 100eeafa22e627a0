//! Summarizes the live keys in a range at a revision, using subtree counts where possible.
//!
//! A subtree's counts are valid for the revision if the subtree has not changed since. The cost is
//! therefore O(log n), plus O(log n) for each key that has changed since the revision.

use super::{Entry, Node, Subtree, Tree, Version, child_of, find};
use std::ops::ControlFlow;

#[derive(Clone, Copy)]
pub struct Survey<'a> {
    pub from: &'a [u8],
    pub end: Option<&'a [u8]>,
    pub revision: i64,
    /// Whether the caller accepts a subtree's totals ([`Piece::Many`]) instead of its keys.
    pub takes_sums: bool,
}

pub enum Piece<'a> {
    /// One key, which may or may not exist at the requested revision.
    One(Entry<'a>),
    Many {
        keys: u64,
        bytes: u64,
    },
}

impl Piece<'_> {
    /// Returns the number of keys that exist at `revision`, and their bytes on disk.
    pub fn totals(&self, revision: i64) -> (u64, u64) {
        match self {
            Self::Many { keys, bytes } => (*keys, *bytes),
            Self::One(entry) => entry
                .at(revision)
                .map_or((0, 0), |version| (1, version.location.disk_bytes().into())),
        }
    }
}

impl Tree {
    pub(in super::super) fn survey(
        &self,
        survey: Survey<'_>,
        take: &mut impl FnMut(Piece<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.root.survey(survey, None, take)
    }
}

impl Subtree {
    /// Passes this subtree's keys or totals to `take`. An empty `from` and an `end` of `None` are
    /// unbounded. `deletion` is an ancestor's pending deletion.
    fn survey(
        &self,
        survey: Survey<'_>,
        deletion: Option<&Version>,
        take: &mut impl FnMut(Piece<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let Survey { from, end, .. } = survey;
        // If this subtree is unchanged since the revision, any ancestor's `deletion` is later too.
        if self.newest <= survey.revision {
            let keys = self.live() as u64;
            if keys == 0 {
                return ControlFlow::Continue(());
            }
            if survey.takes_sums && from.is_empty() && end.is_none() {
                let bytes = self.counts.bytes.cast_unsigned();
                return take(Piece::Many { keys, bytes });
            }
        }
        let deletion = self.deletion.as_deref().or(deletion);
        match &self.node {
            Node::Leaf(keys) => {
                let place = |key| find(keys, &self.heads, key).unwrap_or_else(|at| at);
                let inside = keys.get(place(from)..end.map_or(keys.len(), place));
                let mut inside = inside.into_iter().flatten();
                inside.try_for_each(|key| take(Piece::One(Entry::new(key, deletion))))
            }
            Node::Inner(children) => {
                let first = child_of(children, &self.heads, from);
                let last = end.map_or(children.len() - 1, |end| {
                    child_of(children, &self.heads, end)
                });
                (first..=last).try_for_each(|at| {
                    let part = Survey {
                        from: if at == first { from } else { &[] },
                        end: end.filter(|_| at == last),
                        ..survey
                    };
                    children[at].survey(part, deletion, take)
                })
            }
        }
    }
}
