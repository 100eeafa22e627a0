//! Tests Raft through its public API: scenario scripts, random runs, an exhaustive search, quorum
//! calculations and startup validation.

#![expect(clippy::unwrap_used, reason = "a test fails where it cannot continue")]

mod checker;
mod cluster;
mod damage;
mod image;
mod member;
mod quorum;
mod random;
mod recovery;
mod returning;
mod script;
mod script_args;
mod search;
mod shared;
mod show;
mod stalled;
mod start;
