//! The identity of a caller, which travels with a request into the service and into its command.
//!
//! The value is created once per connection and is cheap to clone. It does not depend on
//! connections or certificates.

use crate::codec::codec;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// The origin of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// The identity under which the request runs.
    pub identity: Identity,
    /// The client's IP address, or `None` for a request from within this process.
    pub address: Option<IpAddr>,
}

impl Caller {
    /// The caller of requests that this member issues itself, such as a scheduled compaction.
    pub const NODE: Self = Self {
        identity: Identity::Node,
        address: None,
    };
    /// An anonymous caller without an address, used when the real caller must not be recorded.
    pub const UNKNOWN: Self = Self {
        identity: Identity::Anonymous,
        address: None,
    };
}

codec! {
    struct Caller { identity, address }
    enum Identity { 0 = Anonymous, 1 = Certificate(name), 2 = Node, 3 = User(name) }
}

/// The identity under which a request runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identity {
    /// A client without a certificate, or with one that has no common name.
    Anonymous,
    /// The common name of a verified certificate.
    Certificate(Arc<str>),
    /// This member itself, which has all permissions.
    Node,
    /// The user that an authentication token was issued to.
    User(Arc<str>),
}

/// Formats as `alice (10.1.2.3)`, `10.1.2.3` or `node`. [`Caller::UNKNOWN`] is the empty string.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.identity, self.address) {
            (Identity::Certificate(name) | Identity::User(name), Some(address)) => {
                write!(f, "{name} ({address})")
            }
            (Identity::Certificate(name) | Identity::User(name), None) => f.write_str(name),
            (Identity::Anonymous, Some(address)) => write!(f, "{address}"),
            (Identity::Anonymous, None) => Ok(()),
            (Identity::Node, _) => f.write_str("node"),
        }
    }
}
