//! Resolves peer URLs to socket addresses.

use crate::peer::url::parse;
use quorate_api::client::Endpoint;
use quorate_base::env::Network;
use std::io;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub address: SocketAddr,
    /// The host as the URL names it, which a certificate must be issued for; without brackets.
    pub host: String,
    pub secure: bool,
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
    let at = |url: Endpoint| Some(place(&url, SocketAddr::new(address, url.port()?)));
    urls.iter().filter_map(|url| at(parse(url).ok()?)).collect()
}

fn places(network: &dyn Network, url: &str) -> io::Result<Vec<Place>> {
    let url = parse(url).map_err(io::Error::other)?;
    let addresses = network.resolve(&url.to_string())?.into_iter();
    Ok(addresses.map(|address| place(&url, address)).collect())
}

fn place(url: &Endpoint, address: SocketAddr) -> Place {
    Place {
        address,
        host: url.host().to_owned(),
        secure: url.is_secure() == Some(true),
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
        let place = |port, host: &str, secure| Place {
            address: SocketAddr::new(at, port),
            host: host.to_owned(),
            secure,
        };
        assert_eq!(found, [place(1, "a.b", true), place(2, "::1", false)]);
    }
}
