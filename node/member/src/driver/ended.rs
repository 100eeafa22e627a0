//! The reasons why a running member exits.

use crate::driver::addresses::SwappedDirectory;

/// How the life of a running member ended.
#[derive(Debug)]
pub enum Ended {
    /// Asked to stop; everything is handed over.
    Stopped,
    Removed,
    /// Its peers know a later life of this member, or another directory: it must not take part.
    Stale,
    /// The state machine needs what is damaged, again and again: it is to be rebuilt.
    HistoryLost(String),
    /// The data directory turns out to be another member's.
    Swapped(SwappedDirectory),
    /// The process must stop; the text says why and what to do.
    Failed(String),
}
