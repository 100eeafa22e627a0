//! The process group of a command.

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process_group, test_kill_process_group, wait,
};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use super::guard::Guard;
use crate::failure::Failure;

/// A command and the processes that it starts. They are killed if this process dies.
pub struct Group {
    /// The ID of the group, and of the command's process.
    id: Pid,
    status: Option<ExitStatus>,
    guard: Guard,
}

impl Group {
    /// Starts the command. It is killed after `time_left`, unless [`Self::extend`] is called.
    pub fn start(command: &mut Command, time_left: impl Fn() -> Duration) -> Result<Self, Failure> {
        // An orphan remains in its group until it is reaped, and a container's init may never do
        // that. Without this setting, the lock is only released later.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let guard = Guard::start()?;
        let child = command.process_group(0).spawn().map_err(|error| {
            let program = command.get_program().display();
            Failure::usage(format!("cannot start {program}: {error}"))
        })?;
        let mut group = Self {
            id: Pid::from_child(&child),
            status: None,
            guard,
        };
        group.extend(time_left);
        Ok(group)
    }

    pub fn id(&self) -> Pid {
        self.id
    }

    pub fn extend(&mut self, time_left: impl Fn() -> Duration) {
        self.guard.kill_after(self.id, time_left);
    }

    /// Collects the children that have exited, and returns the signals that have stopped others.
    pub fn reap(&mut self) -> Vec<Signal> {
        let mut stops = Vec::new();
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            if let Some(signal) = status.stopping_signal() {
                stops.extend(Signal::from_named_raw(signal));
            } else if pid == self.id {
                self.status = Some(ExitStatus::from_raw(status.as_raw()));
            } else {
                self.guard.forget_if(pid);
            }
        }
        stops
    }

    pub fn has_leader_exited(&self) -> bool {
        self.status.is_some()
    }

    /// Returns the command's status, once no process of the group is left.
    pub fn ended(&self) -> Option<ExitStatus> {
        self.status
            .filter(|_| test_kill_process_group(self.id) == Err(Errno::SRCH))
    }

    /// Sends a signal to every process that this user may signal.
    pub fn signal(&self, signal: Signal) {
        _ = kill_process_group(self.id, signal);
    }

    /// Sends a signal, and resumes stopped processes so that they handle it.
    pub fn interrupt(&self, signal: Signal) {
        self.signal(signal);
        self.signal(Signal::CONT);
    }
}

impl Drop for Group {
    /// Covers a panic, after which the guard is dismissed too.
    fn drop(&mut self) {
        if self.ended().is_none() {
            self.signal(Signal::KILL);
        }
    }
}
