//! The extensible configuration of a node.

use crate::config::NodeConfig;
use crate::snapshot::Format;
use quorate_base::env::real::{machine_memory, memory_limit};
use quorate_member::Limits;
use quorate_member::tls::PortTls;
use std::net::SocketAddr;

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
    /// The core configuration, with the settings that existed in release 0.1.
    pub config: NodeConfig,
    /// The memory from which the node derives its budgets, in bytes. The default is the limit of
    /// the process's cgroup, or the machine's memory. A program that embeds a node should set it.
    pub memory_limit: Option<u64>,
    /// The node stops when its disk has not completed a write for this long, in ms. 0 means never.
    pub disk_timeout_ms: u64,
    /// The format of a snapshot for a client that does not choose one, such as `etcdctl`.
    pub snapshot_format: Format,
    /// Extra addresses at which a member that uses peer TLS also accepts plaintext peers.
    pub listen_peer_plaintext: Vec<SocketAddr>,
    /// The certificate with which a member without peer TLS connects to `https://` peer URLs.
    pub peer_dial_tls: Option<PortTls>,
    /// Whether a member that is starting, behind or cut off makes its clients use another member.
    pub redirects_clients: bool,
    /// Whether the node has the process to itself. It then measures the process's memory, and
    /// admits less when that is close to the limit.
    pub owns_process: bool,
    /// The etcd cluster from which this node takes over in a live switch.
    pub switch_from: Option<crate::SwitchFrom>,
}

impl From<NodeConfig> for NodeOptions {
    fn from(config: NodeConfig) -> Self {
        Self {
            config,
            memory_limit: None,
            disk_timeout_ms: Limits::DISK_TIMEOUT_MS,
            snapshot_format: Format::default(),
            listen_peer_plaintext: Vec::new(),
            peer_dial_tls: None,
            redirects_clients: true,
            owns_process: false,
            switch_from: None,
        }
    }
}

impl NodeOptions {
    pub(crate) fn limits(&self) -> Limits {
        let memory_bytes = self.memory_limit.or_else(memory_limit).unwrap_or(u64::MAX);
        let source = match self.memory_limit {
            Some(_) => "--memory-limit",
            None if Some(memory_bytes) != machine_memory() => "the cgroup",
            None => {
                "the machine's memory; if a hidden cgroup sets a lower limit, use --memory-limit"
            }
        };
        tracing::info!(
            memory_bytes,
            source,
            "deriving the budgets from this memory limit"
        );
        if memory_bytes < Limits::MEMORY_BYTES_MIN {
            tracing::warn!(
                memory_bytes,
                "the memory limit is too low to be kept. Raise it to at least 128 MiB"
            );
        }
        let limits = Limits::of_memory(memory_bytes);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Limits {
            // One core is reserved for the WAL, peer traffic and applying entries.
            threads: (cores - 1).clamp(1, limits.threads),
            disk_timeout_ms: self.disk_timeout_ms,
            ..limits
        }
    }
}
