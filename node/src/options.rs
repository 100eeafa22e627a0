//! The extensible configuration of a node.

use crate::config::NodeConfig;
use quorate_base::env::real::memory_limit;
use quorate_member::Limits;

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
    /// The memory from which the node derives its budgets, in bytes. The default is the limit of
    /// the process's cgroup, or the machine's memory. A program that embeds a node should set it.
    pub memory_limit: Option<u64>,
    /// The node stops when its disk has not completed a write for this long, in ms. 0 means never.
    pub disk_timeout_ms: u64,
}

impl From<NodeConfig> for NodeOptions {
    fn from(config: NodeConfig) -> Self {
        Self {
            config,
            memory_limit: None,
            disk_timeout_ms: Limits::DISK_TIMEOUT_MS,
        }
    }
}

impl NodeOptions {
    pub(crate) fn limits(&self) -> Limits {
        let memory_bytes = self.memory_limit.or_else(memory_limit).unwrap_or(u64::MAX);
        tracing::info!(memory_bytes, "deriving the budgets from this memory limit");
        if memory_bytes < Limits::MEMORY_BYTES_MIN {
            tracing::warn!(
                memory_bytes,
                "the memory limit is too low to be kept. Raise it to at least 128 MiB"
            );
        }
        Limits {
            disk_timeout_ms: self.disk_timeout_ms,
            ..Limits::of_memory(memory_bytes)
        }
    }
}
