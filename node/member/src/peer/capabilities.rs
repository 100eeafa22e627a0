//! The versions that a member supports, which it sends to its peers in the handshake.

use quorate_base::feature_level::FeatureLevel;
use std::sync::Arc;

/// The latest peer protocol. Raise it when a frame is added or changes its meaning, and name the
/// change in `Protocol`.
pub const PROTOCOL_MAX: u32 = 8;
/// The oldest peer protocol that this version speaks. Its handshake carries no capabilities.
pub const PROTOCOL_MIN: u32 = 4;

/// The versions that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// The peer protocol of this connection, or the latest one that the member speaks.
    pub protocol: u32,
    /// The member's Quorate version.
    pub version: Arc<str>,
    /// The highest feature level that the member accepts.
    pub max_level: FeatureLevel,
}

impl Capabilities {
    /// Returns the capabilities of this binary.
    pub fn latest() -> Self {
        Self {
            protocol: PROTOCOL_MAX,
            version: env!("CARGO_PKG_VERSION").into(),
            max_level: FeatureLevel::LATEST,
        }
    }

    /// Returns the capabilities of version 0.1.0, the only release that is limited to protocol 4.
    pub fn of_protocol_4() -> Self {
        Self {
            protocol: 4,
            version: "0.1.0".into(),
            max_level: FeatureLevel::FIRST,
        }
    }

    /// Returns the same capabilities for a connection that uses `protocol`.
    pub(crate) fn speaking(&self, protocol: u32) -> Self {
        Self {
            protocol,
            ..self.clone()
        }
    }
}
