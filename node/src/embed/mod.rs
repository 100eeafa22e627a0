//! Embeds a replicated store in your own process, without a separate server or a client library.
//!
//! ```
//! use quorate_node::embed::Store;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let scratch = tempfile::tempdir()?;
//! # let dir = scratch.path().join("data");
//! let mut store = Store::open(dir)?;
//! store.ready().await?;
//! store.put("greeting", "hello").await?;
//! assert_eq!(store.get("greeting").await?.unwrap().value, "hello");
//! store.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! Reads are linearizable, and a successful write is durable on a quorum of members. A write that
//! fails with [`Code::Unavailable`] may have been applied, so retry it only if a [`Compare`] guards
//! it. Calls need a tokio runtime with timers, and pass all permission checks. `node/examples` has
//! two complete examples.

mod lease;
mod watcher;

pub use crate::service::{Code, Status};
pub use lease::{Lease, Lock};
pub use quorate_kv::{
    Compare, CompareResult, CompareTarget, DeleteRange, Event, Interval, KeyValue, LeaseId, Put,
    Revision, Txn, TxnOp, TxnOpResult, TxnResult,
};
pub use watcher::{Update, Watcher};

use crate::config::{AutoCompaction, InitialMember, InitialState, NodeConfig, Start};
use crate::service::{Call, Client, Terms};
use crate::{Node, NodeOptions, RunError};
use bytes::Bytes;
use quorate_kv::{Caller, Compact, RangeRequest};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// How long [`Store::open`] and [`Store::join`] keep old revisions, ms.
const HISTORY_MS: u64 = 3_600_000;

/// One member of a cluster. Dropping it is as safe as a crash. [`Store::close`] stops it
/// gracefully.
pub struct Store {
    node: Node,
    client: Client,
}

impl Store {
    /// Opens a single-member store that listens on no port.
    ///
    /// # Errors
    /// The directory is in use, or cannot be created.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, RunError> {
        let name = SocketAddr::from(([127, 0, 0, 1], 2380));
        Self::start(NodeConfig {
            listen_peer: Vec::new(),
            ..config(dir.into(), name, &[name])
        })
    }

    /// Opens the member that listens on `own`, in the cluster that `all` form. Every member must
    /// get the same list. Peer traffic is plaintext. To use TLS, see [`Store::start`].
    ///
    /// # Errors
    /// The directory or the address is in use.
    pub fn join(
        dir: impl Into<PathBuf>,
        own: SocketAddr,
        all: &[SocketAddr],
    ) -> Result<Self, RunError> {
        Self::start(config(dir.into(), own, all))
    }

    /// Opens a member with a full node configuration, for example to use TLS, serve etcd clients or
    /// join an existing cluster. [`crate::flags::parse`] builds one from etcd's flags.
    ///
    /// # Errors
    /// Those of [`Node::start`].
    pub fn start(config: NodeConfig) -> Result<Self, RunError> {
        Self::start_with(config.into())
    }

    /// Like [`Store::start`], with all settings.
    ///
    /// # Errors
    /// Those of [`Node::start`].
    pub fn start_with(options: NodeOptions) -> Result<Self, RunError> {
        let node = Node::start_with(options)?;
        Ok(Self {
            client: node.client(Caller::NODE),
            node,
        })
    }

    /// Waits until the cluster has a leader, however long a quorum of members takes to start.
    ///
    /// # Errors
    /// The member stopped with an error before it became ready.
    pub async fn ready(&mut self) -> Result<(), RunError> {
        let service = self.node.service.clone();
        tokio::select! {
            () = service.ready() => Ok(()),
            ended = self.node.ended() => ended,
        }
    }

    /// Transfers leadership, finishes the accepted requests, and releases the data directory.
    pub async fn close(self) {
        self.node.stop().await;
    }

    /// Reads a key; `None` if it does not exist.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<KeyValue>, Status> {
        let request = RangeRequest::new(Interval::Key(key.into()));
        self.call()
            .range(request, |mut found, _| found.kvs.pop())
            .await
    }

    /// Reads all keys that begin with `prefix`, in order and at one revision.
    pub async fn list(&self, prefix: impl Into<Bytes>) -> Result<Vec<KeyValue>, Status> {
        let request = RangeRequest::new(Interval::prefix(prefix.into()));
        self.call().range(request, |found, _| found.kvs).await
    }

    /// Writes a key, and returns the new revision.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Status> {
        Ok(self.call().put(Put::new(key, value)).await?.0)
    }

    /// Deletes a key, and returns whether it existed.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Status> {
        let delete = DeleteRange {
            interval: Interval::Key(key.into()),
            prev_kv: false,
        };
        Ok(self.call().delete_range(delete).await?.1.deleted > 0)
    }

    /// Runs a transaction, which compares and writes atomically.
    pub async fn txn(&self, txn: Txn) -> Result<TxnResult, Status> {
        Ok(self.call().txn(txn).await?.1)
    }

    /// Compacts the history before `revision`.
    pub async fn compact(&self, revision: Revision) -> Result<(), Status> {
        self.call()
            .compact(Compact {
                revision,
                physical: false,
            })
            .await
            .map(drop)
    }

    /// Watches the keys that start with `prefix`.
    pub fn watch(&self, prefix: impl Into<Bytes>) -> Watcher {
        Watcher::new(self.client.clone(), Interval::prefix(prefix.into()))
    }

    /// Grants a lease. Its keys are deleted `ttl` after this process loses contact with the
    /// cluster.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Status> {
        Lease::grant(self.client.clone(), ttl).await
    }

    /// Acquires the lock `name`, waiting in the same queue as etcd clients. The lock is released
    /// `ttl` after this process loses contact with the cluster.
    pub async fn lock(&self, name: impl AsRef<[u8]>, ttl: Duration) -> Result<Lock, Status> {
        self.lease(ttl).await?.lock(name.as_ref()).await
    }

    fn call(&self) -> Call<'_> {
        self.client.call(Terms::default())
    }
}

fn config(dir: PathBuf, own: SocketAddr, all: &[SocketAddr]) -> NodeConfig {
    let member = |address: &SocketAddr| InitialMember {
        name: address.to_string(),
        peer_url: format!("http://{address}"),
    };
    let InitialMember { name, peer_url } = member(&own);
    let mut config = NodeConfig {
        listen_client: Vec::new(),
        listen_admin: None,
        listen_peer: vec![own],
        advertise_peer_urls: vec![peer_url],
        start: Start::Static {
            initial_cluster: all.iter().map(member).collect(),
            state: InitialState::New,
            token: "embedded".to_owned(),
        },
        ..NodeConfig::managed(name, dir)
    };
    config.hot.auto_compaction = AutoCompaction::Periodic {
        retention_ms: HISTORY_MS,
    };
    config
}
