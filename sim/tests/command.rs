//! Tests the simulator's command line: output is reproducible, usage errors explain what to do, and
//! failures are shrunk.

use quorate_sim::core::options::Options;
use quorate_sim::mixture::Mixture;
use quorate_sim::seed::Seed;
use quorate_sim::shrink::shrink;
use quorate_sim::trace::Trace;
use quorate_sim::verdict::verdict;
use std::process::{Command, Output};

fn sim(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate-sim"))
        .args(arguments)
        .output()
        .expect("the simulator starts")
}

#[test]
fn simulator_prints_an_identical_trace_when_a_seed_is_rerun() {
    for seed in ["3", "14"] {
        let first = sim(&["--seed", seed, "--trace"]);
        let second = sim(&["--seed", seed, "--trace"]);
        assert!(first.status.success() && first.stdout.len() > 10_000);
        assert!(
            first.stdout == second.stdout,
            "seed {seed} prints two histories"
        );
    }
}

#[test]
fn totals_and_digest_do_not_depend_on_the_number_of_threads() {
    // Compare only the last line, because an earlier one has the rate, which varies.
    let totals = |jobs| {
        let output = sim(&["--seeds", "30", "--jobs", jobs]);
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().last().unwrap_or_default().to_owned()
    };
    let one = totals("1");
    assert!(one.contains("hash"), "{one}");
    assert_eq!(one, totals("3"));
}

#[test]
fn unknown_fault_kind_is_a_usage_error_that_lists_valid_kinds() {
    let output = sim(&["--seed", "3", "--without", "weather"]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(
        text.contains("weather") && text.contains("partitions"),
        "{text}"
    );
}

#[test]
fn invalid_flags_are_rejected_before_any_seed_runs() {
    for line in [
        "--seeds 2 --voters 2",
        "--seeds 2 --trace",
        "--seed 1 --marks-min 1",
        "--seed 1 --start 3",
        "--seed 1 --voters 0",
        "--seeds 10000000000",
        "--seeds 2 --marks no/such/folder",
    ] {
        let output = sim(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(
            (output.status.code(), output.stdout.len()),
            (Some(2), 0),
            "{line}"
        );
    }
}

#[test]
fn shrinker_keeps_only_the_fault_kind_that_causes_the_failure() {
    // A limit of 0 appends in flight is rejected at startup, which makes the run fail reliably.
    let mut options = Options::draw(5);
    options.window = 0;
    options.voters = 3;
    let violation = verdict(&options, &mut Trace::Off).unwrap_err();
    let simpler = shrink(&options, &violation);
    for kind in Options::kinds().iter().filter(|kind| kind.is_in(&options)) {
        let dropped = simpler.without.iter().any(|name| name == kind.name);
        assert_eq!(dropped, kind.name != "small-windows", "{}", kind.name);
    }
    assert_eq!(simpler.voters, Some(1));
    let smallest = simpler.of(options).unwrap();
    assert!(smallest.ticks <= 5, "{} ticks", smallest.ticks);
    assert_eq!(verdict(&smallest, &mut Trace::Off), Err(violation));
}

#[test]
fn coverage_counts_accumulate_and_fail_if_below_the_minimum() {
    let file = format!(
        "{}/marks-{}.txt",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    std::fs::write(&file, "     500 repair: ends\n").unwrap();
    let output = sim(&["--seeds", "10", "--marks", &file, "--marks-min", "1"]);
    let rare = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{rare}");
    assert!(rare.contains(" 0 operator: a join fails"), "{rare}");
    assert!(!rare.contains("repair: ends"), "it was reached before");
    assert!(!rare.contains("append: refused"), "it was reached now");
    let counts = std::fs::read_to_string(&file).unwrap();
    assert!(counts.contains(" 500 repair: ends"), "{counts}");
}

#[test]
fn batch_prints_its_build_and_its_seeds_per_workload() {
    let text = String::from_utf8(sim(&["--seeds", "10"]).stdout).unwrap();
    let build = format!("build (opt-level {})", env!("OPT_LEVEL"));
    assert!(text.contains(&build), "{text}");
    let seeds = Vec::from_iter((1..=10).map(Seed::latest));
    for (name, count) in Options::count_kinds(&seeds) {
        assert!(text.contains(&format!(" {name} {count}")), "{name}: {text}");
    }
}

#[test]
fn only_a_debug_build_rejects_a_large_batch() {
    // An accepted batch stops at the unusable file, before it runs a seed.
    let output = sim(&["--nodes", "--seeds", "101", "--marks", "no/such/folder"]);
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{text}");
    let is_rejected = text.contains("cargo xtask sim -- --nodes --seeds 101");
    assert_eq!(is_rejected, env!("OPT_LEVEL") == "0", "{text}");
}
