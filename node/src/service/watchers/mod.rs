//! Who watches what, and what each stream is to send. Plain data behind one lock.
//!
//! Must not know: the store, threads, clocks.

pub mod hub;
mod interests;
pub mod outbox;
pub mod types;
