//! The errors that prevent a node from running, and their exit codes.
//!
//! Must not know: what the components do, only which errors they return.

use crate::server::ServeError;
use crate::settings::SettingsError;
use quorate_member::LifecycleError;
use quorate_member::tls::TlsError;
use std::io;
use std::net::SocketAddr;

/// Why a node did not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The member failed: its data directory, log, state machine or membership.
    #[error(transparent)]
    Replica(#[from] LifecycleError),
    /// A client or admin port cannot be served.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The certificate files cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The settings file cannot be used.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The keys for JSON Web Tokens cannot be used.
    #[error("--auth-token: {0}")]
    Jwt(String),
    /// The separate WAL directory cannot be used.
    #[error("--wal-dir: {0}")]
    WalDir(io::Error),
    /// The initial members were not found in DNS.
    #[error("--discovery-srv: {0}")]
    Discovery(String),
    /// The settings of continuous backup are invalid.
    #[error("--backup-url: {0}")]
    Backup(String),
    /// The peer port cannot be bound.
    #[error(
        "cannot listen on {address} for peers: {source}. Choose a free address, or stop the \
         process that uses this one"
    )]
    ListenPeer {
        /// The address that cannot be bound.
        address: SocketAddr,
        /// The error from the operating system.
        source: io::Error,
    },
    /// The system has no random source.
    #[error("cannot open the system's random source: {0}")]
    Random(io::Error),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The signal handlers cannot be installed.
    #[error("cannot install signal handlers: {0}")]
    Signals(io::Error),
}

impl RunError {
    /// Returns the process exit code for this error: 4 for a rejected data directory, otherwise 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Replica(error) if error.is_refusal() => 4,
            _ => 1,
        }
    }
}
