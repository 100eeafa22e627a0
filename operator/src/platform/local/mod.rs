//! The local platform, which runs a cluster as child processes of the operator.
//!
//! | Planner term | Locally |
//! |---|---|
//! | slot | a child process, `life.rs`; its ports are base + 10 per slot, `ports.rs` |
//! | volume | a directory with a stamp, `volume.rs` |
//! | intent, latches, status | `state.json`, replaced atomically, `state.rs` |
//! | object | the manifest file, watched by its content, `manifest.rs` |
//! | member calls | the admin service on loopback, `platform/members.rs` |
//!
//! `cluster.rs` combines these parts, `platform.rs` observes them and applies steps, and `run.rs`
//! is the reconcile loop. `pool.rs` runs several clusters, and `keyspaces.rs` their keyspaces.
//! If the operator is killed, its children keep running and the next
//! operator adopts them. On a graceful shutdown, it stops them in order. Assumes Linux (`/proc`).
//!
//! ```text
//! DIR/lock                held by the running operator; contains its PID
//! DIR/state.json          manifest, process count, status
//! DIR/backup-secrets/     the Secrets of spec.backup, while members run
//! DIR/slot-N/life.json    the process and its state
//! DIR/slot-N/log          the output of the process
//! DIR/slot-N/volume/      stamp.json and data/, the node's data directory
//! ```
//!
//! Must not know: the planner's rules, the terminal.

mod built_in;
mod cluster;
mod files;
mod keyspaces;
mod life;
mod lock;
mod manifest;
mod platform;
mod pool;
mod ports;
mod process;
mod run;
mod secrets;
mod state;
mod volume;

use std::io;
use std::path::{Path, PathBuf};

use super::members;

pub use built_in::built_in_manifest;
pub use cluster::{Local, Options};
pub use keyspaces::KeyspaceProgress;
pub use pool::Pool;
pub(crate) use ports::Ports;
pub use run::{Ended, Progress, Report, Until, run};

/// An error of the local platform.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another operator is using the directory.
    #[error(
        "data directory {} is in use by process {pid}.\nStop it with Ctrl-C or `kill {pid}`, or \
         choose another directory with --data-dir and another --base-port.",
        dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// The PID in the lock file.
        pid: String,
    },
    /// The directory belongs to another cluster, or was created with other settings.
    #[error("{0}")]
    Foreign(String),
    /// A file that the operator wrote is damaged.
    #[error(
        "{} is damaged: {why}.\nNothing was changed, and running members keep running. Restore \
         the file. To start an empty cluster instead, stop the members and choose another \
         directory with --data-dir.",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        why: String,
    },
    /// The manifest is invalid, and there is no earlier one to fall back on.
    #[error("{0}")]
    Manifest(String),
    /// An operating system call failed.
    #[error("{doing} {}: {source}", path.display())]
    Io {
        /// The start of the message, such as "cannot read".
        doing: &'static str,
        /// The path that the call was for.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The state has changed since the step was planned. The next pass reads it again.
    #[error("{0}")]
    Conflict(String),
    /// A member or the platform rejected the step, and nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// A member is not ready for the request, and nothing was changed. The step is retried.
    #[error("{0}")]
    NotYet(String),
    /// A member did not respond, so the outcome is unknown.
    #[error("{0}")]
    Unanswered(String),
}

impl From<members::Error> for Error {
    fn from(error: members::Error) -> Error {
        match error {
            members::Error::Conflict(text) => Error::Conflict(text),
            members::Error::Refused(text) => Error::Refused(text),
            members::Error::NotYet(text) => Error::NotYet(text),
            members::Error::Unanswered(text) => Error::Unanswered(text),
        }
    }
}

impl Error {
    fn io(doing: &'static str, path: &Path, source: io::Error) -> Error {
        Error::Io {
            doing,
            path: path.to_owned(),
            source,
        }
    }
}
