//! Percentiles, ratios between two servers, and the rule that compares a ratio with its goal.

use std::fmt;

/// Returns the nearest-rank percentile of `figures`, which must not be empty.
pub fn percentile(figures: &[f64], percent: usize) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[(sorted.len() * percent).div_ceil(100).max(1) - 1]
}

pub fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    f64::midpoint(sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2])
}

/// Divides two figures. Equal figures have a ratio of 1, even if both are zero.
pub fn divide(ours: f64, theirs: f64) -> f64 {
    if ours == theirs { 1.0 } else { ours / theirs }
}

/// Quorate's figure divided by etcd's, with its spread over the rounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ratio {
    pub value: f64,
    /// The ratio of the best round.
    pub min: f64,
    /// The ratio of the worst round.
    pub max: f64,
}

/// How a ratio compares with its goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Met,
    /// The ratio misses the goal, but the best round meets it, so the miss may be noise.
    Tie,
    Missed,
}

impl Ratio {
    /// Returns the ratio of the medians. Both slices have one figure for each round.
    pub fn of(ours: &[f64], theirs: &[f64]) -> Self {
        let rounds = Vec::from_iter(ours.iter().zip(theirs).map(|(a, b)| divide(*a, *b)));
        Self {
            value: divide(median(ours), median(theirs)),
            min: percentile(&rounds, 0),
            max: percentile(&rounds, 100),
        }
    }

    /// Returns the same ratio as if it came from a single round.
    pub fn without_spread(self) -> Self {
        Self {
            min: self.value,
            max: self.value,
            ..self
        }
    }

    /// Compares the ratio with the highest ratio that meets the goal.
    pub fn verdict(&self, goal: f64) -> Verdict {
        if self.value <= goal {
            Verdict::Met
        } else if self.min <= goal {
            Verdict::Tie
        } else {
            Verdict::Missed
        }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        // Two decimals would hide most of a small ratio.
        let decimals = if self.value < 0.1 { 3 } else { 2 };
        write!(f, "{:.decimals$}", self.value)?;
        if self.min < self.max {
            write!(f, " ({:.decimals$} to {:.decimals$})", self.min, self.max)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let figures = Vec::from_iter((1..=20).rev().map(f64::from));
        let found = [0, 50, 90, 91, 100].map(|percent| percentile(&figures, percent));
        assert_eq!(found, [1.0, 10.0, 18.0, 19.0, 20.0]);
        assert_eq!(percentile(&[7.0], 90), 7.0);
    }

    #[test]
    fn the_median_of_an_even_count_is_the_mean_of_the_middle_two() {
        assert_eq!(median(&[9.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[9.0, 1.0, 2.0, 4.0]), 3.0);
    }

    #[test]
    fn min_and_max_ratio_compare_samples_from_the_same_benchmark_round() {
        let ratio = Ratio::of(&[10.0, 60.0, 20.0], &[40.0, 120.0, 100.0]);
        assert_eq!((ratio.value, ratio.min, ratio.max), (0.2, 0.2, 0.5));
        assert_eq!(ratio.to_string(), "0.20 (0.20 to 0.50)");
        assert_eq!(Ratio::of(&[1.0], &[80.0]).to_string(), "0.013");
    }

    #[test]
    fn benchmark_is_a_tie_if_only_its_best_round_meets_the_goal() {
        let ratio = Ratio::of(&[20.0, 25.0, 90.0], &[100.0; 3]);
        let verdicts = [0.25, 0.24, 0.20, 0.19].map(|goal| ratio.verdict(goal));
        assert_eq!(
            verdicts,
            [Verdict::Met, Verdict::Tie, Verdict::Tie, Verdict::Missed]
        );
        assert_eq!(Ratio::of(&[25.0], &[100.0]).verdict(0.24), Verdict::Missed);
    }

    #[test]
    fn ratio_to_a_zero_baseline_meets_its_goal_only_if_both_are_zero() {
        assert_eq!(Ratio::of(&[0.0], &[0.0]).verdict(1.0), Verdict::Met);
        assert_eq!(Ratio::of(&[1.0], &[0.0]).verdict(1.0), Verdict::Missed);
    }
}
