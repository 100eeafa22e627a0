//! A member's on-disk state: its identity, the write-ahead log (WAL) and the revision log.
//!
//! ```text
//! data directory
//! |- lock        admits one process at a time
//! |- member      keeps etcd from starting here
//! |- identity    cluster, member ID and incarnation (two copies)
//! |- peers       latest known incarnation of each peer (two copies), and its last address
//! |- wal/        Raft log, term and vote
//! `- history/    revision log: the key-value store at every retained revision
//! ```
//!
//! The two logs have different jobs. The [`wal`] makes writes durable: a member acknowledges an
//! entry to the leader only after syncing it there. The [`revision_log`] stores the results of
//! applying committed entries, and is flushed in the background. It is never ahead of the WAL
//! (W10), and WAL segments are released only after it has synced their entries. After a crash, the
//! member therefore opens the revision log and replays the rest from the WAL.
//!
//! Raft is only safe if a member never forgets a vote or an acknowledged entry. This crate enforces
//! that in three ways:
//!
//! - [`recovery`] distinguishes a torn write, which was never acknowledged and is truncated, from
//!   damage to synced data, which must be repaired from another copy.
//! - [`peers`] detects a peer whose disk was wiped, swapped or rolled back (W7).
//! - A failed write or sync stops the process, because the state of the disk is then unknown (W6).
//!   Only an append that lacked space is repeated.
//!
//! All I/O goes through [`quorate_base::env::Disk`], so the simulator can inject faults. This crate
//! must not know about the network or the meaning of commands. `docs/internals/on-disk-format.md`
//! describes the file formats.

pub mod archive;
mod error;
pub mod format;
pub mod guard;
mod identity;
pub mod inspect;
mod lock;
mod peer_addresses;
pub mod peers;
pub mod recovery;
pub mod revision_log;
pub mod salvage;
pub mod space;
#[cfg(test)]
mod tests;
mod twin;
mod unreadable;
pub mod wal;

pub use error::Error;
pub use identity::{DataDir, FILES as IDENTITY_FILES, FeatureLevelWriter, Identity, Opened};
pub use lock::Lock;
pub use peer_addresses::{PeerAddress, PeerAddresses};
pub use peers::{KnownPeers, PeerDecision, PeerRefusal, PeersSeen};
pub use recovery::Verdict;
pub use wal::{DamagedRange, Examined, PAYLOAD_BYTES_MAX, Position, Recovered, Wal, WalOptions};
