//! The deterministic simulator: whole clusters of the real Raft core and the real write-ahead log
//! on simulated disks, network and time. One seed, one history, byte for byte.
//!
//! There are two kinds of history: clusters of the core and its log (`core`), and whole nodes with
//! their clients (`nodes`). `mixture` is what a seed decides, `verdict` runs seeds, `shrink` makes
//! one that fails simpler.

mod agenda;
pub mod core;
pub mod marks;
pub mod mixture;
pub mod nodes;
pub mod shrink;
pub mod trace;
pub mod verdict;
pub mod violation;
