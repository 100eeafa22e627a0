//! Resolves peer URLs to socket addresses.

use crate::peer::url::parse;
use quorate_api::client::Endpoint;
use quorate_base::env::Network;
use quorate_base::env::locks::{Condvar, Mutex};
use quorate_base::env::threads::spawn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// How long a [`Resolver`] waits for a lookup before it uses the previous result.
const LOOKUP_PATIENCE: Duration = Duration::from_millis(200);
/// The most lookups that a [`Resolver`] runs at once. They overlap because a name can appear while
/// the C library still waits for a lost response.
const LOOKUPS_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub address: SocketAddr,
    /// The peer URL that leads to the address.
    pub url: String,
    /// The host as the URL names it, which a certificate must be issued for; without brackets.
    pub host: String,
    pub secure: bool,
}

impl Place {
    /// Returns whether finding the address takes a DNS server.
    pub fn needs_dns(&self) -> bool {
        self.host != "localhost" && self.host.parse::<IpAddr>().is_err()
    }
}

/// Resolves the URLs to socket addresses, in order. This may block on DNS.
pub fn resolve(network: &dyn Network, urls: &[String]) -> io::Result<Vec<Place>> {
    let mut found = Vec::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "no address is known");
    for url in urls {
        match places(network, url) {
            Ok(places) => found.extend(places),
            Err(error) => failure = error,
        }
    }
    if found.is_empty() {
        Err(failure)
    } else {
        Ok(found)
    }
}

/// Combines a known IP address with the port and host name of each URL, without a DNS lookup.
pub fn places_at(urls: &[String], address: IpAddr) -> Vec<Place> {
    let at = |url: &String| {
        let endpoint = parse(url).ok()?;
        let address = SocketAddr::new(address, endpoint.port()?);
        Some(place(url, &endpoint, address))
    };
    urls.iter().filter_map(at).collect()
}

/// An unspecified address is reached through loopback.
pub fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address {
            SocketAddr::V4(_) => std::net::Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => std::net::Ipv6Addr::LOCALHOST.into(),
        });
    }
    address
}

fn places(network: &dyn Network, url: &str) -> io::Result<Vec<Place>> {
    let endpoint = parse(url).map_err(io::Error::other)?;
    let addresses = network.resolve(&endpoint.to_string())?.into_iter();
    let places = addresses.map(|address| place(url, &endpoint, address));
    Ok(places.collect())
}

fn place(url: &str, endpoint: &Endpoint, address: SocketAddr) -> Place {
    Place {
        address,
        url: url.to_owned(),
        host: endpoint.host().to_owned(),
        secure: endpoint.is_secure() == Some(true),
    }
}

/// Resolves one list of URLs on separate threads, so that a silent DNS server blocks no caller.
#[derive(Default)]
pub struct Resolver {
    state: Mutex<Lookups>,
    done: Condvar,
}

#[derive(Default)]
struct Lookups {
    started: u64,
    running: usize,
    /// Of the completed lookups, the one that started last.
    latest: Option<Lookup>,
}

/// A completed lookup.
struct Lookup {
    /// How many lookups had started before this one.
    number: u64,
    urls: Vec<String>,
    places: io::Result<Vec<Place>>,
}

impl Resolver {
    /// Starts a lookup unless too many are running, waits briefly, and returns the latest result.
    pub fn resolve(
        self: &Arc<Self>,
        network: &Arc<dyn Network>,
        urls: &[String],
    ) -> io::Result<Vec<Place>> {
        let any_address = IpAddr::from([0; 4]);
        if !places_at(urls, any_address).iter().any(Place::needs_dns) {
            return resolve(&**network, urls);
        }

        let mut state = self.state.lock();
        if state.running < LOOKUPS_MAX {
            self.start(state.started, Arc::clone(network), urls.to_vec())?;
            state.started += 1;
            state.running += 1;
        }

        self.done.wait_for(&mut state, LOOKUP_PATIENCE);
        let latest = state.latest.as_ref().filter(|lookup| lookup.urls == urls);
        match latest.map(|lookup| &lookup.places) {
            Some(Ok(places)) => Ok(places.clone()),
            Some(Err(error)) => Err(io::Error::other(error.to_string())),
            None => Err(io::Error::other("the DNS lookup has not completed yet")),
        }
    }

    fn start(
        self: &Arc<Self>,
        number: u64,
        network: Arc<dyn Network>,
        urls: Vec<String>,
    ) -> io::Result<()> {
        let resolver = Arc::clone(self);
        let thread = spawn("peer-lookup", move || {
            let places = resolve(&*network, &urls);

            // A lookup that has hung must not replace the result of a later one.
            let mut state = resolver.state.lock();
            state.running -= 1;
            if state.latest.as_ref().is_none_or(|it| it.number < number) {
                state.latest = Some(Lookup {
                    number,
                    urls,
                    places,
                });
                resolver.done.notify_all();
            }
        });
        thread.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::env::real::RealNetwork;

    #[test]
    fn resolved_address_keeps_the_host_name_for_certificate_checks() {
        let urls = [
            "https://[::1]:2380".to_owned(),
            "http://127.0.0.1:1".to_owned(),
        ];
        let places = resolve(&RealNetwork, &urls).unwrap();
        assert_eq!((places[0].host.as_str(), places[0].secure), ("::1", true));
        assert_eq!(
            (places[1].host.as_str(), places[1].secure),
            ("127.0.0.1", false)
        );
    }

    #[test]
    fn known_peer_ip_is_combined_with_the_port_and_host_of_each_valid_url() {
        let urls = ["https://a.b:1", "nonsense", "http://[::1]:2/"].map(str::to_owned);
        let at = IpAddr::from([10, 0, 0, 7]);
        let found = places_at(&urls, at);
        let place = |port, url: &String, host: &str, secure| Place {
            address: SocketAddr::new(at, port),
            url: url.clone(),
            host: host.to_owned(),
            secure,
        };
        let expected = [
            place(1, &urls[0], "a.b", true),
            place(2, &urls[2], "::1", false),
        ];
        assert_eq!(found, expected);
    }
}
