//! Tracks outgoing snapshot transfers, and when a failed one can be retried.
//!
//! Without a backoff, a transfer that fails immediately would restart on every heartbeat. The delay
//! doubles up to a maximum. It is reset when a transfer succeeds, or when the peer has not needed a
//! snapshot for some time.
//!
//! This module is pure: the caller passes in the time. It does not depend on snapshots, threads or
//! sockets.

use quorate_raft::MemberId;
use std::collections::BTreeMap;

/// The maximum number of concurrent transfers. Further ones wait.
const RUNNING_MAX: usize = 2;
const PAUSE_MS_MIN: u64 = 250;
const PAUSE_MS_MAX: u64 = 16_000;
/// The backoff is reset for a peer that has not needed a transfer for this long, in ms.
const FORGET_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub struct Transfers {
    peers: BTreeMap<MemberId, Transfer>,
}

#[derive(Debug)]
struct Transfer {
    state: State,
    pause_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running {
        since_ms: u64,
    },
    Pausing {
        until_ms: u64,
    },
    /// The backoff has expired. A new transfer may start if it is still needed.
    Over {
        since_ms: u64,
    },
}

impl Transfers {
    /// Returns whether a transfer to `to` is running, or is backing off after a failure.
    pub fn is_under_way(&self, to: MemberId) -> bool {
        let transfer = self.peers.get(&to);
        transfer.is_some_and(|transfer| !matches!(transfer.state, State::Over { .. }))
    }

    pub fn running(&self) -> usize {
        let running = |transfer: &&Transfer| matches!(transfer.state, State::Running { .. });
        self.peers.values().filter(running).count()
    }

    pub fn has_room(&self) -> bool {
        self.running() < RUNNING_MAX
    }

    /// Returns whether no transfer is running or has failed recently.
    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    pub fn begin(&mut self, to: MemberId, now_ms: u64) {
        let known = self.peers.get(&to);
        let pause_ms = known.map_or(PAUSE_MS_MIN, |transfer| transfer.pause_ms);
        let state = State::Running { since_ms: now_ms };
        self.peers.insert(to, Transfer { state, pause_ms });
    }

    /// Records the end of a transfer, and returns its duration in ms.
    pub fn end(&mut self, to: MemberId, success: bool, now_ms: u64) -> Option<u64> {
        let transfer = self.peers.get_mut(&to)?;
        let State::Running { since_ms } = transfer.state else {
            return None;
        };
        if success {
            self.peers.remove(&to);
        } else {
            let until_ms = now_ms + transfer.pause_ms;
            transfer.state = State::Pausing { until_ms };
            transfer.pause_ms = (transfer.pause_ms * 2).min(PAUSE_MS_MAX);
        }
        Some(now_ms.saturating_sub(since_ms))
    }

    /// Returns the peers whose backoff has expired since the last call.
    pub fn resume(&mut self, now_ms: u64) -> Vec<MemberId> {
        let mut ready = Vec::new();
        self.peers.retain(|to, transfer| match transfer.state {
            State::Pausing { until_ms } if until_ms <= now_ms => {
                transfer.state = State::Over { since_ms: now_ms };
                ready.push(*to);
                true
            }
            State::Over { since_ms } => now_ms < since_ms + FORGET_MS,
            State::Running { .. } | State::Pausing { .. } => true,
        });
        ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_transfer_is_retried_with_exponential_backoff() {
        let mut transfers = Transfers::default();
        let mut begun_ms = Vec::new();
        for now_ms in (0..60_000).step_by(50) {
            transfers.resume(now_ms);
            if !transfers.is_under_way(MemberId(1)) && transfers.has_room() {
                transfers.begin(MemberId(1), now_ms);
                begun_ms.push(now_ms);
                assert_eq!(transfers.end(MemberId(1), false, now_ms), Some(0));
            }
        }
        let expected = [0, 250, 750, 1750, 3750, 7750, 15_750, 31_750, 47_750];
        assert_eq!(begun_ms, expected);
        transfers.resume(70_000);
        transfers.begin(MemberId(1), 70_000);
        assert_eq!(transfers.end(MemberId(1), true, 70_500), Some(500));
        assert!(transfers.is_empty(), "a success ends it");
    }

    #[test]
    fn transfer_in_backoff_does_not_count_toward_the_limit() {
        let mut transfers = Transfers::default();
        for peer in 1..=2 {
            transfers.begin(MemberId(peer), 0);
        }
        assert!(!transfers.has_room());
        transfers.end(MemberId(1), false, 10);
        assert!(transfers.has_room());
        assert!(transfers.is_under_way(MemberId(1)));
        assert!(transfers.resume(259).is_empty());
        assert_eq!(transfers.resume(260), [MemberId(1)]);
        assert!(transfers.resume(261).is_empty(), "it is told once");
        assert!(!transfers.is_under_way(MemberId(1)));
        transfers.resume(260 + FORGET_MS);
        transfers.end(MemberId(2), true, 70_000);
        assert!(transfers.is_empty(), "it has not needed one since");
    }
}
