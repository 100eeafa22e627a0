//! Derives the time that a member trusts from its wall clock, its monotonic clock and its peers.
//!
//! A backward jump of the wall clock is ignored until it has lasted for a minute. A forward jump is
//! usually right, as after a suspend, so it is accepted if a peer's clock agrees or there is no
//! peer. If a majority of the known clocks agrees on a different time, that time is used instead.

use quorate_kv::CLOCK_TOLERANCE_MS;
use quorate_raft::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// How long an unconfirmed wall clock jump is ignored, and how long a peer's time stays valid.
const HOLD_MS: u64 = 60_000;

/// The time as a member knows it, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The trusted time, in ms since 1970.
    pub unix_ms: u64,
    /// How far the wall clock is ahead of `unix_ms`. If the wall clock is trusted but no peer
    /// agrees, it is compared with the earliest peer clock or the time before a recent jump.
    pub skew_ms: i64,
    /// Equals `unix_ms`, unless no peer agrees with that. Then it is the earliest known clock.
    pub earliest_ms: u64,
    /// Whether a peer's clock agrees with `unix_ms`, or ours has not jumped for a minute. Only then
    /// may `unix_ms` overrule a later timestamp in the stored data.
    pub is_settled: bool,
    /// The time that is reported to peers. It is independent of their clocks, and includes an
    /// unconfirmed forward jump, so that they can confirm their own jump.
    pub(crate) own_ms: u64,
    pub(crate) monotonic_ms: u64,
}

/// Tracks the wall clocks of this member and its peers, each as an offset from the monotonic clock.
#[derive(Debug, Default)]
pub struct ClusterClock {
    /// Whether even a member without peers waits a minute before it accepts a forward clock jump.
    pub is_cautious: bool,
    /// The accepted offset of the wall clock, and the monotonic time at which it first appeared.
    own: Option<(i64, u64)>,
    /// The offset after a clock jump that is not accepted yet, and the monotonic time of the jump.
    step: Option<(i64, u64)>,
    /// The value of `own` before a recent clock jump. A jump back to it is accepted immediately.
    earlier: Option<(i64, u64)>,
    /// For each peer, its wall clock's offset from our monotonic clock, and when it was measured.
    peers: BTreeMap<MemberId, (i64, u64)>,
    /// The members that were removed from the cluster.
    removed: BTreeSet<MemberId>,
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
    /// Records a peer's wall clock time, unless the round trip was too slow to be precise.
    pub fn hear(&mut self, peer: MemberId, unix_ms: u64, sent_ms: u64, now_ms: u64) {
        if (sent_ms..=sent_ms.saturating_add(CLOCK_TOLERANCE_MS / 2)).contains(&now_ms) {
            let offset = offset(unix_ms, sent_ms.midpoint(now_ms));
            self.peers.insert(peer, (offset, now_ms));
        }
    }

    /// Leaves a removed member out of the majority, because its machine may rejoin with a new ID.
    /// Its last time can still contradict a jump of our clock.
    pub(crate) fn note_removal(&mut self, peer: MemberId) {
        self.removed.insert(peer);
    }

    /// Returns the trusted time, given the wall clock and the monotonic clock.
    pub fn read(&mut self, wall_ms: u64, now_ms: u64) -> Reading {
        let wall = offset(wall_ms, now_ms);
        self.peers.retain(|_, (_, at_ms)| now_ms < *at_ms + HOLD_MS);
        let (own, since_ms) = self.follow(wall, now_ms);
        let is_steady = self.step.is_none() && now_ms >= since_ms + HOLD_MS;
        self.earlier.take_if(|_| is_steady);
        let trusted = self.outvoted(own).unwrap_or(own);
        let is_confirmed = self.has_peer_at(trusted);
        let rivals = self.offsets().chain(self.earlier.map(|(it, _)| it));
        let rival = rivals.min().filter(|_| !is_confirmed);
        let compared = rival.filter(|_| wall == trusted).unwrap_or(trusted);
        let time = |offset: i64| now_ms.saturating_add_signed(offset);
        Reading {
            unix_ms: time(trusted),
            skew_ms: if agree(wall, compared) {
                0
            } else {
                wall.saturating_sub(compared)
            },
            earliest_ms: time(rival.map_or(trusted, |rival| rival.min(trusted))),
            is_settled: is_steady || is_confirmed,
            own_ms: time(own.max(wall)),
            monotonic_ms: now_ms,
        }
    }

    /// Decides whether to accept the offset of the wall clock, and returns the new value of `own`.
    fn follow(&mut self, wall: i64, now_ms: u64) -> (i64, u64) {
        let (own, own_ms) = self.own.unwrap_or((wall, now_ms));
        let step = self.step.take().filter(|(step, _)| agree(*step, wall));
        let step_ms = step.map_or(now_ms, |(_, since_ms)| since_ms);
        let needs_peer = self.is_cautious || !self.peers.is_empty();
        let is_in_doubt = || wall < own || needs_peer && !self.has_peer_at(wall);
        let accepted = if agree(own, wall) {
            (wall, own_ms)
        } else if let Some((_, since_ms)) = self.earlier.filter(|(it, _)| agree(*it, wall)) {
            self.earlier = None;
            (wall, since_ms)
        } else if now_ms < step_ms + HOLD_MS && is_in_doubt() {
            self.step = Some((wall, step_ms));
            (own, own_ms)
        } else {
            self.earlier.get_or_insert((own, own_ms));
            (wall, step_ms)
        };
        *self.own.insert(accepted)
    }

    fn has_peer_at(&self, offset: i64) -> bool {
        self.offsets().any(|it| agree(it, offset))
    }

    fn offsets(&self) -> impl Iterator<Item = i64> {
        self.peers.values().map(|(offset, _)| *offset)
    }

    /// Returns the clock offset that a majority of all clocks agrees on, if it differs from `own`.
    fn outvoted(&self, own: i64) -> Option<i64> {
        let offsets = || {
            let peers = self.peers.iter();
            let members = peers.filter(|(peer, _)| !self.removed.contains(peer));
            members.map(|(_, (offset, _))| *offset)
        };
        let votes = |offset: i64| offsets().filter(|it| agree(*it, offset)).count();
        let mut others = offsets().filter(|it| !agree(*it, own));
        others.find(|it| 2 * votes(*it) > offsets().count() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    #[test]
    fn backward_clock_jump_is_ignored_until_it_lasts_a_minute() {
        let mut clock = ClusterClock::default();
        let wrong = NOON - HOUR;
        let mut read = |wall, now_ms| clock.read(wall + now_ms, now_ms).unix_ms - now_ms;
        assert_eq!(read(NOON, 0), NOON);
        assert_eq!([read(wrong, 1000), read(wrong, 60_999)], [NOON; 2]);
        assert_eq!(
            read(NOON + 500, 61_000),
            NOON + 500,
            "a small one is followed"
        );
        assert_eq!(read(wrong, 62_000), NOON + 500, "the wait starts again");
        assert_eq!(read(wrong, 122_000), wrong);
    }

    #[test]
    fn lone_member_accepts_a_forward_clock_jump_and_its_reversal_immediately() {
        let mut clock = ClusterClock::default();
        let mut read = |wall, now_ms| {
            let reading = clock.read(wall + now_ms, now_ms);
            (
                reading.unix_ms - now_ms,
                reading.skew_ms,
                reading.is_settled,
            )
        };
        let later = NOON + HOUR;
        let skew_ms = HOUR.cast_signed();
        assert_eq!(read(NOON, 0), (NOON, 0, false));
        assert_eq!(read(later, 70_000), (later, skew_ms, false));
        assert_eq!(read(NOON, 73_000), (NOON, 0, true));
        assert_eq!(read(later, 80_000), (later, skew_ms, false));
        assert_eq!(read(later, 140_000), (later, 0, true));
        assert_eq!(read(NOON, 141_000), (later, -skew_ms, false));
    }

    #[test]
    fn cautious_mode_ignores_a_forward_clock_jump_until_it_lasts_a_minute() {
        let mut clock = ClusterClock {
            is_cautious: true,
            ..ClusterClock::default()
        };
        let mut read = |wall, now_ms| clock.read(wall + now_ms, now_ms).unix_ms - now_ms;
        let times = [
            read(NOON, 0),
            read(NOON + HOUR, 0),
            read(NOON + HOUR, 60_000),
        ];
        assert_eq!(times, [NOON, NOON, NOON + HOUR]);
    }

    #[test]
    fn forward_clock_jump_is_ignored_until_a_peer_confirms_it() {
        let mut clock = ClusterClock::default();
        clock.read(NOON, 0);
        clock.hear(MemberId(2), NOON, 0, 0);
        let held = clock.read(NOON + HOUR, 0);
        assert_eq!((held.unix_ms, held.own_ms), (NOON, NOON + HOUR));
        clock.hear(MemberId(2), NOON + HOUR, 0, 0);
        let confirmed = clock.read(NOON + HOUR, 0);
        assert_eq!((confirmed.unix_ms, confirmed.skew_ms), (NOON + HOUR, 0));
    }

    #[test]
    fn time_is_unreliable_for_a_minute_after_a_backward_clock_jump() {
        let mut clock = ClusterClock::default();
        let mut is_settled = |wall, now_ms| clock.read(wall + now_ms, now_ms).is_settled;
        assert!(!is_settled(NOON + HOUR, 0));
        for now_ms in [55_000, 65_000, 70_000, 114_000] {
            assert!(!is_settled(NOON, now_ms), "{now_ms}");
        }
        assert!(is_settled(NOON, 115_000));
    }

    #[test]
    fn two_agreeing_peers_overrule_the_local_clock_but_one_peer_does_not() {
        let mut clock = ClusterClock::default();
        clock.hear(MemberId(2), NOON, 0, 0);
        let alone = clock.read(NOON + HOUR, 0);
        assert_eq!((alone.unix_ms, alone.is_settled), (NOON + HOUR, false));
        assert_eq!(
            (alone.skew_ms, alone.earliest_ms),
            (HOUR.cast_signed(), NOON)
        );
        clock.hear(MemberId(3), NOON, 0, 5000);
        assert_eq!(clock.read(NOON + HOUR, 0), alone, "the response was slow");
        clock.hear(MemberId(3), NOON, 0, 0);
        let outvoted = clock.read(NOON + HOUR, 0);
        assert_eq!(
            (outvoted.unix_ms, outvoted.own_ms, outvoted.skew_ms),
            (NOON, NOON + HOUR, HOUR.cast_signed())
        );
        assert!(outvoted.is_settled);
        assert_eq!(clock.read(NOON + 1, 0).skew_ms, 0, "it has been corrected");
    }

    #[test]
    fn one_peer_with_a_wrong_clock_does_not_change_the_trusted_time() {
        let mut clock = ClusterClock::default();
        clock.hear(MemberId(2), NOON + HOUR, 0, 0);
        clock.hear(MemberId(3), NOON + 100, 0, 0);
        let reading = clock.read(NOON, 0);
        assert_eq!((reading.unix_ms, reading.skew_ms), (NOON, 0));
    }
}
