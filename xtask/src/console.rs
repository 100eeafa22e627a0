//! `cargo xtask console`: builds the web console with npm and tests it in Chromium. The bundle is
//! committed, so `cargo build` needs neither tool.

use anyhow::Result;
use quorate_support::shell;
use quorate_support::{cluster, packages};

#[derive(clap::Args)]
pub struct Options {
    #[command(subcommand)]
    pub command: Option<Command>,
}

#[derive(clap::Subcommand)]
pub enum Command {
    /// Checks types and formatting, and that the committed bundle matches the sources.
    Check,
    /// Runs the browser scenarios against real clusters, each in one theme and at one width.
    Test {
        /// Run each scenario in both themes, at 400 and 1400 pixels.
        #[arg(long)]
        all: bool,
        /// Regenerate the screenshots in docs/pictures.
        #[arg(long)]
        pictures: bool,
        /// Run only the scenarios whose name contains this text.
        #[arg(default_value = "")]
        only: String,
    },
    /// Measures the console and the member with ten million keys.
    Large,
}

/// Installs the programs that the browser tests need.
pub fn install_browser() -> Result<()> {
    packages::need("npm", "npm")?;
    packages::need("chromium", "chromium fonts-dejavu-core")?;
    packages::need("openssl", "openssl")
}

pub fn run(options: &Options) -> Result<()> {
    packages::need("npm", "npm")?;
    let npm =
        |args: &[&str]| shell::run("npm", &[&["--prefix=console", "--silent"], args].concat());
    npm(&["ci", "--ignore-scripts"])?;
    let args = match &options.command {
        None => return npm(&["run", "format"]).and_then(|()| npm(&["run", "build"])),
        Some(Command::Check) => {
            return npm(&["run", "check"]).and_then(|()| npm(&["run", "build", "--", "--check"]));
        }
        Some(Command::Large) => vec!["console/tests/large.mjs"],
        Some(Command::Test {
            all,
            pictures,
            only,
        }) => {
            let flags = [all.then_some("--all"), pictures.then_some("--pictures")];
            ["console/tests/run.mjs", only]
                .into_iter()
                .chain(flags.into_iter().flatten())
                .collect()
        }
    };
    install_browser()?;
    let program = cluster::quorate()?.program;
    shell::run_with(
        "node",
        &args,
        &[("QUORATE_BIN", &program.to_string_lossy())],
    )
}
