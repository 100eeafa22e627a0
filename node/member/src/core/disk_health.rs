//! Measures how long this member's disk keeps writes waiting, and reacts to a slow disk.
//!
//! The other members make writes durable, so a member with a stalled disk keeps serving from
//! memory. It gives up one duty at a time: first leadership, then its clients, and finally its
//! process. A full disk is treated in the same way, except that the process stays.
//! `docs/internals/slow-disks.md` gives the reasons.

use quorate_raft::{LogIndex, Persist, PersistId};
use std::collections::VecDeque;

/// The memory of an entry that waits for the disk, besides its payload.
const ENTRY_BYTES: usize = 256;
/// After a WAL write has waited this long, a follower reports unsynced entries as received.
const LATE_MS: u64 = 20;
/// A disk is slow if its latency reaches this and is also `SLOW_FACTOR` times that of its peers.
const SLOW_MS: u64 = 100;
const SLOW_FACTOR: u64 = 10;
/// How long the latency of the last completed write counts as the disk's current latency.
const RECENT_MS: u64 = 2000;
/// How long the revision log may take to sync without counting as slow. It writes large batches.
const HISTORY_GRACE_MS: u64 = 3000;
/// A disk counts as stalled after a write has waited for this many election timeouts.
const STALLED_ELECTIONS: u64 = 2;
const SLOW_LEADER_ELECTIONS: u64 = 10;

/// The writes that wait for this member's disk.
#[derive(Default)]
pub struct Waits {
    unsynced: VecDeque<UnsyncedWrite>,
    unsynced_bytes: usize,
    completed: CompletedWrite,
    history: HistoryWait,
}

/// A write to the WAL that is not durable, with its start time and its memory.
struct UnsyncedWrite {
    id: PersistId,
    since_ms: u64,
    bytes: usize,
}

/// When the last write to the WAL completed, and how long it had waited.
#[derive(Clone, Copy, Default)]
struct CompletedWrite {
    at_ms: u64,
    waited_ms: u64,
}

/// The revision log's durable index, and since when later records have been waiting for a sync.
#[derive(Default)]
struct HistoryWait {
    synced: LogIndex,
    waiting_since_ms: u64,
}

impl Waits {
    pub fn begin(&mut self, writes: &[Persist], now_ms: u64) {
        for write in writes {
            let bytes = write
                .entries
                .iter()
                .map(|entry| ENTRY_BYTES + entry.payload_bytes())
                .sum();
            self.unsynced.push_back(UnsyncedWrite {
                id: write.id,
                since_ms: now_ms,
                bytes,
            });
            self.unsynced_bytes += bytes;
        }
    }

    pub fn complete(&mut self, up_to: PersistId, now_ms: u64) {
        self.completed = CompletedWrite {
            at_ms: now_ms,
            waited_ms: self.wal_ms(now_ms),
        };
        while let Some(write) = self.unsynced.pop_front_if(|write| write.id <= up_to) {
            self.unsynced_bytes -= write.bytes;
        }
    }

    pub fn observe_history(&mut self, synced: LogIndex, has_work: bool, now_ms: u64) {
        if !has_work || synced != self.history.synced {
            self.history = HistoryWait {
                synced,
                waiting_since_ms: now_ms,
            };
        }
    }

    pub fn unsynced_bytes(&self) -> usize {
        self.unsynced_bytes
    }

    /// Returns whether a follower should request more entries before the earlier ones are durable.
    pub fn wants_receipts(&self, buffer_bytes: usize, now_ms: u64) -> bool {
        self.wal_ms(now_ms) >= LATE_MS && self.unsynced_bytes < buffer_bytes
    }

    /// Returns how long the WAL or the revision log has completed none of its pending writes.
    pub fn hung_ms(&self, now_ms: u64) -> u64 {
        let history_ms = now_ms.saturating_sub(self.history.waiting_since_ms + HISTORY_GRACE_MS);
        self.wal_ms(now_ms)
            .min(now_ms - self.completed.at_ms)
            .max(history_ms)
    }

    /// Returns the recent write latency. It stays high between two writes of a slow disk.
    pub fn recent_ms(&self, now_ms: u64) -> u64 {
        let CompletedWrite { at_ms, waited_ms } = self.completed;
        let last_ms = if now_ms < at_ms + RECENT_MS {
            waited_ms
        } else {
            0
        };
        self.hung_ms(now_ms).max(self.wal_ms(now_ms)).max(last_ms)
    }

    fn wal_ms(&self, now_ms: u64) -> u64 {
        self.unsynced
            .front()
            .map_or(0, |write| now_ms - write.since_ms)
    }
}

pub fn is_stalled(wait_ms: u64, election_ms: u64) -> bool {
    wait_ms >= STALLED_ELECTIONS * election_ms
}

/// The health of this member's disk and its peers' disks at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    pub wait_ms: u64,
    /// How long the disk has completed no pending write, although it has free space.
    pub hung_ms: u64,
    /// The fill level of the WAL's or the revision log's write buffer, whichever is higher.
    pub percent_full: usize,
    /// The disk latency of the fastest quorum without this member, if such a quorum exists.
    pub others_wait_ms: Option<u64>,
    /// The volume lacks space, and the other voters are a quorum that has some.
    pub is_only_full_one: bool,
    /// A write to either log waits for free space.
    pub awaits_space: bool,
}

/// What a member must do about its slow disk, given an [`Observation`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The disk is stalled, and the other voters are a quorum with healthy disks.
    pub is_dispensable: bool,
    /// The volume lacks space, and the other voters are a quorum that has some.
    pub is_full: bool,
    pub hands_over: bool,
    pub sheds_clients: bool,
    pub exits: bool,
}

#[derive(Default)]
pub struct Policy {
    slow_since_ms: Option<u64>,
    full_since_ms: Option<u64>,
    sheds_clients: bool,
}

impl Policy {
    /// Decides what to do about the disk, and tracks how long it has been slow or full. The member
    /// exits once the disk has hung for `timeout_ms`, unless that is 0.
    pub fn decide(
        &mut self,
        seen: Observation,
        election_ms: u64,
        timeout_ms: u64,
        now_ms: u64,
    ) -> Decision {
        // If every disk is slow, no other member would serve better.
        let others_ms = seen
            .others_wait_ms
            .filter(|ms| !is_stalled(*ms, election_ms));
        let is_slow_now = others_ms.is_some_and(|ms| seen.wait_ms >= SLOW_MS.max(SLOW_FACTOR * ms));
        self.slow_since_ms = is_slow_now.then(|| self.slow_since_ms.unwrap_or(now_ms));
        let slow_ms = self.slow_since_ms.map_or(0, |since_ms| now_ms - since_ms);

        let has_hung = |divisor: u64| timeout_ms > 0 && seen.hung_ms >= timeout_ms / divisor;

        // The peers' disk reports lag, so the disk must stay slow for an election timeout.
        let is_slow = slow_ms >= election_ms;
        let is_dispensable = is_slow && is_stalled(seen.wait_ms, election_ms);
        // Once clients are being sent away, that continues until the disk is no longer dispensable.
        self.sheds_clients =
            is_dispensable && (self.sheds_clients || seen.percent_full >= 75 || has_hung(2));
        let is_transfer_due =
            seen.percent_full >= 50 || slow_ms >= SLOW_LEADER_ELECTIONS * election_ms;

        // Volumes of one size fill up together, so wait for the peers' next reports here too.
        self.full_since_ms = (seen.is_only_full_one).then(|| self.full_since_ms.unwrap_or(now_ms));
        let is_full = (self.full_since_ms).is_some_and(|since_ms| now_ms >= since_ms + election_ms);
        let is_stuck = is_full && seen.awaits_space && seen.percent_full >= 75;

        Decision {
            is_dispensable,
            is_full,
            hands_over: is_slow && is_transfer_due || self.sheds_clients,
            sheds_clients: self.sheds_clients || is_stuck,
            exits: has_hung(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which each decision is first made, during a stall of 100 seconds.
    fn seconds(percent_per_s: usize, others: impl Fn(u64) -> Option<u64>) -> [Option<u64>; 3] {
        let mut policy = Policy::default();
        let mut first = [None; 3];
        for second in 1..=100 {
            let seen = Observation {
                wait_ms: 1000 * second,
                hung_ms: 1000 * second,
                percent_full: percent_per_s * second as usize,
                others_wait_ms: others(1000 * second),
                ..Observation::default()
            };
            let made = policy.decide(seen, 1000, 60_000, 1000 * second);
            for (first, is_made) in
                first
                    .iter_mut()
                    .zip([made.hands_over, made.sheds_clients, made.exits])
            {
                *first = first.or(is_made.then_some(second));
            }
        }
        first
    }

    #[test]
    fn stalled_disk_causes_leader_transfer_then_client_shedding_then_exit() {
        assert_eq!(seconds(0, |_| Some(2)), [11, 30, 60].map(Some));
        assert_eq!(seconds(10, |_| Some(2)), [5, 8, 60].map(Some));
    }

    #[test]
    fn stalled_leader_keeps_leading_unless_its_peers_form_a_healthy_quorum() {
        assert_eq!(seconds(10, |_| None), [None, None, Some(60)]);
        assert_eq!(seconds(10, Some), [None, None, Some(60)]);
    }

    #[test]
    fn leader_keeps_leading_if_its_disk_is_only_briefly_slower_than_peers() {
        let others = |ms: u64| Some(if ms.is_multiple_of(2000) { 0 } else { ms });
        assert_eq!(seconds(10, others), [None, None, Some(60)]);
    }

    #[test]
    fn member_with_a_full_volume_serves_until_it_cannot_keep_up() {
        let mut policy = Policy::default();
        let mut decide = |now_ms, is_only_full_one, percent_full, awaits_space| {
            let seen = Observation {
                is_only_full_one,
                percent_full,
                awaits_space,
                ..Observation::default()
            };
            let made = policy.decide(seen, 1000, 60_000, now_ms);
            (made.is_full, made.sheds_clients)
        };

        assert_eq!(decide(0, true, 0, false), (false, false));
        assert_eq!(decide(1000, true, 74, true), (true, false));
        assert_eq!(decide(1050, true, 75, true), (true, true));
        assert_eq!(decide(1100, true, 100, false), (true, false));
        assert_eq!(decide(1150, false, 100, true), (false, false));
    }

    #[test]
    fn completed_write_resets_the_disk_hang_timer() {
        let mut waits = Waits::default();
        let write = |id| Persist {
            id: PersistId(id),
            hard_state: None,
            entries: Vec::new(),
        };
        waits.begin(&[write(1), write(2)], 0);
        waits.complete(PersistId(1), 3000);
        waits.observe_history(LogIndex(0), false, 5000);
        assert_eq!((waits.hung_ms(5000), waits.recent_ms(5000)), (2000, 5000));
    }

    #[test]
    fn slow_write_latency_is_reported_for_two_seconds_after_the_write() {
        let mut waits = Waits::default();
        let id = PersistId(1);
        waits.begin(
            &[Persist {
                id,
                hard_state: None,
                entries: Vec::new(),
            }],
            0,
        );
        assert_eq!(
            [19, 20].map(|ms| waits.wants_receipts(1, ms)),
            [false, true]
        );
        waits.complete(id, 200);
        assert_eq!(
            [200, 2199, 2200].map(|ms| waits.recent_ms(ms)),
            [200, 200, 0]
        );
        waits.observe_history(LogIndex(0), true, 5000);
        assert_eq!(
            waits.hung_ms(5000),
            2000,
            "the revision log has made no progress"
        );
    }
}
