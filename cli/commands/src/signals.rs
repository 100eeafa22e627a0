//! Receives signals, for commands that run until they are stopped.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::failure::Failure;

/// A set of signals that no longer have their default action.
pub struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub fn listen(signals: &[Signal]) -> Result<Self, Failure> {
        let listen = |signal: &Signal| match unix::signal(SignalKind::from_raw(signal.as_raw())) {
            Ok(stream) => Ok((*signal, stream)),
            Err(why) => Err(Failure::refused(format!("cannot handle signals: {why}"))),
        };
        signals
            .iter()
            .map(listen)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Leaves out the signals that this process ignores, as it does SIGHUP under `nohup`. A child
    /// process then ignores them too.
    pub fn listen_unless_ignored(signals: &[Signal]) -> Result<Self, Failure> {
        let heeded = signals.iter().copied().filter(|it| !is_ignored(*it));
        Self::listen(&Vec::from_iter(heeded))
    }

    /// Listens for SIGINT and SIGTERM, and for SIGHUP unless it is ignored.
    pub fn stop() -> Result<Self, Failure> {
        let mut signals = Self::listen(&[Signal::INT, Signal::TERM])?;
        signals
            .0
            .extend(Self::listen_unless_ignored(&[Signal::HUP])?.0);
        Ok(signals)
    }

    /// Waits for the next signal. Canceling the wait loses none.
    pub async fn next(&mut self) -> Signal {
        std::future::poll_fn(|task| {
            for (signal, stream) in &mut self.0 {
                if let Poll::Ready(Some(())) = stream.poll_recv(task) {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Returns a future that completes on one of the signals of [`Signals::stop`].
pub fn stop_signals() -> Result<impl Future<Output = ()>, Failure> {
    let mut signals = Signals::stop()?;
    Ok(async move { _ = signals.next().await })
}

/// `sigaction` would need `unsafe`. Linux lists the ignored signals, and elsewhere a shell inherits
/// them. That test works only for a signal that would end the shell without a core dump.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    match mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok()) {
        Some(mask) => mask >> (signal.as_raw() - 1) & 1 == 1,
        None if [Signal::HUP, Signal::INT].contains(&signal) => {
            let script = format!("kill -{} $$", signal.as_raw());
            let shell = Command::new("/bin/sh").args(["-c", &script]).status();
            shell.is_ok_and(|status| status.signal().is_none())
        }
        None => false,
    }
}
