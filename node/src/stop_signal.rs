//! Receives SIGTERM and SIGINT, and ends the process if the stop takes too long.
//!
//! A dedicated thread does that, because any other thread can be blocked on a stalled disk, even
//! while the node starts. Ending the process at any point is as safe as a crash.
//!
//! SIGHUP is ignored, because people send it to reload files, which a member does on its own. Only
//! a member that runs on a terminal still ends with it.

use quorate_base::env::threads::spawn;
use std::io::{self, IsTerminal as _};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// The time from the signal until the process exits. Kubernetes kills a pod after 30 seconds.
const DEADLINE: Duration = Duration::from_secs(20);
/// The time for the last log message, which may go to the stalled disk.
const LOG_TIMEOUT: Duration = Duration::from_millis(200);

/// The listener for the signals. Dropping it cancels the deadline.
pub struct StopSignal {
    received: oneshot::Receiver<&'static str>,
    _is_running: oneshot::Sender<()>,
}

impl StopSignal {
    pub async fn listen() -> io::Result<Self> {
        let (notify, received) = oneshot::channel();
        let (_is_running, stopped) = oneshot::channel();
        let (report, started) = oneshot::channel();
        spawn("signals", move || match register() {
            Err(error) => drop(report.send(Err(error))),
            Ok((runtime, signals)) => {
                drop(report.send(Ok(())));
                runtime.block_on(async {
                    tokio::select! {
                        () = enforce_deadline(signals, notify) => {}
                        _ = stopped => {}
                    }
                });
            }
        })?;
        started.await.map_err(io::Error::other)??;
        Ok(Self {
            received,
            _is_running,
        })
    }

    /// Waits for a signal, and returns its name.
    pub async fn received(&mut self) -> &'static str {
        match (&mut self.received).await {
            Ok(name) => name,
            Err(_) => std::future::pending().await,
        }
    }
}

fn register() -> io::Result<(Runtime, [Signal; 2])> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let terminate = signal(SignalKind::terminate())?;
    let interrupt = signal(SignalKind::interrupt())?;
    if !io::stderr().is_terminal() {
        // The handler stays installed after its stream is dropped.
        drop(signal(SignalKind::hangup())?);
    }
    drop(entered);
    Ok((runtime, [terminate, interrupt]))
}

async fn enforce_deadline(
    [mut terminate, mut interrupt]: [Signal; 2],
    notify: oneshot::Sender<&'static str>,
) {
    let name = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    let _ = notify.send(name);
    tokio::time::sleep(DEADLINE).await;
    let logged = tokio::task::spawn_blocking(move || {
        tracing::error!(
            "exiting: the member has not stopped {} s after {name}. Check whether its disk responds",
            DEADLINE.as_secs()
        );
    });
    let _ = tokio::time::timeout(LOG_TIMEOUT, logged).await;
    std::process::exit(1);
}
