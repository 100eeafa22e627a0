//! All automation of the project: `cargo xtask --help`.

mod bench;
mod chart;
mod checks;
mod client;
mod clients;
mod compat;
mod console;
mod deny;
mod dist;
mod faults;
mod fixture;
mod foreign;
mod fuzz;
mod krew;
mod kube;
mod nightly;
mod planted;
mod quickstart;
mod scripts;
mod site;
mod surface;
mod test;
mod tidy;
mod upgrade;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use quorate_support::etcd;
use std::process::ExitCode;

/// Automation of Quorate: checks, code generation, simulation, comparison with real etcd.
#[derive(Parser)]
#[command(name = "cargo xtask", max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Every test that needs nothing but this repository and Rust.
    Test,
    /// All static checks: format, generated files, tidy, clippy, docs. Writes nothing.
    Ci,
    /// Runs the README's first command, with the features that ship.
    Quickstart,
    /// Checks the licenses and sources of dependencies, and the banned ones.
    Deny,
    /// Lints and type-checks Python, Go, JavaScript and shell files.
    LintScripts,
    /// Installs the programs of other projects that the checks need, before they are needed.
    Tools,
    /// Compares everything that programs depend on with `docs/public-surface.txt`.
    Surface(surface::Options),
    /// Upgrades a cluster from the latest release and rolls it back, under load.
    Upgrade,
    /// Writes the test data of an on-disk format, with the release that uses it or with this tree.
    Fixture {
        /// The number of the format.
        format: u32,
    },
    /// Formats the sources and regenerates what is generated.
    Fix,
    /// The project's own rules about layout, text and dependencies.
    Tidy,
    /// Compiles the protocol definitions of `api/proto` to `api/src/gen`.
    Codegen {
        /// Compare instead of writing; fails when a file is stale.
        #[arg(long)]
        check: bool,
    },
    /// Writes `api/src/kubernetes/types.txt` anew, from Kubernetes' Go types (needs Go).
    KubernetesTypes,
    /// Builds the web console into `node/console` (needs Node); its subcommands test it.
    Console(console::Options),
    /// Runs the example clients in five languages against three members.
    Clients {
        /// Run Rust, Go, and the one other language that this number selects.
        #[arg(long, value_name = "N")]
        rotation: Option<usize>,
    },
    /// Builds the archive, the Debian package, the chart archive and their checksums.
    Dist(dist::Options),
    /// Packs `kubectl quorate` for krew.
    Krew {
        /// Where the archive is going to be published.
        #[arg(default_value = "https://downloads.example")]
        url: String,
    },
    /// Builds the documentation site, and checks its links.
    Site,
    /// Runs the simulator, optimised; arguments are its own (`cargo xtask sim -- --help`).
    Sim {
        /// Run the build with planted bugs, to prove that the simulator finds them.
        #[arg(long)]
        planted: bool,
        /// Arguments of the simulator.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Runs the fuzz targets under libFuzzer (needs a C++ compiler).
    Fuzz(fuzz::Options),
    /// Takes every guard of the operator out in turn: the tests of the fault matrix must fail.
    Faults(faults::Options),
    /// Sends the same generated requests to Quorate and to real etcd, and compares the answers.
    Differential(compat::differential::Options),
    /// Runs tooz's tests, and Patroni with PostgreSQL under faults (needs Debian).
    Foreign(foreign::Options),
    /// Compares etcdctl's output on Quorate with its output on real etcd (needs Go).
    Compat {
        /// Only the scripts whose name contains this.
        #[arg(default_value = "")]
        script: String,
    },
    /// Measures Quorate against real etcd in the same run (needs Go).
    Bench(bench::Options),
    /// Builds the container image without a registry, as the Dockerfile does.
    #[command(disable_help_flag = true)]
    Image(OfKubeBench),
    /// A real one-node Kubernetes in namespaces of its own, and the tests that need one.
    #[command(disable_help_flag = true)]
    Kube(OfKubeBench),
    /// Lints, tests and renders the Helm chart, tests the alerts (needs Go).
    Chart(chart::Options),
    /// The long runs: all seeds, all planted bugs, many rounds of kill and heal.
    Nightly {
        /// Only this part.
        part: Option<nightly::Part>,
    },
}

/// Arguments that `e2e` reads, `--help` among them.
#[derive(Args)]
struct OfKubeBench {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

fn install_tools() -> Result<()> {
    console::install_browser()?;
    site::mdbook()?;
    deny::program()?;
    etcd::oracle()?;
    etcd::probe()?;
    chart::install_tools()
}

fn main() -> ExitCode {
    let result: Result<()> = match Cli::parse().command {
        Command::Test => test::run(),
        Command::Ci => checks::ci(),
        Command::Fuzz(options) => fuzz::run(&options),
        Command::Quickstart => quickstart::run(),
        Command::Deny => deny::run(),
        Command::LintScripts => scripts::run(),
        Command::Tools => install_tools(),
        Command::Surface(options) => surface::run(&options),
        Command::Upgrade => upgrade::run(),
        Command::Fixture { format } => fixture::run(format),
        Command::Fix => checks::fix(),
        Command::Tidy => tidy::run(),
        Command::Codegen { check } => checks::codegen(check),
        Command::KubernetesTypes => checks::kubernetes_types(),
        Command::Console(options) => console::run(&options),
        Command::Clients { rotation } => clients::run(rotation),
        Command::Dist(options) => dist::run(&options),
        Command::Krew { url } => krew::run(&url),
        Command::Site => site::run(),
        Command::Sim { planted, args } => {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            if planted {
                checks::simulate_planted(&args)
            } else {
                checks::simulate(&args)
            }
        }
        Command::Faults(options) => faults::run(&options),
        Command::Compat { script } => compat::run(&script),
        Command::Differential(options) => compat::differential::run(&options),
        Command::Foreign(options) => foreign::run(&options),
        Command::Bench(options) => bench::run(&options),
        Command::Image(OfKubeBench { args }) => Err(kube::exec("image", &args)),
        Command::Kube(OfKubeBench { args }) => Err(kube::exec("kube", &args)),
        Command::Chart(options) => chart::run(&options),
        Command::Nightly { part } => nightly::run(part),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cargo xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
