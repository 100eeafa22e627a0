//! The identity of a caller, which travels with a request into the service and into its command.
//!
//! The value is created once per connection and is cheap to clone. It does not depend on
//! connections or certificates.

use crate::codec::codec;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

/// Who asks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// As whom.
    pub identity: Identity,
    /// Where the connection comes from; `None` within this process.
    pub address: Option<IpAddr>,
}

impl Caller {
    /// This member itself, as when it compacts by schedule.
    pub const NODE: Self = Self {
        identity: Identity::Node,
        address: None,
    };
    /// Nobody in particular: what is left of a caller that is not to be remembered.
    pub const UNKNOWN: Self = Self {
        identity: Identity::Anonymous,
        address: None,
    };
}

codec! {
    struct Caller { identity, address }
    enum Identity { 0 = Anonymous, 1 = Certificate(name), 2 = Node, 3 = User(name) }
}

/// As whom somebody asks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identity {
    /// Without a certificate, or with one that has no common name.
    Anonymous,
    /// The common name of a verified certificate.
    Certificate(Arc<str>),
    /// This member itself, which may do everything.
    Node,
    /// The user of a token.
    User(Arc<str>),
}

/// `alice (10.1.2.3)`, `10.1.2.3`, `node`; nothing for nobody.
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
