//! Decides how much of a budget one connection and one client may hold.
//!
//! Each may hold a multiple of what stays free. The first greedy connection gets half of a budget,
//! and the next one a quarter. Something therefore always remains for a client that holds little,
//! such as an administrator or a probe.

use super::queue::Blocks;

/// A user or an address may hold this many times what stays free, which is 7/8 of a budget. It is
/// often a cluster's only client. A keyspace may hold only as much as stays free.
const USER_MULTIPLE: usize = 7;
/// A connection or a client is heavy if it holds more than the limit divided by this number.
const HEAVY_PARTS: usize = 16;
/// A small request may exceed a share by the limit divided by this number.
const SLACK_PARTS: usize = 32;
/// A request is small if it needs at most the limit divided by this number.
const SMALL_PARTS: usize = 128;

/// The use of a budget, as one connection sees it.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    pub limit: usize,
    pub all: usize,
    pub client: usize,
    pub connection: usize,
    pub is_keyspace: bool,
    /// Whether some requests need more than others.
    pub has_sizes: bool,
}

impl Usage {
    /// Returns whether the connection may reserve `amount` more.
    pub(super) fn allows(self, amount: usize) -> bool {
        self.allows_with(amount, 0)
    }

    /// Like [`Usage::allows`], for a request whose turn has come. A small one need not wait until a
    /// large one of the same client has finished.
    pub(super) fn allows_in_turn(self, amount: usize) -> bool {
        let is_small = self.has_sizes && amount <= self.limit / SMALL_PARTS;
        let slack = usize::from(is_small) * (self.limit / SLACK_PARTS);
        self.allows_with(amount, slack)
    }

    /// Returns whether `amount` fits into the budget, and into the shares of the connection and of
    /// its client. `slack` enlarges the shares, but never the budget.
    fn allows_with(self, amount: usize, slack: usize) -> bool {
        let Some(free) = self.limit.checked_sub(self.all + amount) else {
            return false;
        };

        let share = free.saturating_add(slack);
        let multiple = if self.is_keyspace { 1 } else { USER_MULTIPLE };

        // A client that holds nothing may use all that is free, such as the last thread.
        let is_first = self.client == 0 && self.connection == 0;
        is_first
            || self.connection + amount <= share
                && self.client + amount <= share.saturating_mul(multiple)
    }

    pub(super) fn is_client_heavy(self) -> bool {
        self.client > self.limit / HEAVY_PARTS
    }

    /// Returns who waits behind a request that does not fit. Those that hold much wait alone.
    pub(super) fn blocks(self) -> Blocks {
        if self.connection > self.limit / HEAVY_PARTS {
            Blocks::Connection
        } else if self.is_client_heavy() {
            Blocks::Client
        } else {
            Blocks::All
        }
    }
}
