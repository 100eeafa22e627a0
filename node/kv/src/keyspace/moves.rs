//! The stages and steps of a move between clusters, as plain values.
//!
//! `docs/design/keyspace-moves.md` explains the protocol.

use crate::types::{LeaseId, Revision};
use bytes::Bytes;
use quorate_base::codec::codec;

/// The part that a keyspace plays in a move. Only an active keyspace serves clients, and only its
/// leases expire.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// It takes part in no move, or is a source that is still being copied.
    #[default]
    Active,
    /// It is the target of a move.
    Filling {
        /// The caller's record of what was copied. It is opaque to the state machine.
        progress: Bytes,
    },
    /// It is the source of a move, and does not change.
    Frozen {
        /// The move that has frozen it.
        move_id: u64,
    },
    /// It is the copy that a move has left behind.
    Moved {
        /// The move that has sealed it.
        move_id: u64,
        /// The URLs that its clients are sent to.
        endpoints: Vec<String>,
    },
}

/// A stored key as it is copied between clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key, with the keyspace's prefix.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision of the source at which the key was created.
    pub created: Revision,
    /// The number of puts since then, or 0 if the key was deleted.
    pub version: i64,
    /// The key's lease, or 0.
    pub lease: LeaseId,
}

/// A part of a keyspace that is copied in one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Changed and deleted keys, in order.
    pub entries: Vec<Entry>,
    /// The leases of those keys, or all leases in `lease_span`, with their TTLs in seconds.
    pub leases: Vec<(LeaseId, u64)>,
    /// The first and the last ID for which `leases` is complete.
    pub lease_span: Option<(LeaseId, LeaseId)>,
}

/// One step of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// Creates an empty target, or empties it.
    Prepare {
        /// The store's revision rises to at least this.
        revision: Revision,
        /// The first value of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Applies a page to the target.
    Import {
        /// The keys and leases.
        page: Page,
        /// The next value of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Stops all changes to the source.
    Freeze,
    /// Makes a frozen source active again.
    Thaw,
    /// Makes a frozen source [`Stage::Moved`]. Its generation stays.
    Seal {
        /// The step is rejected unless the store's revision is below this.
        below: Revision,
        /// The URLs that its clients are sent to.
        endpoints: Vec<String>,
    },
    /// Makes the target active.
    Activate,
    /// Removes the target.
    Discard,
    /// Like [`MoveStep::Prepare`], for an exact copy, which keeps the identity and the mod
    /// revisions.
    PrepareExact {
        /// The identity of the source.
        identity: u64,
        /// The first value of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Applies a page to an exact copy.
    ImportExact {
        /// The keys and leases.
        page: Page,
        /// The mod revision of each entry.
        modified: Vec<Revision>,
        /// The next value of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Makes a target, or a copy that a move has left behind, active.
    Serve {
        /// The store's revision rises above this.
        above: Revision,
    },
}

codec! {
    enum Stage {
        0 = Active,
        1 = Filling { progress },
        2 = Frozen { move_id },
        3 = Moved { move_id, endpoints },
    }

    struct Entry { key, value, created, version, lease }
    struct Page { entries, leases, lease_span }

    enum MoveStep {
        0 = Prepare { revision, progress },
        1 = Import { page, progress },
        2 = Freeze,
        3 = Thaw,
        4 = Seal { below, endpoints },
        5 = Activate,
        6 = Discard,
        7 = PrepareExact { identity, progress },
        8 = ImportExact { page, modified, progress },
        9 = Serve { above },
    }
}

impl MoveStep {
    /// Returns the keys that the step copies.
    pub(crate) fn entries(&self) -> &[Entry] {
        match self {
            Self::Import { page, .. } | Self::ImportExact { page, .. } => &page.entries,
            _ => &[],
        }
    }
}

impl Entry {
    /// Returns the approximate space that the entry takes in a message and in the store.
    pub fn bytes(&self) -> u64 {
        64 + self.key.len() as u64 + self.value.len() as u64
    }
}
