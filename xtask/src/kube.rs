//! `cargo xtask kube` and `cargo xtask image`: build and run the binary in `e2e/`. It is built on
//! demand, so that other commands do not wait for its dependencies.

use crate::checks::built;
use anyhow::{Error, Result};
use quorate_support::shell;
use std::os::unix::process::CommandExt;

/// Becomes that program: its exit code is ours, and so is the signal that ends it. Returns only if
/// it cannot be built or started.
pub fn exec(command: &str, args: &[String]) -> Error {
    let program = match built("--bin", "e2e") {
        Ok(program) => program,
        Err(error) => return error,
    };
    let mut program = shell::command(&program);
    // Paths among the arguments are meant from where the caller stands.
    let failed = program.arg(command).args(args).current_dir(".").exec();
    Error::new(failed).context("cannot start e2e")
}

/// Runs that program as a step of something longer.
pub fn run(args: &[&str]) -> Result<()> {
    shell::run(&built("--bin", "e2e")?, args)
}
