//! The errors that prevent a member from starting or force it to stop.

use crate::driver::addresses::SwappedDirectory;
use crate::lifecycle::genesis::GenesisError;
use quorate_kv as kv;
use quorate_raft::StartError;
use quorate_storage as storage;
use std::io;

/// The reason why a member failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleError {
    /// The data directory was rejected, or an operation on it failed. A rejection changes nothing.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// An empty data directory could not be initialized for a new member.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The state machine could not be opened from the stored revision log.
    #[error("cannot open the state machine: {0}")]
    State(#[from] kv::Fatal),
    /// Raft cannot start because the log and the stored state are inconsistent.
    #[error(
        "this member's write-ahead log and state machine are inconsistent: {0}. Remove the member \
         from the cluster, and add a new one with an empty data directory"
    )]
    Contradiction(StartError),
    /// The log of a sole voter is damaged, and no other member can repair it.
    #[error(
        "the write-ahead log is damaged ({damage}), and this member is the only voter, so it \
         cannot be repaired. The log was not changed. Run `quorate snapshot restore` with this \
         directory or a backup as its source"
    )]
    SingleVoterDamaged {
        /// A description of the damage to the write-ahead log.
        damage: String,
    },
    /// The state machine of a sole voter is damaged, and its log is too short to rebuild it.
    #[error(
        "the revision log is damaged ({damage}), and this member is the only voter, so it cannot \
         fetch a copy. The write-ahead log no longer has the entries to rebuild it. The revision \
         log was not changed. Run `quorate snapshot restore` with a backup as its source. Without \
         one, it can save what is left in this directory"
    )]
    SingleVoterWithoutState {
        /// A description of the damage to the revision log.
        damage: String,
    },
    /// The configured peer URLs belong to a different member than the data directory does.
    #[error(transparent)]
    Swapped(#[from] SwappedDirectory),
    /// A member thread or a transport thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The file that marks a diverged member could not be written.
    #[error("cannot record in the data directory that this member has diverged: {0}")]
    Diverged(io::Error),
    /// The file that marks a quarantine could not be read or written.
    #[error("cannot access the quarantine file in the data directory: {0}")]
    Quarantine(io::Error),
    /// Any other fatal failure, with a message for the user.
    #[error("{0}")]
    Failed(String),
}

impl LifecycleError {
    /// Whether the data directory is refused (exit code 4).
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Storage(error) => error.is_refusal(),
            Self::Genesis(GenesisError::Storage(error)) => error.is_refusal(),
            Self::Swapped(_)
            | Self::State(kv::Fatal::UnsupportedLevel { .. })
            | Self::SingleVoterDamaged { .. }
            | Self::SingleVoterWithoutState { .. }
            | Self::Contradiction(_) => true,
            Self::Genesis(_)
            | Self::State(_)
            | Self::Thread(_)
            | Self::Diverged(_)
            | Self::Quarantine(_)
            | Self::Failed(_) => false,
        }
    }
}
