//! `cargo xtask kube` and `cargo xtask image`: build and run the binary in `suites/e2e/`. It is
//! built on demand, so that other commands do not wait for its dependencies.

use anyhow::{Error, Result};
use quorate_support::shell;
use quorate_support::shell::built;
use std::os::unix::process::CommandExt;

/// Replaces this process with the `e2e` binary, so that its exit code and signals pass through.
/// Returns only if the binary cannot be built or started.
pub fn exec(command: &str, args: &[String]) -> Error {
    let program = match built("--bin", "e2e") {
        Ok(program) => program,
        Err(error) => return error,
    };
    let mut program = shell::command(&program);
    // Paths in the arguments are relative to the caller's working directory.
    let failed = program.arg(command).args(args).current_dir(".").exec();
    Error::new(failed).context("cannot start e2e")
}

/// Runs the `e2e` binary as a child process, and waits for it.
pub fn run(args: &[&str]) -> Result<()> {
    shell::run(&built("--bin", "e2e")?, args)
}
