//! Undoes the steps of a move that its mover has not continued.
//!
//! A frozen source is thawed, so that a failed mover causes only a short outage. A target that was
//! only created is discarded. Its creation has no generation to compare, so a late request can
//! create it after its move has ended, and it would then block the next move to this cluster.

use crate::core::Core;
use quorate_kv::keyspace::{Keyspace, KeyspaceOp, MoveStep, Stage};
use quorate_kv::{Caller, Op};
use quorate_raft::mark;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a keyspace may stay frozen.
const FROZEN_MS_MAX: u64 = 10_000;
/// How long a new target waits for the second step of its move.
const UNUSED_MS_MAX: u64 = 60_000;
/// The time after which a step that has not taken effect is proposed again.
const RETRY_MS: u64 = 1_000;

/// The time at which each stalled move is undone, by the generation of its keyspace.
pub type Deadlines = BTreeMap<u64, u64>;

/// Returns the ID of the move, the step that undoes it, and the timeout for that step.
fn undo(keyspace: &Keyspace) -> Option<(u64, MoveStep, u64)> {
    match keyspace.stage {
        Stage::Frozen { move_id } => Some((move_id, MoveStep::Thaw, FROZEN_MS_MAX)),
        Stage::Filling { .. } if keyspace.generation == keyspace.id => {
            Some((keyspace.arrived_by, MoveStep::Discard, UNUSED_MS_MAX))
        }
        Stage::Filling { .. } | Stage::Active | Stage::Moved { .. } => None,
    }
}

impl Core {
    /// Every member keeps the deadlines, so that a change of leader does not restart them.
    pub(super) fn undo_stalled_moves(&mut self) {
        let (table, now_ms) = (self.store.reader().keyspaces(), self.time.ms());
        let before = std::mem::take(&mut self.stalled_moves);
        for keyspace in table.moving() {
            let Some((move_id, step, timeout_ms)) = undo(keyspace) else {
                continue;
            };
            let (name, generation) = (Arc::clone(&keyspace.name), keyspace.generation);
            let mut due_ms = *before.get(&generation).unwrap_or(&(now_ms + timeout_ms));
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
                self.propose_unawaited(&Caller::NODE, Op::Keyspace(op));
                due_ms = now_ms + RETRY_MS;
            }
            self.stalled_moves.insert(generation, due_ms);
        }
    }
}
