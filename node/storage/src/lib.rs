//! What a member keeps on disk: identity, write-ahead log, revision log.
//!
//! Everything goes through [`quorate_base::env::Disk`]. Must not know: the network, what commands
//! mean.
//! The bytes are described in `docs/on-disk-format.md`.

pub mod archive;
mod error;
pub mod format;
mod identity;
pub mod inspect;
mod lock;
pub mod peers;
pub mod recovery;
pub mod revision_log;
pub mod space;
#[cfg(test)]
mod tests;
mod twin;
pub mod wal;

pub use error::Error;
pub use identity::{DataDir, FILES as IDENTITY_FILES, FeatureLevelWriter, Identity, Opened};
pub use lock::Lock;
pub use peers::{PeerDecision, PeerRefusal, PeersSeen};
pub use recovery::Verdict;
pub use wal::{DamagedRange, Examined, PAYLOAD_BYTES_MAX, Position, Recovered, Wal, WalOptions};
