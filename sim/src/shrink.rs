//! Simplifies a failing run by disabling fault kinds, removing voters and shortening it.
//!
//! Each step reruns the seed, and is kept only if the same property is violated. Other failures are
//! ignored. The result is a command line, not a script.

use crate::mixture::Mixture;
use crate::trace::Trace;
use crate::verdict::verdict;
use crate::violation::Violation;
use std::fmt;

/// The shortest fault phase that the shrinker aims for, in ticks.
const TICKS_MIN: u64 = 5;

/// The ways in which a simplified run differs from the one that its seed selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Simpler {
    /// The names of the disabled fault and workload kinds.
    pub without: Vec<String>,
    /// The initial number of voters, which overrides the seed's.
    pub voters: Option<u64>,
    /// Ticks of the fault phase, instead of the seed's.
    pub ticks: Option<u64>,
}

impl Simpler {
    /// Combines these simplifications with `more`, whose sizes take precedence.
    #[must_use]
    pub fn and(&self, more: Self) -> Self {
        Self {
            without: [self.without.clone(), more.without].concat(),
            voters: more.voters.or(self.voters),
            ticks: more.ticks.or(self.ticks),
        }
    }

    /// Applies these simplifications to the parameters of a seed.
    pub fn of<M: Mixture>(&self, mixture: M) -> Result<M, String> {
        let mut mixture = mixture;
        for name in &self.without {
            mixture = mixture.without(name)?;
        }
        let size = mixture.size();
        *size.voters = self.voters.unwrap_or(*size.voters).max(1);
        *size.ticks = self.ticks.unwrap_or(*size.ticks).max(1);
        Ok(mixture)
    }
}

/// Formats the simplifications as command-line arguments, each with a leading space.
impl fmt::Display for Simpler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.without.is_empty() {
            write!(f, " --without {}", self.without.join(","))?;
        }
        if let Some(voters) = self.voters {
            write!(f, " --voters {voters}")?;
        }
        if let Some(ticks) = self.ticks {
            write!(f, " --ticks {ticks}")?;
        }
        Ok(())
    }
}

/// Returns the simplifications for the smallest run found that violates the same property.
pub fn shrink<M: Mixture>(mixture: &M, found: &Violation) -> Simpler {
    let fails = |candidate: &Simpler| {
        let Ok(simpler) = candidate.of(mixture.clone()) else {
            return false;
        };
        let result = verdict(&simpler, &mut Trace::Off);
        result.is_err_and(|violation| violation.property == found.property)
    };
    let mut best = Simpler::default();
    for kind in M::kinds().iter().filter(|kind| kind.is_in(mixture)) {
        let mut candidate = best.clone();
        candidate.without.push(kind.name.to_owned());
        if fails(&candidate) {
            best = candidate;
        }
    }
    let mut whole = mixture.clone();
    let voters = *whole.size().voters;
    let mut ticks = *whole.size().ticks;
    for voters in 1..voters {
        let candidate = Simpler {
            voters: Some(voters),
            ..best.clone()
        };
        if fails(&candidate) {
            best = candidate;
            break;
        }
    }
    while ticks > TICKS_MIN {
        // Try to shorten the run by half, and otherwise by a tenth.
        let shorter = [ticks / 2, ticks - ticks.div_ceil(10)];
        let candidates = shorter.map(|ticks| Simpler {
            ticks: Some(ticks),
            ..best.clone()
        });
        let Some(candidate) = candidates.into_iter().find(|candidate| fails(candidate)) else {
            break;
        };
        ticks = candidate.ticks.unwrap_or(ticks);
        best = candidate;
    }
    best
}

#[cfg(test)]
mod tests {
    use super::Simpler;
    use crate::core::options::Options;
    use crate::mixture::Mixture;

    #[test]
    fn shrinker_result_prints_as_flags_and_applies_to_simulation_options() {
        let simpler = Simpler {
            without: vec!["loss".to_owned(), "crashes".to_owned()],
            voters: Some(2),
            ticks: Some(40),
        };
        let printed = simpler.to_string();
        assert_eq!(printed, " --without loss,crashes --voters 2 --ticks 40");
        let options = simpler.of(Options::draw(1)).expect("the kinds exist");
        assert_eq!(
            (options.loss, options.crash, options.voters, options.ticks),
            (0, 0, 2, 40)
        );
        assert_eq!(Simpler::default().to_string(), "");
    }
}
