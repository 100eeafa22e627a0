//! Reads the process table on systems without `/proc`, such as macOS. It is also tested on Linux.

use std::ffi::OsString;

use rustix::process::{Pid, Signal, kill_process};
use sysinfo::{ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System, UpdateKind};

/// Returns the start time of a process that is running, in seconds since 1970.
pub fn start_time(pid: u32) -> Option<u64> {
    let pid = sysinfo::Pid::from_u32(pid);
    let mut system = System::new().ok()?;
    let only = ProcessesToUpdate::Some(&[pid]);
    system.refresh_processes_specifics(only, true, ProcessRefreshKind::nothing());
    let process = system.process(pid)?;
    (process.status() != ProcessStatus::Zombie).then(|| process.start_time())
}

/// Returns an empty ID, because the start time is absolute and so already differs between boots.
pub fn boot_id() -> String {
    String::new()
}

pub fn command_lines() -> Vec<(u32, Vec<OsString>)> {
    let Ok(mut system) = System::new() else {
        return Vec::new();
    };
    let fields = ProcessRefreshKind::nothing().without_tasks();
    let fields = fields.with_cmd(UpdateKind::Always);
    system.refresh_processes_specifics(ProcessesToUpdate::All, true, fields);
    let processes = system.processes().iter();
    Vec::from_iter(processes.map(|(pid, process)| (pid.as_u32(), process.cmd().to_vec())))
}

/// Sends a signal if `is_intended` confirms the process that has this PID.
pub fn signal(pid: Pid, signal: Signal, is_intended: impl Fn() -> bool) -> rustix::io::Result<()> {
    if is_intended() {
        kill_process(pid, signal)?;
    }
    Ok(())
}
