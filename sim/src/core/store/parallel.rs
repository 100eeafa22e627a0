//! A disk that accepts concurrent writes and completes them in any order.
//!
//! Completed writes count as durable only up to the first gap. A crash keeps that prefix, and
//! possibly some of the writes that directly follow it, as a log on a real disk would.

use super::Durable;
use quorate_base::env::sim::Tape;
use quorate_raft::{Persist, PersistId};
use std::collections::VecDeque;

#[derive(Default)]
pub struct Parallel {
    pub durable: Durable,
    writing: VecDeque<(Persist, bool)>,
}

impl Parallel {
    pub fn new(durable: Durable) -> Self {
        Self {
            durable,
            writing: VecDeque::new(),
        }
    }

    pub(super) fn begin(&mut self, persist: Persist) {
        self.writing.push_back((persist, false));
    }

    pub(super) fn busy(&self) -> bool {
        self.writing.iter().any(|(_, done)| !done)
    }

    pub(super) fn finish(&mut self, tape: &mut Tape) -> Vec<PersistId> {
        let waiting: Vec<usize> = (0..self.writing.len())
            .filter(|position| !self.writing[*position].1)
            .collect();
        let Some(position) = tape.pick(&waiting).copied() else {
            return Vec::new();
        };
        self.writing[position].1 = true;
        let id = self.writing[position].0.id;
        while self.writing.front().is_some_and(|(_, done)| *done) {
            let (persist, _) = self.writing.pop_front().expect("it was just seen");
            self.durable.take(&persist);
        }
        vec![id]
    }

    pub(super) fn crash(&mut self, tape: &mut Tape) {
        // Keep entries one at a time: a prefix of a batch may survive the crash, but never a gap.
        'writes: for (mut persist, _) in std::mem::take(&mut self.writing) {
            if tape.chance(500) {
                break;
            }
            if let Some(hard_state) = persist.hard_state.take() {
                self.durable.hard_state = hard_state;
            }
            for entry in persist.entries {
                if tape.chance(200) {
                    break 'writes;
                }
                self.durable.append(&entry);
            }
        }
    }
}
