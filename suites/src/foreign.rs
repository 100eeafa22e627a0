//! `cargo xtask foreign`: runs OpenStack's tooz and Patroni, unmodified, against three members. The
//! tests are written in Python and are in `suites/foreign`.

use anyhow::{Context, Result};
use quorate_support::shell;
use quorate_support::{cluster, packages};
use std::path::Path;

/// The system's Python, which is readable by the user that PostgreSQL runs as.
const PYTHON: &str = "/usr/bin/python3";

/// Options of `cargo xtask foreign`.
#[derive(clap::Args)]
pub struct Options {
    /// The number of faults to inject under Patroni. Half of them run with TLS and users.
    #[arg(long, default_value_t = 100)]
    pub faults: u32,
    /// The seed that determines the order of the faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Installs the other projects' programs, and runs their tests.
pub fn run(options: &Options) -> Result<()> {
    let program = cluster::quorate()?.program;
    let has_venv = shell::output(PYTHON, &["-c", "import ensurepip"]).is_ok();
    if !has_venv || !Path::new("/usr/share/postgresql-common/init.d-functions").exists() {
        packages::install("postgresql python3-venv openssl")
            .context("install Debian's postgresql and python3-venv")?;
    }
    let venv = std::env::temp_dir().join(format!("quorate-venv-{}", std::process::id()));
    let tried = try_all(&venv.to_string_lossy(), &program.to_string_lossy(), options);
    let _ = std::fs::remove_dir_all(venv);
    tried
}

fn try_all(venv: &str, program: &str, options: &Options) -> Result<()> {
    let python = format!("{venv}/bin/python");
    shell::run(PYTHON, &["-m", "venv", venv])?;
    shell::run(
        &python,
        &[
            "-m",
            "pip",
            "install",
            "-qr",
            "suites/foreign/requirements.txt",
        ],
    )?;
    let faults = options.faults.div_ceil(2).to_string();
    let seed = options.seed.to_string();
    let trial = |what| {
        shell::run(
            &python,
            &[
                "-B",
                "suites/foreign/main.py",
                program,
                what,
                &faults,
                &seed,
            ],
        )
    };
    trial("tooz")?;
    // The Patroni tests with and without TLS mostly wait, so run them concurrently.
    std::thread::scope(|scope| {
        let secure = scope.spawn(|| trial("secure"));
        trial("plain").and(secure.join().expect("it only waits for a process"))
    })
}
