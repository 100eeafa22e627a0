//! The holder process, which owns a run from outside its namespaces.
//!
//! It starts the first process inside the namespaces and waits. On shutdown, it removes what the
//! kernel does not: the control groups and the run's directory.
//!
//! It shuts down on a message to the control socket, when the first process exits, or when the
//! process that started the run dies without having detached it. If the holder is killed,
//! everything in the namespaces dies with it, and `down` removes the rest.

use crate::cgroups;
use crate::run::Run;
use anyhow::{Context, Result, bail};
use std::io::Read;
use std::os::unix::net::UnixListener;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// The byte that `kube up` sends to the holder process if the test cluster must outlive `kube up`.
pub const STAY: u8 = b'+';
/// How long the test cluster's PID 1 may take to exit before it is killed.
const END_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
enum Reason {
    Asked,
    StarterGone,
    FirstProcessEnded,
}

/// Keeps a test cluster alive until it must shut down, and then cleans up after it.
pub fn hold(run: &Run) -> Result<()> {
    // Detach from the terminal. Ctrl-C must reach only our parent, whose exit we detect.
    let _ = rustix::process::setsid();
    let held = hold_until_end(run);
    if let Err(error) = &held {
        eprintln!("{error:#}");
    }
    clean(run).and(held)
}

fn hold_until_end(run: &Run) -> Result<()> {
    let prepared = prepare(run);
    let (listener, mut first) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => {
            fail(run, &format!("{error:#}"));
            // Stay alive until the parent process has read the logs and closed our stdin.
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            return Err(error);
        }
    };
    let lifeline = first.stdin.take().context("a pipe to the first process")?;
    let (reasons, reason) = sync_channel(4);
    watch_starter(reasons.clone());
    watch_control(listener, reasons.clone());
    let waiter = watch_first_process(first, reasons);
    let mut why = reason.recv().context("all watchers are gone")?;
    if matches!(why, Reason::FirstProcessEnded) && !run.join("ready").exists() {
        fail(run, "the first process exited; see log/holder.log");
        why = reason.recv().context("all watchers are gone")?;
    }
    eprintln!("ending: {why:?}");
    end(run, lifeline, &waiter)
}

fn prepare(run: &Run) -> Result<(UnixListener, Child)> {
    let listener =
        UnixListener::bind(run.control()).context("cannot listen on the control socket")?;
    cgroups::create(&run.cgroup())?;
    for node in run.options()?.topology.nodes() {
        cgroups::create(&run.cgroup_of(node))?;
    }
    Ok((listener, start_first_process(run)?))
}

/// Notifies the parent process that the test cluster has failed to start.
fn fail(run: &Run, why: &str) {
    let _ = std::fs::write(run.join("failed"), why);
}

fn start_first_process(run: &Run) -> Result<Child> {
    Command::new("unshare")
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child"])
        .args(["--propagation", "private", "--"])
        .arg(run.join("e2e"))
        .args(["kube", "first-process", &run.name()])
        .stdin(Stdio::piped())
        .spawn()
        .context("cannot start unshare")
}

fn watch_starter(reasons: SyncSender<Reason>) {
    std::thread::spawn(move || {
        let mut said = Vec::new();
        let _ = std::io::stdin().read_to_end(&mut said);
        if !said.contains(&STAY) {
            let _ = reasons.send(Reason::StarterGone);
        }
    });
}

fn watch_control(listener: UnixListener, reasons: SyncSender<Reason>) {
    std::thread::spawn(move || {
        if listener.accept().is_ok() {
            let _ = reasons.send(Reason::Asked);
        }
    });
}

/// Reports the exit of the test cluster's PID 1 on both `reasons` and the returned channel.
fn watch_first_process(
    mut first: Child,
    reasons: SyncSender<Reason>,
) -> std::sync::mpsc::Receiver<()> {
    let (ended, waiter) = sync_channel(1);
    std::thread::spawn(move || {
        let _ = first.wait();
        let _ = ended.send(());
        let _ = reasons.send(Reason::FirstProcessEnded);
    });
    waiter
}

/// Stops the test cluster's PID 1 by closing its stdin. Its exit kills all other processes.
fn end(run: &Run, lifeline: ChildStdin, ended: &std::sync::mpsc::Receiver<()>) -> Result<()> {
    drop(lifeline);
    if ended.recv_timeout(END_MAX).is_ok() {
        return Ok(());
    }
    kill_first_process(run)?;
    if ended.recv_timeout(END_MAX).is_err() {
        bail!("the first process of {} does not exit", run.name());
    }
    Ok(())
}

/// Kills the test cluster's PID 1, unless its host PID was reused. The kernel kills the rest.
pub fn kill_first_process(run: &Run) -> Result<()> {
    let Some(first) = run.first_process().filter(|first| first.is_alive()) else {
        return Ok(());
    };
    let pid = i32::try_from(first.pid).context("a process ID beyond i32")?;
    let pid = rustix::process::Pid::from_raw(pid).context("no process has the ID 0")?;
    rustix::process::kill_process(pid, rustix::process::Signal::KILL)
        .context("cannot kill the first process")
}

/// Removes a test cluster's cgroups and directory. All of its processes must have exited.
pub fn clean(run: &Run) -> Result<()> {
    cgroups::remove(&run.cgroup())?;
    // The mounts disappeared with the last process and were never visible on the host.
    let mut last = Ok(());
    for _ in 0..50 {
        last = match std::fs::remove_dir_all(run.path()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            result => result,
        };
        if last.is_ok() {
            break;
        }
        crate::poll();
    }
    last.with_context(|| format!("cannot remove {}", run.shown()))?;
    // Removing the shared parent directory fails, as intended, while other test clusters exist.
    let _ = std::fs::remove_dir(Run::base());
    Ok(())
}
