//! Opens the sockets and the certificates with which a node reaches its peers.

use crate::{NodeConfig, RunError};
use quorate_base::env::real::RealNetwork;
use quorate_base::env::{Clock, Listener};
use quorate_member::metrics::Metrics;
use quorate_member::tls::{Port, PortTls, Ports, Settings};
use quorate_member::transport::{Dialer, PeerPort};
use std::net::SocketAddr;
use std::sync::Arc;

/// Loads the certificate with which a plaintext member dials `https://` peers. Unusable files only
/// cause a warning, because many installations configure files that they never use.
pub(crate) fn dialing_tls(
    peer: Option<PortTls>,
    clock: &Arc<dyn Clock>,
    metrics: &Metrics,
) -> Option<Arc<Port>> {
    let settings = Settings {
        peer,
        ..Settings::default()
    };
    let ports = Ports::open(&settings, clock, &metrics.tls)
        .inspect_err(|error| tracing::warn!(%error, "cannot connect to peers at https:// URLs"));
    ports.ok()?.peer
}

/// Binds the peer ports and returns their addresses, which are also the default peer URLs.
pub(crate) fn listen(
    config: &mut NodeConfig,
    also_plaintext: &[SocketAddr],
    tls: Option<Arc<Port>>,
) -> Result<(PeerPort, Vec<SocketAddr>), RunError> {
    let mut port = PeerPort {
        listeners: Vec::new(),
        plaintext: Vec::new(),
        dialer: Dialer::real(tls),
    };
    let all = [&config.listen_peer, also_plaintext].concat();
    let mut bound = Vec::new();
    let mut urls = Vec::new();
    for (at, &address) in all.iter().enumerate() {
        let failed = |source| RunError::ListenPeer { address, source };
        let listener = RealNetwork::bind(address, &all, config.reuses_ports).map_err(failed)?;
        let address = SocketAddr::new(address.ip(), listener.local_addr().map_err(failed)?.port());
        let (scheme, listeners) = match config.tls.peer {
            Some(_) if at < config.listen_peer.len() => ("https", &mut port.listeners),
            _ => ("http", &mut port.plaintext),
        };
        listeners.push(Box::new(listener) as Box<dyn Listener>);
        urls.push(format!("{scheme}://{address}"));
        bound.push(address);
    }
    port.dialer.allows_plaintext |= !port.plaintext.is_empty();
    if config.advertise_peer_urls.is_empty() {
        config.advertise_peer_urls = urls;
    }
    Ok((port, bound))
}
