//! Simulated I/O for tests and the simulator. All of its behavior is determined by a seed.

mod disk;
mod tape;
pub mod threads;

pub use disk::{Fault, Image, Latency, Loss, SECTOR_BYTES, SimDisk};
pub use tape::Tape;
