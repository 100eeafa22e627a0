//! The places a cluster can live: each turns observation and steps into reads and effects.

mod auth;
mod calls;
pub(crate) mod io;
pub mod kubernetes;
pub mod local;
mod members;
