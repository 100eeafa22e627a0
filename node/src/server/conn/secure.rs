//! Performs the TLS handshake of a connection, within limits. A plaintext client is either let
//! through or told why it is rejected.
//!
//! The handshake runs in the connection's task, never in the listener's. A client that sends
//! nothing holds a socket for a few seconds. A client that has started to send also holds a part of
//! the budget for handshakes.
//!
//! Must not know: what is served on the connection.

use super::socket::{ClientSocket, Socket};
use crate::client_host::Host;
use crate::service::Service;
use quorate_api::tls::reason::explain_io;
use quorate_api::tls::{Certificate, HandshakeFailure, Reason};
use quorate_kv::{Caller, Identity};
use quorate_member::tls::{Port, Side};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

/// The timeout of a handshake, including the wait for the client's first byte.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a rejected connection stays open, so that the client can read the reason.
const LINGER_TIMEOUT: Duration = Duration::from_millis(200);

/// The response to a client that sends plain HTTP to a TLS port.
const PLAIN_ANSWER: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
    Connection: close\r\nContent-Length: 58\r\n\r\n\
    This port speaks TLS only. Use https:// instead of http://";

pub type Accepted<S = TcpStream> = Either<S, TlsStream<S>>;

/// Returns the TCP socket of a connection, or `None` for a Unix socket.
pub fn tcp(stream: &Accepted<ClientSocket>) -> Option<&TcpStream> {
    let socket = match stream {
        Either::Left(plain) => plain,
        Either::Right(tls) => tls.get_ref().0,
    };
    match socket {
        Either::Left(tcp) => Some(tcp),
        Either::Right(_) => None,
    }
}

/// Makes closing the socket reset the connection. The kernel would otherwise keep the unsent output
/// for minutes, and charge it to this process.
pub fn discard_unsent(stream: &Accepted<ClientSocket>) {
    if let Some(tcp) = tcp(stream) {
        // This fails only if the connection has already ended.
        let _ = socket2::SockRef::from(tcp).set_linger(Some(Duration::ZERO));
    }
}

/// Returns the caller's address, and its identity from the client certificate, if there is one.
pub fn caller(stream: &Accepted<impl Socket>) -> Caller {
    let (socket, shown) = match stream {
        Either::Left(socket) => (socket, None),
        Either::Right(stream) => {
            let (socket, session) = stream.get_ref();
            (socket, session.peer_certificates().and_then(<[_]>::first))
        }
    };
    let name = shown.and_then(|shown| Certificate::parse(shown).ok()?.common_name);
    Caller {
        identity: name.map_or(Identity::Anonymous, |name| {
            Identity::Certificate(name.into())
        }),
        address: socket.address().map(|address| address.ip()),
    }
}

/// Performs the TLS handshake. Returns `None` if it fails, after counting and logging the failure.
/// If the client starts without TLS, `plaintext` decides whether it may continue.
pub async fn handshake<S: Socket>(
    port: &Port,
    service: &Service,
    stream: S,
    plaintext: impl Fn() -> bool,
) -> Option<Accepted<S>> {
    let other = stream.address();
    let shaking = shake(port, service, stream, plaintext);
    let shaken = match timeout(HANDSHAKE_TIMEOUT, shaking).await {
        Ok(shaken) => shaken,
        Err(_) => Err(Some(HandshakeFailure::new(
            Reason::Timeout,
            "the client did not finish the handshake in time",
        ))),
    };
    match shaken {
        Ok(stream) => {
            if matches!(stream, Either::Right(_)) {
                port.succeeded(Side::Accept);
            }
            Some(stream)
        }
        Err(Some(failure)) => {
            let other = other.map_or_else(|| "unknown".to_owned(), |other| other.to_string());
            port.failed(Side::Accept, &other, &failure);
            None
        }
        Err(None) => None,
    }
}

/// Runs the handshake. Returns `Err(None)` if the client closes without sending, like a port probe.
async fn shake<S: Socket>(
    port: &Port,
    service: &Service,
    mut stream: S,
    plaintext: impl Fn() -> bool,
) -> Result<Accepted<S>, Option<HandshakeFailure>> {
    let first = stream.first_byte().await.ok_or(None)?;
    // An HTTP method starts with an uppercase letter, and a TLS record never does.
    let is_plain = first.is_ascii_uppercase();
    if is_plain && plaintext() {
        return Ok(Either::Left(stream));
    }
    let host = stream.address().map(|address| Host::new(address.ip()));
    let _turn = service.admit_handshake(host).await;
    if is_plain {
        let _ = stream.write_all(PLAIN_ANSWER).await;
        close_gracefully(stream).await;
        return Err(Some(HandshakeFailure::new(
            Reason::Plaintext,
            "the client sent plain HTTP to a TLS port; configure it to use https://",
        )));
    }
    let acceptor = TlsAcceptor::from(port.server());
    match acceptor.accept(stream).into_fallible().await {
        Ok(stream) => Ok(Either::Right(stream)),
        Err((error, stream)) => {
            close_gracefully(stream).await;
            Err(Some(explain_io(&error)))
        }
    }
}

/// Drains and closes a socket. Closing with unread bytes would reset the connection, and the client
/// might lose the alert.
async fn close_gracefully(mut stream: impl Socket) {
    let _ = stream.shutdown().await;
    let mut rest = [0; 4096];
    let drained = async { while matches!(stream.read(&mut rest).await, Ok(1..)) {} };
    // A client that keeps sending is disconnected after the timeout.
    let _ = timeout(LINGER_TIMEOUT, drained).await;
}

#[cfg(test)]
mod tests {
    use super::PLAIN_ANSWER;

    #[test]
    fn plaintext_rejection_has_correct_content_length() {
        let text = std::str::from_utf8(PLAIN_ANSWER).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(
            head.contains(&format!("Content-Length: {}", body.len())),
            "{text}"
        );
    }
}
