//! Tests of the simulator's components, and of storage on the simulated disk.
#![expect(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod command;
mod determinism;
mod history;
mod nodes;
mod repair;
mod wal_crash;
mod wal_damage;
mod wal_model;
