//! Serves `/healthz`, `/readyz` and `/metrics` on one plaintext port.
//!
//! The operator is healthy while its main loop makes progress. It is ready once the API server has
//! responded and serves the KvCluster resource, even while it waits for the Lease.
//!
//! Must not know: clusters.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::metrics::Metrics;

/// The main loop counts as hung if it has not iterated for this long.
const HUNG: Duration = Duration::from_secs(90);
const BACKLOG: i32 = 128;

pub struct Shared {
    pub metrics: Metrics,
    pub beat: Instant,
    pub throttle: super::throttle::Throttle,
    /// Why the operator is not ready; `None` when it is.
    pub waiting_for: Option<String>,
}

/// State shared by the main loop and the HTTP handlers. The lock is never held across an `await`.
pub type Board = Arc<Mutex<Shared>>;

pub fn on<T>(board: &Board, act: impl FnOnce(&mut Shared) -> T) -> T {
    act(&mut board.lock().unwrap_or_else(PoisonError::into_inner))
}

pub async fn serve(
    listener: TcpListener,
    board: Board,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let router = Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .with_state(board);
    axum::serve(listener, router)
        .with_graceful_shutdown(stop)
        .await
}

/// Listens on an address. A wildcard address accepts both IP families, if the host has IPv6.
pub async fn bind(address: SocketAddr) -> Result<TcpListener, String> {
    if address.ip().is_unspecified()
        && let Ok(listener) = dual_stack(address.port())
    {
        return Ok(listener);
    }
    TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on {address}: {error}; choose another --listen"))
}

fn dual_stack(port: u16) -> std::io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

async fn healthz(State(board): State<Board>) -> impl IntoResponse {
    match on(&board, |shared| shared.beat.elapsed()) {
        age if age < HUNG => (StatusCode::OK, "ok\n".to_owned()),
        age => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("the main loop has been stalled for {} s\n", age.as_secs()),
        ),
    }
}

async fn readyz(State(board): State<Board>) -> impl IntoResponse {
    match on(&board, |shared| shared.waiting_for.clone()) {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(board): State<Board>) -> impl IntoResponse {
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4")];
    match on(&board, |shared| shared.metrics.text()) {
        Ok(text) => (StatusCode::OK, kind, text),
        Err(error) => {
            let text = error.to_string().into_bytes();
            (StatusCode::INTERNAL_SERVER_ERROR, kind, text)
        }
    }
}
