//! Watches, from an applied revision to the response on a client's stream.
//!
//! The `dispatcher` thread reads each new revision once. The `hub` finds its watchers through
//! `interests` and puts the events into the `outbox` of each stream. These three are plain data
//! behind one lock. A `stream` drains its outbox, and reads the revision log for watchers that
//! lag.

mod dispatcher;
pub mod hub;
mod interests;
mod outbox;
pub mod stream;
pub mod types;
