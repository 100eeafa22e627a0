//! What members say to each other, and how they know each other: plain values.
//!
//! `transport` gives them bytes, `storage` remembers whom it has seen, `member` decides.

mod capabilities;
mod message;
pub mod url;

pub use capabilities::{Capabilities, PROTOCOL_MAX, PROTOCOL_MIN};
pub(crate) use message::{CallRefusal, ForwardRefusal, LeaseQuestion, MemberRequest, PeerMessage};
pub use message::{HelloRefusal, MemberChange};
