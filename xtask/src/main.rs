//! The project's automation. `cargo xtask --help` lists the commands, and each command has its own
//! module.
//!
//! xtask links no product crate. It reads source files and runs binaries, so it builds quickly and
//! works even when the product does not compile. The tests that it starts are in `suites/`.

mod chart;
mod checks;
mod console;
mod deny;
mod dist;
mod faults;
mod fixture;
mod fuzz;
mod kube;
mod literals;
mod macos;
mod packages;
mod planted;
mod reference;
mod release_checks;
mod scripts;
mod site;
mod surface;
mod test;
mod tidy;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use quorate_suites::{
    bench, clients, compat, drills, foreign, locks, outages, quickstart, rot, switch, upgrade,
};
use quorate_support::{etcd, notices, releases};
use std::path::PathBuf;
use std::process::ExitCode;
#[cfg(test)]
use workspace_hack as _;

/// Runs Quorate's checks, generators, simulations and comparisons with etcd.
#[derive(Parser)]
#[command(name = "cargo xtask", max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs the tests that need only this repository and Rust.
    Test(test::Options),
    /// Runs the static checks: format, generated files, tidy, clippy and rustdoc.
    Ci,
    /// Runs the local quickstart with the features that ship, and compares its output.
    Quickstart,
    /// Checks dependencies for licenses, sources and banned crates.
    Deny {
        /// Instead, check the published security advisories, which needs access to GitHub.
        #[arg(long)]
        advisories: bool,
    },
    /// Lints and type-checks Python, Go, JavaScript, C, shell and workflow files.
    LintScripts,
    /// Installs the third-party tools that the checks need.
    Tools,
    /// Compares the public surface with `docs/public-surface.txt`.
    Surface(surface::Options),
    /// Upgrades a cluster from a release and rolls it back.
    Upgrade {
        /// The version or the commit of the release.
        #[arg(default_value = releases::LATEST.version, value_parser = releases::parse)]
        from: releases::Release,
    },
    /// Runs seeded sequences of administrators' actions and accidents on real processes.
    Drills(drills::Options),
    /// Flips random bits on every member of a cluster that has grown or has replaced members.
    Rot(rot::Options),
    /// Lets twenty contenders take one lock through restarts, partitions and signals (needs Go).
    Locks(locks::Options),
    /// Switches real etcd clusters to Quorate under load and faults (needs Go).
    Switch {
        /// Run only these parts.
        parts: Vec<switch::Part>,
    },
    /// Writes a fixture, with the release that it belongs to or with this tree.
    Fixture {
        /// Its name, such as `format-5` or `release-0.1.1`.
        name: String,
    },
    /// Checks that the binary compiles for macOS on Apple silicon (needs micromamba).
    Macos,
    /// Writes the license, the third-party notices and the SBOM of the static binary.
    Notices {
        /// Where to write them.
        directory: PathBuf,
    },
    /// Formats the sources and regenerates the generated files.
    Fix,
    /// Checks the project's rules for layout, text and dependencies.
    Tidy,
    /// Compiles the protocol definitions of `api/proto` to `api/src/gen`.
    Codegen {
        /// Write nothing, and fail if a file is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Writes the KvCluster, command, flag and metrics references in `docs/`.
    Reference {
        /// Write nothing, and fail if a page is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Regenerates `api/src/kubernetes/types.txt` from Kubernetes' Go types (needs Go).
    KubernetesTypes,
    /// Builds the web console into `node/console` (needs Node.js). Its subcommands test it.
    Console(console::Options),
    /// Runs the example clients in five languages against three members.
    Clients {
        /// Run only the examples in Rust and in these languages.
        #[arg(value_parser = clients::languages())]
        languages: Vec<String>,
    },
    /// Builds the files of a release: the archive, the packages, the image and the chart.
    ///
    /// It compiles the binary twice for profile-guided optimization, which needs Go and can take
    /// over an hour on two cores.
    Dist(dist::Options),
    /// Pushes the images of a release, and writes the files to publish into `target/publish`.
    Publish(dist::publish::Options),
    /// Runs the Dockerfile, the image, the Compose file and the Debian package (needs root).
    Packages(packages::Options),
    /// Packs `kubectl quorate` for krew.
    Krew {
        /// Pack this static binary instead of compiling one.
        #[arg(long, value_name = "FILE")]
        program: Option<std::path::PathBuf>,
        /// The URL at which the archive will be published.
        #[arg(default_value = "https://downloads.example")]
        url: String,
    },
    /// Builds the documentation site, and checks its links.
    Site,
    /// Runs an optimized build of the simulator. See `cargo xtask sim -- --help`.
    Sim {
        /// Build with the injected bugs, to check that the simulator finds them.
        #[arg(long)]
        planted: bool,
        /// Arguments for the simulator.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Checks that tests find the injected bugs that the simulator's seeds cannot reach.
    PlantedTests,
    /// Runs the fuzz targets under libFuzzer (needs a C++ compiler).
    Fuzz(fuzz::Options),
    /// Disables each operator guard in turn, and checks that its tests fail.
    Faults(faults::Options),
    /// Sends the same generated requests to Quorate and to etcd, and compares the responses.
    Differential(compat::differential::Options),
    /// Runs tooz's tests, and Patroni with PostgreSQL under faults (needs Debian).
    Foreign(foreign::Options),
    /// Compares etcdctl's output on Quorate with its output on etcd (needs Go).
    Compat {
        /// Run only the scripts whose name contains this text.
        #[arg(default_value = "")]
        script: String,
    },
    /// Measures Quorate and etcd in the same run (needs Go).
    Bench(bench::Options),
    /// Compares what clients lose on Quorate and on etcd under seeded faults (needs root and Go).
    Outages(outages::Options),
    /// Plays one scenario of `outages` or `bench`, in the namespaces that were created for it.
    #[command(hide = true)]
    OutageCase(outages::Case),
    /// Builds the container image without a container engine.
    #[command(disable_help_flag = true)]
    Image(E2eArgs),
    /// Runs an isolated Kubernetes cluster and the end-to-end tests (needs root).
    #[command(disable_help_flag = true)]
    Kube(E2eArgs),
    /// Lints, tests and renders the Helm chart, and tests the alerts (needs Go).
    Chart(chart::Options),
    /// Runs the release list: every check that takes too long for CI.
    #[command(alias = "nightly")]
    ReleaseChecks(release_checks::Options),
}

/// Arguments that are passed to `e2e`, including `--help`.
#[derive(Args)]
struct E2eArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

fn install_tools() -> Result<()> {
    console::install_browser()?;
    site::mdbook()?;
    deny::program()?;
    etcd::oracle()?;
    etcd::client("probe")?;
    etcd::client("chains")?;
    chart::install_tools()
}

fn main() -> ExitCode {
    let result: Result<()> = match Cli::parse().command {
        Command::Test(options) => test::run(&options),
        Command::Ci => checks::ci(),
        Command::Fuzz(options) => fuzz::run(&options),
        Command::Quickstart => quickstart::run(),
        Command::Deny { advisories: false } => deny::run(),
        Command::Deny { advisories: true } => deny::advisories(),
        Command::LintScripts => scripts::run(),
        Command::Tools => install_tools(),
        Command::Surface(options) => surface::run(&options),
        Command::Upgrade { from } => upgrade::run(from),
        Command::Rot(options) => rot::run(&options),
        Command::Drills(options) => drills::run(&options),
        Command::Locks(options) => locks::run(&options),
        Command::Switch { parts } => switch::run(&parts),
        Command::Macos => macos::run(),
        Command::Notices { directory } => notices::write(&directory),
        Command::Fixture { name } => fixture::run(&name),
        Command::Fix => checks::fix(),
        Command::Tidy => tidy::run(),
        Command::Codegen { check } => checks::codegen(check),
        Command::Reference { check } => reference::run(check),
        Command::KubernetesTypes => checks::kubernetes_types(),
        Command::Console(options) => console::run(&options),
        Command::Clients { languages } => clients::run(&languages),
        Command::Dist(options) => dist::run(&options),
        Command::Publish(options) => dist::publish::run(&options),
        Command::Packages(options) => packages::run(&options),
        Command::Krew { url, program } => dist::krew::run(&url, program),
        Command::Site => site::run(),
        Command::Sim { planted, args } => {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            if planted {
                checks::simulate_planted(&args)
            } else {
                checks::simulate(&args)
            }
        }
        Command::PlantedTests => planted::prove_scenarios(),
        Command::Faults(options) => faults::run(&options),
        Command::Compat { script } => compat::run(&script),
        Command::Differential(options) => compat::differential::run(&options),
        Command::Foreign(options) => foreign::run(&options),
        Command::Bench(options) => bench::run(&options),
        Command::Outages(options) => outages::run(&options),
        Command::OutageCase(case) => outages::run_case(&case),
        Command::Image(E2eArgs { args }) => Err(kube::exec("image", &args)),
        Command::Kube(E2eArgs { args }) => Err(kube::exec("kube", &args)),
        Command::Chart(options) => chart::run(&options),
        Command::ReleaseChecks(options) => release_checks::run(&options),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cargo xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::error::ErrorKind;
    use quorate_support::shell;

    fn contributing() -> String {
        shell::read(&shell::root().join("CONTRIBUTING.md")).unwrap()
    }

    #[test]
    fn every_xtask_command_in_contributing_is_valid() {
        let page = contributing() + &shell::read(&shell::root().join("suites/README.md")).unwrap();
        let calls = Vec::from_iter(page.split("cargo xtask ").skip(1));
        assert!(calls.len() > 30);
        for call in calls {
            let call = call.split(['`', '#', '\n']).next().unwrap();
            let args = call.split_whitespace().filter(|arg| !arg.starts_with('['));
            let parsed = Cli::try_parse_from(["xtask"].into_iter().chain(args));
            let error = parsed.err().map(|error| error.kind());
            assert!(
                matches!(error, None | Some(ErrorKind::DisplayHelp)),
                "{call}"
            );
        }
    }

    #[test]
    fn example_of_a_single_test_in_contributing_names_a_test() {
        let page = contributing();
        let (_, example) = page.split_once("cargo test -p quorate-kv --lib ").unwrap();
        let definition = format!("fn {}(", example.lines().next().unwrap());
        let files = shell::files("node/kv/src", "tests.rs").unwrap();
        let mut texts = files.iter().map(|file| shell::read(file).unwrap());
        assert!(texts.any(|text| text.contains(&definition)), "{definition}");
    }
}
