//! Runs a few full-node seeds. `cargo xtask sim` runs them by the thousand.

use quorate_sim::mixture::Mixture;
use quorate_sim::nodes::Options;
use quorate_sim::trace::Trace;
use quorate_sim::verdict::{batch, verdict};
use std::num::NonZeroUsize;

#[test]
fn n01_w10_full_node_simulations_violate_no_invariant() {
    let seeds: Vec<u64> = (1..=6).collect();
    let batch = batch(&seeds, &Options::draw, NonZeroUsize::new(2).unwrap());
    let (options, violation) = match batch.failed.first() {
        None => return,
        Some(failed) => failed,
    };
    panic!(
        "{violation}\nreplay: cargo xtask sim -- --nodes --seed {} --trace",
        options.seed
    );
}

#[test]
fn full_node_run_is_identical_with_and_without_tracing() {
    let options = Options {
        ticks: 1500,
        ..Options::draw(25)
    };
    let told = || {
        let mut trace = Trace::tail(usize::MAX);
        let summary = verdict(&options, &mut trace).unwrap();
        let lines: Vec<String> = trace.lines().map(str::to_owned).collect();
        (summary, lines)
    };
    let (summary, lines) = told();
    assert!(summary.passes > 10 && lines.len() > 10, "{lines:?}");
    assert_eq!((summary, lines), told());
    assert_eq!(verdict(&options, &mut Trace::Off), Ok(summary));
}
