//! `cargo xtask nightly`: runs the checks that take too long for CI. Run them before a release.

use crate::{
    bench, checks, compat, console, deny, dist, drills, faults, foreign, fuzz, kube, macos,
    planted, upgrade,
};
use anyhow::Result;
use clap::{Parser, ValueEnum};
use quorate_support::{effort, releases, shell};

/// A part of the nightly run. Each part can be run separately.
#[derive(Clone, Copy, ValueEnum)]
pub enum Part {
    /// Checks the locked dependencies for security advisories.
    Dependencies,
    /// Checks that the binary compiles for macOS.
    Macos,
    /// Simulates the Raft core with a million seeds.
    Core,
    /// Simulates full nodes with 50,000 seeds.
    Nodes,
    /// Simulates 50,000 seeds with watchers and leases.
    Watches,
    /// Simulates 50,000 seeds with feature levels, upgrades and rollbacks.
    Levels,
    /// Simulates 50,000 seeds with users and permissions.
    Auth,
    /// Simulates 50,000 seeds with backup, restores and a standby.
    Backup,
    /// Simulates 50,000 seeds with keyspaces, their moves and their routes.
    Keyspaces,
    /// Simulates 50,000 more seeds, and checks that all these parts reached each mark 100 times.
    MoreNodes,
    /// Checks that the simulator finds its injected bugs.
    Planted,
    /// Checks that tests find the injected bugs that seeds cannot reach.
    Scenarios,
    /// Checks that the operator's tests detect every disabled guard.
    Faults,
    /// Sends 200,000 generated requests to Quorate and to etcd.
    Differential,
    /// Runs each fuzz target for ten minutes.
    Fuzz,
    /// Tests canceled calls and 20,000 leases with etcd's Go client.
    GoClient,
    /// Runs the storage tests of the Kubernetes API server against a keyspace.
    KubernetesStorage,
    /// Runs 30 minutes of drills, and backs up to the emulators of three clouds.
    Drills,
    /// Runs tooz's tests, and Patroni under 100 faults.
    Foreign,
    /// Runs the comparison with etcd, and the long scenarios on Kubernetes.
    Kube,
    /// Tests the console in both themes, at both widths, and with ten million keys.
    Console,
    /// Runs a rolling upgrade from each release and back, with processes and with Helm.
    Upgrade,
    /// Builds the release packages and starts a cluster from each.
    Dist,
    /// Runs 20 rounds of the tests with real processes.
    Processes,
    /// Runs all benchmarks.
    Bench,
}

/// Runs one part, or all of them.
pub fn run(part: Option<Part>) -> Result<()> {
    let Some(part) = part else {
        return Part::value_variants()
            .iter()
            .try_for_each(|part| run(Some(*part)));
    };
    let marks = shell::target().join("marks.txt");
    let simulate = |args: &str| {
        let marks = marks.to_string_lossy();
        checks::simulate(
            &args
                .split(' ')
                .chain(["--marks", &marks])
                .collect::<Vec<_>>(),
        )
    };
    match part {
        Part::Dependencies => deny::advisories(),
        Part::Macos => macos::run(),
        Part::Core => {
            std::fs::write(&marks, "")?;
            simulate("--seeds 1000000")
        }
        Part::Nodes => simulate("--nodes --start 1 --seeds 50000"),
        Part::Watches => simulate("--nodes --start 100001 --seeds 50000"),
        Part::Levels => simulate("--nodes --start 1000001 --seeds 50000"),
        Part::Auth => simulate("--nodes --start 2000001 --seeds 50000"),
        Part::Backup => simulate("--nodes --start 5000001 --seeds 50000"),
        Part::Keyspaces => simulate("--nodes --start 9000001 --seeds 50000"),
        Part::Fuzz => fuzz::run(&fuzz::Options {
            targets: Vec::new(),
            seconds: 600,
        }),
        Part::GoClient => compat::run("go-client").and_then(|()| compat::run("startup-flags")),
        Part::KubernetesStorage => compat::run("kubernetes-storage"),
        Part::Differential => compat::differential::run(&compat::differential::Options {
            requests: 200_000,
            seed: 2,
        }),
        Part::MoreNodes => simulate("--nodes --start 50001 --seeds 50000 --marks-min 100"),
        Part::Planted => checks::simulate_planted(&["--planted", "all", "--seeds", "20000"]),
        Part::Scenarios => planted::prove_scenarios(),
        Part::Foreign => foreign::run(&foreign::Options {
            faults: 100,
            seed: 1,
        }),
        Part::Drills => drills(),
        Part::Faults => faults(),
        Part::Kube => compat::run("").and_then(|()| kube::run(&["kube", "test", "--long"])),
        Part::Console => {
            let all = console::Command::Test {
                all: true,
                pictures: false,
                only: String::new(),
            };
            let run = |command| {
                console::run(&console::Options {
                    command: Some(command),
                })
            };
            run(all).and_then(|()| run(console::Command::Large))
        }
        Part::Upgrade => upgrades(),
        Part::Dist => dist::run(&dist::Options { check: true }),
        Part::Processes => processes(),
        Part::Bench => {
            bench::run(&BenchCommand::parse_from(["bench", "--million", "--trials"]).options)
        }
    }
}

fn drills() -> Result<()> {
    compat::run("buckets")?;
    drills::run(&drills::Options {
        every: 1,
        seed: 1,
        seconds: 1800,
        release: None,
        keep_going: false,
    })
}

fn upgrades() -> Result<()> {
    // Skip the first release, which has no peer protocol in common with the others.
    for release in &releases::RELEASES[1..] {
        upgrade::run(*release)?;
    }
    kube::run(&["kube", "test", "release"])
}

fn processes() -> Result<()> {
    let args = [
        "test",
        "--release",
        "--locked",
        "--package",
        "quorate",
        "--",
        "--nocapture",
    ];
    shell::run_with("cargo", &args, &[("QUORATE_TEST_ROUNDS", "20")])
}

/// Injects every fault at every operator write, runs more seeds, and disables each guard in turn.
fn faults() -> Result<()> {
    let all = [
        ("QUORATE_ALL_FAULTS", "1"),
        ("QUORATE_PASS_SEEDS", "1000"),
        (effort::EXHAUSTIVE, "1"),
    ];
    let args = [
        "test",
        "--workspace",
        "--locked",
        "--lib",
        "tests::kubernetes::",
    ];
    shell::run_with("cargo", &args, &all)?;
    faults::run(&faults::Options::default())
}

#[derive(Parser)]
struct BenchCommand {
    #[command(flatten)]
    options: bench::Options,
}
