//! One member of the in-memory cluster, and its disk.
//!
//! A disk keeps synced and unsynced writes apart. A crash loses the unsynced writes, except for as
//! many of the oldest as the caller chooses to keep.

use quorate_raft::{
    Config, Entry, EntryId, Envelope, HardState, LogIndex, Membership, Node, Payload, Persist,
    PersistId, Repair, SnapshotMeta, Term,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};

/// The disk contents that a member would find after a power loss.
#[derive(Clone, Debug, Default, Hash)]
pub struct Disk {
    pub hard_state: HardState,
    pub base: SnapshotMeta,
    pub entries: Vec<Entry>,
}

impl Disk {
    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.base.last, |entry| entry.id)
    }

    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.last.index {
            return Some(self.base.last.term);
        }
        let at = index.0.checked_sub(self.base.last.index.0 + 1)?;
        self.entries
            .get(usize::try_from(at).unwrap())
            .map(|entry| entry.id.term)
    }

    /// Returns whether the disk has this entry, in its log or within its snapshot.
    pub fn holds(&self, id: EntryId) -> bool {
        id.index < self.base.last.index || self.term_at(id.index) == Some(id.term)
    }

    pub fn write(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(first) = persist.entries.first() {
            self.entries.retain(|entry| entry.id.index < first.id.index);
            // Skip entries that a snapshot installed after this write already covers.
            let after_base = self.last().index;
            let new = persist
                .entries
                .iter()
                .filter(|entry| entry.id.index > after_base);
            self.entries.extend(new.cloned());
        }
    }

    /// Makes the log start after `meta`, following the rule of `Node::install_snapshot`.
    pub fn install(&mut self, meta: &SnapshotMeta) {
        let agrees = self.term_at(meta.last.index) == Some(meta.last.term);
        self.entries
            .retain(|entry| agrees && entry.id.index > meta.last.index);
        self.base = meta.clone();
    }

    pub fn membership(&self) -> &Membership {
        let newest = self
            .entries
            .iter()
            .rev()
            .find_map(|entry| match &entry.payload {
                Payload::Membership { membership, .. } => Some(&**membership),
                Payload::Empty | Payload::Command(_) => None,
            });
        newest.unwrap_or(&self.base.membership)
    }
}

/// One member: its node (while it is running), its disk and its applied entries.
#[derive(Clone)]
pub struct Member {
    pub config: Config,
    pub node: Option<Node>,
    /// The synced disk contents.
    pub disk: Disk,
    /// The disk contents including unsynced writes.
    pub written: Disk,
    /// Writes not reported as durable yet, oldest first.
    pub writes: VecDeque<Write>,
    /// Messages that wait for a write.
    pub deferred: Vec<(PersistId, Envelope)>,
    pub disk_held: bool,
    /// While lost data is not repaired, all entries that any member had written at the restart.
    pub damaged: Option<BTreeSet<EntryId>>,
    /// What a restart finds during a repair.
    pub repair: Option<Repair>,
    /// An earlier state of the disk, to which it can return.
    pub image: Option<Disk>,
    /// Applied entries, by index; contiguous.
    pub applied: BTreeMap<LogIndex, Entry>,
}

#[derive(Clone)]
pub struct Write {
    pub persist: Persist,
    pub reported: bool,
}

impl Member {
    /// Returns whether the member has lost data, and has not noticed that yet.
    pub fn has_returned_to_image(&self) -> bool {
        self.damaged.is_some() && self.repair.is_none()
    }

    /// Returns whether a repair is complete. If the end of the log was lost, that needs a synced
    /// and applied entry that was appended after the restart.
    pub fn can_end_repair(&self) -> bool {
        let (Some(earlier), Some(node)) = (&self.damaged, &self.node) else {
            return false;
        };
        let is_proof = |entry: &Entry| !earlier.contains(&entry.id) && self.disk.holds(entry.id);
        node.is_restored() || !node.knows_log_end() && self.applied.values().any(is_proof)
    }
}

/// Hashes the IDs of writes relative to the oldest pending one.
impl Hash for Member {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self {
            config,
            node,
            disk,
            written,
            writes,
            deferred,
            disk_held,
            damaged,
            repair,
            image,
            applied,
        } = self;
        (config, node, disk, written, disk_held, damaged, applied).hash(state);
        (repair, image, writes.len(), deferred.len()).hash(state);
        let oldest = writes.front().map_or(0, |write| write.persist.id.0);
        for Write { persist, reported } in writes {
            let Persist {
                id,
                hard_state,
                entries,
            } = persist;
            (id.0 - oldest, hard_state, entries, reported).hash(state);
        }
        for (id, envelope) in deferred {
            (id.0 - oldest, envelope).hash(state);
        }
    }
}
