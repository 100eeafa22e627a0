//! A local member's client, peer and admin ports, starting at the base port plus 10 per ordinal.
//!
//! Must not know: what listens on them.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use crate::ids::Slot;
use crate::platform::members::Addresses;

/// The distance between the ports of members with consecutive ordinals.
const STRIDE: u16 = 10;

/// The maximum number of member processes, which exceeds the size of any cluster.
pub const SLOTS_MAX: u32 = 16;

/// The loopback addresses of all members of a local cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    base: u16,
}

impl Ports {
    /// Uses `base` as the first member's client port. Returns `None` if any port is out of range.
    pub fn from_base(base: u16) -> Option<Ports> {
        let last = u32::from(base) + SLOTS_MAX * u32::from(STRIDE);
        (base > 0 && last <= u32::from(u16::MAX)).then_some(Ports { base })
    }

    pub fn client(self, slot: Slot) -> SocketAddr {
        self.at(slot, 0)
    }

    pub fn peer(self, slot: Slot) -> SocketAddr {
        self.at(slot, 1)
    }

    pub fn admin(self, slot: Slot) -> SocketAddr {
        self.at(slot, 2)
    }

    /// Returns an address of a member on which a process is already listening.
    pub fn in_use(self, slot: Slot) -> Option<SocketAddr> {
        let is_taken = |address: &SocketAddr| {
            TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
        };
        (0..3).map(|offset| self.at(slot, offset)).find(is_taken)
    }

    fn at(self, slot: Slot, offset: u16) -> SocketAddr {
        // Ordinals above the maximum are rejected before a process is started for them.
        let slot = u16::try_from(slot.0.min(SLOTS_MAX)).expect("the maximum fits");
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.base + slot * STRIDE + offset))
    }
}

impl Addresses for Ports {
    fn admin_url(&self, slot: Slot) -> Option<String> {
        Some(format!("http://{}", self.admin(slot)))
    }

    fn peer_url(&self, slot: Slot) -> String {
        format!("http://{}", self.peer(slot))
    }

    fn slot_of_peer_url(&self, url: &str) -> Option<Slot> {
        let mut slots = (0..SLOTS_MAX).map(Slot);
        slots.find(|slot| self.peer_url(*slot) == url)
    }

    fn server_name(&self, _: Slot) -> Option<String> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_local_member_has_its_own_client_peer_and_admin_ports() {
        let ports = Ports::from_base(2379).unwrap();
        assert_eq!(ports.client(Slot(0)).to_string(), "127.0.0.1:2379");
        assert_eq!(ports.peer(Slot(1)).to_string(), "127.0.0.1:2390");
        assert_eq!(ports.admin(Slot(2)).to_string(), "127.0.0.1:2401");
        assert_eq!(
            ports.slot_of_peer_url("http://127.0.0.1:2390"),
            Some(Slot(1))
        );
        assert_eq!(ports.slot_of_peer_url("http://127.0.0.1:2389"), None);
    }

    #[test]
    fn base_port_too_high_to_fit_all_members_is_rejected() {
        assert_eq!(Ports::from_base(0), None);
        assert_eq!(Ports::from_base(65_500), None);
        assert!(Ports::from_base(65_000).is_some());
    }
}
