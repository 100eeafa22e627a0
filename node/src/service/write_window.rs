//! Limits the writes in flight to about what the cluster commits in one round trip.
//!
//! Raft commits in order, so a write cannot pass one that is proposed. Writes therefore wait
//! in the fair queue instead, and the window keeps just enough of them proposed to use the disks
//! and the network. It grows while that does not slow down commits, and shrinks when it does.

use super::budget::Held;
use super::call::{Client, Service};
use super::errors::{self, Status};
use super::space::growth_bytes_max;
use quorate_kv::{Op, memory, quota};
use quorate_member::Limits;

/// The smallest window. It holds a few of Kubernetes' largest objects, or a few full batches.
const BYTES_MIN: usize = 2 << 20;
/// One member's writes in flight may fill at most the log buffer's size divided by this number.
const LOG_PARTS: usize = 6;
/// The work for any write, as the bytes of a value that cause as much.
const WRITE_BYTES: u64 = 2 << 10;
/// Commits may take this much longer than one and a half times their base latency.
const DELAY_NS: u64 = 5_000_000;
/// One in this many round trips uses the smallest window, to measure the base latency under load.
const PROBE_ROUNDS: u64 = 32;

pub(super) fn bytes_min(limits: &Limits) -> usize {
    BYTES_MIN.min(bytes_max(limits))
}

const fn bytes_max(limits: &Limits) -> usize {
    limits.log_bytes / LOG_PARTS
}

/// The size of the window, and the measurements that it follows.
pub(super) struct WriteWindow {
    bytes: usize,
    bytes_min: usize,
    bytes_max: usize,
    /// The usual latency of a write while no more than the smallest window is in flight.
    base_ns: u64,
    /// Only a write that was proposed after this time shows the effect of the present size.
    sampled_ns: u64,
    rounds: u64,
}

/// The conditions under which a write was proposed.
#[derive(Clone, Copy)]
pub(super) struct Proposed {
    at_ns: u64,
    in_flight_bytes: usize,
}

impl WriteWindow {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            bytes: bytes_min(limits),
            bytes_min: bytes_min(limits),
            bytes_max: bytes_max(limits),
            base_ns: 0,
            sampled_ns: 0,
            rounds: 0,
        }
    }

    const fn size(&self) -> usize {
        match self.rounds % PROBE_ROUNDS {
            0 => self.bytes_min,
            _ => self.bytes,
        }
    }

    /// Records that a write was applied. Returns the new size, once per round trip.
    fn applied(&mut self, write: Proposed, has_waiters: bool, now_ns: u64) -> Option<usize> {
        // A write that was proposed before the last sample shows an earlier size of the window.
        if write.at_ns < self.sampled_ns {
            return None;
        }
        self.sampled_ns = now_ns;

        // The base latency follows the writes that had little load, and any that was faster.
        let latency_ns = now_ns.saturating_sub(write.at_ns);
        let is_unloaded = !has_waiters && write.in_flight_bytes <= self.bytes_min / 2;
        if is_unloaded || self.size() == self.bytes_min || latency_ns < self.base_ns {
            self.base_ns = self.base_ns.midpoint(latency_ns);
        }

        let is_slow = latency_ns > self.base_ns / 2 * 3 + DELAY_NS;
        let bytes = match (is_slow, has_waiters) {
            // A probe round used the smallest window, so it does not show the effect of this size.
            _ if self.size() < self.bytes => self.bytes,
            (true, _) => self.bytes / 4 * 3,
            (false, true) => self.bytes / 8 * 9,
            (false, false) => self.bytes,
        };
        self.bytes = bytes.clamp(self.bytes_min, self.bytes_max);

        self.rounds += 1;
        Some(self.size())
    }
}

/// Returns the part of the window that `op` takes. Unapplied writes are not in the state's memory
/// usage, so the window also bounds how much they can add to it.
fn window_bytes(op: &Op, limits: &Limits) -> usize {
    let bounds_bytes = match op {
        Op::DeleteRange(delete) => quota::bounds_bytes(delete),
        Op::Txn(txn) => quota::txn_bounds_bytes(txn),
        _ => 0,
    };
    let for_payload = WRITE_BYTES + quota::cost(op) + bounds_bytes;
    let growth_max = u64::from(growth_bytes_max(limits.state_bytes));
    let for_growth = memory::growth(op) * bytes_max(limits) as u64 / growth_max.max(1);
    for_payload.max(for_growth) as usize
}

impl Client {
    /// Waits until `op` may be proposed.
    pub(super) async fn enter_window(&self, op: &Op) -> Result<(Held, Proposed), Status> {
        let service = &self.service;
        let held = self
            .shares
            .writes
            .wait(window_bytes(op, service.limits()))
            .await;
        let proposed = Proposed {
            at_ns: service.clock.monotonic_ns(),
            in_flight_bytes: service.admission.writes.held(),
        };
        Ok((held.ok_or(errors::TOO_MANY_REQUESTS)?, proposed))
    }
}

impl Service {
    /// Adjusts the window to the latency of a write that has just been applied.
    pub(super) fn adjust_window(&self, write: Proposed) {
        let writes = &self.admission.writes;
        let now_ns = self.clock.monotonic_ns();
        let has_waiters = writes.has_waiters();
        let resized = self.write_window.lock().applied(write, has_waiters, now_ns);
        resized
            .into_iter()
            .for_each(|bytes| writes.set_limit(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keeps the window full, and returns its largest size in the last of many round trips.
    fn saturate(window: &mut WriteWindow, round_trip_ms: u64, bytes_per_ms: u64) -> usize {
        let sizes = (0..1000).map(|_| {
            let write = Proposed {
                at_ns: window.sampled_ns,
                in_flight_bytes: window.size(),
            };
            let latency_ms = round_trip_ms.max(window.size() as u64 / bytes_per_ms);
            window.applied(write, true, write.at_ns + latency_ms * 1_000_000)
        });
        sizes.flatten().skip(200).max().unwrap()
    }

    #[test]
    fn window_opens_for_a_long_round_trip_and_closes_for_a_slow_link() {
        let mut window = WriteWindow::new(&Limits::default());
        assert_eq!(saturate(&mut window, 100, 1_000_000), window.bytes_max);
        assert!(saturate(&mut window, 1, 10_000) < 2 * BYTES_MIN);
        assert!(saturate(&mut window, 1, 100_000) < 2 * BYTES_MIN);
    }

    #[test]
    fn one_slow_round_trip_shrinks_the_window_only_once() {
        let mut window = WriteWindow::new(&Limits::default());
        let full = saturate(&mut window, 100, 1_000_000);
        let write = Proposed {
            at_ns: window.sampled_ns,
            in_flight_bytes: full,
        };
        let sizes = [(); 2].map(|()| window.applied(write, true, write.at_ns + 1_000_000_000));
        assert_eq!(sizes, [Some(full / 4 * 3), None]);
    }
}
