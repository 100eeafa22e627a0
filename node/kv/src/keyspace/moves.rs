//! The stages and steps of a move between clusters, as plain values.
//!
//! `docs/internals/keyspace-moves.md` explains the protocol.

use super::ClientCredentials;
use crate::types::{LeaseId, Revision};
use bytes::Bytes;
use quorate_base::codec::codec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A keyspace's stage in a move between clusters. Only an active keyspace serves clients and lets
/// its leases expire.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The keyspace is not moving, or is the source of a move and still accepts writes.
    #[default]
    Active,
    /// The keyspace is the target of a move, and is receiving keys.
    Filling {
        /// The move coordinator's record of what was copied, which the state machine does not read.
        progress: Bytes,
    },
    /// The keyspace is the source of a move, and rejects all changes.
    Frozen {
        /// The ID of the move that froze the keyspace.
        move_id: u64,
    },
    /// The keyspace has moved to another cluster, and this copy is obsolete.
    Moved {
        /// The ID of the move that relocated the keyspace.
        move_id: u64,
        /// The URLs to which the keyspace's clients are redirected.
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
    /// The key's create revision in the source cluster.
    pub created: Revision,
    /// The number of puts since the key was created, or 0 if it was deleted.
    pub version: i64,
    /// The key's lease, or 0.
    pub lease: LeaseId,
}

/// A part of a keyspace that is copied in one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Changed and deleted keys, in order.
    pub entries: Vec<Entry>,
    /// The leases of `entries`, or all leases in `lease_span`, with their TTLs in seconds.
    pub leases: Vec<(LeaseId, u64)>,
    /// The inclusive range of lease IDs for which `leases` lists every lease of the keyspace.
    pub lease_span: Option<(LeaseId, LeaseId)>,
}

/// A restore of a keyspace's keys that has not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restoring {
    /// The revision that is restored, in this cluster or in an archive.
    pub revision: Revision,
    /// The client's description of its request, which the state machine does not read.
    pub request: String,
}

/// One step of a move, an import or a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// Creates an empty target keyspace, or empties an existing one.
    Prepare {
        /// The minimum to which the store's revision is raised.
        revision: Revision,
        /// The initial `progress` of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Writes a page of copied keys and leases to the target keyspace.
    Import {
        /// The keys and leases.
        page: Page,
        /// The new `progress` of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Stops all changes to the source keyspace.
    Freeze,
    /// Makes a frozen source active again.
    Thaw,
    /// Marks a frozen source keyspace as [`Stage::Moved`], without changing its generation.
    Seal {
        /// The step is rejected unless the store's revision is below this.
        below: Revision,
        /// The URLs to which the keyspace's clients are redirected.
        endpoints: Vec<String>,
    },
    /// Makes the target keyspace serve clients.
    Activate,
    /// Removes the target keyspace of a canceled move.
    Discard,
    /// Like [`MoveStep::Prepare`], but the target keeps the source's identity and mod revisions.
    PrepareExact {
        /// The identity of the source keyspace.
        identity: u64,
        /// The initial `progress` of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Like [`MoveStep::Import`], but keeps the mod revisions of the keys.
    ImportExact {
        /// The keys and leases.
        page: Page,
        /// The mod revision of each entry.
        modified: Vec<Revision>,
        /// The new `progress` of [`Stage::Filling`].
        progress: Bytes,
    },
    /// Activates the target keyspace, or reactivates a source that is [`Stage::Moved`].
    Serve {
        /// The store's revision is raised above this value.
        above: Revision,
    },
    /// Sets the target's clients, and stores their credentials until the activation.
    Bind {
        /// The clients with the credentials that they have in the source cluster.
        credentials: ClientCredentials,
        /// The unrelated users of this cluster that clients of the same name may replace.
        adopted: BTreeSet<Arc<str>>,
    },
    /// Starts or ends a restore, during which an active keyspace rejects its clients.
    Restore(Option<Restoring>),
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
    struct Restoring { revision, request }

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
        10 = Bind { credentials, adopted },
        11 = Restore(restoring),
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
