//! `cargo xtask bench`: compares Quorate with etcd on this machine.
//!
//! Rounds alternate between the two servers, so that background load affects both. Both sync every
//! acknowledged write on a quorum. CPU time is read from `/proc`, summed over the three members and
//! divided by the number of successful requests.

mod archive;
mod backup;
mod cgroup;
mod chart;
mod compare;
pub(crate) mod control;
mod control_plane;
mod counts;
mod disks;
mod failover;
mod floods;
mod keyspaces;
mod kubernetes;
mod large;
mod load;
mod million;
mod outages;
mod partitions;
mod publish;
mod realistic;
mod report;
mod requests;
mod size;
mod stats;
mod training;
mod trials;

pub use training::train;

use anyhow::{Context, Result, bail};
use clap::Args;
use load::{QUORATE, Stage};
use quorate_support::cluster::{self, Server};
use quorate_support::{etcd, shell};
use report::Report;
use std::path::{Path, PathBuf};

/// Options of the benchmark.
#[derive(Args, Debug)]
pub struct Options {
    /// The number of rounds for each workload. The table shows medians.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Multiply the requests, kills and data sizes by this factor. Use 0.1 for a quick run.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Run only the workloads and trials whose name contains this text.
    #[arg(long, default_value = "")]
    only: String,
    /// Leave out the workloads and trials whose name starts with this text. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    skip: Vec<String>,
    /// Also load a million keys and measure restart time and memory (takes a few minutes).
    #[arg(long)]
    million: bool,
    /// Also measure watchers, leases, outages, floods, backups and large stores (3 hours, 40 GB).
    #[arg(long)]
    trials: bool,
    /// The number of rounds for each watch, lease, transaction and flood trial.
    #[arg(long, default_value_t = 1)]
    trial_rounds: usize,
    /// The first client port. The next few hundred ports must be free.
    #[arg(long, default_value_t = 23790)]
    base_port: u16,
    /// Fail unless every workload meets its goals for CPU, p50 and p99.
    #[arg(long)]
    check: bool,
    /// Also measure this `quorate` binary, such as a build of an earlier commit.
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Leave etcd out of the `flood:` rows, along with the goals that depend on its figures.
    #[arg(long, conflicts_with = "publish")]
    without_etcd: bool,
    /// Run every workload of the benchmarks page, print its tables, and write its chart.
    #[arg(long)]
    publish: bool,
}

/// Runs the selected workloads and prints their results.
pub fn run(options: &Options) -> Result<()> {
    let tools = etcd::tools()?;
    let quorate = cluster::quorate()?;
    let etcd = Server {
        name: "etcd",
        program: tools.etcd.clone(),
        first: &[],
        more: &[],
    };
    let before = options.before.as_ref().map(|program| Server {
        name: "before",
        program: program.clone(),
        ..quorate.clone()
    });
    let stage = Stage {
        servers: &Vec::from_iter([etcd, quorate].into_iter().chain(before)),
        tools: &tools,
        dir: &std::env::temp_dir().join(format!("quorate-bench-{}", std::process::id())),
        options,
    };
    let machine = machine()?;
    println!("{machine}");
    let mut report = Report::default();
    let measured = measure(&stage, &mut report);
    let _ = std::fs::remove_dir_all(stage.dir);
    report.print_verdicts();
    if options.publish {
        // A failed trial must not lose the results of the hour before it.
        print!("{}", publish::tables(&report.rows));
        let drawn = draw_chart(&report.failures, &machine);
        measured.and(drawn)?;
    } else {
        measured?;
    }
    if options.check && !report.missed.is_empty() {
        bail!("{} goals were missed", report.missed.len());
    }
    Ok(())
}

/// Writes the chart of the outages, if any of them ran.
fn draw_chart(failures: &[(&str, [f64; 2])], machine: &str) -> Result<()> {
    if let Some(svg) = chart::draw_failures(failures, machine) {
        std::fs::write(shell::root().join(chart::PATH), svg)?;
        println!("\nwrote {}", chart::PATH);
    }
    Ok(())
}

fn measure(stage: &Stage, report: &mut Report) -> Result<()> {
    if stage.options.trials {
        size::check_disk(stage)?;
    }
    requests::run(stage, report)?;
    kubernetes::run(stage, report)?;
    control_plane::run(stage, report)?;
    failover::run(stage, report)?;
    if stage.options.million {
        let quorate = &stage.servers[usize::from(QUORATE)];
        let missed = million::run(quorate, stage.tools, stage.dir, stage.port(3))?;
        report.missed.extend(missed);
    }
    if !stage.options.trials && !stage.options.publish {
        return Ok(());
    }
    realistic::run(stage, report)?;
    disks::run(stage, report)?;
    outages::run(stage, report)?;
    floods::run(stage, report)?;
    large::run(stage, report)?;
    trials::run(stage, report)?;
    counts::run(stage, report)?;
    if !stage.options.trials {
        return Ok(());
    }
    trials::mass_expiry(stage, report)?;
    for (name, trial) in [backup::ALL, archive::ALL, keyspaces::ALL, partitions::ALL].concat() {
        if stage.selects(name) {
            println!("{name}");
            let missed = trial(stage).context(name)?;
            report
                .missed
                .extend(missed.iter().map(|what| format!("{name}: {what}")));
        }
    }
    size::run(stage, report)
}

fn machine() -> Result<String> {
    let cpu = shell::read(Path::new("/proc/cpuinfo"))?;
    let model = cpu
        .lines()
        .find(|line| line.starts_with("model name"))
        .and_then(|line| line.split(": ").nth(1))
        .unwrap_or("unknown processor");
    let cores = cpu
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    Ok(format!(
        "{cores} x {model}; Quorate {}; etcd {}; real fsync",
        env!("CARGO_PKG_VERSION"),
        etcd::VERSION
    ))
}
