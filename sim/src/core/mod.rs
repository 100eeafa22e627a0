//! Core simulation: clusters that run the real Raft core and the real write-ahead log.
//!
//! A driver of a few hundred lines replaces the rest of the node. This makes it the fastest way to
//! explore elections, membership changes and WAL faults.
//!
//! ```text
//! options --> world (virtual time, event queue) <-- workload (requests and faults)
//!               |-- net                  delays, drops and duplicates messages
//!               |-- host (per member)    Raft core, driver, store
//!               `-- checkers             observe every host and message
//! ```
//!
//! Suggested reading order: `options` (the parameters that a seed selects), `world` (time and
//! events), `host` (one member), `store` (the state that survives a crash), `checkers`
//! (invariants), `workload` (client requests and faults).

pub mod checkers;
mod host;
mod machine;
mod net;
pub mod options;
mod phases;
mod snapshots;
mod store;
mod workload;
pub mod world;
