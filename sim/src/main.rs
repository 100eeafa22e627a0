//! `cargo xtask sim`: runs seeds, or replays one.

use clap::{Parser, value_parser};
use quorate_sim::marks::Marks;
use quorate_sim::mixture::Mixture;
use quorate_sim::shrink::{Simpler, shrink};
use quorate_sim::trace::Trace;
use quorate_sim::verdict::{Total, batch, keep_panics_quiet, verdict};
use quorate_sim::violation::Violation;
use quorate_sim::{core, nodes};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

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
    /// Run a single seed.
    #[arg(long, conflicts_with_all = BATCH)]
    seed: Option<u64>,
    /// Number of seeds to run.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(..=100_000_000))]
    seeds: u32,
    /// First seed to run. The default is the first one that can have every workload.
    #[arg(long)]
    start: Option<u64>,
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

    fn start<M: Mixture>(&self) -> u64 {
        self.start.unwrap_or(M::FIRST_SEED)
    }

    fn seeds<M: Mixture>(&self) -> Vec<u64> {
        let listed = M::FAILED_ONCE.lines().filter_map(|line| {
            let word = line.split_whitespace().next()?;
            word.parse::<u64>().ok()
        });
        let listed = listed.filter(|_| self.regression);
        let fresh = (self.start::<M>()..=u64::MAX).step_by(self.every.get());
        listed.chain(fresh.take(self.seeds as usize)).collect()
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
fn one<M: Mixture>(seed: u64, args: &Args) -> Result<bool, String> {
    let simpler = Simpler {
        without: args.without.clone(),
        voters: args.voters,
        ticks: args.ticks,
    };
    let options = simpler.of(M::draw(seed))?;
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
    let (seed, flag) = (options.seed(), M::FLAG);
    println!("  replay   cargo xtask sim --{flag} --seed {seed}{given} --trace");
    println!("  smallest cargo xtask sim --{flag} --seed {seed}{simpler} --trace");
    println!("  after the fix, add the seed to the regression seeds in sim/seeds/");
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the rate is printed; nothing depends on it"
    )]
    let begin = Instant::now();
    (work(), begin.elapsed().as_secs_f64())
}

fn many<M: Mixture>(args: &Args) -> Result<bool, String> {
    let jobs = args.jobs();
    if let Some(path) = &args.marks {
        // Fail early if the file is unusable, rather than after running all seeds.
        add_to_file(&mut Marks::default(), path)?;
    }
    println!("sim: the first new seed is {}", args.start::<M>());
    let (batch, seconds) = timed(|| batch(&args.seeds::<M>(), &M::draw, jobs));
    if let Some((options, violation)) = batch.failed.first() {
        report(options, &Simpler::default(), violation);
    }
    let (seeds, total) = (batch.seeds, &batch.total);
    println!(
        "sim: {seeds} seeds from {}, {} violations; {seconds:.1} s on {jobs} threads, {:.1} \
         seeds/s, {:.0} events/s",
        args.start::<M>(),
        batch.failed.len(),
        seeds as f64 / seconds,
        total.events() as f64 / seconds,
    );
    println!("     {total:?}");
    Ok(add_marks(batch.marks, args)? && batch.failed.is_empty())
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
    let (all, few) = (marks.count(), rare.count());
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
