//! Lets only a few moves copy at once, so that draining a cluster does not lengthen their pauses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::super::Error;
use crate::ids::UnixMs;

const MOVES_MAX: usize = 2;
/// A move keeps its turn between passes, but not if its passes have stopped.
const TURN_MS: i64 = 120_000;

/// The keyspaces whose moves have a turn, with its end. All passes share it.
#[derive(Clone, Default)]
pub struct Turns(Arc<Mutex<BTreeMap<String, UnixMs>>>);

impl Turns {
    pub(super) fn take(&self, keyspace: &str, now: UnixMs) -> Result<(), Error> {
        let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|other, end| other != keyspace && now < *end);
        if turns.len() >= MOVES_MAX {
            return Err(Error::NotYet(format!(
                "The move waits for its turn, because only {MOVES_MAX} run at once"
            )));
        }
        turns.insert(keyspace.to_owned(), now.plus(TURN_MS));
        Ok(())
    }

    pub(super) fn end(&self, keyspace: &str) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(keyspace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_third_move_waits_until_another_has_ended_or_stopped() {
        let turns = Turns::default();
        let take = |name, ms| turns.take(name, UnixMs(ms)).is_ok();
        assert_eq!(
            ["a", "b", "c", "a"].map(|it| take(it, 0)),
            [true, true, false, true]
        );
        turns.end("a");
        assert_eq!(["c", "d"].map(|it| take(it, 1)), [true, false]);
        assert_eq!(["d", "e"].map(|it| take(it, TURN_MS)), [true, false]);
    }
}
