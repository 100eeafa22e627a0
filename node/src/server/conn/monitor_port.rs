//! The monitor port (`--listen-metrics-urls`), which serves only health and metrics.
//!
//! The kubelet cannot present a certificate, and an expired certificate must not make a member look
//! dead. This port therefore does not require TLS. In return it gives no access to keys: all its
//! routes are listed in this file.
//!
//! Must not know: gRPC, keys.

use super::connection::{Connection, Surface, http1_with};
use super::route::Route;
use super::secure::{self, Accepted};
use crate::server::context::Context;
use crate::server::http::reply::{Payload, Problem};
use crate::server::http::routes;
use http::{Response, request};
use http_body_util::Either;
use hyper::body::Incoming;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

/// The maximum number of concurrent connections. Further ones wait in the listen backlog.
const CONNECTIONS_MAX: usize = 64;

pub async fn serve(
    context: Arc<Context>,
    listener: std::net::TcpListener,
    has_tls: bool,
    tasks: TaskTracker,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "failed to serve the metrics port"),
    };
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let accepted = async {
            let permit = Arc::clone(&permits).acquire_owned().await.ok()?;
            Some((permit, listener.accept().await))
        };
        let accepted = tokio::select! {
            accepted = accepted => accepted,
            () = context.shutdown.cancelled() => return,
        };
        match accepted {
            Some((permit, Ok((stream, _)))) => {
                let context = Arc::clone(&context);
                tasks.spawn(async move {
                    serve_one(context, stream, has_tls).await;
                    drop(permit);
                });
            }
            Some((_, Err(error))) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(crate::server::ACCEPT_PAUSE).await;
            }
            None => return,
        }
    }
}

async fn serve_one(context: Arc<Context>, stream: TcpStream, has_tls: bool) {
    let stream = match context.tls.client.as_ref().filter(|_| has_tls) {
        Some(port) => secure::handshake(port, &context.service, stream, || false).await,
        None => Some(Accepted::Left(stream)),
    };
    let Some(stream) = stream else { return };
    let stop = context.shutdown.clone();
    let caller = secure::caller(&stream);
    let connection = &Connection::new(context, caller, Route::default(), has_tls, Surface::Http);
    let answer = |head: request::Parts, body| async move { answer(connection, &head, body).await };
    http1_with(stream, stop, answer).await;
}

async fn answer(
    connection: &Connection,
    head: &request::Parts,
    body: Incoming,
) -> Response<Payload> {
    let path = head.uri.path();
    let first = path.split('/').nth(1).unwrap_or_default();
    if matches!(first, "health" | "livez" | "readyz" | "metrics" | "version") {
        return routes::answer(connection, head, Either::Left(body)).await;
    }
    Problem::missing(
        format!("path {path} not found on this port"),
        "Known paths: /health, /livez, /readyz, /version, /metrics. Use the client port for all \
         other requests.",
    )
    .into_response()
    .map(Payload::Whole)
}
