//! Accepts connections on the admin port and passes them to tonic, which serves the admin service.
//!
//! The number of connections is limited, as on the client port: the connection that has been idle
//! longest is evicted. tonic does not know about eviction, so an evicted connection appears to it
//! as closed by the client.
//!
//! Must not know: what the service does.

use super::connection_limit::{ConnectionLimit, Permit};
use super::secure::{self, Accepted};
use crate::server::context::Context;
use crate::server::grpc::admin::admin_server;
use crate::server::grpc::switch::switch_server;
use crate::service::Client;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

/// The maximum number of open connections, including those in the TLS handshake.
const CONNECTIONS_MAX: usize = 64;

pub async fn serve(
    context: Arc<Context>,
    listener: std::net::TcpListener,
    shutdown: CancellationToken,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "failed to serve the admin port"),
    };
    let (ready, accepted) = mpsc::channel(CONNECTIONS_MAX);
    let accepting = accept(&context, listener, ready, &shutdown);
    let name = context.config.name.clone();
    let tls = context.tls.clone();
    let switcher = context.service.switcher().cloned();
    let switch = switcher.map(|switcher| switch_server(switcher, tls.client.is_some()));
    let serving = tonic::transport::Server::builder()
        .add_service(admin_server(Arc::clone(&context.service), name, tls))
        .add_optional_service(switch)
        .serve_with_incoming_shutdown(ReceiverStream::new(accepted), shutdown.cancelled());
    let ((), served) = tokio::join!(accepting, serving);
    if let Err(error) = served {
        tracing::error!(%error, "the admin service stopped with an error");
    }
}

/// Accepts connections, and sends those that get a permit and pass any TLS handshake to `ready`.
async fn accept(
    context: &Context,
    listener: TcpListener,
    ready: mpsc::Sender<io::Result<AdminStream>>,
    shutdown: &CancellationToken,
) {
    let evictions = context.metrics.server.evicted_connections.clone();
    let permits = ConnectionLimit::new(CONNECTIONS_MAX, evictions, shutdown.clone());
    let mut pending = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    if let Some(permit) = permits.take(None, CONNECTIONS_MAX).await {
                        pending.push(greet(context, stream, permit));
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(crate::server::ACCEPT_PAUSE).await;
                }
            },
            Some(greeted) = pending.next(), if !pending.is_empty() => {
                if let Some(stream) = greeted
                    && ready.send(Ok(stream)).await.is_err()
                {
                    return;
                }
            }
            () = shutdown.cancelled() => return,
        }
    }
}

async fn greet(context: &Context, stream: TcpStream, permit: Permit) -> Option<AdminStream> {
    let io = match &context.tls.admin {
        None => Accepted::Left(stream),
        Some(port) => secure::handshake(port, &context.service, stream, || false).await?,
    };
    let closing = Box::pin(permit.closing().clone().cancelled_owned());
    Some(AdminStream {
        client: context.service.client(secure::caller(&io)),
        io,
        permit,
        closing,
    })
}

/// An admin connection, which reads as closed once it is evicted.
struct AdminStream {
    client: Client,
    io: Accepted,
    permit: Permit,
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Connected for AdminStream {
    type ConnectInfo = Client;

    fn connect_info(&self) -> Client {
        self.client.clone()
    }
}

impl AsyncRead for AdminStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.closing.as_mut().poll(task).is_ready() && self.permit.is_evicted() {
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.io).poll_read(task, buffer);
        if read.is_ready() {
            self.permit.note_request();
        }
        read
    }
}

impl AsyncWrite for AdminStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(task, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(task)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(task)
    }
}
