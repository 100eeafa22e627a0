//! The feature level, which decides how log entries are applied and which records may be written.
//!
//! The level is part of the replicated state, and it never decreases. Members of different versions
//! therefore apply every entry in the same way, and old entries replay unchanged.

use crate::codec::codec;
use std::fmt;

/// A feature level. `docs/upgrades.md` lists what each level changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The behavior of version 0.1.0. Every cluster starts at this level.
    pub const FIRST: Self = Self(1);
    /// Limits the size of users and roles. Permission changes also affect duplicates from etcd.
    pub const BOUNDED_AUTH: Self = Self(2);
    /// Keyspaces can be created, and leases can belong to them.
    pub const KEYSPACES: Self = Self(3);
    /// Lets timestamps decrease after a clock fix, and timestamps auth and keyspace changes too.
    pub const TIMESTAMPS: Self = Self(4);
    /// Keyspaces have IDs, leave tombstones, and keep mod revisions when moved between clusters.
    pub const LINEAGES: Self = Self(4);
    /// A request may copy more with `ignore_value` than fits in memory, as no member buffers it.
    pub const BOUNDED_COPIES: Self = Self(5);
    /// A keyspace that moves into the cluster brings the credentials of its clients.
    pub const MOVED_CREDENTIALS: Self = Self(5);
    /// The store records which CAs the members trust, and which they have dropped.
    pub const AUTHORITIES: Self = Self(5);
    /// A keyspace records a restore of its keys until that has finished.
    pub const TENANT_RESTORES: Self = Self(5);
    /// Small guarded updates are applied under the `NOSPACE` alarm.
    pub const GUARDED_UPDATES: Self = Self(5);
    /// A compaction frees the numbers of the authors that the history no longer has.
    pub const REUSED_AUTHORS: Self = Self(5);
    /// The store can mirror etcd, and take over from it.
    pub const LIVE_SWITCH: Self = Self(5);
    /// The highest level that this version supports.
    pub const LATEST: Self = Self::BOUNDED_COPIES;
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

codec! {
    struct FeatureLevel(level)
}
