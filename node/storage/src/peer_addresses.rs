//! Where each peer was last reached, so that a restart depends neither on DNS nor on an intact log.
//!
//! An address is only a hint, because the handshake verifies the peer. A missing or damaged file
//! therefore counts as empty.

use super::error::Error;
use super::twin::{self, Record, Small};
use quorate_base::codec::codec;
use quorate_base::env::{Disk, OpenMode};
use std::collections::BTreeMap;

const FILE: &str = "peers.addresses";

/// Where a peer was last reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The peer URL that was dialed. The address says nothing about other URLs.
    pub url: String,
    /// The IP address, as text.
    pub ip: String,
}

/// The last working address of each peer, by member ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerAddresses {
    /// The peers that have been reached. Before 0.4.0, only those whose URLs have a host name.
    pub by_member: BTreeMap<u64, PeerAddress>,
}

codec! {
    struct PeerAddress { url, ip }
    struct PeerAddresses { by_member }
}

impl Small for PeerAddresses {
    const MAGIC: [u8; 7] = *b"QRT-ADR";
}

impl PeerAddresses {
    /// Reads the addresses that the data directory `owner` has saved.
    pub fn read(disk: &dyn Disk, owner: [u8; 16]) -> Self {
        let bytes = twin::read(disk, FILE, OpenMode::ReadOnly).ok().flatten();
        let record = bytes
            .and_then(|bytes| Record::decode(&bytes).ok())
            .filter(|record| record.owner == owner);
        record.map(|record| record.content).unwrap_or_default()
    }

    /// Replaces the saved addresses. Durable on return.
    pub fn write(self, disk: &dyn Disk, owner: [u8; 16]) -> Result<(), Error> {
        let record = Record {
            owner,
            generation: 1,
            content: self,
        };
        twin::create(disk, FILE, &record.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::sim::SimDisk;

    /// Version 1 of the file, for the directory `[9; 16]`.
    const FIXTURE: &[u8] = include_bytes!("../fixtures/peers.addresses");

    fn addresses() -> PeerAddresses {
        let address = PeerAddress {
            url: "https://m1.example:2380".to_owned(),
            ip: "10.0.0.7".to_owned(),
        };
        let by_member = BTreeMap::from([(7, address)]);
        PeerAddresses { by_member }
    }

    #[test]
    fn peer_addresses_are_written_and_read_in_version_1() {
        let disk = SimDisk::new(0);
        addresses().write(&*disk.door(), [9; 16]).unwrap();
        assert!(disk.bytes(FILE).starts_with(FIXTURE));
        assert_eq!(PeerAddresses::read(&*disk.door(), [9; 16]), addresses());
    }

    #[test]
    fn missing_foreign_or_damaged_peer_addresses_count_as_none() {
        let disk = SimDisk::new(0);
        let is_empty = |owner| PeerAddresses::read(&*disk.door(), owner) == Default::default();
        assert!(is_empty([9; 16]));
        addresses().write(&*disk.door(), [9; 16]).unwrap();
        assert!(is_empty([8; 16]));
        for at in 0..FIXTURE.len() {
            disk.flip(FILE, at, 0);
            assert!(is_empty([9; 16]), "byte {at}");
            disk.flip(FILE, at, 0);
        }
    }
}
