//! Serves one client connection: detects its HTTP version and drives all its requests.
//!
//! May assume: the stream is connected and, with TLS, already decrypted.
//!
//! Must not know: what a request means.

use super::client_io::ClientIo;
use super::connection_limit::Permit;
use super::frames::Frames;
use super::hold::{hold, must_move};
use super::http2;
use super::inflow::Inflow;
use super::receive::{Pieces, RequestBody, receive_plain};
use super::route::Route;
use super::secure::{self, Accepted};
use super::socket::ClientSocket;
use super::windows::{FullWindow, Windows};
use crate::server::context::Context;
use crate::server::grpc;
use crate::server::grpc::frame::{send, send_patiently, while_open};
use crate::server::grpc::methods::Rpc;
use crate::server::grpc::streams::{Answers, Requests, Streamed};
use crate::server::http::reply::Payload;
use crate::server::http::routes::{self, BodyError};
use crate::server::http::{console, gateway};
use crate::service::budget::{Held, SMALL_BYTES, Share, Transfer};
use crate::service::{Client, Open, Status};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::stream::StreamExt;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header, request};
use http_body::{Body, Frame};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_kv::Caller;
use std::borrow::Cow;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The client preface, with which every HTTP/2 connection starts.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The time within which a client must send its first bytes or complete its request headers.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const HEADER_BYTES_MAX: u32 = 64 << 10;

const TOKEN: HeaderName = HeaderName::from_static("token");

/// The metadata key that marks a call as read-only. The server adds it. A client that sends it only
/// restricts itself.
pub const READ_ONLY: &str = "quorate-read-only";
const READ_ONLY_NAME: HeaderName = HeaderName::from_static(READ_ONLY);

/// What a client port serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Surface {
    All,
    Grpc,
    Http,
}

pub struct Connection {
    pub context: Arc<Context>,
    pub client: Client,
    /// Whether the transport protects the traffic from eavesdropping and tampering.
    pub is_secure: bool,
    pub surface: Surface,
    /// The request that upgraded this connection to a WebSocket.
    pub upgrade: OnceLock<request::Parts>,
    pub windows: Arc<Windows>,
    pub inflow: Arc<Inflow>,
    pub(super) unfinished: AtomicUsize,
    route: Route,
}

impl Connection {
    pub fn new(
        context: Arc<Context>,
        caller: Caller,
        route: Route,
        is_secure: bool,
        surface: Surface,
    ) -> Self {
        let others = u64::try_from(context.metrics.server.connections.get()).unwrap_or(0);
        Self {
            client: context.service.client(caller).remote(),
            is_secure,
            surface,
            upgrade: OnceLock::new(),
            windows: Windows::new(context.service.limits(), others),
            inflow: Inflow::new(),
            unfinished: AtomicUsize::new(0),
            route,
            context,
        }
    }

    /// Counts a response against the memory budget until it is sent, unless it is small.
    pub fn count(&self, answer: Bytes) -> Bytes {
        if answer.len() > SMALL_BYTES {
            self.client.unsent.count(answer)
        } else {
            answer
        }
    }

    /// Returns the client for a call: the user of its token, or else the connection's identity.
    pub async fn client_of(&self, metadata: &HeaderMap) -> Cow<'_, Client> {
        let token = metadata
            .get(TOKEN)
            .or_else(|| metadata.get(header::AUTHORIZATION));
        let client = match token.map(HeaderValue::as_bytes) {
            None => Cow::Borrowed(&self.client),
            Some(token) => {
                let token = token.strip_prefix(b"Bearer ").unwrap_or(token);
                Cow::Owned(Box::pin(self.client.with_token(token)).await)
            }
        };
        if metadata.contains_key(READ_ONLY_NAME) {
            return Cow::Owned(client.into_owned().read_only());
        }
        client
    }

    /// Adds the read-only header to a request from the read-only web console. gRPC requests pass
    /// through here too, because a web page can send them.
    fn restricted(&self, mut head: request::Parts) -> request::Parts {
        if console::is_read_only(self, &head) {
            head.headers
                .insert(READ_ONLY_NAME, HeaderValue::from_static("true"));
        }
        head
    }

    pub async fn open(
        &self,
        rpc: Rpc,
        metadata: HeaderMap,
        requests: Requests,
    ) -> Result<Answers, Status> {
        let context = Arc::clone(&self.context);
        let client = self.client_of(&metadata).await.into_owned();
        let _held = client.admit_stream(rpc == Rpc::Watch)?;
        let may_move = rpc == Rpc::LeaseKeepAlive
            && context.config.redirects_clients
            && self.route.is_direct(&context.service.member().members);
        Streamed {
            may_move,
            context,
            client,
            _held,
        }
        .open(rpc, &metadata, requests)
        .await
    }

    /// Lets the client send a body of any length, whose messages are charged as they are read.
    #[must_use]
    pub fn open_window(&self, body: &RecvStream) -> Option<FullWindow> {
        self.windows.admit(body, usize::MAX)
    }

    pub fn unfinished(&self) -> Unfinished<'_> {
        self.unfinished.fetch_add(1, Ordering::Relaxed);
        Unfinished(self)
    }
}

pub struct Unfinished<'a>(&'a Connection);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.unfinished.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Serves a connection until it closes. Unless it is aborted, started requests are finished.
pub async fn serve(connection: Connection, mut io: Accepted<ClientSocket>, permit: Permit) {
    let _open = Open::new(connection.context.metrics.server.connections.clone());
    permit.set_client(&connection.client);
    // A client that disconnects or stays silent is dropped without a response.
    let opened = async {
        let (protocol, mut read) = timeout(HEAD_TIMEOUT, sniff(&mut io)).await??;
        if protocol == Protocol::Http2 {
            hold(&connection.context, &mut io, &mut read).await?;
        }
        io::Result::Ok((protocol, read.freeze()))
    };
    if let Some(Ok((protocol, read))) = permit.closing().run_until_cancelled(opened).await {
        let quorum_use = connection.client.quorum_use();
        let must_move = must_move(&connection.context, &connection.route, quorum_use);
        let io = ClientIo::new(read, io, Transfer::new(&connection.client.unsent));
        let io = io.discarding(permit.abortion().clone(), secure::discard_unsent);
        let served = async {
            match protocol {
                Protocol::Http1 => {
                    Box::pin(http1(&connection, io, &permit)).await;
                    if let Some(head) = connection.upgrade.get() {
                        let call = Box::pin(gateway::upgraded(&connection, head));
                        tokio::select! {
                            _ = protected(&connection, &permit, call) => {}
                            () = permit.evicted_while_idle() => {}
                        }
                    }
                }
                Protocol::Http2 => {
                    let io = io.postponing_flushes().paced_by(&connection.inflow);
                    let io = Frames::new(io, &connection.windows);
                    http2::serve(&connection, io, &permit).await;
                }
            }
        };
        let dismissed = async {
            tokio::select! {
                () = permit.abortion().cancelled() => return,
                _ = connection.client.dismissed() => {}
                () = must_move => {}
            }
            permit.closing().cancel();
            permit.abortion().cancelled().await;
        };
        tokio::select! {
            biased;
            () = served => {}
            () = dismissed => {}
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Http1,
    Http2,
}

/// Detects the protocol by reading until the bytes match the HTTP/2 preface or differ from it.
async fn sniff(io: &mut (impl AsyncRead + Unpin)) -> io::Result<(Protocol, BytesMut)> {
    let mut read = BytesMut::with_capacity(PREFACE.len());
    loop {
        let mut buffer = [0; PREFACE.len()];
        let len = io.read(&mut buffer[..PREFACE.len() - read.len()]).await?;
        if len == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        read.extend_from_slice(&buffer[..len]);
        if !PREFACE.starts_with(&read) {
            return Ok((Protocol::Http1, read));
        }
        if read.len() == PREFACE.len() {
            return Ok((Protocol::Http2, read));
        }
    }
}

pub(super) async fn exchange(
    connection: &Connection,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) {
    let (head, body) = request.into_parts();
    connection.route.note_request(&head);
    let head = connection.restricted(head);
    if grpc::is_grpc(&head.headers) && connection.surface != Surface::Http {
        return grpc::serve(connection, head, body, respond).await;
    }
    let body = Either::Right(RequestBody::new(body));
    let has_no_body = head.method == Method::HEAD;
    let answer = Box::pin(plain(connection, &head, body));
    let (head, payload) = tokio::select! {
        biased;
        answer = answer => answer.into_parts(),
        _ = poll_fn(|task| respond.poll_reset(task)) => return,
    };
    // Sending the headers fails only if the client has disconnected or reset the stream.
    let sent = respond.send_response(Response::from_parts(head, ()), has_no_body);
    if let (Ok(mut stream), false) = (sent, has_no_body) {
        let _ = send_payload(&mut stream, &connection.client.unsent, payload).await;
    }
}

async fn send_payload(
    stream: &mut SendStream<Bytes>,
    unsent: &Arc<Share>,
    payload: Payload,
) -> Result<(), h2::Error> {
    match payload {
        Payload::Whole(body) if body.len() <= SMALL_BYTES => return stream.send_data(body, true),
        Payload::Whole(body) => send(stream, unsent, body).await?,
        Payload::Endless(mut pieces) => {
            let mut transfer = Transfer::new(unsent);
            while let Some(Some(piece)) = while_open(stream, pieces.next()).await {
                let Ok(piece) = piece else {
                    stream.send_reset(Reason::INTERNAL_ERROR);
                    return Ok(());
                };
                send_patiently(stream, &mut transfer, piece).await?;
            }
        }
    }
    stream.send_data(Bytes::new(), true)
}

pub async fn collect(
    connection: &Connection,
    headers: &HeaderMap,
    body: Pieces,
) -> Result<(Bytes, Option<Held>), BodyError> {
    if body.is_end_stream() {
        return Ok((Bytes::new(), None));
    }
    let bytes_max = connection.context.receive_bytes_max();
    let check = |so_far: usize| match so_far > bytes_max {
        true => Err(BodyError::TooLarge { bytes_max }),
        false => Ok(()),
    };
    let received = receive_plain(connection, headers, body, bytes_max, check).await;
    received.map(|(bytes, held)| (bytes, Some(held)))
}

async fn plain(connection: &Connection, head: &request::Parts, body: Pieces) -> Response<Payload> {
    let answer = routes::answer(connection, head, body).await;
    answer.map(|payload| match payload {
        Payload::Whole(body) => Payload::Whole(connection.count(body)),
        // A streamed body has already charged each response to the memory budget.
        endless @ Payload::Endless(_) => endless,
    })
}

/// Runs `work`, and protects the connection from eviction once its request is fully received.
async fn protected<F: Future + Unpin>(
    connection: &Connection,
    permit: &Permit,
    mut work: F,
) -> F::Output {
    poll_fn(|task| {
        let polled = work.poll_unpin(task);
        permit.set_waiting(connection.unfinished.load(Ordering::Relaxed) == 0);
        polled
    })
    .await
}

async fn http1<S>(connection: &Connection, io: S, permit: &Permit)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let answer = |head: request::Parts, body: Incoming| async move {
        permit.note_request();
        connection.route.note_request(&head);
        let head = connection.restricted(head);
        let answer = pin!(plain(connection, &head, Either::Left(body)));
        let answer = protected(connection, permit, answer).await;
        // Stay protected from eviction while a streamed or large response is still being sent.
        let is_endless = matches!(answer.body(), Payload::Endless(_));
        permit.set_waiting(is_endless || connection.client.unsent.is_held());
        answer
    };
    tokio::select! {
        () = http1_with(io, permit.closing().clone(), answer) => {}
        () = permit.evicted_while_idle() => {}
    }
}

/// Drives an HTTP/1 connection with the handler `answer` until it closes. When `stop` is canceled,
/// the request in progress is finished.
pub async fn http1_with<S, F>(
    io: S,
    stop: CancellationToken,
    answer: impl Fn(request::Parts, Incoming) -> F,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<Payload>>,
{
    let service = service_fn(|request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let answer = answer(head, body);
        let body = |payload| match payload {
            Payload::Whole(body) => Either::Left(Full::new(body)),
            Payload::Endless(pieces) => {
                Either::Right(StreamBody::new(pieces.map(data_frame).boxed()))
            }
        };
        async move { Ok::<_, Infallible>(answer.await.map(body)) }
    });
    let mut connection = pin!(
        hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_headers(100)
            // Without `writev`, hyper copies responses to a buffer outside the memory budget.
            .writev(true)
            .max_buf_size(HEADER_BYTES_MAX as usize)
            .serve_connection(TokioIo::new(io), service)
            .with_upgrades()
    );
    tokio::select! {
        // After an error, the client has disconnected, or hyper has rejected its malformed request.
        _ = connection.as_mut() => return,
        () = stop.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

fn data_frame(piece: Result<Bytes, Status>) -> io::Result<Frame<Bytes>> {
    piece
        .map(Frame::data)
        .map_err(|status| io::Error::other(status.message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    /// The `exchange` future is copied twice per request, so its rare branches must be boxed.
    #[test]
    fn request_future_stays_below_its_size_limit() {
        fn bytes<A, B, C, F>(_: impl Fn(A, B, C) -> F) -> usize {
            size_of::<F>()
        }
        assert!(bytes(exchange) <= 4096, "{} bytes", bytes(exchange));
    }

    async fn sniffed(pieces: &[&[u8]]) -> io::Result<(Protocol, BytesMut)> {
        let (mut client, mut server) = tokio::io::duplex(64);
        let pieces: Vec<Vec<u8>> = pieces.iter().map(|piece| piece.to_vec()).collect();
        let writer = tokio::spawn(async move {
            for piece in pieces {
                client.write_all(&piece).await.unwrap();
                tokio::task::yield_now().await;
            }
        });
        let found = sniff(&mut server).await;
        writer.await.unwrap();
        found
    }

    #[tokio::test]
    async fn http_version_is_detected_from_the_first_bytes_at_any_read_size() {
        let (protocol, read) = sniffed(&[b"P", b"RI * HTTP/2.0\r\n\r\n", b"SM\r\n\r\n"])
            .await
            .unwrap();
        assert_eq!((protocol, &read[..]), (Protocol::Http2, &PREFACE[..]));
        let (protocol, read) = sniffed(&[b"P", b"UT /key/a"]).await.unwrap();
        assert_eq!((protocol, &read[..]), (Protocol::Http1, &b"PUT /key/a"[..]));
        assert!(sniffed(&[b"PRI"]).await.is_err());
    }
}
