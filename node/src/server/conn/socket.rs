//! A client's TCP or Unix socket, and the file of a Unix socket.

use rustix::net::{RecvFlags, recv};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

pub type ClientSocket = Either<TcpStream, UnixStream>;

pub trait Socket: AsyncRead + AsyncWrite + Unpin {
    /// Returns the client's address, or `None` for a Unix socket or a client that has disconnected.
    fn address(&self) -> Option<SocketAddr>;

    /// Waits for the first byte, and leaves it to be read.
    fn first_byte(&self) -> impl Future<Output = Option<u8>> + Send;
}

impl Socket for TcpStream {
    fn address(&self) -> Option<SocketAddr> {
        // A dual-stack socket reports an IPv4 caller as `::ffff:a.b.c.d`.
        let from = self.peer_addr().ok()?;
        Some(SocketAddr::new(from.ip().to_canonical(), from.port()))
    }

    async fn first_byte(&self) -> Option<u8> {
        let mut first = [0];
        matches!(self.peek(&mut first).await, Ok(1)).then_some(first[0])
    }
}

impl Socket for ClientSocket {
    fn address(&self) -> Option<SocketAddr> {
        match self {
            Either::Left(tcp) => tcp.address(),
            Either::Right(_) => None,
        }
    }

    async fn first_byte(&self) -> Option<u8> {
        let unix = match self {
            Either::Left(tcp) => return tcp.first_byte().await,
            Either::Right(unix) => unix,
        };
        let mut first = [0];
        let peek = || Ok(recv(unix, &mut first, RecvFlags::PEEK)?.0);
        matches!(unix.async_io(Interest::READABLE, peek).await, Ok(1)).then_some(first[0])
    }
}

/// The file of a Unix socket, which is removed on drop.
pub struct SocketFile(PathBuf);

impl SocketFile {
    /// Listens at `path`. It replaces a stale socket of a dead process, but no other file.
    pub fn listen(path: &Path) -> io::Result<(net::UnixListener, Self)> {
        let is_socket = path
            .symlink_metadata()
            .is_ok_and(|it| it.file_type().is_socket());
        let is_refusal = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && net::UnixStream::connect(path).is_err_and(is_refusal) {
            std::fs::remove_file(path)?;
        }
        let listener = net::UnixListener::bind(path)?;
        listener.set_nonblocking(true)?;
        Ok((listener, Self(path.to_owned())))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // If this fails, the next start removes the file.
        let _ = std::fs::remove_file(&self.0);
    }
}
