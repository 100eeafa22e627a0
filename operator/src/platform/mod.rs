//! The platforms that a cluster can run on. Each observes the live state and applies steps.

mod auth;
mod backup;
mod calls;
pub(crate) mod io;
pub(crate) mod keyspace_pass;
mod keyspaces;
pub mod kubernetes;
pub mod local;
mod members;
pub(crate) mod mover;
mod reports;
mod restore;
mod switch;
