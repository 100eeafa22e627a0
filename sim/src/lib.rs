//! A deterministic simulator that runs real Quorate code on simulated disks, network and time.
//!
//! Every random choice comes from one seed, so a seed reproduces its run byte for byte. Each run
//! has the same outline:
//!
//! ```text
//! seed --> options --> fault phase --> healing --> final checks
//!                           |             |             |
//!                           +-------------+-------------+--> violation --> shrink --> replay
//! ```
//!
//! Safety properties are checked throughout the run. Liveness properties are checked once all
//! faults have been healed.
//!
//! There are two kinds of simulation. `core` runs clusters of the Raft core and the write-ahead
//! log, and is the faster one. `nodes` runs full nodes with their clients. In both, `mixture`
//! selects a run's parameters from its seed, `verdict` runs seeds, and `shrink` simplifies a
//! failing run. `docs/internals/simulation.md` lists the properties.

mod agenda;
pub mod core;
pub mod marks;
pub mod mixture;
pub mod nodes;
pub mod seed;
pub mod shrink;
pub mod trace;
pub mod verdict;
pub mod violation;
