//! TCP as the operating system has it.

use crate::env::{Listener, Network, Socket};
use rustix::io::Errno;
use rustix::net::SendFlags;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// A [`Network`] that uses the operating system's resolver and TCP, with `TCP_NODELAY` set.
#[derive(Clone, Copy, Debug)]
pub struct RealNetwork;

impl RealNetwork {
    /// Listens beside other processes that do the same.
    pub fn listen_shared(at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let domain = socket2::Domain::for_address(at);
        let socket = socket2::Socket::new(domain, socket2::Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.set_reuse_port(true)?;
        socket.bind(&at.into())?;
        socket.listen(128)?;
        Ok(Box::new(TcpListener::from(socket)))
    }
}

impl Network for RealNetwork {
    fn listen(&self, at: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(TcpListener::bind(at)?))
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
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        match rustix::net::send(self, bytes, flags) {
            Err(Errno::AGAIN | Errno::INTR) => Ok(0),
            other => Ok(other?),
        }
    }

    fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))
    }

    fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.set_write_timeout(Some(timeout))
    }

    fn set_silence_max(&self, silence: Duration) -> io::Result<()> {
        let socket = socket2::SockRef::from(self);
        let keepalive = socket2::TcpKeepalive::new()
            .with_time(silence)
            .with_interval(silence / 4);
        socket.set_tcp_keepalive(&keepalive)?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(silence))?;
        Ok(())
    }

    fn shutdown(&self, how: Shutdown) {
        // It may have been closed from the other side, and there is nothing to do about that.
        let _ = self.shutdown(how);
    }
}
