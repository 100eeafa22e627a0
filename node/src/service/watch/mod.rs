//! Watches, from an applied revision to the response on a client's stream.
//!
//! The `dispatcher` thread reads each new revision once. The `hub` finds its `groups` of watchers
//! through `interests`, and puts the events into the `outbox` of each stream. These are plain data
//! behind one lock. A `stream` drains its outbox, and uses `replay` for watchers that lag.

mod dispatcher;
mod groups;
pub mod hub;
mod interests;
mod outbox;
mod replay;
pub mod stream;
pub mod types;
