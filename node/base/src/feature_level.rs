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
    /// Users and roles have a size limit, and changing a permission also changes its duplicates.
    pub const BOUNDED_AUTH: Self = Self(2);
    /// Keyspaces can be created, and leases can belong to them.
    pub const KEYSPACES: Self = Self(3);
    /// Timestamps can decrease after a clock correction. Auth and keyspace changes get them too.
    pub const TIMESTAMPS: Self = Self(4);
    /// A keyspace has an identity, leaves a tombstone, and keeps its mod revisions when moved.
    pub const LINEAGES: Self = Self(4);
    /// The highest level that this version supports.
    pub const LATEST: Self = Self::TIMESTAMPS;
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
