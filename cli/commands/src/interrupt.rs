//! Handles Ctrl-C and SIGTERM in commands that create temporary directories.
//!
//! Those directories can hold a whole cluster's data, so they must not outlive the process. While a
//! [`Stoppable`] exists, the first signal only asks the work to stop, and the work cleans up. Any
//! other signal deletes the registered directories and ends the process.
//!
//! A command that runs until it is stopped uses [`crate::signals`] instead.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use tokio::signal::unix::{SignalKind, signal};

use crate::failure::Failure;

/// The exit code of a process that SIGINT has ended, by the shell's convention.
const INTERRUPTED: i32 = 130;

static TEMPORARY: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static LISTENING: OnceLock<std::io::Result<()>> = OnceLock::new();
static CAN_STOP: AtomicBool = AtomicBool::new(false);
static MUST_STOP: AtomicBool = AtomicBool::new(false);

/// A guard that is held during work that calls [`is_requested`] regularly.
pub struct Stoppable(());

impl Stoppable {
    pub fn begin() -> Result<Self, Failure> {
        if let Err(error) = LISTENING.get_or_init(listen) {
            return Err(Failure::refused(format!("cannot handle signals: {error}")));
        }
        CAN_STOP.store(true, Ordering::SeqCst);
        Ok(Self(()))
    }
}

impl Drop for Stoppable {
    fn drop(&mut self) {
        CAN_STOP.store(false, Ordering::SeqCst);
    }
}

pub fn is_requested() -> bool {
    MUST_STOP.load(Ordering::SeqCst)
}

/// Registers a directory that [`exit`] deletes.
pub fn remove_on_exit(dir: &Path) {
    let mut dirs = TEMPORARY.lock().unwrap_or_else(PoisonError::into_inner);
    dirs.push(dir.to_owned());
    // If the signal listener fails to start, the next `Stoppable::begin` reports the error.
    LISTENING.get_or_init(listen);
}

/// Withdraws all registrations, because the directories have become the command's result.
pub fn keep_all() {
    let mut dirs = TEMPORARY.lock().unwrap_or_else(PoisonError::into_inner);
    dirs.clear();
}

/// Ends the process without running destructors, but deletes the registered directories.
pub fn exit(code: i32) -> ! {
    let dirs = TEMPORARY.lock().unwrap_or_else(PoisonError::into_inner);
    for dir in dirs.iter() {
        // Rename the directory before deleting it, so that the still-running command can neither
        // add files to it nor install it as a data directory.
        let renamed = dir.with_extension("deleted");
        let is_renamed = std::fs::rename(dir, &renamed).is_ok();
        // Ignore errors, because the command may already have deleted the directory.
        let _ = std::fs::remove_dir_all(if is_renamed { &renamed } else { dir });
    }
    std::process::exit(code)
}

/// Blocks forever if another thread is in [`exit`]. Deleting the temporary directories makes the
/// command fail, and that failure must not end the process before the deletion is complete.
pub fn yield_to_exit() {
    drop(TEMPORARY.lock());
}

/// Listens on a separate thread, because the command's thread can block on the terminal.
fn listen() -> std::io::Result<()> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().build()?;
    let registered = {
        let _entered = runtime.enter();
        signal(SignalKind::interrupt())
            .and_then(|interrupt| Ok((interrupt, signal(SignalKind::terminate())?)))
    };
    let (mut interrupt, mut terminate) = match registered {
        Ok(signals) => signals,
        Err(error) => {
            runtime.shutdown_background();
            return Err(error);
        }
    };
    let listener = async move {
        loop {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            if MUST_STOP.swap(true, Ordering::SeqCst) || !CAN_STOP.load(Ordering::SeqCst) {
                exit(INTERRUPTED);
            }
        }
    };
    let thread = std::thread::Builder::new().name("signals".to_owned());
    thread.spawn(move || runtime.block_on(listener)).map(drop)
}
