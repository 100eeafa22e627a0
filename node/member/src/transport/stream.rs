//! A peer connection: a socket, wrapped in TLS if the peer port uses it.
//!
//! Only one thread at a time may read or write, but any thread may shut the socket down. As with a
//! plain socket, reads and writes use a shared reference. This module does not depend on frames.

use super::address::Place;
use crate::tls::{Port, Side};
use quorate_api::tls::reason::{explain, explain_io, tls_error};
use quorate_api::tls::{HandshakeFailure, Reason};
use quorate_base::env::Socket;
use quorate_base::env::locks::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

/// Longest time for a whole handshake.
const HANDSHAKE_MS_MAX: u64 = 5_000;
/// The timeout of each read while a rejected caller gets time to receive the TLS alert.
const FAREWELL: Duration = Duration::from_millis(200);
/// The maximum number of reads that drain a rejected caller's data, so that it receives the alert.
const FAREWELL_READS_MAX: usize = 8;
/// The size of one socket read, in bytes. It can hold several TLS records.
const READ_BYTES: usize = 64 << 10;
/// The maximum number of bytes that are encrypted before they are written to the socket.
const WRITE_BYTES: usize = 256 << 10;
/// The most bytes that [`PeerStream::write_now`] encrypts. That takes about as long as waking
/// another thread to do it.
const ENCRYPTED_NOW_BYTES_MAX: usize = 32 << 10;

pub(crate) struct PeerStream {
    socket: Arc<dyn Socket>,
    session: Option<Mutex<Session>>,
    /// The other end, if this member has opened the connection.
    pub(super) dialed: Option<Place>,
}

struct Session {
    tls: Connection,
    inbound: BufReader<Inbound>,
}

struct Inbound(Arc<dyn Socket>);

impl Read for Inbound {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf)
    }
}

/// A socket whose writes never block. A write returns 0 if the socket is full.
struct NonBlocking<'a>(&'a dyn Socket);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_now(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The outcome of [`PeerStream::write_now`].
pub(super) struct Written {
    /// How many bytes the stream has accepted.
    pub bytes: usize,
    /// Whether some of them are encrypted but not sent, so that the stream must be flushed.
    pub needs_flush: bool,
}

impl PeerStream {
    pub(super) fn plain(socket: Arc<dyn Socket>) -> Self {
        Self {
            socket,
            session: None,
            dialed: None,
        }
    }

    /// Runs the server side of a TLS handshake. It times out within seconds, whatever the client
    /// does.
    ///
    /// # Errors
    /// The reason for the failure. The client has been sent an alert, and the acceptor counts it.
    pub(super) fn accept(socket: Arc<dyn Socket>, port: &Port) -> Result<Self, HandshakeFailure> {
        let tls = ServerConnection::new(port.server()).map_err(|error| explain(&error))?;
        Self::shake_hands(socket, Connection::Server(tls), port).inspect(|_| {
            port.succeeded(Side::Accept);
        })
    }

    /// Runs the client side of a TLS handshake. The server's certificate must be issued for `host`.
    ///
    /// # Errors
    /// The reason why the handshake failed.
    pub(super) fn dial(
        socket: Arc<dyn Socket>,
        host: &str,
        port: &Port,
    ) -> Result<Self, HandshakeFailure> {
        let broken = |text: String| HandshakeFailure::new(Reason::Protocol, text);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| broken(format!("{host:?} is neither a DNS name nor an IP address")))?;
        let config = port
            .client()
            .ok_or_else(|| broken("the peer port has no trusted CA".to_owned()))?;
        let tls = ClientConnection::new(config, name).map_err(|error| explain(&error))?;
        Self::shake_hands(socket, Connection::Client(tls), port).inspect(|_| {
            port.succeeded(Side::Dial);
        })
    }

    fn shake_hands(
        socket: Arc<dyn Socket>,
        mut tls: Connection,
        port: &Port,
    ) -> Result<Self, HandshakeFailure> {
        tls.set_buffer_limit(Some(WRITE_BYTES));
        let mut session = Session {
            tls,
            inbound: BufReader::with_capacity(READ_BYTES, Inbound(Arc::clone(&socket))),
        };
        let until_ms = port.now_ms() + HANDSHAKE_MS_MAX;
        while session.tls.is_handshaking() {
            // The deadline covers the entire handshake, so sending slowly cannot extend it.
            let left = Duration::from_millis(until_ms.saturating_sub(port.now_ms()));
            let step = if left.is_zero() {
                Err(io::ErrorKind::TimedOut.into())
            } else {
                socket
                    .set_read_timeout(left)
                    .and_then(|()| socket.set_write_timeout(left))
                    .and_then(|()| session.step(&*socket))
            };
            if let Err(error) = step {
                let failure = explain_io(&error);
                session.close_gracefully(&*socket);
                return Err(failure);
            }
        }
        session
            .flush(&*socket)
            .map_err(|error| explain_io(&error))?;
        Ok(Self {
            socket,
            session: Some(Mutex::new(session)),
            dialed: None,
        })
    }

    pub fn socket(&self) -> &dyn Socket {
        &*self.socket
    }

    /// Writes as many bytes as possible without blocking. With TLS, it accepts none of a large
    /// buffer, because encrypting that would delay the caller.
    pub(super) fn write_now(&self, bytes: &[u8]) -> io::Result<Written> {
        let (bytes, needs_flush) = match &self.session {
            None => (self.socket.write_now(bytes)?, false),
            Some(_) if bytes.len() > ENCRYPTED_NOW_BYTES_MAX => (0, false),
            Some(session) => {
                let tls = &mut session.lock().tls;
                let mut socket = NonBlocking(&*self.socket);
                let accepted = tls.writer().write(bytes)?;
                while tls.wants_write() && tls.write_tls(&mut socket)? > 0 {}
                (accepted, tls.wants_write())
            }
        };
        Ok(Written { bytes, needs_flush })
    }
}

impl Session {
    /// Writes pending TLS data, then reads once if the handshake is incomplete.
    fn step(&mut self, socket: &dyn Socket) -> io::Result<()> {
        self.flush(socket)?;
        if self.tls.is_handshaking() {
            self.receive(socket)?;
        }
        Ok(())
    }

    fn receive(&mut self, socket: &dyn Socket) -> io::Result<()> {
        loop {
            match self.tls.read_tls(&mut self.inbound) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if let Err(error) = self.tls.process_new_packets() {
            // Try to send the alert that explains the failure.
            let _ = self.flush(socket);
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(())
    }

    fn flush(&mut self, mut socket: &dyn Socket) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut socket) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Closing with bytes unread would reset the connection, and the caller might lose the alert.
    fn close_gracefully(&mut self, socket: &dyn Socket) {
        let _ = self.flush(socket);
        socket.shutdown(Shutdown::Write);
        if socket.set_read_timeout(FAREWELL).is_err() {
            return;
        }
        let mut buffer = [0; 4096];
        for _ in 0..FAREWELL_READS_MAX {
            if !matches!(socket.read(&mut buffer), Ok(1..)) {
                return;
            }
        }
    }

    fn read(&mut self, socket: &dyn Socket, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.tls.reader().read(buf) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => return other,
            }
            // Send pending responses, such as to key updates.
            self.flush(socket)?;
            if self.inbound.buffer().is_empty() && self.inbound.fill_buf()?.is_empty() {
                // Frames carry their length, so the frame reader detects a forged end of stream.
                return Ok(0);
            }
            self.receive(socket)?;
        }
    }

    fn write(&mut self, socket: &dyn Socket, bytes: &[u8]) -> io::Result<usize> {
        let written = self.tls.writer().write(bytes)?;
        self.flush(socket)?;
        Ok(written)
    }
}

impl Read for &PeerStream {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match &self.session {
            None => self.socket.read(buf),
            Some(session) => session.lock().read(&*self.socket, buf),
        }
    }
}

impl Write for &PeerStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.session {
            None => self.socket.write(bytes),
            Some(session) => session.lock().write(&*self.socket, bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &self.session {
            None => Ok(()),
            Some(session) => session.lock().flush(&*self.socket),
        }
    }
}

/// Returns the TLS failure that caused an I/O error, if there is one.
pub(super) fn failure_within(error: &io::Error) -> Option<HandshakeFailure> {
    tls_error(error).map(explain)
}
