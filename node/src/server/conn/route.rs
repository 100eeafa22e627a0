//! Finds out whether a client has connected to a member itself, or through a load balancer.
//!
//! A member's own port stays open, so a client that it sends away can always return. A load
//! balancer that finds no ready member rejects the client instead, which then backs off for up to
//! two minutes. A request shows the difference only by the address that its client has dialed.

use crate::server::http::origin::{asked, host};
use http::request;
use http::uri::{Authority, Uri};
use quorate_kv::Member;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

/// The length of the longest DNS name.
const HOST_BYTES_MAX: usize = 253;

/// The way by which one connection has reached this member.
#[derive(Default)]
pub struct Route {
    /// The address that has accepted the connection, or `None` for a Unix socket.
    local: Option<SocketAddr>,
    /// The address in the first request, or `None` if it has no usable one.
    dialed: OnceLock<Option<Dialed>>,
}

struct Dialed {
    host: String,
    port: u16,
}

impl Route {
    pub const fn new(local: Option<SocketAddr>) -> Self {
        Self {
            local,
            dialed: OnceLock::new(),
        }
    }

    pub fn note_request(&self, head: &request::Parts) {
        self.dialed.get_or_init(|| Dialed::of(&asked(head)?));
    }

    /// Returns whether the client is known to have dialed members, and not a load balancer.
    pub fn is_direct(&self, members: &[Member]) -> bool {
        let Some(Some(Dialed { host, port })) = self.dialed.get() else {
            return false;
        };
        self.is_local(host, *port) || names_one_member(host, *port, members)
    }

    fn is_local(&self, host: &str, port: u16) -> bool {
        let Some(local) = self.local.filter(|local| local.port() == port) else {
            return false;
        };

        let ip = local.ip().to_canonical();
        host.parse::<IpAddr>() == Ok(ip) || host == "localhost" && ip.is_loopback()
    }
}

impl Dialed {
    fn of(authority: &Authority) -> Option<Self> {
        // Without a port, this is the name that the client expects in a certificate.
        let port = authority.port_u16()?;
        let host = host(authority);
        (host.len() <= HOST_BYTES_MAX).then_some(Self { host, port })
    }
}

/// Returns whether exactly one member advertises this endpoint. If several do, they share a load
/// balancer. It can be another member, because some clients always send their first endpoint.
fn names_one_member(name: &str, port: u16, members: &[Member]) -> bool {
    let is_endpoint = |url: &String| {
        let url = url.parse::<Uri>().ok();
        let advertised = url.as_ref().and_then(Uri::authority);
        advertised.is_some_and(|it| it.port_u16() == Some(port) && is_same_host(&host(it), name))
    };

    let named = members
        .iter()
        .filter(|member| member.client_urls.iter().any(is_endpoint));
    named.count() == 1
}

/// Compares two hosts, either of which may leave out a DNS search domain. One shared label is not
/// enough, because a member `etcd` can be behind a balancer `etcd.example.com`.
fn is_same_host(one: &str, other: &str) -> bool {
    let labels = one.trim_end_matches('.').split('.');
    let others = other.trim_end_matches('.').split('.');
    let mut pairs = labels.zip(others);
    one == other || pairs.clone().count() > 1 && pairs.all(|(ours, theirs)| ours == theirs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_direct(local: &str, dialed: &str) -> bool {
        let members = ["a", "b", "c"].map(|name| Member {
            client_urls: vec![
                format!("https://{name}.peers.data.svc:2379"),
                "https://shared.data.svc:2379".to_owned(),
            ],
            ..Member::default()
        });
        let request = http::Request::get(format!("http://{dialed}/")).body(());

        let route = Route::new(local.parse().ok());
        route.note_request(&request.unwrap().into_parts().0);
        route.is_direct(&members)
    }

    #[test]
    fn address_of_the_socket_or_of_one_member_is_direct() {
        for (local, dialed) in [
            ("10.0.0.1:2379", "10.0.0.1:2379"),
            ("[::ffff:10.0.0.1]:2379", "10.0.0.1:2379"),
            ("[fd00::1]:2379", "[FD00:0::1]:2379"),
            ("127.0.0.1:2379", "localhost:2379"),
            ("10.0.0.1:2379", "a.peers.data.svc:2379"),
            ("10.0.0.1:2379", "B.peers:2379"),
            ("10.0.0.1:2379", "c.peers.data.svc.:2379"),
            ("10.0.0.1:2379", "c.peers.data.svc.cluster.local:2379"),
        ] {
            assert!(is_direct(local, dialed), "{dialed} at {local}");
        }
    }

    #[test]
    fn host_header_names_the_dialed_address_in_http1() {
        let is_direct = |dialed: &str| {
            let request = http::Request::get("/").header("host", dialed).body(());
            let route = Route::new("10.0.0.1:2379".parse().ok());
            route.note_request(&request.unwrap().into_parts().0);
            route.is_direct(&[])
        };

        assert!(is_direct("10.0.0.1:2379"));
        assert!(!is_direct("10.0.0.100:2379"));
    }

    #[test]
    fn any_other_address_may_be_a_load_balancer() {
        for (local, dialed) in [
            ("10.0.0.1:2379", "10.0.0.100:2379"),
            ("10.0.0.1:2379", "10.0.0.1:3000"),
            ("10.0.0.1:2379", "localhost:2379"),
            ("10.0.0.1:2379", "client.data.svc:2379"),
            ("10.0.0.1:2379", "shared.data.svc:2379"),
            ("10.0.0.1:2379", "a.other.data.svc:2379"),
            ("10.0.0.1:2379", "a.peers.data.svc:3000"),
            ("10.0.0.1:2379", "a.peers.data.svc"),
            ("10.0.0.1:2379", "a:2379"),
            ("10.0.0.1:2379", ":2379"),
            ("unix", "localhost:2379"),
        ] {
            assert!(!is_direct(local, dialed), "{dialed} at {local}");
        }
    }
}
