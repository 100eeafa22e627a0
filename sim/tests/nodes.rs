//! Runs a few full-node seeds. `cargo xtask sim` runs them by the thousand.

use quorate_sim::mixture::Mixture;
use quorate_sim::nodes::Options;
use quorate_sim::seed::{Edition, Seed};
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

#[test]
fn every_range_of_new_seeds_has_every_workload_and_fault() {
    for start in [1, 4_900_001, u64::MAX - 1000] {
        let seeds = Vec::from_iter((start..start + 1000).map(Seed::latest));
        for (name, count) in Options::count_kinds(&seeds) {
            assert!(count > 0, "no seed from {start} has {name}");
        }
    }
}

#[test]
fn recorded_seed_gains_no_workload_of_a_later_edition() {
    let seeds = (1..=1000).map(|number| Seed {
        number,
        edition: Edition::AUTH,
    });
    let counts = Options::count_kinds(&Vec::from_iter(seeds));
    let count = |kind| counts.iter().find(|(name, _)| *name == kind).unwrap().1;
    assert!(count("auth") > 0);
    assert_eq!(["backup", "keyspaces", "moves"].map(count), [0; 3]);
}
