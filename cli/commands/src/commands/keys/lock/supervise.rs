//! Runs a command while a lock is held, and stops it before another process can hold the lock.

use quorate_api::client::{Error, Lock};
use rustix::process::{Signal, kill_current_process_group};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::pin::pin;
use std::process::{Command, ExitStatus};
use std::time::Duration;
use tokio::time::{Instant, sleep};

use super::group::Group;
use super::terminal::Terminal;
use crate::failure::Failure;
use crate::signals::Signals;

/// The signals that end a waiter, and that a holder forwards to its command.
pub const ENDING: [Signal; 6] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
];
/// How often the group is checked. Not every process of it is a child that raises SIGCHLD.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long other processes may outlive the command before the user is told about them.
const LINGERING: Duration = Duration::from_secs(2);

/// How the command's group is stopped while the lock cannot be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    None,
    Terminate,
    Kill,
}

/// How long before the lease's expiry the group gets SIGKILL.
fn kill_margin(ttl: Duration) -> Duration {
    (ttl / 10).min(Duration::from_secs(1))
}

fn urgency(remaining: Duration, ttl: Duration) -> Urgency {
    if remaining <= kill_margin(ttl) {
        Urgency::Kill
    } else if remaining <= ttl / 4 {
        Urgency::Terminate
    } else {
        Urgency::None
    }
}

/// Returns when every process of the command's group has exited.
pub async fn run(
    command: &[OsString],
    lock: &Lock,
    ending: &mut Signals,
    explain: &impl Fn(Error) -> Failure,
) -> Result<(), Failure> {
    let program = command[0].display();
    let session = lock.session();
    let until_kill = || {
        session
            .remaining()
            .saturating_sub(kill_margin(session.ttl()))
    };
    let mut children = Signals::listen(&[Signal::CHILD])?;
    let mut job_control = Signals::listen_unless_ignored(&Terminal::SIGNALS)?;
    let mut group = Group::start(&mut with_lock(command, lock), until_kill)?;
    let mut terminal = Terminal::open();
    let mut lost = pin!(lock.lost());
    let mut loss = None;
    let mut reached = Urgency::None;
    let mut before = Urgency::None;
    let mut has_forwarded = false;
    let mut lingering = Lingering::default();
    let status = loop {
        for stop in group.reap() {
            terminal.handle_stop(stop, &group);
        }
        let due = match loss {
            Some(_) => Urgency::Kill,
            None => urgency(session.remaining(), session.ttl()),
        };
        // A command that has ended in time is not a failure, but the guard may have killed it.
        if let Some(status) = group.ended() {
            if due == Urgency::Kill {
                reached = due;
            }
            break status;
        }
        match due {
            Urgency::Kill => group.signal(Signal::KILL),
            Urgency::Terminate if before == Urgency::None => group.interrupt(Signal::TERM),
            Urgency::Terminate | Urgency::None => {}
        }
        reached = reached.max(due);
        before = due;
        group.extend(until_kill);
        terminal.lend_if_wanted(&group);
        lingering.check(&group, &program);
        tokio::select! {
            error = &mut lost, if loss.is_none() => loss = Some(explain(error)),
            signal = ending.next() => {
                has_forwarded = true;
                group.interrupt(signal);
            }
            signal = job_control.next() => terminal.handle_signal(signal, &group),
            _ = children.next() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    };
    let has_taken_ctrl_c = terminal.is_lent() && !has_forwarded && is_interrupted(status);
    drop(terminal);
    if has_taken_ctrl_c {
        // The script that has started this process would have received Ctrl-C too.
        _ = kill_current_process_group(Signal::INT);
    }
    match loss {
        Some(loss) => Err(loss.and(&format!("The process group of {program} was killed"))),
        None if reached == Urgency::None => result(status, &program),
        None => Err(not_renewed(session.lease(), status, &program)),
    }
}

/// Even a status of 0 is a failure, because the command may have skipped the rest of its work.
fn not_renewed(lease: i64, status: ExitStatus, program: &dyn std::fmt::Display) -> Failure {
    Failure::refused(format!(
        "lease {lease:x} could not be renewed in time, so {program} was told to stop ({status}).\n\
         Check `quorate endpoint-health`. A longer --ttl outlasts longer outages."
    ))
}

fn with_lock(command: &[OsString], lock: &Lock) -> Command {
    let mut child = Command::new(&command[0]);
    let key = OsStr::from_bytes(lock.key());
    let token = lock.token().to_string();
    child.args(&command[1..]);
    child
        .env("QUORATE_LOCK_KEY", key)
        .env("QUORATE_LOCK_REVISION", &token);
    child.env("ETCD_LOCK_KEY", key).env("ETCD_LOCK_REV", &token);
    child
}

fn is_interrupted(status: ExitStatus) -> bool {
    status.signal() == Some(Signal::INT.as_raw())
}

fn result(status: ExitStatus, program: &dyn std::fmt::Display) -> Result<(), Failure> {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    let code = code.and_then(|code| code.try_into().ok()).unwrap_or(1);
    let message = format!("{program} failed ({status})");
    match code {
        0 => Ok(()),
        _ if is_interrupted(status) => Err(Failure::Interrupted(message)),
        _ => Err(Failure::Child(code, message)),
    }
}

/// Explains once why the lock is still held after the command has exited.
#[derive(Default)]
struct Lingering {
    since: Option<Instant>,
    is_reported: bool,
}

impl Lingering {
    fn check(&mut self, group: &Group, program: &dyn std::fmt::Display) {
        if self.is_reported || !group.has_leader_exited() {
            return;
        }
        if self.since.get_or_insert_with(Instant::now).elapsed() >= LINGERING {
            self.is_reported = true;
            super::note(&format!(
                "{program} has exited, and the lock is held until the rest of process group {} \
                 has too. Start a daemon with setsid, so that it leaves the group.",
                group.id().as_raw_nonzero()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_terminated_and_then_killed_before_the_lease_expires() {
        let at = |ms| urgency(Duration::from_millis(ms), Duration::from_secs(10));
        assert_eq!([at(10_000), at(2501)], [Urgency::None; 2]);
        assert_eq!([at(2500), at(1001)], [Urgency::Terminate; 2]);
        assert_eq!([at(1000), at(0)], [Urgency::Kill; 2]);
    }
}
