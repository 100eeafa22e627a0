//! The host of a client, as a value that the service compares, hashes and shows.

use quorate_kv::Caller;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// A client's host. An IPv4 address has the same value on an IPv6 socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(Ipv6Addr);

impl Host {
    pub fn new(address: impl Into<IpAddr>) -> Self {
        Self(match address.into() {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => address,
        })
    }

    pub fn of(caller: &Caller) -> Option<Self> {
        caller.address.map(Self::new)
    }

    /// Returns a number that differs between the hosts of one network.
    pub const fn number(self) -> u64 {
        let bits = self.0.to_bits();
        (bits >> 64) as u64 ^ bits as u64
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.to_canonical().fmt(f)
    }
}
