//! The parameters that a seed selects before a run: sizes and enabled fault kinds.
//!
//! A failing run is simplified by disabling fault kinds.

use crate::seed::Seed;
use crate::trace::Trace;
use crate::verdict::Total;
use crate::violation::Violation;
use quorate_base::env::sim::Tape;
use std::fmt;

/// The parameters that one seed selects, and the way to run a simulation with them.
pub trait Mixture: Clone + fmt::Display + Send + Sync + 'static {
    /// The statistics of a run that passed.
    type Summary: Total;
    /// The command-line flag that selects this simulation, with a leading space.
    const FLAG: &'static str;
    /// The most new seeds that an unoptimized build accepts. They take about two minutes.
    const UNOPTIMIZED_SEEDS_MAX: u32;
    /// The path of the regression seeds in this crate.
    const SEEDS_FILE: &'static str;
    /// The regression seeds, each with the bug that it found. All of them must keep passing.
    const FAILED_ONCE: &'static str;

    /// Returns the parameters that `seed` selects.
    fn of(seed: Seed) -> Self;
    /// Returns all fault and workload kinds, coarsest first. The shrinker disables them in this
    /// order.
    fn kinds() -> &'static [Kind<Self>];
    /// Returns the seed that selected these parameters.
    fn seed(&self) -> Seed;
    /// Returns the sizes that the shrinker can reduce.
    fn size(&mut self) -> Size<'_>;
    /// Runs the simulation from beginning to end.
    fn run(&self, trace: &mut Trace) -> Result<Self::Summary, Violation>;

    /// Returns the parameters of the seed with this number that can have every workload.
    fn draw(number: u64) -> Self {
        Self::of(Seed::latest(number))
    }

    /// Returns the name of each kind, and the number of these seeds that have it.
    fn count_kinds(seeds: &[Seed]) -> Vec<(&'static str, usize)> {
        let mut counts = Vec::from_iter(Self::kinds().iter().map(|kind| (kind.name, 0)));
        for seed in seeds {
            let options = Self::of(*seed);
            for (kind, (_, count)) in Self::kinds().iter().zip(&mut counts) {
                *count += usize::from(kind.is_in(&options));
            }
        }
        counts
    }

    /// Returns the same parameters with one fault or workload kind disabled.
    ///
    /// # Errors
    /// If no kind has that name. The message lists the valid names.
    fn without(mut self, name: &str) -> Result<Self, String> {
        let Some(kind) = Self::kinds().iter().find(|kind| kind.name == name) else {
            let names: Vec<&str> = Self::kinds().iter().map(|kind| kind.name).collect();
            return Err(format!(
                "unknown fault kind {name:?}; use one of: {}",
                names.join(", ")
            ));
        };
        kind.take_away(&mut self);
        Ok(self)
    }

    /// Writes the names of the enabled kinds.
    fn write_kinds(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let there = Self::kinds().iter().filter(|kind| kind.is_in(self));
        for (number, kind) in there.enumerate() {
            write!(f, "{} {}", if number > 0 { "," } else { "" }, kind.name)?;
        }
        Ok(())
    }
}

/// The size parameters of a run.
pub struct Size<'o> {
    /// The initial number of voters.
    pub voters: &'o mut u64,
    /// Length of the fault phase, in hundredths of a second.
    pub ticks: &'o mut u64,
}

/// A kind of fault or workload that can be disabled.
pub struct Kind<O> {
    /// The name of the fault or workload, on the command line and in reports.
    pub name: &'static str,
    pub(crate) take_away: fn(&mut O),
    pub(crate) is_there: fn(&O) -> bool,
}

impl<O> Kind<O> {
    /// Disables this kind in `options`.
    pub fn take_away(&self, options: &mut O) {
        (self.take_away)(options);
    }

    /// Returns whether this kind is enabled in `options`.
    #[must_use]
    pub fn is_in(&self, options: &O) -> bool {
        (self.is_there)(options)
    }
}

/// Defines kinds, each from its name, its options field, and the value that disables it.
macro_rules! kinds {
    ($($name:literal: $field:ident = $none:expr;)*) => {
        &[$($crate::mixture::Kind {
            name: $name,
            take_away: |options| options.$field = $none,
            is_there: |options| options.$field != $none,
        }),*]
    };
}
pub(crate) use kinds;

pub(crate) fn one_of<T: Copy>(tape: &mut Tape, items: &[T]) -> T {
    *tape.pick(items).expect("there is something to choose from")
}

/// Returns a random rate up to `max` with probability `exists` / 1,000, and otherwise 0.
pub(crate) fn some(tape: &mut Tape, exists: u64, max: u64) -> u64 {
    let max = one_of(tape, &[max.div_ceil(10), max.div_ceil(3), max]);
    let rate = tape.between(1, max);
    if tape.chance(exists) { rate } else { 0 }
}
