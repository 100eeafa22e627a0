//! Tests the driver on a disk with injected faults. The test acts as the peers.

mod disk_jobs;
pub mod install;
mod replacement;
mod sending;
mod sink;
mod transfer;
