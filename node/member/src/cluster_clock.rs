//! Derives the time that a member trusts from its wall clock, its monotonic clock and its peers.
//!
//! A step of the wall clock is ignored until it has lasted for a while. A majority of the known
//! clocks overrules this member's for as long as they differ. The module reads no clock itself.

use quorate_kv::CLOCK_TOLERANCE_MS;
use std::collections::BTreeMap;

/// A step back is accepted after this long, and a peer's time is forgotten.
const HOLD_MS: u64 = 60_000;
/// A step forward is accepted sooner, because it is usually right, as after a suspend.
const FORWARD_HOLD_MS: u64 = 15_000;

/// The time as a member knows it, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The trusted time, since 1970.
    pub unix_ms: u64,
    /// How far the wall clock is ahead of that. If it is trusted although no peer agrees, this is
    /// how far it is ahead of the earliest peer.
    pub skew_ms: i64,
    /// The trusted time, or the earliest peer's if that is earlier and no peer agrees.
    pub earliest_ms: u64,
    /// Whether a peer agrees, or the time has been steady for a minute. Only such a time may
    /// overrule a later timestamp in the stored data.
    pub is_settled: bool,
    /// The time without the peers' influence, which is what they are told.
    pub(crate) own_ms: u64,
    pub(crate) monotonic_ms: u64,
}

/// Every offset is a time since 1970 minus the monotonic time.
#[derive(Debug, Default)]
pub struct ClusterClock {
    /// The accepted offset of the wall clock, and the monotonic time since which it has had it.
    own: Option<(i64, u64)>,
    /// A different offset, and the monotonic time since which the wall clock has had it.
    step: Option<(i64, u64)>,
    /// The offset of each peer, and when it was measured.
    peers: BTreeMap<u64, (i64, u64)>,
}

fn offset(unix_ms: u64, monotonic_ms: u64) -> i64 {
    unix_ms
        .cast_signed()
        .wrapping_sub(monotonic_ms.cast_signed())
}

fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= CLOCK_TOLERANCE_MS
}

impl ClusterClock {
    /// Records the time with which a peer has responded. A slow round trip is too imprecise.
    pub fn hear(&mut self, peer: u64, unix_ms: u64, sent_ms: u64, now_ms: u64) {
        if (sent_ms..=sent_ms.saturating_add(CLOCK_TOLERANCE_MS / 2)).contains(&now_ms) {
            let offset = offset(unix_ms, sent_ms.midpoint(now_ms));
            self.peers.insert(peer, (offset, now_ms));
        }
    }

    /// Returns the trusted time for a reading of both clocks.
    pub fn read(&mut self, wall_ms: u64, now_ms: u64) -> Reading {
        let wall = offset(wall_ms, now_ms);
        let (own, started_ms) = self.own.get_or_insert((wall, now_ms));
        let step = self.step.filter(|(step, _)| agree(*step, wall));
        let since_ms = step.map_or(now_ms, |(_, since_ms)| since_ms);
        let hold_ms = if wall > *own {
            FORWARD_HOLD_MS
        } else {
            HOLD_MS
        };
        if agree(*own, wall) {
            (*own, self.step) = (wall, None);
        } else if now_ms >= since_ms + hold_ms {
            (*own, *started_ms, self.step) = (wall, since_ms, None);
        } else {
            self.step = Some((wall, since_ms));
        }
        let (own, is_steady) = (*own, self.step.is_none() && now_ms >= *started_ms + HOLD_MS);
        self.peers.retain(|_, (_, at_ms)| now_ms < *at_ms + HOLD_MS);
        let trusted = self.outvoted(own).unwrap_or(own);
        let is_confirmed = self.offsets().any(|it| agree(it, trusted));
        let rival = self.offsets().min().filter(|_| !is_confirmed);
        let time = |offset: i64| now_ms.saturating_add_signed(offset);
        Reading {
            unix_ms: time(trusted),
            skew_ms: wall.saturating_sub(rival.filter(|_| wall == trusted).unwrap_or(trusted)),
            earliest_ms: time(rival.map_or(trusted, |it| it.min(trusted))),
            is_settled: is_steady || is_confirmed,
            own_ms: time(own),
            monotonic_ms: now_ms,
        }
    }

    fn offsets(&self) -> impl Iterator<Item = i64> {
        self.peers.values().map(|(offset, _)| *offset)
    }

    /// Returns a peer's offset that a majority of all clocks agrees with, if `own` does not.
    fn outvoted(&self, own: i64) -> Option<i64> {
        let votes = |offset: i64| self.offsets().filter(|it| agree(*it, offset)).count();
        let mut others = self.offsets().filter(|it| !agree(*it, own));
        others.find(|it| 2 * votes(*it) > self.peers.len() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    #[test]
    fn a_step_is_ignored_until_it_has_lasted() {
        for (wrong, hold_ms) in [(NOON + HOUR, 15_000), (NOON - HOUR, 60_000)] {
            let mut clock = ClusterClock::default();
            let mut read = |wall, now_ms| clock.read(wall + now_ms, now_ms).unix_ms - now_ms;
            assert_eq!(read(NOON, 0), NOON);
            assert_eq!([read(wrong, 1000), read(wrong, hold_ms + 999)], [NOON; 2]);
            assert_eq!(
                read(NOON + 500, 61_000),
                NOON + 500,
                "a small one is followed"
            );
            assert_eq!(read(wrong, 62_000), NOON + 500, "the wait starts again");
            assert_eq!(read(wrong, 62_000 + hold_ms), wrong);
        }
    }

    #[test]
    fn a_time_is_not_settled_while_the_wall_clock_contradicts_it() {
        let mut clock = ClusterClock::default();
        let mut is_settled = |wall, now_ms| clock.read(wall + now_ms, now_ms).is_settled;
        assert!(!is_settled(NOON - HOUR, 0));
        for now_ms in [55_000, 65_000, 70_000, 114_000] {
            assert!(!is_settled(NOON, now_ms), "{now_ms}");
        }
        assert!(is_settled(NOON, 115_000));
    }

    #[test]
    fn two_peers_overrule_a_clock_and_one_does_not() {
        let mut clock = ClusterClock::default();
        clock.hear(2, NOON, 0, 0);
        let alone = clock.read(NOON + HOUR, 0);
        assert_eq!((alone.unix_ms, alone.is_settled), (NOON + HOUR, false));
        assert_eq!(
            (alone.skew_ms, alone.earliest_ms),
            (HOUR.cast_signed(), NOON)
        );
        clock.hear(3, NOON, 0, 5000);
        assert_eq!(clock.read(NOON + HOUR, 0), alone, "the response was slow");
        clock.hear(3, NOON, 0, 0);
        let outvoted = clock.read(NOON + HOUR, 0);
        assert_eq!(
            (outvoted.unix_ms, outvoted.own_ms, outvoted.skew_ms),
            (NOON, NOON + HOUR, HOUR.cast_signed())
        );
        assert!(outvoted.is_settled);
    }

    #[test]
    fn a_wrong_peer_does_not_move_a_clock() {
        let mut clock = ClusterClock::default();
        clock.hear(2, NOON + HOUR, 0, 0);
        clock.hear(3, NOON + 100, 0, 0);
        let reading = clock.read(NOON, 0);
        assert_eq!((reading.unix_ms, reading.skew_ms), (NOON, 0));
    }
}
