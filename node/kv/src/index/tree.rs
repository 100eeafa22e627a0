//! A B+tree of keys with counts for each subtree: live keys, their bytes, and keys to compact.
//!
//! The tree has no parent pointers and no unsafe code. A change descends recursively and returns
//! the difference in the counts to each ancestor.
//!
//! Range deletions are lazy. A deletion is recorded at the highest nodes that are entirely inside
//! the range, so it costs O(log n) however many keys it deletes. It is pushed down when a
//! descendant is about to change. Readers see the keys as if it had already been pushed down.
//!
//! Caveat: a small node is merged with a neighbor if both fit into one node, but it never borrows
//! from a large neighbor. In the worst case, nodes are a quarter full.

mod heads;
mod survey;

pub use survey::{Piece, Survey};

use super::{Entry, Version, Versions};
use heads::{Heads, KEYS_MAX};
use std::ops::{AddAssign, ControlFlow, Sub};

/// The maximum number of keys in a leaf.
const LEAF_MAX: usize = KEYS_MAX;
const INNER_MAX: usize = KEYS_MAX;
/// A leaf's capacity grows by this many keys, which balances unused memory against reallocations.
const LEAF_GROWTH: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Want {
    /// Matches every key.
    All,
    /// Keys that have existed at this revision or a later one.
    LiveSince(i64),
    /// Keys that have a version above this revision.
    ChangedAfter(i64),
    /// Keys that have something to compact.
    Stale,
}

#[derive(Debug)]
enum Node {
    Leaf(Vec<Versions>),
    Inner(Vec<Subtree>),
}

/// The key counts of a subtree, or a change to those counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    all: isize,
    live: isize,
    stale: isize,
    /// The size of the live keys' records on disk.
    bytes: i64,
}

impl Counts {
    fn of(key: &Versions) -> Self {
        Self {
            all: 1,
            live: key.is_alive().into(),
            stale: key.is_stale().into(),
            bytes: i64::from(key.is_alive()) * i64::from(key.latest.location.disk_bytes()),
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.all += other.all;
        self.live += other.live;
        self.stale += other.stale;
        self.bytes += other.bytes;
    }
}

impl Sub for Counts {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            all: self.all - other.all,
            live: self.live - other.live,
            stale: self.stale - other.stale,
            bytes: self.bytes - other.bytes,
        }
    }
}

#[derive(Debug)]
struct Subtree {
    /// A lower bound of this subtree's keys, above all keys of its left siblings. It is ignored for
    /// the first child.
    low: Box<[u8]>,
    counts: Counts,
    /// No version in this subtree is above this revision, so `counts` is valid at or after it.
    newest: i64,
    /// A deletion of all keys in this subtree that has not been pushed down to `node` yet.
    deletion: Option<Box<Version>>,
    node: Node,
    /// Four-byte search hints for a leaf's keys, or for the children's bounds except the first.
    heads: Heads,
}

#[derive(Debug)]
pub(super) struct Tree {
    root: Subtree,
}

impl Default for Tree {
    fn default() -> Self {
        Self {
            root: Subtree::new(Box::default(), Node::Leaf(Vec::new())),
        }
    }
}

impl Tree {
    pub(super) fn live(&self) -> usize {
        self.root.live()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut subtree = &self.root;
        let mut deletion = None;
        loop {
            deletion = subtree.deletion.as_deref().or(deletion);
            match &subtree.node {
                Node::Leaf(keys) => {
                    let found = find(keys, &subtree.heads, key).ok();
                    return found.map(|at| Entry::new(&keys[at], deletion));
                }
                Node::Inner(children) => {
                    subtree = &children[child_of(children, &subtree.heads, key)]
                }
            }
        }
    }

    /// Adds the version that `make` builds to `key`, which may be new. Returns the previous one.
    pub(super) fn upsert(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Version>) -> Version,
    ) -> Option<Version> {
        let mut before = None;
        let (_, split) = self.root.upsert(key, |latest| {
            before = latest.copied();
            make(latest)
        });
        if let Some(right) = split {
            let empty = Subtree::new(Box::default(), Node::Leaf(Vec::new()));
            let left = std::mem::replace(&mut self.root, empty);
            self.root = Subtree::new(Box::default(), Node::Inner(vec![left, right]));
        }
        before
    }

    /// Deletes every live key from `from` up to but excluding `end`.
    pub(super) fn delete(&mut self, from: &[u8], end: Option<&[u8]>, deletion: &Version) {
        self.root.delete(Some(from), end, deletion);
    }

    /// Changes the versions of `key`, if there are any; `change` returns true to remove it.
    pub(super) fn edit(&mut self, key: &[u8], change: impl FnOnce(&mut Versions) -> bool) {
        self.root.edit(key, change);
        // Replace a root that has only one child with that child.
        loop {
            match &mut self.root.node {
                Node::Inner(children) if children.len() == 1 => {
                    if let Some(only) = children.pop() {
                        self.root = only;
                    }
                }
                Node::Inner(_) | Node::Leaf(_) => break,
            }
        }
    }

    pub(super) fn visit(
        &self,
        from: &[u8],
        want: Want,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.root.visit(None, Some(from), want, visit)
    }

    pub(super) fn visit_back(
        &self,
        before: Option<&[u8]>,
        want: Want,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.root.visit_back(None, before, want, visit)
    }

    pub(super) fn live_before(&self, key: &[u8]) -> usize {
        let mut subtree = &self.root;
        let mut before = 0;
        while subtree.counts.live > 0 {
            match &subtree.node {
                Node::Leaf(keys) => {
                    let end = find(keys, &subtree.heads, key).unwrap_or_else(|at| at);
                    return before + keys[..end].iter().filter(|key| key.is_alive()).count();
                }
                Node::Inner(children) => {
                    let at = child_of(children, &subtree.heads, key);
                    before += children[..at].iter().map(Subtree::live).sum::<usize>();
                    subtree = &children[at];
                }
            }
        }
        before
    }
}

/// Returns the position of `key` in `keys`, or its insertion point as the error.
fn find(keys: &[Versions], heads: &Heads, key: &[u8]) -> Result<usize, usize> {
    let range = heads.narrow(key, |at| &keys[at].key);
    let start = range.start;
    let found = keys[range].binary_search_by(|versions| versions.key.as_ref().cmp(key));
    found.map(|at| start + at).map_err(|at| start + at)
}

fn child_of(children: &[Subtree], heads: &Heads, key: &[u8]) -> usize {
    let bounded = &children[1..];
    let range = heads.narrow(key, |at| &bounded[at].low);
    range.start + bounded[range].partition_point(|child| child.low.as_ref() <= key)
}

impl Node {
    fn heads(&self) -> Heads {
        match self {
            Self::Leaf(keys) => Heads::new(keys.len(), |at| &keys[at].key),
            Self::Inner(children) => Heads::new(children.len() - 1, |at| &children[at + 1].low),
        }
    }
}

impl Subtree {
    fn new(low: Box<[u8]>, node: Node) -> Self {
        let mut counts = Counts::default();
        match &node {
            Node::Leaf(keys) => keys.iter().for_each(|key| counts += Counts::of(key)),
            Node::Inner(children) => children.iter().for_each(|child| counts += child.counts),
        }
        let newest = match &node {
            Node::Leaf(keys) => keys.iter().map(|key| key.latest.main).max(),
            Node::Inner(children) => children.iter().map(|child| child.newest).max(),
        };
        Self {
            low,
            counts,
            newest: newest.unwrap_or(0),
            deletion: None,
            heads: node.heads(),
            node,
        }
    }

    fn live(&self) -> usize {
        self.counts.live.cast_unsigned()
    }

    fn len(&self) -> usize {
        match &self.node {
            Node::Leaf(keys) => keys.len(),
            Node::Inner(children) => children.len(),
        }
    }

    /// Adds a version, and returns the change in the counts. A node that overflows also returns its
    /// right half, and the change then covers both halves.
    fn upsert(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Version>) -> Version,
    ) -> (Counts, Option<Self>) {
        self.pass_deletion_down();
        let (change, split) = match &mut self.node {
            Node::Leaf(keys) => match find(keys, &self.heads, key) {
                Ok(at) => {
                    let versions = &mut keys[at];
                    let before = Counts::of(versions);
                    versions.push(make(Some(&versions.latest)));
                    self.newest = self.newest.max(versions.latest.main);
                    (Counts::of(versions) - before, None)
                }
                Err(at) => {
                    let versions = Versions::new(key, make(None));
                    self.newest = self.newest.max(versions.latest.main);
                    let change = Counts::of(&versions);
                    let split = insert_key(keys, at, versions);
                    match split {
                        None => self.heads.insert(at, |at| &keys[at].key),
                        Some(_) => self.heads = self.node.heads(),
                    }
                    (change, split)
                }
            },
            Node::Inner(children) => {
                let at = child_of(children, &self.heads, key);
                let (change, split) = children[at].upsert(key, make);
                self.newest = self.newest.max(children[at].newest);
                let has_grown = split.is_some();
                let split = split.and_then(|right| insert_child(children, at + 1, right));
                if has_grown {
                    self.heads = self.node.heads();
                }
                (change, split)
            }
        };
        self.counts += change;
        if let Some(right) = &split {
            self.counts = self.counts - right.counts;
        }
        (change, split)
    }

    /// Deletes the live keys from `from` up to `end`. `None` means the edge of this subtree.
    fn delete(&mut self, from: Option<&[u8]>, end: Option<&[u8]>, deletion: &Version) -> Counts {
        let before = self.counts;
        if before.live == 0 {
            return Counts::default();
        }
        self.newest = self.newest.max(deletion.main);
        match &mut self.node {
            _ if from.is_none() && end.is_none() => {
                self.deletion = Some(Box::new(*deletion));
                self.counts.live = 0;
                self.counts.bytes = 0;
                self.counts.stale = self.counts.all;
            }
            Node::Leaf(keys) => {
                let start = from.map_or(0, |from| {
                    find(keys, &self.heads, from).unwrap_or_else(|at| at)
                });
                let stop = end.map_or(keys.len(), |end| {
                    find(keys, &self.heads, end).unwrap_or_else(|at| at)
                });
                for key in keys.get_mut(start..stop).unwrap_or_default() {
                    let before = Counts::of(key);
                    key.delete(deletion);
                    self.counts += Counts::of(key) - before;
                }
            }
            Node::Inner(children) => {
                let first = from.map_or(0, |from| child_of(children, &self.heads, from));
                let last = end.map_or(children.len() - 1, |end| {
                    child_of(children, &self.heads, end)
                });
                for (at, child) in children.iter_mut().enumerate().take(last + 1).skip(first) {
                    let from = from.filter(|_| at == first);
                    let end = end.filter(|_| at == last);
                    self.counts += child.delete(from, end, deletion);
                }
            }
        }
        self.counts - before
    }

    /// Pushes a pending deletion down into the node. Call it before changing the node.
    fn pass_deletion_down(&mut self) {
        let Some(deletion) = self.deletion.take() else {
            return;
        };
        match &mut self.node {
            Node::Leaf(keys) => keys.iter_mut().for_each(|key| key.delete(&deletion)),
            Node::Inner(children) => children.iter_mut().for_each(|child| {
                child.delete(None, None, &deletion);
            }),
        }
    }

    fn edit(&mut self, key: &[u8], change: impl FnOnce(&mut Versions) -> bool) -> Counts {
        self.pass_deletion_down();
        let change = match &mut self.node {
            Node::Leaf(keys) => match find(keys, &self.heads, key) {
                Err(_) => Counts::default(),
                Ok(at) => {
                    let before = Counts::of(&keys[at]);
                    if change(&mut keys[at]) {
                        keys.remove(at);
                        self.heads.remove(at);
                        Counts::default() - before
                    } else {
                        Counts::of(&keys[at]) - before
                    }
                }
            },
            Node::Inner(children) => {
                let at = child_of(children, &self.heads, key);
                let change = children[at].edit(key, change);
                let len = children.len();
                merge_small(children, at);
                if children.len() < len {
                    self.heads = self.node.heads();
                }
                change
            }
        };
        self.counts += change;
        change
    }

    /// Returns whether this subtree may have keys that match `want`. `deletion` is an ancestor's
    /// pending deletion, which the counts do not reflect yet.
    fn has(&self, want: Want, deletion: Option<&Version>) -> bool {
        match want {
            Want::All => true,
            Want::LiveSince(revision) => {
                let had_live = self.counts.live > 0 && deletion.is_none_or(|it| it.main > revision);
                had_live || self.newest > revision
            }
            Want::ChangedAfter(revision) => {
                let is_deleted =
                    self.counts.live > 0 && deletion.is_some_and(|it| it.main > revision);
                is_deleted || self.newest > revision
            }
            Want::Stale => self.counts.stale > 0 || deletion.is_some(),
        }
    }

    /// Visits the keys in order, starting at `from` if it is set. `deletion` is an ancestor's
    /// pending range deletion.
    fn visit(
        &self,
        deletion: Option<&Version>,
        from: Option<&[u8]>,
        want: Want,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let deletion = self.deletion.as_deref().or(deletion);
        match &self.node {
            Node::Leaf(keys) => {
                let start = from.map_or(0, |from| {
                    find(keys, &self.heads, from).unwrap_or_else(|at| at)
                });
                let mut keys = keys[start..].iter();
                keys.try_for_each(|key| visit(Entry::new(key, deletion)))
            }
            Node::Inner(children) => {
                let start = from.map_or(0, |from| child_of(children, &self.heads, from));
                let mut from = from;
                for child in &children[start..] {
                    if child.has(want, deletion) {
                        child.visit(deletion, from, want, visit)?;
                    }
                    from = None;
                }
                ControlFlow::Continue(())
            }
        }
    }

    /// Visits the keys in reverse order, starting below `before` if it is set.
    fn visit_back(
        &self,
        deletion: Option<&Version>,
        before: Option<&[u8]>,
        want: Want,
        visit: &mut impl FnMut(Entry<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let deletion = self.deletion.as_deref().or(deletion);
        match &self.node {
            Node::Leaf(keys) => {
                let end = before.map_or(keys.len(), |before| {
                    find(keys, &self.heads, before).unwrap_or_else(|at| at)
                });
                let mut keys = keys[..end].iter().rev();
                keys.try_for_each(|key| visit(Entry::new(key, deletion)))
            }
            Node::Inner(children) => {
                let last = before.map_or(children.len() - 1, |key| {
                    child_of(children, &self.heads, key)
                });
                let mut before = before;
                for child in children[..=last].iter().rev() {
                    if child.has(want, deletion) {
                        child.visit_back(deletion, before, want, visit)?;
                    }
                    before = None;
                }
                ControlFlow::Continue(())
            }
        }
    }
}

/// Inserts a key. If the leaf is full, splits it and returns the right part.
fn insert_key(keys: &mut Vec<Versions>, at: usize, key: Versions) -> Option<Subtree> {
    if keys.len() < LEAF_MAX {
        if keys.len() == keys.capacity() {
            keys.reserve_exact(LEAF_GROWTH);
        }
        keys.insert(at, key);
        return None;
    }
    // When appending, start a new leaf: splitting evenly would leave every leaf half full.
    if at == LEAF_MAX {
        return Some(Subtree::new(key.key.clone(), Node::Leaf(vec![key])));
    }
    let mut right = Vec::with_capacity(LEAF_MAX / 2 + LEAF_GROWTH);
    right.extend(keys.drain(LEAF_MAX / 2..));
    if at <= keys.len() {
        keys.insert(at, key);
    } else {
        right.insert(at - keys.len(), key);
    }
    keys.shrink_to(LEAF_MAX / 2 + LEAF_GROWTH);
    Some(Subtree::new(right[0].key.clone(), Node::Leaf(right)))
}

/// Inserts a child. If the node is full, splits it and returns the right part.
fn insert_child(children: &mut Vec<Subtree>, at: usize, child: Subtree) -> Option<Subtree> {
    children.insert(at, child);
    if children.len() <= INNER_MAX {
        return None;
    }
    // As with leaves, split so that appending in order leaves full nodes.
    let keep = if at == INNER_MAX {
        INNER_MAX
    } else {
        INNER_MAX / 2
    };
    let right = children.split_off(keep);
    Some(Subtree::new(right[0].low.clone(), Node::Inner(right)))
}

/// Removes the child `at` if it is empty. If it is small, merges it with a neighbor if both fit.
fn merge_small(children: &mut Vec<Subtree>, at: usize) {
    if children.len() == 1 {
        return;
    }
    if children[at].counts.all == 0 {
        children.remove(at);
        return;
    }
    let (small, roomy) = match &children[at].node {
        Node::Leaf(_) => (LEAF_MAX / 4, LEAF_MAX * 3 / 4),
        Node::Inner(_) => (INNER_MAX / 4, INNER_MAX * 3 / 4),
    };
    if children[at].len() >= small {
        return;
    }
    let fits = |left: usize| children[left].len() + children[left + 1].len() <= roomy;
    let left = match at.checked_sub(1) {
        Some(left) if fits(left) => left,
        _ if at + 1 < children.len() && fits(at) => at,
        _ => return,
    };
    let mut right = children.remove(left + 1);
    right.pass_deletion_down();
    let into = &mut children[left];
    into.pass_deletion_down();
    into.counts += right.counts;
    into.newest = into.newest.max(right.newest);
    match (&mut into.node, right.node) {
        (Node::Leaf(left), Node::Leaf(right)) => {
            left.reserve_exact(right.len());
            left.extend(right);
        }
        (Node::Inner(left), Node::Inner(mut children)) => {
            // The first child's own lower bound is unreliable, so use its parent's bound.
            children[0].low = right.low;
            left.append(&mut children);
        }
        (Node::Leaf(_), Node::Inner(_)) | (Node::Inner(_), Node::Leaf(_)) => {
            unreachable!("all leaves are at the same depth")
        }
    }
    into.heads = into.node.heads();
}
