//! Tracks the deadline of each lease on this member's clock.
//!
//! Every member sets a deadline when it applies a log entry about the lease, which is never earlier
//! than the event that the entry records. Only the leader acts on deadlines. This module does not
//! depend on Raft or on keys.

use quorate_kv::{Lease, LeaseId};
use std::collections::{BTreeMap, BTreeSet};

/// How often an idle lease's remaining time is written to the log, for members that restart.
const CHECKPOINT_MS: u64 = 300_000;
/// Lease deadlines are grouped into intervals of this length. A group expires in ID order, so that
/// its leases are adjacent in every map.
const TOGETHER_MS: u64 = 100;

struct Timer {
    ttl_ms: u64,
    ends_ms: u64,
    /// The time of the next check, which is this timer's key in `LeaseTimers::due`.
    due_ms: u64,
    /// Whether the log records the lease as active, rather than idle.
    is_active: bool,
    /// Whether a proposal that records this lease's remaining time is not applied yet.
    is_proposed: bool,
}

impl Timer {
    /// Sets and returns the time of the next check: the deadline, or an idle lease's checkpoint.
    fn schedule(&mut self, now_ms: u64) -> u64 {
        let due_ms = match self.is_active {
            true => self.ends_ms,
            false => self.ends_ms.min(now_ms + CHECKPOINT_MS),
        };
        self.due_ms = due_ms.div_ceil(TOGETHER_MS).saturating_mul(TOGETHER_MS);
        self.due_ms
    }
}

/// Returns the deadline `ms` after `now_ms`. It adds 1 ms, because `now_ms` is rounded down.
fn after(now_ms: u64, ms: u64) -> u64 {
    (now_ms + 1).saturating_add(ms)
}

#[derive(Default)]
pub struct LeaseTimers {
    timers: BTreeMap<LeaseId, Timer>,
    /// When each lease is checked next. A keep-alive does not update this.
    due: BTreeSet<(u64, LeaseId)>,
}

impl LeaseTimers {
    /// Sets a lease's timer from its state in the log, or removes the timer if `lease` is `None`.
    pub fn set(&mut self, id: LeaseId, lease: Option<Lease>, now_ms: u64) {
        if let Some(before) = self.timers.remove(&id) {
            self.due.remove(&(before.due_ms, id));
        }

        let Some(lease) = lease else { return };
        let mut timer = Timer {
            ttl_ms: lease.ttl_ms(),
            ends_ms: after(now_ms, lease.remaining_ms.unwrap_or(lease.ttl_ms())),
            due_ms: 0,
            is_active: lease.remaining_ms.is_none(),
            is_proposed: false,
        };
        self.due.insert((timer.schedule(now_ms), id));
        self.timers.insert(id, timer);
    }

    /// Extends the deadlines when this member becomes the leader. The previous leader may have just
    /// renewed any active lease. Holders of idle leases get `grace_ms` to find the new leader.
    pub fn take_over(&mut self, now_ms: u64, grace_ms: u64) {
        let due = self.timers.iter_mut().map(|(id, timer)| {
            let least_ms = if timer.is_active {
                timer.ttl_ms
            } else {
                grace_ms
            };
            timer.ends_ms = timer.ends_ms.max(after(now_ms, least_ms));
            timer.is_proposed = false;
            (timer.schedule(now_ms), *id)
        });
        self.due = due.collect();
    }

    /// Restarts an active lease's full TTL. Returns the TTL in ms, or 0 if the lease is gone.
    pub fn renew(&mut self, id: LeaseId, now_ms: u64) -> Option<u64> {
        let timer = self.timers.get_mut(&id);
        if timer.is_none() {
            return Some(0);
        }

        // The keep-alive must go through the log if the lease is idle, or if a checkpoint for it is
        // in flight.
        let timer = timer.filter(|timer| timer.is_active && !timer.is_proposed)?;
        timer.ends_ms = after(now_ms, timer.ttl_ms);
        Some(timer.ttl_ms)
    }

    pub fn remaining_ms(&self, id: LeaseId, now_ms: u64) -> Option<u64> {
        let timer = self.timers.get(&id)?;
        Some(
            timer
                .ends_ms
                .saturating_sub(now_ms)
                .min(timer.ttl_ms.saturating_sub(1)),
        )
    }

    /// Returns the next lease that needs a checkpoint in the log, and its remaining ms.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<(LeaseId, u64)> {
        while self.due.first()?.0 <= now_ms {
            let (_, id) = self.due.pop_first()?;
            let timer = self.timers.get_mut(&id)?;
            if !timer.is_active || timer.ends_ms <= now_ms {
                timer.is_proposed = true;
                return Some((id, timer.ends_ms.saturating_sub(now_ms)));
            }

            // The lease is active and was renewed in the meantime, so check it at its new deadline.
            self.due.insert((timer.schedule(now_ms), id));
        }
        None
    }

    /// Undoes [`LeaseTimers::pop_due`] when the checkpoint could not be proposed.
    pub fn put_back(&mut self, id: LeaseId) {
        if let Some(timer) = self.timers.get_mut(&id) {
            timer.is_proposed = false;
            self.due.insert((timer.due_ms, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::LogIndex;

    const ID: LeaseId = LeaseId(7);

    fn lease_of(ttl: u64, remaining_ms: Option<u64>) -> LeaseTimers {
        let mut timers = LeaseTimers::default();
        let written = LogIndex(1);
        timers.set(
            ID,
            Some(Lease {
                ttl,
                remaining_ms,
                written,
                owner: 0,
            }),
            0,
        );
        timers
    }

    #[test]
    fn renewed_lease_causes_no_log_writes_until_it_expires() {
        let mut timers = lease_of(900, None);
        for now_ms in (0..=8_900_000).step_by(890_000) {
            assert_eq!(timers.pop_due(now_ms), None);
            assert_eq!(timers.renew(ID, now_ms), Some(900_000));
        }
        assert_eq!(timers.pop_due(9_800_000), None);
        assert_eq!(timers.pop_due(9_800_100), Some((ID, 0)));
        assert_eq!(
            timers.renew(ID, 9_800_101),
            None,
            "the log is about to say otherwise"
        );
    }

    #[test]
    fn renewal_tells_a_lease_that_is_gone_from_one_that_needs_the_log() {
        let mut timers = lease_of(9, Some(9000));
        assert_eq!(timers.renew(ID, 1), None);

        timers.set(ID, None, 2);
        assert_eq!(timers.renew(ID, 3), Some(0));
    }

    #[test]
    fn new_leader_keeps_idle_lease_deadlines_and_restarts_active_ones() {
        for (remaining_ms, expected_ms) in [(Some(60_000), 10_001), (Some(5), 2001), (None, 59_999)]
        {
            let mut timers = lease_of(60, remaining_ms);
            timers.take_over(50_000, 2000);
            assert_eq!(timers.remaining_ms(ID, 50_000), Some(expected_ms));
        }
    }

    #[test]
    fn a_long_lease_is_checkpointed_for_members_that_restart() {
        let mut timers = lease_of(3600, Some(3_600_000));
        assert_eq!(timers.pop_due(CHECKPOINT_MS - 1), None);
        assert_eq!(timers.pop_due(CHECKPOINT_MS + 1), Some((ID, 3_300_000)));
    }
}
