//! The monitor port: health and metrics in the clear, for whoever has no certificate, and nothing
//! else.
//!
//! A kubelet cannot show a certificate, and one that expired must not make a member look dead. So
//! this port has no TLS, and in exchange no way to a key: what it serves is named here.
//! Must not know: gRPC, keys.

use super::connection::{Connection, Surface, http1_with};
use super::context::Context;
use super::http_routes;
use super::reply::{Payload, Problem};
use crate::kv::{Caller, Identity};
use http::{Response, request};
use http_body_util::Either;
use hyper::body::Incoming;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Connections served at once. Who comes later waits with the kernel.
const CONNECTIONS_MAX: usize = 64;

pub(super) async fn serve(
    context: Arc<Context>,
    listener: std::net::TcpListener,
    tasks: TaskTracker,
    shutdown: CancellationToken,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "the monitor port cannot be served"),
    };
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let accepted = async {
            let permit = Arc::clone(&permits).acquire_owned().await.ok()?;
            Some((permit, listener.accept().await))
        };
        let accepted = tokio::select! {
            accepted = accepted => accepted,
            () = shutdown.cancelled() => return,
        };
        match accepted {
            Some((permit, Ok((stream, address)))) => {
                let (context, stop) = (Arc::clone(&context), shutdown.clone());
                tasks.spawn(async move {
                    let caller = Caller {
                        identity: Identity::Anonymous,
                        address: Some(address.ip()),
                    };
                    let connection = &Connection::new(context, caller, false, Surface::Http);
                    let answer = |head: request::Parts, body| async move {
                        answer(connection, &head, body).await
                    };
                    http1_with(stream, stop, answer).await;
                    drop(permit);
                });
            }
            Some((_, Err(error))) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(super::ACCEPT_PAUSE).await;
            }
            None => return,
        }
    }
}

async fn answer(
    connection: &Connection,
    head: &request::Parts,
    body: Incoming,
) -> Response<Payload> {
    let path = head.uri.path();
    let first = path.split('/').nth(1).unwrap_or_default();
    if matches!(first, "health" | "livez" | "readyz" | "metrics" | "version") {
        return http_routes::answer(connection, head, Either::Left(body)).await;
    }
    Problem::missing(
        format!("there is nothing at {path} on this port"),
        "Known paths: /health, /livez, /readyz, /version, /metrics. Everything else is on the \
         client port.",
    )
    .into_response()
    .map(Payload::Whole)
}
