//! The extensible configuration of a node.

use crate::config::NodeConfig;

/// All settings of a node.
///
/// Programs build a [`NodeConfig`] with a struct literal, so that type cannot gain fields. Every
/// setting that it lacks is a field of this type, and has its default after `from`.
///
/// ```
/// use quorate_node::{NodeConfig, NodeOptions};
///
/// let mut options = NodeOptions::from(NodeConfig::managed("a", "data"));
/// options.config.heartbeat_ms = 50;
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeOptions {
    /// The settings of release 0.1.
    pub config: NodeConfig,
}

impl From<NodeConfig> for NodeOptions {
    fn from(config: NodeConfig) -> Self {
        Self { config }
    }
}
