//! The foundation of a member's crates: access to the machine, the binary encoding, and the few
//! values that every layer uses.
//!
//! The `sim` feature adds a simulated disk and lets the simulator schedule threads and locks.

pub mod caller;
pub mod codec;
pub mod env;
pub mod feature_level;
pub mod file_stamp;
pub mod incarnation;
