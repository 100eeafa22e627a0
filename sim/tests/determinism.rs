//! Tests that a seed produces the same run with or without tracing, and on any number of threads.
//!
//! Replaying a seed depends on this.

use quorate_sim::core::options::{Options, Storage};
use quorate_sim::core::world::{Summary, run};
use quorate_sim::mixture::Mixture;
use quorate_sim::trace::Trace;
use quorate_sim::verdict::{batch, verdict};
use std::num::NonZeroUsize;

fn history(seed: u64, trace: &mut Trace) -> Summary {
    match run(&Options::draw(seed), trace) {
        Ok(summary) => summary,
        Err(violation) => panic!("seed {seed}: {violation}"),
    }
}

/// Returns the full trace of a seed, as it would be printed.
fn told(seed: u64) -> String {
    let mut trace = Trace::tail(usize::MAX);
    history(seed, &mut trace);
    trace.lines().collect::<Vec<_>>().join("\n")
}

#[test]
fn same_seed_produces_identical_trace() {
    let seeds = 1..=12;
    let of = |storage| {
        seeds
            .clone()
            .filter(move |seed| Options::draw(*seed).storage == storage)
    };
    assert!(
        of(Storage::Wal).count() > 0,
        "the write-ahead log takes part"
    );
    assert!(
        of(Storage::Parallel).count() > 0,
        "the parallel disk takes part"
    );
    for seed in seeds {
        let first = told(seed);
        assert!(first.len() > 10_000, "seed {seed} tells little: {first}");
        assert!(first == told(seed), "seed {seed} tells two histories");
    }
}

#[test]
fn simulation_result_depends_on_the_seed_but_not_on_tracing() {
    let traced = history(3, &mut Trace::tail(10));
    assert_eq!(traced, history(3, &mut Trace::Off));
    assert_ne!(traced.hash, history(4, &mut Trace::Off).hash);
    assert!(traced.events > 0 && traced.committed > 0);
}

#[test]
fn simulation_results_do_not_depend_on_the_thread_count() {
    let seeds: Vec<u64> = (20..50).collect();
    let on = |jobs| {
        let jobs = NonZeroUsize::new(jobs).unwrap();
        batch(&seeds, &Options::draw, jobs)
    };
    let one = on(1);
    let three = on(3);
    assert_eq!(one.failed, [], "seeds of this version pass");
    assert_eq!((one.seeds, one.total), (three.seeds, three.total));
}

#[test]
fn lowest_failing_seed_is_reported_first_on_any_thread_count() {
    // A limit of 0 appends in flight is rejected at startup, which makes the run fail reliably.
    let mixture = |seed: u64| {
        let mut options = Options::draw(seed);
        if seed >= 7 {
            options.window = 0;
        }
        options
    };
    for jobs in 1..=3 {
        let jobs = NonZeroUsize::new(jobs).unwrap();
        let seeds: Vec<u64> = (1..=12).collect();
        let batch = batch(&seeds, &mixture, jobs);
        let (options, violation) = &batch.failed[0];
        assert_eq!((options.seed, violation.property), (7, "no-panic"));
        assert_eq!(verdict(options, &mut Trace::Off), Err(violation.clone()));
    }
}
