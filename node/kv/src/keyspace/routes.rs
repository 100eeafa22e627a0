//! The keys that a partition of a keyspace serves, and how they change.
//!
//! A key has at most one owner at any time. A partition gives keys up when a table is prepared, and
//! gains keys only when it is committed, which the caller does after preparing all partitions.

use super::KeyspaceError;
use crate::types::Interval;
use bytes::Bytes;
use quorate_base::codec::codec;

/// A range of stored keys, as its inclusive start and exclusive end.
pub type Span = (Bytes, Bytes);

/// One partition in a routing table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition's name.
    pub name: String,
    /// The URLs that the partition's clients connect to.
    pub endpoints: Vec<String>,
    /// The partition's key prefixes, as clients see them.
    pub prefixes: Vec<Bytes>,
    /// The partition's stored key ranges in order, derived from the prefixes of all partitions.
    pub spans: Vec<Span>,
}

/// One partition's copy of the routing table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The name of the partition that holds this copy.
    pub own: String,
    /// All partitions. If none has a prefix, each one serves every key.
    pub partitions: Vec<Partition>,
}

/// The routing state of a keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    /// The table that clients are given.
    pub table: Option<Table>,
    /// The next routing table, which is prepared but not committed yet.
    pub next: Option<Table>,
    /// The key ranges that this partition serves, in order. `None` means the whole keyspace.
    pub owned: Option<Vec<Span>>,
}

/// One phase, prepare or commit, of the change to a new routing table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteChange {
    /// The new table.
    pub table: Table,
    /// False to prepare the table, and true to commit it.
    pub commits: bool,
}

codec! {
    struct Partition { name, endpoints, prefixes, spans }
    struct Table { own, partitions }
    struct Routing { table, next, owned }
    struct RouteChange { table, commits }
}

impl Partition {
    /// Returns whether the partition stores any key of `range`. An empty range means its start key.
    pub fn overlaps(&self, range: &Interval) -> bool {
        let overlaps = |(start, end): &Span| {
            range.start() < end && (start <= range.start() || range.contains(start))
        };
        self.spans.iter().any(overlaps)
    }
}

impl Table {
    /// Returns the partition that holds this copy of the routing table.
    pub fn own_partition(&self) -> Option<&Partition> {
        self.partitions.iter().find(|it| it.name == self.own)
    }

    /// Returns the value of [`Routing::owned`] under this table.
    pub(crate) fn owned(&self) -> Option<Vec<Span>> {
        let is_routed = self.partitions.iter().any(|it| !it.prefixes.is_empty());
        is_routed.then(|| {
            self.own_partition()
                .map(|it| it.spans.clone())
                .unwrap_or_default()
        })
    }
}

impl Routing {
    /// Returns whether every key of a range is served here. An empty range counts as its start.
    pub fn owns(&self, interval: &Interval) -> bool {
        let Some(owned) = &self.owned else {
            return true;
        };
        let start = interval.start();
        let after = owned.partition_point(|(first, _)| first <= start);
        let end = after.checked_sub(1).map(|at| &owned[at].1);
        end.is_some_and(|end| start < end && !interval.contains(end))
    }

    /// Returns the routing state after a new table is prepared or committed.
    pub(crate) fn changed(&self, change: &RouteChange) -> Result<Self, KeyspaceError> {
        let owned = change.table.owned();
        if !change.commits {
            return Ok(Self {
                table: self.table.clone(),
                next: Some(change.table.clone()),
                owned: intersection(self.owned.as_deref(), owned.as_deref()),
            });
        }
        if owned != self.owned && self.next.as_ref() != Some(&change.table) {
            return Err(KeyspaceError::RoutesNotPrepared);
        }
        Ok(change.committed())
    }
}

impl RouteChange {
    pub(crate) fn committed(&self) -> Routing {
        Routing {
            table: Some(self.table.clone()),
            next: None,
            owned: self.table.owned(),
        }
    }
}

fn intersection(ours: Option<&[Span]>, theirs: Option<&[Span]>) -> Option<Vec<Span>> {
    let Some((ours, theirs)) = ours.zip(theirs) else {
        return ours.or(theirs).map(<[Span]>::to_vec);
    };
    let pairs = ours.iter().flat_map(|a| theirs.iter().map(move |b| (a, b)));
    let common = pairs.map(|(a, b)| ((&a.0).max(&b.0), (&a.1).min(&b.1)));
    let common = common.filter(|(start, end)| start < end);
    Some(Vec::from_iter(common.map(|(a, b)| (a.clone(), b.clone()))))
}
