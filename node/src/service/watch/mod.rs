//! Watches, from an applied revision to the response on a client's stream.
//!
//! ```text
//! new revision --> dispatcher --> hub --> outbox --> stream --> client
//!                                                      ^
//! older revisions ---------------> replay -------------+
//! ```
//!
//! The `dispatcher` thread reads each new revision once. The `hub` finds the matching `groups` of
//! watchers through `interests`, and puts the events into the `outbox` of each stream. These are
//! plain data under one lock. A `stream` drains its outbox.
//!
//! An outbox is bounded, so a slow client cannot delay other watchers or exhaust memory. A watcher
//! whose events do not fit falls behind, and its stream uses `replay` to read them from the
//! history.

mod dispatcher;
mod groups;
mod held;
pub mod hub;
mod interests;
mod outbox;
mod replay;
pub mod stream;
pub mod types;
