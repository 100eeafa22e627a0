//! Identifies processes by more than their PID, because PIDs are reused.
//!
//! Must not know: slots, members, what the processes do.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;

#[cfg(target_os = "linux")]
use linux as table;
#[cfg(not(target_os = "linux"))]
use portable as table;

use std::ffi::OsStr;
use std::io;
use std::process::Child;

use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};

/// The unique identity of a process: its PID, its start time and the machine's boot ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Process {
    pub pid: u32,
    /// The process's start time: clock ticks since boot on Linux, and seconds since 1970 elsewhere.
    pub start_ticks: u64,
    pub boot_id: String,
}

impl Process {
    /// Returns the process that currently has this PID, or `None` if none is running.
    pub fn of_pid(pid: u32) -> Option<Process> {
        table::start_time(pid).map(|start_ticks| Process {
            pid,
            start_ticks,
            boot_id: table::boot_id(),
        })
    }

    /// Identifies a child. If it has already exited, `runs` is always false for the result.
    pub fn of_child(child: &mut Child) -> io::Result<Process> {
        match Process::of_pid(child.id()) {
            Some(process) => Ok(process),
            None if child.try_wait()?.is_some() => Ok(Process {
                pid: child.id(),
                start_ticks: 0,
                boot_id: table::boot_id(),
            }),
            None => Err(io::Error::other("it is missing from the process table")),
        }
    }

    /// Returns whether the process is still running. A zombie is not.
    pub fn runs(&self) -> bool {
        Process::of_pid(self.pid).as_ref() == Some(self)
    }

    /// Sends a signal to this process, but never to another that has reused its PID. It is not an
    /// error if the process has exited.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw) else {
            return Ok(());
        };
        match table::signal(pid, signal, || self.runs()) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Finds a running process, other than this one, that has these consecutive arguments.
    pub fn with_arguments(words: &[&OsStr]) -> Option<Process> {
        let mut lines = table::command_lines();
        lines.retain(|(pid, line)| {
            *pid != std::process::id() && line.windows(words.len()).any(|part| part == words)
        });
        lines.into_iter().find_map(|(pid, _)| Process::of_pid(pid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsString;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};

    /// Kills the process when the test ends, even after a panic.
    struct Guard(Child);

    impl Drop for Guard {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    fn cat(argument: &str) -> Guard {
        let mut command = Command::new("cat");
        command.args(["-", argument]).stdin(Stdio::piped());
        Guard(
            command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    }

    /// Waits until the child has replaced the command line of the test with its own.
    fn wait_for_argument(guard: &Guard, word: &str) {
        let is_started = |(pid, line): &(u32, Vec<OsString>)| {
            *pid == guard.0.id() && line.iter().any(|argument| argument == word)
        };
        while !table::command_lines().iter().any(is_started) {
            std::thread::yield_now();
        }
    }

    #[test]
    fn portable_process_lookup_finds_a_process_until_it_exits() {
        let mut guard = cat("two words");
        wait_for_argument(&guard, "two words");
        let id = guard.0.id();
        let pid = Pid::from_child(&guard.0);
        let line = ["cat", "-", "two words"].map(OsString::from).to_vec();
        assert!(portable::command_lines().contains(&(id, line)));
        assert_eq!(portable::boot_id(), "");
        assert!(portable::start_time(id).is_some_and(|start| start > 0));
        portable::signal(pid, Signal::TERM, || false).unwrap();
        portable::signal(pid, Signal::KILL, || true).unwrap();
        // The child is not reaped yet, so this loop ends only if a zombie counts as exited.
        while portable::start_time(id).is_some() {
            std::thread::yield_now();
        }
        assert_eq!(guard.0.wait().unwrap().signal(), Some(9));
    }

    #[test]
    fn signal_reaches_only_the_intended_process() {
        let mut guard = cat("one");
        let process = Process::of_pid(guard.0.id()).unwrap();
        let stranger = Process {
            start_ticks: process.start_ticks + 1,
            ..process.clone()
        };
        stranger.signal(Signal::KILL).unwrap();
        assert!(process.runs() && !stranger.runs());
        process.signal(Signal::KILL).unwrap();
        assert_eq!(guard.0.wait().unwrap().signal(), Some(9));
        assert!(!process.runs());
        process.signal(Signal::KILL).unwrap();
    }

    #[test]
    fn process_is_found_by_its_command_line() {
        let word = format!("/nowhere/{}", uuid::Uuid::new_v4());
        let find = |words: [&str; 2]| {
            Process::with_arguments(&words.map(OsStr::new)).map(|process| process.pid)
        };
        assert_eq!(find(["-", &word]), None);
        let guard = cat(&word);
        wait_for_argument(&guard, &word);
        assert_eq!(find(["-", &word]), Some(guard.0.id()));
        assert_eq!(find(["--data-dir", &word]), None);
        assert_eq!(find(["-", &word[..word.len() - 1]]), None);
    }
}
