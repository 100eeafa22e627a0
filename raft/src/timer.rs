//! The election timer, which counts ticks since the last contact with a leader up to a jittered
//! timeout.
//!
//! The jitter is a pure function (`jitter`), so a run can be replayed from its seed. The timer does
//! not know how long a tick is or why it was reset.

use crate::config::Config;
use crate::types::{MemberId, Term};

/// The election timer, which counts the ticks until a member without a leader campaigns.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Timer {
    elapsed: u32,
    /// The current randomized timeout in ticks, within `election_ticks..2 * election_ticks`.
    limit: u32,
    attempt: u32,
}

impl Timer {
    pub fn new(config: &Config, term: Term) -> Self {
        Self {
            elapsed: 0,
            limit: limit(config, term, 0),
            attempt: 0,
        }
    }

    /// Restarts the timer, after contact with a leader or after granting a vote.
    pub fn restart(&mut self) {
        self.elapsed = 0;
    }

    /// Makes the timeout pass at the next tick, unless the timer is restarted first.
    pub fn expire(&mut self) {
        self.elapsed = u32::MAX;
    }

    /// Counts the minimum election timeout as passed, so that only the jitter is left to wait for.
    pub fn skip_to_jitter(&mut self, config: &Config) {
        self.elapsed = self.elapsed.max(config.election_ticks);
    }

    /// Picks a new timeout for a new term. The elapsed ticks are kept, so that a candidate with an
    /// outdated log cannot delay the other members by raising the term.
    pub fn new_term(&mut self, config: &Config, term: Term) {
        self.attempt = 0;
        self.limit = limit(config, term, 0);
    }

    /// Restarts the timer for a new campaign. It picks a new timeout, so that two candidates do not
    /// keep colliding.
    pub fn new_attempt(&mut self, config: &Config, term: Term) {
        self.elapsed = 0;
        self.attempt = self.attempt.saturating_add(1);
        self.limit = limit(config, term, self.attempt);
    }

    /// Counts one tick, and returns whether the timeout has passed.
    pub fn tick(&mut self) -> bool {
        self.elapsed = self.elapsed.saturating_add(1);
        self.elapsed >= self.limit
    }

    /// Returns whether the leader was heard from within the minimum election timeout. No vote is
    /// granted during that time (thesis §6.4.1).
    pub fn is_fresh(&self, config: &Config) -> bool {
        self.elapsed < config.election_ticks
    }
}

fn limit(config: &Config, term: Term, attempt: u32) -> u32 {
    let base = config.election_ticks;
    base + jitter(config.seed, config.id, term, attempt, base)
}

/// Returns a deterministic pseudorandom number below `range`.
fn jitter(seed: u64, id: MemberId, term: Term, attempt: u32, range: u32) -> u32 {
    assert!(range > 0, "the election timeout is 0 ticks");
    let mut hash = seed;
    for word in [id.0, term.0, u64::from(attempt)] {
        hash = mix(hash ^ word);
    }
    u32::try_from(hash % u64::from(range)).expect("a remainder is below its u32 divisor")
}

/// Mixes `word` in two multiply-and-shift rounds, so that each input bit affects every output bit.
/// The multipliers are odd, which makes this a bijection, and are otherwise arbitrary.
const fn mix(word: u64) -> u64 {
    let mut x = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 31)).wrapping_mul(0xd1b5_4a32_d192_ed03);
    x = (x ^ (x >> 29)).wrapping_mul(0xaef1_7502_108e_f2d9);
    x ^ (x >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_jitter_is_deterministic_and_covers_its_whole_range() {
        let draw = |id: u64, attempt| jitter(7, MemberId(id), Term(3), attempt, 10);
        assert_eq!(draw(1, 0), draw(1, 0));
        let mut hits = [0u32; 10];
        for id in 1..=100 {
            for attempt in 0..100 {
                hits[usize::try_from(draw(id, attempt)).unwrap()] += 1;
            }
        }
        assert!(
            hits.iter().all(|hits| (850..1150).contains(hits)),
            "uneven: {hits:?}"
        );
    }
}
