//! Rolls back a keyspace move between clusters when the client that drives it has stalled.
//!
//! A frozen source keyspace is unfrozen, so that a failed client causes only a short outage. A
//! target keyspace that was created but never used is discarded. A delayed request can create one
//! after its move has ended, and it would block the next move to this cluster.

use crate::core::Core;
use crate::core::input::Proposer;
use quorate_kv::keyspace::{Keyspace, KeyspaceOp, MoveStep, Stage};
use quorate_kv::{Caller, Op};
use quorate_raft::mark;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a keyspace may stay frozen for a move before the leader unfreezes it.
const FROZEN_MS_MAX: u64 = 10_000;
/// How long the newly created target of a keyspace move may stay unused before it is discarded.
const UNUSED_MS_MAX: u64 = 60_000;
/// The time after which a rollback that has not taken effect is proposed again.
const RETRY_MS: u64 = 1_000;

/// For each keyspace generation that is in a move, the time at which that move is rolled back.
pub type Deadlines = BTreeMap<u64, u64>;

/// Returns the ID of a keyspace's pending move, the step that rolls it back, and the delay in ms.
fn rollback_of(keyspace: &Keyspace) -> Option<(u64, MoveStep, u64)> {
    match keyspace.stage {
        Stage::Frozen { move_id } => Some((move_id, MoveStep::Thaw, FROZEN_MS_MAX)),
        Stage::Filling { .. } if keyspace.generation == keyspace.id => {
            Some((keyspace.arrived_by, MoveStep::Discard, UNUSED_MS_MAX))
        }
        Stage::Filling { .. } | Stage::Active | Stage::Moved { .. } => None,
    }
}

impl Core {
    /// Rolls back overdue keyspace moves. Followers track the deadlines too, in case they lead.
    pub(super) fn undo_stalled_moves(&mut self) {
        let table = self.store.reader().keyspaces();
        let now_ms = self.time.ms();

        // The map is rebuilt, which drops the deadlines of moves that have ended.
        let deadlines = std::mem::take(&mut self.stalled_moves);
        for keyspace in table.moving() {
            let Some((move_id, step, timeout_ms)) = rollback_of(keyspace) else {
                continue;
            };
            let name = Arc::clone(&keyspace.name);
            let generation = keyspace.generation;
            let mut due_ms = *deadlines.get(&generation).unwrap_or(&(now_ms + timeout_ms));

            if now_ms >= due_ms && self.leads() {
                let action = if matches!(step, MoveStep::Thaw) {
                    mark!("keyspace: the leader thaws it");
                    "thawing the keyspace"
                } else {
                    mark!("keyspace: the leader discards an unused target");
                    "removing its empty copy from this cluster"
                };
                tracing::warn!(keyspace = &*name, "a move has stalled; {action}");

                let op = KeyspaceOp::Move {
                    name,
                    generation,
                    move_id,
                    step: Arc::new(step),
                };
                self.propose_unawaited(&Caller::NODE, Op::Keyspace(op), Proposer::AnyLeader);
                due_ms = now_ms + RETRY_MS;
            }

            self.stalled_moves.insert(generation, due_ms);
        }
    }
}
