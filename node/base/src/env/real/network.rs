//! The production network, which uses the operating system's TCP sockets.

use crate::env::{Listener, Network, Socket};
use std::io::{self, Read, Write};
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs,
    UdpSocket,
};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 4096;

/// A [`Network`] that uses the operating system's resolver and TCP, with `TCP_NODELAY` set.
#[derive(Clone, Copy, Debug)]
pub struct RealNetwork;

impl RealNetwork {
    /// Listens at `at`, which is one of the configured listen addresses in `all`.
    ///
    /// As in etcd, `0.0.0.0` and `[::]` each accept both IPv4 and IPv6, unless `all` has another
    /// address with the same port. With `is_shared`, other processes may listen there too.
    pub fn bind(at: SocketAddr, all: &[SocketAddr], is_shared: bool) -> io::Result<TcpListener> {
        let is_alone = at.port() == 0
            || all
                .iter()
                .all(|address| *address == at || address.port() != at.port());
        if !at.ip().is_unspecified() || !is_alone {
            return listen(at, true, is_shared);
        }
        let with_ip = |ip: IpAddr| SocketAddr::new(ip, at.port());
        // Where IPv6 is disabled, binding the wildcard can succeed although nothing can connect.
        if UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
            return listen(with_ip(Ipv4Addr::UNSPECIFIED.into()), true, is_shared);
        }
        // Try dual-stack first. It fails if another process has the port in the other IP family.
        listen(with_ip(Ipv6Addr::UNSPECIFIED.into()), false, is_shared)
            .or_else(|_| listen(at, true, is_shared))
    }
}

fn listen(at: SocketAddr, is_one_family: bool, is_shared: bool) -> io::Result<TcpListener> {
    let domain = socket2::Domain::for_address(at);
    let socket = socket2::Socket::new(domain, socket2::Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(is_shared)?;
    if at.is_ipv6() {
        socket.set_only_v6(is_one_family)?;
    }
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

impl Network for RealNetwork {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Self::bind(at, &[], false)?))
    }

    fn resolve(&self, authority: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(authority.to_socket_addrs()?.collect())
    }

    fn connect(&self, to: SocketAddr, timeout: Duration) -> io::Result<Arc<dyn Socket>> {
        let socket = TcpStream::connect_timeout(&to, timeout)?;
        socket.set_nodelay(true)?;
        Ok(Arc::new(socket))
    }
}

impl Listener for TcpListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn accept(&self) -> io::Result<(Arc<dyn Socket>, SocketAddr)> {
        let (socket, from) = self.accept()?;
        socket.set_nodelay(true)?;
        // A dual-stack socket reports an IPv4 caller as `::ffff:a.b.c.d`.
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        Ok((Arc::new(socket), from))
    }
}

impl Socket for TcpStream {
    fn read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut socket = self;
        Read::read(&mut socket, buf)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = self;
        Write::write(&mut socket, bytes)
    }

    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        super::platform::send_now(self, bytes)
    }

    fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))
    }

    fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_write_timeout(Some(timeout))
    }

    fn set_silence_max(&self, silence: Duration) -> io::Result<()> {
        let socket = socket2::SockRef::from(self);
        // The kernel takes these two times in whole seconds, and rejects 0.
        let second = Duration::from_secs(1);
        let keepalive = socket2::TcpKeepalive::new()
            .with_time(silence.max(second))
            .with_interval((silence / 4).max(second));
        socket.set_tcp_keepalive(&keepalive)?;
        super::set_user_timeout(&socket, silence)
    }

    fn shutdown(&self, how: Shutdown) {
        // Ignore errors, because the other side may already have closed the connection.
        let _ = self.shutdown(how);
    }
}
