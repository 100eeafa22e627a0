//! `cargo xtask kube down`: stops runs, including those that failed to start or whose holder died.
//! It is idempotent.

use crate::holder;
use crate::run::Run;
use anyhow::{Result, bail};
use quorate_support::wait;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// How long a holder may take to remove its run.
const DOWN_MAX: Duration = Duration::from_secs(60);

/// Stops one run, or all runs. A failure to remove one run does not keep the others running.
pub fn down(name: Option<&str>) -> Result<()> {
    let runs = match name {
        Some(name) => vec![Run::named(name)?],
        None => Run::all(),
    };
    let mut failed = Vec::new();
    for run in runs.iter().filter(|run| run.exists()) {
        match end(run) {
            Ok(()) => println!("kube down: removed {}", run.name()),
            Err(error) => failed.push(format!("{}: {error:#}", run.name())),
        }
    }
    if !failed.is_empty() {
        bail!("{}", failed.join("\n"));
    }
    Ok(())
}

/// Stops one run through its holder, or directly if the holder is dead or does not respond.
pub fn end(run: &Run) -> Result<()> {
    // Connecting is the shutdown request. The holder closes the connection when it exits.
    let connection = UnixStream::connect(run.control());
    if connection.is_ok() {
        let gone = wait::until("the run is gone", DOWN_MAX, || !run.exists());
        if gone.is_ok() {
            return Ok(());
        }
    }
    holder::kill_first_process(run)?;
    wait::until("its first process is dead", DOWN_MAX, || {
        run.first_process().is_none_or(|first| !first.is_alive())
    })?;
    holder::clean(run)
}
