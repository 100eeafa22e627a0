//! Tests Raft through its public API: scenario scripts, random runs, quorum calculations and
//! startup validation.

#![expect(clippy::unwrap_used, reason = "a test fails where it cannot continue")]

mod checker;
mod cluster;
mod quorum;
mod random;
mod returning;
mod script;
mod show;
mod stalled;
mod start;
