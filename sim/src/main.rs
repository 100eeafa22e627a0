//! `cargo xtask sim`: runs seeds, or replays one.

use clap::{Parser, value_parser};
use quorate_sim::marks::Marks;
use quorate_sim::mixture::Mixture;
use quorate_sim::seed::Seed;
use quorate_sim::shrink::{Simpler, shrink};
use quorate_sim::trace::Trace;
use quorate_sim::verdict::{Total, batch, keep_panics_quiet, verdict};
use quorate_sim::violation::Violation;
use quorate_sim::{core, nodes};
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The optimization level of this build.
const OPT_LEVEL: &str = env!("OPT_LEVEL");
/// The number of events that are shown for a failed run.
const TAIL_LINES: usize = 25;
/// The flags that apply only when running many seeds.
const BATCH: [&str; 7] = [
    "seeds",
    "start",
    "regression",
    "every",
    "marks",
    "marks_min",
    "jobs",
];

/// Runs the real Raft core and write-ahead log on simulated disks, network and time.
#[derive(Parser)]
#[command(after_help = "Examples:\n  cargo xtask sim -- --seeds 50000\n  \
    cargo xtask sim -- --seed 91753 --trace\n  \
    cargo xtask sim -- --seed 91753 --without loss,stale --voters 3 --ticks 40 --trace\n  \
    cargo xtask sim -- --nodes --seeds 3000")]
struct Args {
    /// Run a single seed: a number, or NUMBER@EDITION to replay a recorded one.
    #[arg(long, conflicts_with_all = BATCH)]
    seed: Option<Seed>,
    /// Number of seeds to run.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(..=100_000_000))]
    seeds: u32,
    /// First seed to run. Every range of seeds has every workload.
    #[arg(long, default_value_t = 1)]
    start: u64,
    /// Print every event of the seed.
    #[arg(long, requires = "seed", conflicts_with_all = BATCH)]
    trace: bool,
    /// Run the regression seeds in sim/seeds/ first.
    #[arg(long)]
    regression: bool,
    /// Simulate full nodes and their clients instead of only the Raft core.
    #[arg(long)]
    nodes: bool,
    /// Run every Nth seed, starting at --start. With --nodes, multiples of 25 run the operator.
    #[arg(long, value_name = "N", default_value = "1")]
    every: NonZeroUsize,
    /// Add the number of runs that reached each coverage probe (mark) to the counts in this file.
    #[arg(long, value_name = "FILE")]
    marks: Option<PathBuf>,
    /// Fail unless every mark in the --marks file was reached by at least N runs.
    #[arg(long, value_name = "N", requires = "marks")]
    marks_min: Option<u64>,
    /// Threads; all cores by default. The result does not depend on it.
    #[arg(long, value_parser = value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Comma-separated kinds of fault or workload to disable.
    #[arg(long, value_delimiter = ',', requires = "seed", conflicts_with_all = BATCH)]
    without: Vec<String>,
    /// Initial number of voters. Overrides the value that the seed selects.
    #[arg(long, requires = "seed", conflicts_with_all = BATCH)]
    #[arg(value_parser = value_parser!(u64).range(1..=7))]
    voters: Option<u64>,
    /// Length of the fault phase in ticks. Overrides the value that the seed selects.
    #[arg(long, requires = "seed", conflicts_with_all = BATCH)]
    #[arg(value_parser = value_parser!(u64).range(1..=1_000_000))]
    ticks: Option<u64>,
}

impl Args {
    fn jobs(&self) -> NonZeroUsize {
        let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        self.jobs
            .and_then(|jobs| NonZeroUsize::new(jobs.into()))
            .unwrap_or(cores)
    }

    fn new_seeds(&self) -> Vec<Seed> {
        let numbers = (self.start..=u64::MAX).step_by(self.every.get());
        numbers
            .take(self.seeds as usize)
            .map(Seed::latest)
            .collect()
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    keep_panics_quiet();
    let result = if args.nodes {
        histories::<nodes::Options>(&args)
    } else {
        histories::<core::options::Options>(&args)
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(usage) => {
            eprintln!("sim: {usage}");
            ExitCode::from(2)
        }
    }
}

fn histories<M: Mixture>(args: &Args) -> Result<bool, String> {
    match args.seed {
        Some(seed) => one::<M>(seed, args),
        None => many::<M>(args),
    }
}

/// Runs one seed, perhaps simplified.
fn one<M: Mixture>(seed: Seed, args: &Args) -> Result<bool, String> {
    let simpler = Simpler {
        without: args.without.clone(),
        voters: args.voters,
        ticks: args.ticks,
    };
    let options = simpler.of(M::of(seed))?;
    println!("{options}");
    let mut trace = if args.trace { Trace::Print } else { Trace::Off };
    match verdict(&options, &mut trace) {
        Ok(summary) => {
            println!("{summary:?}");
            Ok(true)
        }
        Err(violation) if args.trace => {
            println!("{violation}");
            Ok(false)
        }
        Err(violation) => {
            report(&options, &simpler, &violation);
            Ok(false)
        }
    }
}

/// Prints the violation, the last events of the smallest run that has it, and replay commands.
fn report<M: Mixture>(options: &M, given: &Simpler, violation: &Violation) {
    println!("{violation}");
    println!("  {options}");
    let simpler = given.and(shrink(options, violation));
    let smallest = simpler
        .of(options.clone())
        .unwrap_or_else(|_| options.clone());
    let mut tail = Trace::tail(TAIL_LINES);
    let again = verdict(&smallest, &mut tail);
    println!("  last events of the smallest run that violates the same property:");
    for line in tail.lines() {
        println!("    {line}");
    }
    if let Err(violation) = again {
        println!("    {violation}");
    }
    let seed = options.seed();
    let flag = M::FLAG;
    println!("  replay   cargo xtask sim --{flag} --seed {seed}{given} --trace");
    println!("  smallest cargo xtask sim --{flag} --seed {seed}{simpler} --trace");
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the rate is printed; nothing depends on it"
    )]
    let begin = Instant::now();
    (work(), begin.elapsed().as_secs_f64())
}

/// Runs a batch of seeds, and prints what it has covered and found.
fn many<M: Mixture>(args: &Args) -> Result<bool, String> {
    let seeds_max = M::UNOPTIMIZED_SEEDS_MAX;
    if OPT_LEVEL == "0" && args.seeds > seeds_max {
        return Err(format!(
            "this debug build is about ten times slower than an optimized one, so it runs at most \
             {seeds_max} new seeds. Use `cargo xtask sim --{} --seeds {}`",
            M::FLAG,
            args.seeds
        ));
    }
    if let Some(path) = &args.marks {
        // Fail early if the file is unusable, rather than after running all seeds.
        add_to_file(&mut Marks::default(), path)?;
    }
    let recorded = Seed::recorded_in(M::FAILED_ONCE)?;
    let regression = if args.regression { &recorded[..] } else { &[] };
    let new = args.new_seeds();
    let build = build_profile();
    let jobs = args.jobs();
    println!(
        "sim: {build}; {} regression seeds, and {} new seeds from {}",
        regression.len(),
        new.len(),
        args.start
    );
    let all = [regression, &new].concat();
    let (batch, seconds) = timed(|| batch(&all, &M::of, jobs));
    record_failures(&batch.failed, &recorded);
    if let Some((options, violation)) = batch.failed.first() {
        report(options, &Simpler::default(), violation);
    }
    // A batch stops early after many failures. The seeds that ran are the first ones.
    print_kinds::<M>(&new[..batch.seeds.saturating_sub(regression.len())]);
    println!(
        "sim: {} seeds, {} violations; {build}; {seconds:.1} s on {jobs} threads, {:.1} seeds/s, \
         {:.0} events/s",
        batch.seeds,
        batch.failed.len(),
        batch.seeds as f64 / seconds,
        batch.total.events() as f64 / seconds,
    );
    println!("     {:?}", batch.total);
    Ok(add_marks(batch.marks, args)? && batch.failed.is_empty())
}

fn build_profile() -> String {
    let name = if OPT_LEVEL == "0" {
        "debug"
    } else {
        "optimized"
    };
    format!("{name} build (opt-level {OPT_LEVEL})")
}

/// Prints how many of the seeds had each workload and each kind of fault.
fn print_kinds<M: Mixture>(seeds: &[Seed]) {
    if seeds.is_empty() {
        return;
    }
    let counts = M::count_kinds(seeds).into_iter();
    let counts = Vec::from_iter(counts.map(|(name, count)| format!("{name} {count}")));
    println!("sim: new seeds per workload and fault:");
    for line in counts.chunks(6) {
        println!("     {}", line.join(", "));
    }
}

/// Adds the failed seeds to the regression seeds in the sources, so that none can be forgotten.
fn record_failures<M: Mixture>(failed: &[(M, Violation)], recorded: &[Seed]) {
    let mut lines = String::new();
    for (options, violation) in failed {
        if !recorded.contains(&options.seed()) {
            lines += &format!("{} violates {}\n", options.seed(), violation.property);
        }
    }
    if lines.is_empty() {
        return;
    }
    let file = M::SEEDS_FILE;
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let opened = std::fs::File::options().append(true).open(path);
    match opened.and_then(|mut seeds| seeds.write_all(lines.as_bytes())) {
        Ok(()) => println!("sim: added to sim/{file}. Describe each bug there, and commit it:"),
        Err(error) => println!("sim: cannot write sim/{file}: {error}. Add these lines to it:"),
    }
    print!("{lines}");
}

/// Adds the coverage probe counts to the `--marks` file, and prints the rarely reached probes.
/// Returns whether `--marks-min` is satisfied.
fn add_marks(mut marks: Marks, args: &Args) -> Result<bool, String> {
    let Some(path) = &args.marks else {
        return Ok(true);
    };
    add_to_file(&mut marks, path)?;
    let count_min = args.marks_min.unwrap_or(1);
    let rare = marks.below(count_min);
    let all = marks.count();
    let few = rare.count();
    print!("marks: {few} of {all} were reached by fewer than {count_min} runs so far\n{rare}");
    Ok(few == 0 || args.marks_min.is_none())
}

fn add_to_file(marks: &mut Marks, path: &Path) -> Result<(), String> {
    let failed = |why: &dyn std::fmt::Display| format!("--marks {}: {why}", path.display());
    if path.is_file() {
        let earlier = std::fs::read_to_string(path).map_err(|error| failed(&error))?;
        marks
            .add_printed(&earlier)
            .map_err(|error| failed(&error))?;
    }
    std::fs::write(path, marks.to_string()).map_err(|error| failed(&error))
}
