//! Seeds, and the editions that keep a recorded seed's workloads when the simulator gains new ones.
//!
//! A plain number, such as `89`, can have every workload. A recorded seed also names its edition,
//! as in `89@1`, and has only the workloads that existed in that edition.

use std::fmt;
use std::str::FromStr;

/// The set of workloads that a seed can have. Each edition includes the earlier ones.
///
/// To add a workload, add an edition, and draw the workload's options last and only from that
/// edition on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edition(u8);

impl Edition {
    /// Writes, reads, membership changes and the operator.
    pub const FIRST: Self = Self(1);
    /// Adds watchers and leases.
    pub const WATCHES: Self = Self(2);
    /// Adds feature levels, upgrades and rollbacks.
    pub const LEVELS: Self = Self(3);
    /// Adds users and permissions.
    pub const AUTH: Self = Self(4);
    /// Adds backup, restores and a standby.
    pub const BACKUP: Self = Self(5);
    /// Adds members that falsely suspect that their leader is down.
    pub const FAILOVER: Self = Self(6);
    /// Adds keyspaces.
    pub const KEYSPACES: Self = Self(7);
    /// Adds moves of keyspaces between two clusters.
    pub const MOVES: Self = Self(8);
    /// Adds plain membership calls, and the drills for removals, shutdowns and fast clocks.
    pub const PLAIN_CALLS: Self = Self(9);
    /// Adds a thin pool that fills up under all members.
    pub const THIN_POOLS: Self = Self(9);
    /// Adds DNS, silent connections, slow links, version 0.2.0, and the availability drill.
    pub const AVAILABILITY: Self = Self(10);
    /// Adds the drill with the `NOSPACE` alarm.
    pub const NO_SPACE: Self = Self(11);
    /// Adds the drill that damages every voter.
    pub const ROT: Self = Self(12);
    /// Adds short runs that consist mostly of that drill.
    pub const REPAIR_RUNS: Self = Self(13);
    /// Adds the live switch from etcd.
    pub const SWITCH: Self = Self(14);
    /// Adds the faults and drills that reach the rarest marks.
    pub const RARE_PATHS: Self = Self(15);
    /// Adds clients that give up, proxies, and the drill for clients that are rarely active.
    pub const QUIET_CLIENTS: Self = Self(16);
    /// Adds old disk images, and membership changes in the drill that damages every voter.
    pub const OLD_IMAGES: Self = Self(17);
    /// The edition of a seed that names none.
    pub const LATEST: Self = Self::OLD_IMAGES;
}

impl Default for Edition {
    fn default() -> Self {
        Self::LATEST
    }
}

/// The input that determines every choice of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seed {
    /// The seed of the random numbers.
    pub number: u64,
    /// The workloads that the run can have.
    pub edition: Edition,
}

impl Seed {
    /// Returns the seed with this number that can have every workload.
    #[must_use]
    pub const fn latest(number: u64) -> Self {
        Self {
            number,
            edition: Edition::LATEST,
        }
    }

    /// Parses a file in `sim/seeds/`. Each line is a comment, or a seed and what it found.
    ///
    /// # Errors
    /// A line does not start with a seed and its edition.
    pub fn recorded_in(text: &str) -> Result<Vec<Self>, String> {
        let first_words = text
            .lines()
            .filter_map(|line| line.split_whitespace().next());
        let parse = |word: &str| match word.contains('@') {
            true => word.parse(),
            false => Err(format!(
                "the recorded seed {word:?} lacks its edition: write it as the simulator prints it"
            )),
        };
        first_words
            .filter(|word| !word.starts_with('#'))
            .map(parse)
            .collect()
    }
}

impl FromStr for Seed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            let latest = Edition::LATEST.0;
            format!("{text:?} is not NUMBER or NUMBER@EDITION, with an edition from 1 to {latest}")
        };
        let Some((number, edition)) = text.split_once('@') else {
            return text.parse().map(Self::latest).map_err(|_| invalid());
        };
        let number = number.parse().map_err(|_| invalid())?;
        let edition = Edition(edition.parse().map_err(|_| invalid())?);
        if !(Edition::FIRST..=Edition::LATEST).contains(&edition) {
            return Err(invalid());
        }
        Ok(Self { number, edition })
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.number, self.edition.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_without_an_edition_has_the_latest_one() {
        assert_eq!("89".parse(), Ok(Seed::latest(89)));
        assert_eq!(Seed::latest(89).to_string().parse(), Ok(Seed::latest(89)));
        assert_eq!("89@1".parse::<Seed>().unwrap().edition, Edition::FIRST);
        for invalid in ["", "x", "89@", "@1", "89@0", "89@200"] {
            assert!(invalid.parse::<Seed>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn malformed_regression_seed_is_an_error_and_not_skipped() {
        let seeds = Seed::recorded_in("# A comment.\n\n7@2 a bug\n").unwrap();
        assert_eq!(seeds, ["7@2".parse().unwrap()]);
        assert!(Seed::recorded_in("7 a bug\n").is_err());
        assert!(Seed::recorded_in("7,@2 a bug\n").is_err());
    }
}
