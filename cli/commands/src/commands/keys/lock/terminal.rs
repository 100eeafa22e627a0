//! Shares the terminal with a command that runs in its own process group.
//!
//! A command whose input is the terminal gets the foreground, as it would from a shell. If its
//! output is a pipe, a pager may need the terminal. Such a command starts in the background, and
//! gets the foreground when the kernel stops it for reading or configuring the terminal.

use nix::sys::signal::{SigSet, Signal::SIGTTOU};
use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, Signal, getpgrp, kill_current_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use std::fs::File;
use std::io::{IsTerminal as _, stdin, stdout};

use super::group::Group;

/// The controlling terminal, if there is one. Dropping it takes the foreground back.
pub struct Terminal {
    device: Option<File>,
    /// The command should get the foreground.
    is_wanted: bool,
    borrower: Option<Pid>,
}

impl Terminal {
    /// The signals for [`Self::handle_signal`]. The first three would stop the lease's renewals.
    pub const SIGNALS: [Signal; 4] = [Signal::TSTP, Signal::TTIN, Signal::TTOU, Signal::WINCH];

    /// Call this after the command has started, because it would inherit the signal mask.
    pub fn open() -> Self {
        // A process in the background can change the foreground only while it blocks this signal.
        let is_blocked = SigSet::from(SIGTTOU).thread_block().is_ok();
        let is_piped = fstat(stdout())
            .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo);
        Self {
            device: File::open("/dev/tty").ok().filter(|_| is_blocked),
            is_wanted: stdin().is_terminal() && !is_piped,
            borrower: None,
        }
    }

    /// Returns whether the command has the foreground, so that only it receives Ctrl-C.
    pub fn is_lent(&self) -> bool {
        self.borrower.is_some()
    }

    /// Handles a signal that this process has received.
    pub fn handle_signal(&self, signal: Signal, group: &Group) {
        match signal {
            Signal::TSTP => refuse_to_suspend(),
            Signal::WINCH => group.signal(signal),
            _ => {}
        }
    }

    /// Handles a signal that has stopped a process of the command.
    pub fn handle_stop(&mut self, signal: Signal, group: &Group) {
        match signal {
            Signal::TTIN | Signal::TTOU => self.is_wanted = true,
            Signal::TSTP => {
                refuse_to_suspend();
                group.signal(Signal::CONT);
            }
            _ => {}
        }
    }

    /// Moves a command that waits for the terminal to the foreground, once this process is there.
    pub fn lend_if_wanted(&mut self, group: &Group) {
        let Some(device) = self.device.as_ref().filter(|_| self.is_wanted) else {
            return;
        };
        let may_lend = tcgetpgrp(device).is_ok_and(|it| [getpgrp(), group.id()].contains(&it));
        if may_lend && tcsetpgrp(device, group.id()).is_ok() {
            self.is_wanted = false;
            self.borrower = Some(group.id());
            group.signal(Signal::CONT);
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let (Some(device), Some(borrower)) = (&self.device, self.borrower)
            && tcgetpgrp(device) == Ok(borrower)
            && tcsetpgrp(device, getpgrp()).is_ok()
        {
            // A pager in this pipeline was stopped if it has used the terminal in the meantime.
            _ = kill_current_process_group(Signal::CONT);
        }
    }
}

fn refuse_to_suspend() {
    super::note("a command cannot be suspended while it holds a lock. Press Ctrl-C to stop it.");
}
