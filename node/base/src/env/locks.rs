//! Locks and condition variables.
//!
//! Locks are not poisoned, because a panic terminates the process. In a simulation, a thread that
//! waits for a lock yields to other threads (`sim::threads`).

#[cfg(feature = "sim")]
pub use super::sim::threads::{Condvar, Mutex, MutexGuard, RwLock, RwLockWriteGuard};
#[cfg(not(feature = "sim"))]
pub use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockWriteGuard};
