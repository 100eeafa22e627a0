//! The final phases of a run.
//!
//! All faults are healed, clients are served again and then stop, and the cluster must converge and
//! remain stable.

use crate::core::options::{ELECTION_TICKS, TICK_US};
use crate::core::world::World;
use crate::violation::{Violation, ensure};
use quorate_raft::{MemberId, Term};

/// The ticks that a healed cluster gets to settle while no member applies anything, which is dozens
/// of election timeouts. Progress restarts this timeout, because hundreds of entries take a while
/// if they are sent one at a time.
const HEALING_TICKS: u64 = 60 * ELECTION_TICKS as u64;
/// The total ticks that a healed cluster gets to settle, even if it keeps making progress.
const HEALING_TICKS_MAX: u64 = 20 * HEALING_TICKS;
/// The minimum number of ticks for which clients continue after the faults are healed.
const TRAFFIC_TICKS: u64 = 8 * ELECTION_TICKS as u64;
/// The number of ticks for which a settled cluster must remain stable.
const STEADY_TICKS: u64 = 4 * ELECTION_TICKS as u64;

impl World<'_> {
    /// Ends all faults, and restarts the members that are down.
    pub(crate) fn heal(&mut self) -> Result<(), Violation> {
        self.log(|| "all faults are healed".to_owned());
        self.faults = false;
        self.healed_at = self.now;
        self.acknowledged_at_healing = self.checks.acknowledged.len();
        self.net.heal();
        for host in self.hosts.values_mut() {
            host.store.calm();
        }
        let members: Vec<MemberId> = self.hosts.keys().copied().collect();
        for member in members {
            self.restart(member)?;
        }
        Ok(())
    }

    /// Runs the healed cluster until its clients have been served and have stopped, and checks that
    /// it settles. Returns as soon as it has been stable for `STEADY_TICKS`.
    pub(crate) fn settle(&mut self) -> Result<(), Violation> {
        let end = self.healed_at + HEALING_TICKS_MAX * TICK_US;
        let mut settled: Option<(u64, Term)> = None;
        let mut progress = (self.now, self.applied());
        while self.now < end.min(progress.0 + HEALING_TICKS * TICK_US) {
            self.run_until(self.now + u64::from(ELECTION_TICKS) * TICK_US)?;
            if self.applied() > progress.1 {
                progress = (self.now, self.applied());
            }
            if !self.quiet() {
                if !self.can_settle() && self.now > self.healed_at + 2 * TRAFFIC_TICKS * TICK_US {
                    break;
                }
                continue;
            }
            let term = self.checks.settled(&self.hosts).ok();
            match (settled, term) {
                (Some((since, before)), Some(now)) if before == now => {
                    if self.now >= since + STEADY_TICKS * TICK_US {
                        return Ok(());
                    }
                }
                (_, term) => settled = term.map(|term| (self.now, term)),
            }
        }
        if !self.can_settle() {
            return Ok(());
        }
        self.checks.settled(&self.hosts)?;
        ensure(self.served(), "serves", || {
            "no write was acknowledged after all faults were healed".to_owned()
        })?;
        ensure(settled.is_some(), "elects", || {
            "the term keeps increasing".to_owned()
        })
    }

    /// Returns the sum of the applied indexes of all running members.
    fn applied(&self) -> u64 {
        let running = self.hosts.values().filter_map(|host| host.running.as_ref());
        running.map(|running| running.machine.applied.0).sum()
    }

    /// Whether a write was acknowledged since everything healed.
    fn served(&self) -> bool {
        self.checks.acknowledged.len() > self.acknowledged_at_healing
    }

    /// Returns whether clients are paused. They pause twice in the fault phase, because some bugs
    /// appear only when traffic stops. After healing, they stop once they have been served again.
    pub(crate) fn quiet(&self) -> bool {
        let phase = self.now * 10 / (self.options.ticks * TICK_US);
        let healing = self.now.saturating_sub(self.healed_at);
        phase == 4 || phase == 7 || (healing > TRAFFIC_TICKS * TICK_US && self.served())
    }

    /// Returns whether the cluster is required to recover, because every membership that a running
    /// member uses still has a majority of undamaged voters.
    fn can_settle(&self) -> bool {
        let mut memberships = self
            .hosts
            .values()
            .filter_map(|host| host.running.as_ref())
            .map(|running| running.node.membership())
            .filter(|membership| !membership.voters.is_empty())
            .peekable();
        memberships.peek().is_some()
            && memberships.all(|membership| {
                [&membership.voters, &membership.outgoing]
                    .into_iter()
                    .all(|half| {
                        let whole = half.iter().filter(|id| !self.hosts[id].damaged).count();
                        half.is_empty() || whole * 2 > half.len()
                    })
            })
    }
}
