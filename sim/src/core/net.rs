//! The simulated network: delays, loss, duplicates, very old messages and arbitrary partitions.

use crate::core::options::{ELECTION_TICKS, Options, TICK_US};
use quorate_base::env::sim::Tape;
use quorate_raft::MemberId;
use std::collections::BTreeSet;

/// The simulated network, which tracks the links that are cut.
#[derive(Clone, Debug, Default)]
pub struct Net {
    cut: BTreeSet<(MemberId, MemberId)>,
}

impl Net {
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Whether a message from one member reaches the other now.
    pub fn connected(&self, from: MemberId, to: MemberId) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Returns the delay of each delivered copy of a message, in microseconds, or none if it is
    /// lost.
    pub fn copies(&self, options: &Options, faults: bool, tape: &mut Tape) -> Vec<u64> {
        let usual = tape.between(100, options.delay_us.max(100));
        if !faults {
            return vec![usual];
        }
        if tape.chance(options.loss) {
            return Vec::new();
        }
        let mut copies = vec![usual];
        if tape.chance(options.duplicate) {
            copies.push(tape.between(100, 3 * options.delay_us.max(100)));
        }
        if tape.chance(options.stale) {
            copies.push(tape.between(1, 6) * u64::from(ELECTION_TICKS) * TICK_US);
        }
        copies
    }

    /// Replaces the current network partition with a random one, and describes it for the trace. If
    /// the new partition isolates a single member, that member is `aim`.
    pub fn partition(
        &mut self,
        members: &[MemberId],
        aim: MemberId,
        tape: &mut Tape,
    ) -> &'static str {
        self.cut.clear();
        if members.len() < 2 {
            return "too few members to partition";
        }
        let others = members.iter().copied().filter(|other| *other != aim);
        match tape.below(8) {
            0..3 => {
                self.cut_between(members, |member| member == aim);
                "one member is isolated"
            }
            3 => {
                let others: Vec<MemberId> = others.collect();
                let companion = tape.pick(&others).copied();
                self.cut_between(members, |member| member == aim || Some(member) == companion);
                "two members are isolated"
            }
            4 => {
                let side: BTreeSet<MemberId> = members
                    .iter()
                    .copied()
                    .filter(|_| tape.chance(500))
                    .collect();
                self.cut_between(members, |member| side.contains(&member));
                "split into two partitions"
            }
            5 => {
                self.cut.extend(others.map(|other| (other, aim)));
                "one member cannot receive"
            }
            6 => {
                self.cut.extend(others.map(|other| (aim, other)));
                "one member cannot send"
            }
            _ => {
                for from in members {
                    for to in members {
                        if from != to && tape.chance(250) {
                            self.cut.insert((*from, *to));
                        }
                    }
                }
                "random links fail in one direction"
            }
        }
    }

    fn cut_between(&mut self, members: &[MemberId], side: impl Fn(MemberId) -> bool) {
        for from in members {
            for to in members {
                if side(*from) != side(*to) {
                    self.cut.insert((*from, *to));
                }
            }
        }
    }
}
