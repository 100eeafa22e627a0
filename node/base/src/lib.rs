//! The foundation of a member's crates: access to the machine, the binary encoding, and the few
//! values that every layer uses.
//!
//! The storage, state machine and member crates build on this one, and two of its modules shape
//! their design:
//!
//! - [`mod@env`] is a member's only access to clocks, disks, networks, threads and randomness. The
//!   simulator replaces it, and can then run the production code deterministically.
//! - [`mod@codec`] is the binary encoding of commands, peer messages and small on-disk records.
//!
//! The `sim` feature adds a simulated disk and lets the simulator schedule threads and locks.

pub mod caller;
pub mod checksum;
pub mod codec;
pub mod env;
pub mod feature_level;
pub mod file_stamp;
pub mod incarnation;
