//! `cargo xtask kube down`: stops test clusters (runs), including those that failed to start or
//! whose holder process died. It is idempotent.

use crate::holder;
use crate::run::Run;
use anyhow::{Result, bail};
use quorate_support::wait;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// How long the holder process may take to remove the test cluster that it owns.
const DOWN_MAX: Duration = Duration::from_secs(60);

/// Stops the named test cluster, or all of them. It continues after a failure to remove one.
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

/// Stops a test cluster through the process that owns it, or directly if that is dead or hangs.
pub fn end(run: &Run) -> Result<()> {
    // A connection to the control socket tells the test cluster's owning process to shut down.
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
