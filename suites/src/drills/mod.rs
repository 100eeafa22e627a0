//! `cargo xtask drills`: runs seeded sequences of administrators' actions and accidents on real
//! processes, through the public commands only.
//!
//! After each action, `model` checks that restores return the right keys and users or fail, that a
//! backup reported as healthy can be restored, that an encrypted archive has no plaintext, and that
//! the revision stays short and never decreases. A seed fixes the actions, but not the timing.
//! Every fourth seed runs the keyspace drill in `tenants` instead.

mod actions;
mod bulk;
mod leaving;
mod mistakes;
mod model;
mod standbys;
mod tenants;

use crate::compat::Generator;
use anyhow::{Result, bail, ensure};
use clap::Args;
use model::Drill;
use quorate_support::releases::{self, Release};
use quorate_support::{cluster, shell, wait};
use std::time::Duration;
use tenants::TenantDrill;

/// Options of `cargo xtask drills`.
#[derive(Args)]
pub struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Start further seeds until this many seconds have passed.
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Instead, run exactly this many seeds.
    #[arg(long, conflicts_with = "seconds", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// Run the binary of this release, instead of this tree's or QUORATE_BIN.
    #[arg(long, value_name = "VERSION", value_parser = releases::parse)]
    pub release: Option<Release>,
    /// Run every Nth seed. Seeds that leave the remainder 3 when divided by 4 have tenants.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub every: u64,
    /// Continue with the next seed after a failure, and print only one line for it.
    #[arg(long)]
    pub keep_going: bool,
}

const ACTIONS_PER_SEED: usize = 8;

/// Checks a revision that a client has received after it had seen `seen`.
fn check_revision(seen: u64, revision: u64) -> Result<()> {
    ensure!(
        revision > seen,
        "the revision has fallen from {seen} to {revision}"
    );
    ensure!(
        revision < 100_000_000_000_000,
        "revision {revision} has more than 14 digits"
    );
    Ok(())
}

/// Runs one drill for each seed.
pub fn run(options: &Options) -> Result<()> {
    let program = match options.release {
        Some(release) => release.program()?,
        None => cluster::quorate()?.program,
    };
    let end = wait::now() + Duration::from_secs(options.seconds);
    let mut seed = options.seed;
    let mut failures = 0;
    loop {
        let dir = shell::target().join(format!("drills/{seed}"));
        drop(std::fs::remove_dir_all(&dir));
        // Scramble the seed, so that consecutive seeds do not start with the same actions.
        let random = Generator::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let program = program.canonicalize()?;
        let (result, (actions, commands)) = if seed % 4 == 3 && options.release.is_none() {
            let mut drill = TenantDrill::new(&program, dir.clone(), random)?;
            (drill.run(ACTIONS_PER_SEED), (drill.actions, drill.commands))
        } else {
            let mut drill = Drill::new(program, dir.clone(), random)?;
            (drill.run(ACTIONS_PER_SEED), drill.end())
        };
        match result {
            Ok(()) => std::fs::remove_dir_all(&dir)?,
            Err(error) => {
                failures += 1;
                println!(
                    "drills: seed {seed} fails after {}: {error:#}",
                    actions.join(", ")
                );
                if !options.keep_going {
                    println!("{}", commands.join("\n"));
                    bail!(
                        "seed {seed} has failed. Its files are in {}",
                        shell::shown(&dir)
                    );
                }
            }
        }
        seed += options.every;
        let is_done = match options.seeds {
            Some(count) => seed == options.seed + count * options.every,
            None => wait::now() >= end,
        };
        if is_done {
            break;
        }
    }
    println!(
        "drills: {} seeds from {}, {failures} failures",
        (seed - options.seed) / options.every,
        options.seed
    );
    if failures > 0 {
        bail!("to see the commands of a seed, run it with --seed");
    }
    Ok(())
}
