//! Locks, and how threads wait for what they guard.
//!
//! Without poisoning: whoever panics ends the process. In a simulation a thread that waits for a
//! lock lets others run (`sim::threads`).

#[cfg(feature = "sim")]
pub use super::sim::threads::{Condvar, Mutex, MutexGuard, RwLock, RwLockWriteGuard};
#[cfg(not(feature = "sim"))]
pub use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockWriteGuard};
