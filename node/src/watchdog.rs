//! Ends the process if the member's event loop is stuck, or cannot end, because its disk hangs.
//!
//! The loop normally notices that. This thread covers a loop that waits for a read, and
//! a shutdown that waits for a sync. It logs nothing, because the log may be on the same disk.
//!
//! It also feeds systemd's watchdog while the loop runs, which covers a frozen process.

use quorate_base::env::real::reassure_supervisor;
use quorate_member::{BackgroundThread, Handle};
use std::time::Duration;

/// The time beyond the disk timeout in which the event loop can still exit with its own error.
const GRACE_S: u64 = 10;

/// Starts the thread, which runs until it is dropped. With a timeout of 0, it never exits.
pub fn start(handle: Handle, disk_timeout_ms: u64) -> std::io::Result<BackgroundThread> {
    // Count sleeps instead of reading a clock, so that a paused process does not appear stuck.
    let mut last = 0;
    let mut stuck_s = 0;
    BackgroundThread::start("watchdog", move || {
        let ticks = handle.ticks();
        let is_stuck = ticks == last && ticks != 0;
        last = ticks;
        stuck_s = if is_stuck { stuck_s + 1 } else { 0 };
        let has_given_up = ticks == Handle::DISK_HAS_HUNG;
        if !is_stuck {
            // If this keeps failing, systemd restarts the member and logs why.
            let _ = reassure_supervisor();
        }
        let timeout_s = if has_given_up {
            0
        } else {
            disk_timeout_ms / 1000
        };
        if disk_timeout_ms > 0 && stuck_s >= GRACE_S + timeout_s {
            std::process::exit(1);
        }
        Some(Duration::from_secs(1))
    })
}
