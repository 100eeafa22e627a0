//! The parameters that a seed selects before a run: sizes and enabled fault kinds.
//!
//! A failing run is simplified by disabling fault kinds.

use crate::trace::Trace;
use crate::verdict::Total;
use crate::violation::Violation;
use quorate_base::env::sim::Tape;
use std::fmt;

/// Earlier seeds give no false evidence against a leader, so that they keep their recorded runs.
pub const FIRST_FAILOVER_SEED: u64 = 7_000_001;

/// The mixture of one seed, and how its history is run.
pub trait Mixture: Clone + fmt::Display + Send + Sync + 'static {
    /// What is told of a history that ended well.
    type Summary: Total;
    /// What asks for this kind of history on the command line, with a space ahead.
    const FLAG: &'static str;
    /// The default of `--start`. From this seed on, every workload can occur.
    const FIRST_SEED: u64 = 1;
    /// Seeds that failed once, with what they found; all of them must pass for ever.
    const FAILED_ONCE: &'static str;

    /// What `seed` stands for.
    fn draw(seed: u64) -> Self;
    /// All kinds of fault and demand, the coarsest first: that is the order in which a failure is
    /// made simpler.
    fn kinds() -> &'static [Kind<Self>];
    /// The seed that it was drawn from.
    fn seed(&self) -> u64;
    /// What can be made smaller.
    fn size(&mut self) -> Size<'_>;
    /// Runs the history from beginning to end.
    fn run(&self, trace: &mut Trace) -> Result<Self::Summary, Violation>;

    /// The same mixture without a kind of fault or demand.
    ///
    /// # Errors
    /// There is no kind of that name; says which there are.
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

    /// Names the kinds that are there.
    fn write_kinds(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let there = Self::kinds().iter().filter(|kind| kind.is_in(self));
        for (number, kind) in there.enumerate() {
            write!(f, "{} {}", if number > 0 { "," } else { "" }, kind.name)?;
        }
        Ok(())
    }
}

/// How large a history is.
pub struct Size<'o> {
    /// First voters.
    pub voters: &'o mut u64,
    /// Length of the fault phase, in hundredths of a second.
    pub ticks: &'o mut u64,
}

/// A kind of fault, or of demand, that a history can do without.
pub struct Kind<O> {
    /// Its name on the command line and in reports.
    pub name: &'static str,
    pub(crate) take_away: fn(&mut O),
    pub(crate) is_there: fn(&O) -> bool,
}

impl<O> Kind<O> {
    /// Takes it out of the mixture.
    pub fn take_away(&self, options: &mut O) {
        (self.take_away)(options);
    }

    /// Whether a mixture has it.
    #[must_use]
    pub fn is_in(&self, options: &O) -> bool {
        (self.is_there)(options)
    }
}

/// Kinds by name, each with the field that stands for it, and what that is when there is none.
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

/// A rate, low, middling or up to `max`, which is 0 in all but `exists` seeds of a thousand.
pub(crate) fn some(tape: &mut Tape, exists: u64, max: u64) -> u64 {
    let max = one_of(tape, &[max.div_ceil(10), max.div_ceil(3), max]);
    let rate = tape.between(1, max);
    if tape.chance(exists) { rate } else { 0 }
}
