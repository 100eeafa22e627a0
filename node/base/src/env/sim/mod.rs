//! The doors of tests and of the simulator: everything behind them is drawn from a seed.

mod disk;
mod tape;
pub mod threads;

pub use disk::{Fault, Image, Latency, Loss, SECTOR_BYTES, SimDisk};
pub use tape::Tape;
