//! Limits concurrent keyspace moves, so that draining a cluster does not lengthen write pauses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::ids::UnixMs;

const MOVES_MAX: usize = 2;
/// A move is requeued after running for this long, so that it cannot block the others forever.
const TURN_MS: i64 = 30 * 60_000;
/// The least time between the starts of two moves. kube-proxy updates its rules at most once per
/// second, so a Service that is switched right after another one would reject its clients longer.
const SPACING_MS: i64 = 2_000;

/// The namespace and the name of a keyspace.
type Name = (String, String);

/// The moves that are running or queued. All passes share it.
#[derive(Clone, Default)]
pub struct Turns(Arc<Mutex<Line>>);

#[derive(Default)]
struct Line {
    /// The time at which each running move was admitted.
    running: BTreeMap<Name, UnixMs>,
    waiting: VecDeque<Name>,
    /// The moves that were admitted from the queue since the last `take_woken`.
    woken: Vec<Name>,
    /// The earliest time at which another move may start.
    next_start: Option<UnixMs>,
}

impl Line {
    fn advance(&mut self, now: UnixMs) {
        self.running
            .retain(|_, start| *start <= now && now < start.plus(TURN_MS));
        while self.running.len() < MOVES_MAX
            && let Some(next) = self.waiting.pop_front()
        {
            self.running.insert(next.clone(), now);
            self.woken.push(next);
        }
    }
}

impl Turns {
    fn line(&self) -> MutexGuard<'_, Line> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a move may run. Otherwise, it is queued.
    pub(super) fn take(&self, keyspace: &Name, now: UnixMs) -> bool {
        let mut line = self.line();
        line.advance(now);
        if !line.running.contains_key(keyspace) && !line.waiting.contains(keyspace) {
            line.waiting.push_back(keyspace.clone());
            line.advance(now);
        }
        line.running.contains_key(keyspace)
    }

    /// Reserves a start time for an admitted move, and returns how long it must wait.
    pub(super) fn delay(&self, now: UnixMs) -> Duration {
        let mut line = self.line();
        // Cap the delay, in case the clock has been set back.
        let latest = now.plus(MOVES_MAX as i64 * SPACING_MS);
        let start = line.next_start.unwrap_or(now).clamp(now, latest);
        line.next_start = Some(start.plus(SPACING_MS));
        Duration::from_millis(start.0.abs_diff(now.0))
    }

    /// Removes the move of a keyspace, whether it is running or queued.
    pub fn end(&self, keyspace: &Name, now: UnixMs) {
        let mut line = self.line();
        line.running.remove(keyspace);
        line.waiting.retain(|other| other != keyspace);
        line.advance(now);
    }

    /// Returns the keyspaces that need a pass, because their move has been admitted.
    pub fn take_woken(&self) -> Vec<Name> {
        std::mem::take(&mut self.line().woken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyspace_moves_start_in_order_and_are_requeued_after_the_time_limit() {
        let turns = Turns::default();
        let name = |it: &str| (String::new(), it.to_owned());
        let take = |keyspace, ms| turns.take(&name(keyspace), UnixMs(ms));
        assert_eq!(
            ["a", "b", "c", "d", "a"].map(|it| take(it, 0)),
            [true, true, false, false, true]
        );
        turns.take_woken();
        turns.end(&name("a"), UnixMs(1));
        assert_eq!(turns.take_woken(), [name("c")]);
        assert_eq!(["d", "c"].map(|it| take(it, 1)), [false, true]);
        assert_eq!(["b", "d"].map(|it| take(it, TURN_MS)), [false, true]);
    }

    #[test]
    fn keyspace_moves_start_two_seconds_apart() {
        let turns = Turns::default();
        let delays = [60_000, 60_500, 70_000, 0].map(|ms| turns.delay(UnixMs(ms)).as_millis());
        assert_eq!(delays, [0, 1_500, 0, 4_000]);
    }
}
