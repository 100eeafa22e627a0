//! The reasons why a running member exits.

use crate::driver::addresses::SwappedDirectory;

/// The reason why a running member has exited.
#[derive(Debug)]
pub enum Ended {
    /// It was asked to stop, and has shut down gracefully.
    Stopped,
    Removed,
    /// Peers know a later incarnation or another directory of this member. It must not participate.
    Stale,
    /// A quorum has another history than this member. It must not participate.
    Diverged,
    /// The data directory turns out to be another member's.
    Swapped(SwappedDirectory),
    /// The process must stop; the text says why and what to do.
    Failed(String),
}
