//! `cargo xtask outages`: puts Quorate and etcd through the same faults with the same clients, and
//! fails if a client fares worse on Quorate.
//!
//! `seed` turns a seed into a `scenario`, and `events` has the benchmark's fixed ones. `case` gives
//! each store its namespaces, in which `player` drives the `members`, the `network`, the `routes`
//! and the `clients`. `verdict` compares the figures.

pub(crate) mod case;
pub(crate) mod clients;
pub(crate) mod events;
mod members;
mod network;
mod player;
pub(crate) mod routes;
pub(crate) mod scenario;
mod seed;
pub(crate) mod tools;
pub(crate) mod verdict;

pub use case::{Case, run as run_case};

use anyhow::{Context, Result, ensure};
use case::{Selection, Store};
use clap::{Args, value_parser};
use quorate_support::{cluster, shell, wait};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use tools::Tools;
use verdict::Harm;

/// Options of `cargo xtask outages`.
#[derive(Args)]
pub struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds. Each takes about a minute.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    seeds: u64,
    /// The number of seeds that run at the same time. Each keeps a third of a core busy.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..))]
    jobs: u64,
    /// A seed fails if the same client fares worse in this many runs in a row.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u64).range(1..))]
    runs: u64,
    /// Judge no counts, times or expired leases, which a slow binary or a busy machine changes.
    #[arg(long)]
    untimed: bool,
    /// Print the schedule of each seed, and run nothing.
    #[arg(long)]
    list: bool,
}

struct Comparison {
    quorate: PathBuf,
    tools: Tools,
    is_timed: bool,
    runs: u64,
}

/// Compares the stores for each seed.
pub fn run(options: &Options) -> Result<()> {
    let end = options.seed.checked_add(options.seeds);
    let seeds = options.seed..end.context("--seed is too large")?;
    if options.list {
        seeds.for_each(|seed| println!("seed {seed}\n{}", seed::scenario(seed)));
        return Ok(());
    }

    shell::output("unshare", &["--net", "true"]).context("the outages need root")?;
    let comparison = Comparison {
        quorate: std::path::absolute(cluster::quorate()?.program)?,
        tools: Tools::install()?,
        is_timed: !options.untimed,
        runs: options.runs,
    };

    let next = AtomicU64::new(seeds.start);
    let work = || {
        let mine = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let mine = mine.take_while(|seed| seeds.contains(seed));
        Vec::from_iter(mine.filter(|seed| !comparison.passes(*seed)))
    };
    let mut failed = std::thread::scope(|scope| {
        let jobs = Vec::from_iter((0..options.jobs).map(|_| scope.spawn(work)));
        let results = jobs.into_iter().map(|job| job.join());
        Vec::from_iter(results.flat_map(|result| result.expect("a job does not panic")))
    });
    failed.sort_unstable();

    let count = options.seeds;
    let failures = failed.len();
    println!(
        "outages: {count} seeds from {}, {failures} failures",
        seeds.start
    );
    ensure!(
        failed.is_empty(),
        "these seeds have failed: {failed:?}. To repeat one, run it with --seed"
    );
    Ok(())
}

impl Comparison {
    /// Judges a seed, and prints the result. It keeps the logs unless the first run has passed.
    fn passes(&self, seed: u64) -> bool {
        let dir = shell::target().join(format!("outages/{seed}"));
        drop(std::fs::remove_dir_all(&dir));
        let start = wait::now();

        let problem = match self.confirmed_harms(seed, &dir) {
            Ok(harms) if harms.is_empty() => {
                println!("outages: seed {seed} ok in {} s", start.elapsed().as_secs());
                return true;
            }
            Ok(harms) => Vec::from_iter(harms.iter().map(Harm::to_string)).join("\n"),
            Err(error) => format!("  {error:#}"),
        };
        println!(
            "outages: seed {seed} FAILED, and its logs are in {}\n{}\n{problem}",
            shell::shown(&dir),
            seed::scenario(seed)
        );
        false
    }

    /// Runs a seed until no harm is left that every run has shown, or until the runs are used up.
    fn confirmed_harms(&self, seed: u64, dir: &Path) -> Result<Vec<Harm>> {
        let mut suspected: Option<Vec<Harm>> = None;
        let mut errors = 0;
        let mut run = 0;
        while run - errors < self.runs {
            run += 1;
            let rounds = suspected.iter().flatten().map(|harm| harm.round + 1).max();
            let run_dir = dir.join(format!("run-{run}"));

            let harms = match self.run_once(seed, rounds, &run_dir) {
                Ok(harms) => harms,
                Err(error) if errors + 1 == self.runs => return Err(error),
                Err(error) => {
                    println!("outages: seed {seed} is repeated, because {error:#}");
                    errors += 1;
                    continue;
                }
            };
            let report = harms.iter().map(|harm| format!("{harm}\n"));
            std::fs::write(run_dir.join("worse.txt"), String::from_iter(report))?;

            let remaining = match suspected {
                Some(earlier) => verdict::confirm(earlier, &harms),
                None => harms,
            };
            if remaining.is_empty() && run == 1 {
                std::fs::remove_dir_all(dir)?;
            }
            if remaining.is_empty() {
                return Ok(remaining);
            }
            suspected = Some(remaining);
        }
        Ok(suspected.unwrap_or_default())
    }

    fn run_once(&self, seed: u64, rounds: Option<usize>, dir: &Path) -> Result<Vec<Harm>> {
        let selection = Selection {
            seed: Some(seed),
            rounds,
            ..Selection::default()
        };
        let stores = [("quorate", Some(self.quorate.as_path())), ("etcd", None)];
        let stores = stores.map(|(name, quorate)| Store {
            quorate,
            dir: dir.join(name),
        });

        let figures = selection.play(&stores, &self.tools)?;
        let scenario = seed::scenario(seed);
        verdict::compare(&scenario, self.is_timed, &figures[0], &figures[1])
    }
}
