//! Opens all of the server's ports before any of them is served.

use super::connection::Surface;
use super::socket::SocketFile;
use crate::server::context::Config;
use quorate_base::env::real::RealNetwork;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use tokio_util::either::Either;

#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(
        "cannot listen on {address} for {purpose}: {source}. Choose a free address, or stop the \
         process that uses this one"
    )]
    Listen {
        address: String,
        purpose: &'static str,
        source: io::Error,
    },
    #[error("cannot start a server thread: {0}")]
    Thread(io::Error),
}

type Bound = (TcpListener, SocketAddr);

pub struct ClientPort {
    pub listener: Either<TcpListener, (UnixListener, SocketFile)>,
    pub surface: Surface,
    /// Whether this port requires TLS. It applies only if the node has a certificate.
    pub needs_tls: bool,
}

#[derive(Default)]
pub struct Listeners {
    pub clients: Vec<ClientPort>,
    /// The addresses of the ports that serve gRPC over TCP.
    pub client_addrs: Vec<SocketAddr>,
    pub admin: Option<Bound>,
    /// The monitor ports, each with whether it uses TLS.
    pub monitors: Vec<(Bound, bool)>,
}

impl Listeners {
    pub fn open(config: &Config) -> Result<Self, ServeError> {
        let failed = |address: String, purpose| {
            move |source| ServeError::Listen {
                address,
                purpose,
                source,
            }
        };
        let configured = [
            &config.listen_client[..],
            &config.listen_http,
            config.listen_admin.as_slice(),
            &config.listen_metrics,
            &config.listen_metrics_tls,
        ]
        .concat();
        let open = |address: &SocketAddr, purpose| {
            listen(*address, &configured, config.reuses_ports)
                .map_err(failed(address.to_string(), purpose))
        };
        let port = |listener, surface, needs_tls| ClientPort {
            listener,
            surface,
            needs_tls,
        };
        let surface = if config.listen_http.is_empty() {
            Surface::All
        } else {
            Surface::Grpc
        };
        let mut all = Self::default();
        for address in &config.listen_client {
            let (listener, bound) = open(address, "clients")?;
            let needs_tls = !config.listen_plaintext.contains(address);
            all.clients
                .push(port(Either::Left(listener), surface, needs_tls));
            all.client_addrs.push(bound);
        }
        for address in &config.listen_http {
            let (listener, _) = open(address, "HTTP clients")?;
            all.clients
                .push(port(Either::Left(listener), Surface::Http, true));
        }
        for path in &config.listen_unix {
            let unix =
                SocketFile::listen(path).map_err(failed(path.display().to_string(), "clients"))?;
            all.clients.push(port(Either::Right(unix), surface, true));
        }
        if let Some(address) = &config.listen_admin {
            all.admin = Some(open(address, "the admin service")?);
        }
        for (addresses, has_tls) in [
            (&config.listen_metrics, false),
            (&config.listen_metrics_tls, true),
        ] {
            for address in addresses {
                all.monitors.push((open(address, "metrics")?, has_tls));
            }
        }
        Ok(all)
    }
}

/// Binds one listener for all threads. With a listener per thread, the kernel would spread
/// connections by hash, which leaves threads idle when there are few connections. A second process
/// on the port would also go unnoticed.
fn listen(address: SocketAddr, all: &[SocketAddr], is_shared: bool) -> io::Result<Bound> {
    let listener = RealNetwork::bind(address, all, is_shared)?;
    listener.set_nonblocking(true)?;
    let bound = SocketAddr::new(address.ip(), listener.local_addr()?.port());
    Ok((listener, bound))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_can_be_bound_twice_only_with_reuse_port() {
        for is_shared in [false, true] {
            let (_first, address) = listen(([127, 0, 0, 1], 0).into(), &[], is_shared).unwrap();
            assert_eq!(listen(address, &[], is_shared).is_ok(), is_shared);
        }
    }

    #[test]
    fn wildcard_listener_accepts_ipv4_and_ipv6() {
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let (_listener, bound) = listen(wildcard.parse().unwrap(), &[], false).unwrap();
            let reached = ["127.0.0.1", "::1"]
                .map(|host| std::net::TcpStream::connect((host, bound.port())).is_ok());
            assert_eq!(reached, [true, has_ipv6], "{wildcard}");
        }
    }
}
