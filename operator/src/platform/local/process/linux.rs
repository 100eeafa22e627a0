//! Reads the process table from `/proc`, and sends signals through a pidfd.
//!
//! The start time counts from the boot, so a change of the clock does not affect it.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// Returns the start time of a process that is running.
pub fn start_time(pid: u32) -> Option<u64> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(stat: &str) -> Option<u64> {
    // The process name is in parentheses, and may itself contain spaces and parentheses.
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    if matches!(fields.next()?, "Z" | "X" | "x") {
        return None;
    }
    // The state is field 3 of the line, and the start time is field 22.
    fields.nth(18)?.parse().ok()
}

pub fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.trim().to_owned()
}

pub fn command_lines() -> Vec<(u32, Vec<OsString>)> {
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        let words = line.split(|byte| *byte == 0).map(OsStr::from_bytes);
        Some((pid, words.map(OsStr::to_owned).collect()))
    };
    let entries = fs::read_dir("/proc").into_iter().flatten();
    entries.flatten().filter_map(read).collect()
}

/// Sends a signal if `is_intended` confirms the process that has this PID.
pub fn signal(pid: Pid, signal: Signal, is_intended: impl Fn() -> bool) -> rustix::io::Result<()> {
    // The descriptor is opened before the check, so a reuse of the PID cannot redirect the signal.
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    if is_intended() {
        pidfd_send_signal(&handle, signal)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_name_with_spaces_and_parentheses_is_parsed() {
        let fields = "S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4711 0";
        assert_eq!(parse_stat(&format!("7 (a) b) {fields}")), Some(4711));
        let exited = fields.replacen('S', "Z", 1);
        assert_eq!(parse_stat(&format!("7 (a) {exited}")), None);
        assert_eq!(parse_stat("7 (a) S 1"), None);
    }
}
