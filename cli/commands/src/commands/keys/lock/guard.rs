//! A second process, which kills the command's group if `quorate lock` is killed or paused.
//!
//! It reads lines of the form `GROUP DEADLINE` from a pipe, where the deadline is in milliseconds
//! of the monotonic clock. It kills the group at the latest deadline, or when the pipe closes.

use rustix::process::{Pid, Signal, kill_process_group};
use rustix::time::{ClockId, clock_gettime};
use std::io::{Write as _, stdin};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use crate::failure::Failure;

/// The hidden command that runs [`main`].
pub const COMMAND: &str = "__lock-guard";
/// The deadline is computed again and again, and a smaller change than this is only jitter.
const CHANGE_MIN: Duration = Duration::from_millis(20);

/// The handle of a guard. Dropping it dismisses the guard.
pub struct Guard {
    /// `None` once the process has been reaped.
    process: Option<Child>,
    deadline: Duration,
}

impl Guard {
    pub fn start() -> Result<Self, Failure> {
        let start = || {
            // This link still works after an upgrade has replaced the binary.
            let link = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
            Command::new(link.map_or_else(std::env::current_exe, Ok)?)
                .arg0("quorate")
                .arg(COMMAND)
                .process_group(0)
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
        };
        let process = start().map_err(|why| {
            Failure::refused(format!(
                "cannot start the process that guards the command: {why}"
            ))
        })?;
        Ok(Self {
            process: Some(process),
            deadline: Duration::ZERO,
        })
    }

    pub fn kill_after(&mut self, group: Pid, time_left: impl Fn() -> Duration) {
        // The clock is read first, so that a pause in between makes the deadline earlier.
        let deadline = now() + time_left();
        let pipe = self.process.as_mut().and_then(|it| it.stdin.as_mut());
        if let Some(pipe) = pipe.filter(|_| deadline > self.deadline + CHANGE_MIN) {
            self.deadline = deadline;
            let line = format!("{} {}\n", group.as_raw_nonzero(), deadline.as_millis());
            // Without the guard, this process still kills the group in time.
            _ = pipe.write_all(line.as_bytes());
        }
    }

    /// Notes that a child has been reaped, after which its ID can belong to another process.
    pub fn forget_if(&mut self, reaped: Pid) {
        self.process.take_if(|it| Pid::from_child(it) == reaped);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            _ = process.kill().and_then(|()| process.wait());
        }
    }
}

fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

fn parse(line: &str) -> Option<(Pid, Duration)> {
    let (group, deadline_ms) = line.split_once(' ')?;
    // Group 1 would mean every process.
    let group = group.parse().ok().filter(|id| *id > 1)?;
    let deadline = Duration::from_millis(deadline_ms.parse().ok()?);
    Some((Pid::from_raw(group)?, deadline))
}

/// The main function of the guard process.
pub fn main() -> ExitCode {
    let (sender, orders) = sync_channel(1);
    std::thread::spawn(move || {
        let mut lines = stdin().lines().map_while(|line| parse(&line.ok()?));
        lines.try_for_each(|order| sender.send(order))
    });
    let Ok((group, mut deadline)) = orders.recv() else {
        return ExitCode::SUCCESS;
    };
    while let Ok((_, later)) = orders.recv_timeout(deadline.saturating_sub(now())) {
        deadline = later;
    }
    match kill_process_group(group, Signal::KILL) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}
