//! Tests the core in isolation, without threads, log or network.

mod catch_up;
mod comparison;
mod drain;
mod failover;
pub mod fixture;
mod history;
mod limits;
mod message_filter;
mod messages;
mod protocols;
mod refusals;
mod removal;
mod stalled;
mod views;

use crate::core::Core;
use quorate_kv::Store;
use quorate_raft::{Entry, Node};

/// Accessors through which the driver's tests inspect and change the core.
impl Core {
    pub fn raft(&self) -> &Node {
        &self.raft
    }

    pub fn state(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Queues an entry for applying, as if a quorum had committed it.
    pub fn commit(&mut self, entry: Entry) {
        self.to_apply.extend(vec![entry]);
    }
}
