//! The messages that members exchange and the values that identify them, as plain types.
//!
//! `transport` encodes them, `storage` records which peers were seen, and the member acts on them.

mod capabilities;
mod message;
mod protocol;
pub mod url;

pub use capabilities::{Capabilities, PROTOCOL_MAX, PROTOCOL_MIN};
pub(crate) use message::{
    CallRefusal, ForwardRefusal, Lane, LeaseQuestion, MemberRequest, PeerMessage, ServingReport,
    Ticket, TimedReport,
};
pub use message::{HelloRefusal, MemberChange, ResourceReport};
pub(crate) use protocol::Protocol;
