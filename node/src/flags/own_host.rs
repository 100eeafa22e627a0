//! Derives this node's host name from `--peers`, for the short form of the command line.
//!
//! Member and cluster IDs are hashes of the peer URLs, so all nodes must spell each host alike.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};

/// The network queries that are needed to derive this node's host name.
pub(super) trait Machine {
    fn is_local(&self, host: &str) -> bool;
    /// Returns the address from which this machine reaches `peer`.
    fn source_address(&self, peer: IpAddr) -> Option<IpAddr>;
    fn hostname(&self) -> String;
}

pub(super) struct System;

impl Machine for System {
    fn is_local(&self, host: &str) -> bool {
        let mut addresses = format!("{host}:0").to_socket_addrs().into_iter().flatten();
        addresses.any(|address| UdpSocket::bind(address).is_ok())
    }

    fn source_address(&self, peer: IpAddr) -> Option<IpAddr> {
        // Connecting a UDP socket selects a route and sends nothing.
        let any = if peer.is_ipv4() { "0.0.0.0" } else { "::" };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(SocketAddr::new(peer, 1)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    }

    fn hostname(&self) -> String {
        rustix::system::uname().nodename().to_string_lossy().into()
    }
}

/// Returns this node's host name, or `None` if it cannot be derived from the peers.
pub(super) fn derive(
    id: &str,
    port: u16,
    peers: &[(String, u16)],
    machine: &impl Machine,
) -> Option<String> {
    let Some((first, _)) = peers.first() else {
        return Some("localhost".to_owned());
    };
    // All nodes may be given the same `--peers` list, which then includes this node.
    let ours = peers
        .iter()
        .filter(|(host, at)| *at == port && machine.is_local(host));
    let ours = Vec::from_iter(ours);
    if let [(host, _)] = ours[..] {
        return Some(host.clone());
    }
    if peers.iter().all(|(host, _)| host == first) && machine.is_local(first) {
        return Some(first.clone());
    }
    let is_loopback = |host: &str| matches!(host, "localhost" | "127.0.0.1");
    if peers.iter().all(|(host, _)| is_loopback(host)) {
        return Some("localhost".to_owned());
    }
    if let Ok(peer) = first.trim_matches(['[', ']']).parse() {
        let source = machine.source_address(peer);
        return match source.filter(|ip| ours.is_empty() && !ip.is_loopback())? {
            IpAddr::V4(ip) => Some(ip.to_string()),
            IpAddr::V6(ip) => Some(format!("[{ip}]")),
        };
    }
    let domain = first.find('.').map_or("", |dot| &first[dot..]);
    let hostname = machine.hostname();
    let names = [id, hostname.split('.').next().unwrap_or_default()];
    let mut names = names.into_iter().map(|name| format!("{name}{domain}"));
    names.find(|name| machine.is_local(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Db1;

    impl Machine for Db1 {
        fn is_local(&self, host: &str) -> bool {
            let names = [
                "localhost",
                "[::1]",
                "10.0.0.1",
                "db1",
                "db1.lan",
                "n1.compose",
            ];
            host.starts_with("127.") || names.contains(&host)
        }

        fn source_address(&self, peer: IpAddr) -> Option<IpAddr> {
            Some(
                if peer.is_loopback() {
                    [127, 0, 0, 1]
                } else {
                    [10, 0, 0, 1]
                }
                .into(),
            )
        }

        fn hostname(&self) -> String {
            "db1.internal".to_owned()
        }
    }

    #[test]
    fn own_host_name_is_derived_from_the_peer_list() {
        for (peers, expected) in [
            (&[][..], Some("localhost")),
            (&[("127.0.0.1", 2), ("127.0.0.1", 3)], Some("127.0.0.1")),
            (&[("[::1]", 2), ("[::1]", 3)], Some("[::1]")),
            (&[("localhost", 2), ("127.0.0.1", 3)], Some("localhost")),
            (&[("10.0.0.2", 1), ("10.0.0.3", 1)], Some("10.0.0.1")),
            (&[("db2", 1), ("db3", 1)], Some("db1")),
            (&[("db2.lan", 1), ("db3.lan", 1)], Some("db1.lan")),
            (&[("n2.compose", 1), ("n3.compose", 1)], Some("n1.compose")),
            (&[("db2.lan", 1), ("10.0.0.1", 1)], Some("10.0.0.1")),
            (&[("127.0.0.2", 1), ("127.0.0.3", 1)], None),
            (&[("127.0.0.2", 2), ("127.0.0.3", 3)], None),
            (&[("a.example", 1), ("b.example", 1)], None),
        ] {
            let peers =
                Vec::from_iter(peers.iter().map(|(host, port)| ((*host).to_owned(), *port)));
            assert_eq!(
                derive("n1", 1, &peers, &Db1).as_deref(),
                expected,
                "{peers:?}"
            );
        }
    }
}
