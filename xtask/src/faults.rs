//! `cargo xtask faults`: disables each operator guard in turn, and checks that the tests which the
//! fault matrix lists for it fail.
//!
//! The injected bugs are in `operator/injected-bugs.txt`. `planted.rs` applies them to a copy of
//! the workspace.

use crate::planted;
use anyhow::{Context, Result, bail};
use quorate_support::shell;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Selects the injected bugs to run, and how to detect them.
#[derive(clap::Args, Default)]
pub struct Options {
    /// Run only the bug with this name, or the hazard with this number, such as `H12`.
    only: Option<String>,
    /// Instead, search for the first seed of the random tests that finds each bug.
    #[arg(long)]
    seeds: bool,
}

const DOCUMENT: &str = "docs/internals/fault-matrix.md";

/// The number of seeds to try before giving up on finding a bug with the random tests.
const SEEDS_MAX: u32 = 200;

/// Checks that each injected bug fails its tests. With `--seeds`, searches for failing seeds.
pub fn run(options: &Options) -> Result<()> {
    let listed = print_matrix(&["--proofs"])?;
    let mut proofs: Vec<Proof> = listed.lines().filter_map(Proof::read).collect();
    if let Some(only) = &options.only {
        proofs.retain(|proof| proof.bug == *only || proof.hazard == *only);
    }
    if proofs.is_empty() {
        bail!("no row of {DOCUMENT} has that bug or hazard");
    }
    let build = Build::make()?;
    if options.seeds {
        return look_for_seeds(&build, &proofs);
    }
    let mut missed = Vec::new();
    for proof in &proofs {
        let found = build.fails(proof)?;
        let answer = if found { "found" } else { "MISSED" };
        println!(
            "{:>4}  {:<26} {answer}  {}",
            proof.hazard, proof.bug, proof.test
        );
        if !found {
            missed.push(format!("{} by {}", proof.bug, proof.test));
        }
    }
    if !missed.is_empty() {
        bail!(
            "{} tests pass although their guard is disabled: {}. Fix the test, or its row in \
             operator/src/tests/matrix/rows.rs",
            missed.len(),
            missed.join("; ")
        );
    }
    println!(
        "{} proofs: each test fails when its guard is disabled",
        proofs.len()
    );
    Ok(())
}

/// Generates `docs/internals/fault-matrix.md`. With `check`, only fails if that file is stale.
pub fn document(check: bool) -> Result<()> {
    let text = print_matrix(&[])?;
    let path = shell::root().join(DOCUMENT);
    if !check {
        return std::fs::write(&path, text).with_context(|| format!("writing {DOCUMENT}"));
    }
    if std::fs::read_to_string(&path).unwrap_or_default() != text {
        bail!("{DOCUMENT} is out of date: run `cargo xtask fix`");
    }
    Ok(())
}

fn print_matrix(more: &[&str]) -> Result<String> {
    shell::output(&shell::built("--example", "fault_matrix")?, more)
}

/// One proof from the fault matrix: this test must fail while this bug is enabled.
struct Proof {
    hazard: String,
    bug: String,
    test: String,
}

impl Proof {
    fn read(line: &str) -> Option<Proof> {
        let mut parts = line.split('\t').map(str::to_owned);
        let hazard = parts.next()?;
        let bug = parts.next()?;
        let test = parts.next()?;
        Some(Proof { hazard, bug, test })
    }
}

/// A test's full name, and the environment variable that selects its seed or script.
type Place = (String, Option<(&'static str, String)>);

/// The operator's test binary, built with all injected bugs.
struct Build {
    /// The patched copy of `operator/` from which the test binary was built.
    folder: PathBuf,
    program: PathBuf,
}

impl Build {
    fn make() -> Result<Build> {
        let workspace = planted::workspace()?;
        eprintln!("faults: building the operator's tests with injected bugs");
        let mut command = shell::command("cargo");
        command.current_dir(&workspace);
        // In a shared target directory, cargo would take the copy's crates for those of this tree.
        command.env("CARGO_TARGET_DIR", shell::target().join("faults-build"));
        command.args([
            "test",
            "--locked",
            "--package",
            "quorate-operator",
            "--no-run",
        ]);
        command.arg("--lib");
        command.arg("--message-format=json-render-diagnostics");
        command.stderr(Stdio::inherit());
        let output = command.output().context("starting cargo")?;
        if !output.status.success() {
            bail!("the operator does not build with the changes of operator/injected-bugs.txt");
        }
        let messages = String::from_utf8_lossy(&output.stdout).into_owned();
        let names = messages
            .lines()
            .filter_map(|line| line.split("\"executable\":\"").nth(1));
        let program = names.filter_map(|rest| rest.split('"').next()).next_back();
        Ok(Build {
            folder: workspace.join("operator"),
            program: program.context("no tests were built")?.into(),
        })
    }

    /// Returns whether the test fails while the bug is enabled.
    fn fails(&self, proof: &Proof) -> Result<bool> {
        let (name, variable) = Self::locate(&proof.test)?;
        let mut command = Command::new(&self.program);
        command.current_dir(&self.folder);
        command.args(["--exact", &name]);
        if let Some((key, value)) = variable {
            command.env(key, value);
        }
        let text = said(command, &proof.bug)?;
        if text.contains("running 0 tests") {
            bail!("{}: there is no test of that name", proof.test);
        }
        Ok(text.contains("test result: FAILED"))
    }

    /// Converts a test reference from the fault matrix into a test name and its variable.
    fn locate(test: &str) -> Result<Place> {
        if let Some(seed) = test.strip_prefix("plan ") {
            let seed = Some(("QUORATE_PLAN_SEED", seed.to_owned()));
            return Ok((PLANS.to_owned(), seed));
        }
        if let Some(seed) = test.strip_prefix("pass ") {
            let seed = Some(("QUORATE_PASS_SEED", seed.to_owned()));
            return Ok((HISTORIES.to_owned(), seed));
        }
        if let Some(script) = test.strip_prefix("operator/tests/scripts/") {
            let name = "tests::scripts::planner_scripts_match_their_golden_output".to_owned();
            let script = script.trim_end_matches(".txt").to_owned();
            return Ok((name, Some(("QUORATE_SCRIPT", script))));
        }
        let (file, name) = test
            .split_once("::")
            .with_context(|| format!("{test}: expected a script, or a file and a function"))?;
        let module = |root: &str| {
            let path = file.strip_prefix(root)?.strip_suffix(".rs")?;
            Some(path.replace('/', "::").replace("::mod", ""))
        };
        if let Some(module) = module("operator/src/tests/") {
            return Ok((format!("tests::{module}::{name}"), None));
        }
        let module = module("operator/src/").with_context(|| {
            format!("{test}: an operator bug must name one of the operator's tests")
        })?;
        Ok((format!("{module}::tests::{name}"), None))
    }
}

const PLANS: &str = "tests::convergence::cluster_converges_after_any_mix_of_faults";
const HISTORIES: &str =
    "tests::kubernetes::histories::cluster_on_kubernetes_converges_after_any_mix_of_faults";

/// Runs a test binary with a bug enabled, and returns its stdout and stderr.
fn said(mut command: Command, bug: &str) -> Result<String> {
    command
        .env("QUORATE_PLANTED", bug)
        .env(quorate_support::effort::EXHAUSTIVE, "1")
        .env("RUST_BACKTRACE", "0");
    let output = command.output().context("cannot start a test binary")?;
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Searches for a seed that finds each bug, and prints rows for the matrix's `SEEDS` table.
fn look_for_seeds(build: &Build, proofs: &[Proof]) -> Result<()> {
    let mut bugs: Vec<&str> = proofs.iter().map(|proof| proof.bug.as_str()).collect();
    bugs.dedup();
    for bug in bugs {
        for (kind, name) in [("Plan", PLANS), ("Pass", HISTORIES)] {
            let mut command = Command::new(&build.program);
            command.current_dir(&build.folder);
            command.args(["--exact", name]);
            command.env("QUORATE_PASS_SEEDS", SEEDS_MAX.to_string());
            let text = said(command, bug)?;
            let seed = text
                .split("seed ")
                .nth(1)
                .and_then(|rest| rest.split(' ').next());
            if let (true, Some(seed)) = (text.contains("test result: FAILED"), seed) {
                println!("    (\"{bug}\", Seed::{kind}({seed})),");
                break;
            }
        }
    }
    Ok(())
}
