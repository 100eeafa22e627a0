//! Thaws a keyspace whose move has stalled, so that a failed mover causes only a short outage.

use crate::core::Core;
use quorate_kv::keyspace::{KeyspaceOp, MoveStep, Stage};
use quorate_kv::{Caller, Op};
use quorate_raft::mark;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a keyspace may stay frozen.
const FROZEN_MS_MAX: u64 = 10_000;
/// The time after which a thaw that has not taken effect is proposed again.
const RETRY_MS: u64 = 1_000;

/// The time at which each frozen keyspace is thawed, by its generation.
pub type Deadlines = BTreeMap<u64, u64>;

impl Core {
    /// Every member keeps the deadlines, so that a change of leader does not restart them.
    pub(super) fn thaw_keyspaces(&mut self) {
        let (table, now_ms) = (self.store.reader().keyspaces(), self.time.ms());
        let before = std::mem::take(&mut self.thaws);
        for keyspace in table.moving() {
            let Stage::Frozen { move_id } = keyspace.stage else {
                continue;
            };
            let (name, generation) = (Arc::clone(&keyspace.name), keyspace.generation);
            let mut due_ms = *before.get(&generation).unwrap_or(&(now_ms + FROZEN_MS_MAX));
            if now_ms >= due_ms && self.leads() {
                mark!("keyspace: the leader thaws it");
                tracing::warn!(
                    keyspace = &*name,
                    "a move has stalled; thawing the keyspace"
                );
                let thaw = KeyspaceOp::Move {
                    name,
                    generation,
                    move_id,
                    step: Arc::new(MoveStep::Thaw),
                };
                self.propose_unawaited(&Caller::NODE, Op::Keyspace(thaw));
                due_ms = now_ms + RETRY_MS;
            }
            self.thaws.insert(generation, due_ms);
        }
    }
}
