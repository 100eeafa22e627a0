//! Drives an HTTP/2 connection.
//!
//! All its streams run in the connection's task. Responses that become ready together therefore
//! share one write and one wake-up.

use super::connection::{Connection, HEAD_TIMEOUT, HEADER_BYTES_MAX, exchange};
use super::connection_limit::Permit;
use super::inflow::{Backlog, Pacer};
use super::windows::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::server::context::CONCURRENT_STREAMS_MAX;
use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use h2::{Ping, PingPong, Reason};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::unconstrained;
use tokio::time::timeout;

/// The time that an evicted connection gets to send its GOAWAY frame.
const GOAWAY_TIMEOUT: Duration = Duration::from_millis(100);

fn settings(streams: u32) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_streams(streams.clamp(1, CONCURRENT_STREAMS_MAX))
        // Allow many resets, because clients cancel many calls at once when a deadline passes.
        // The pacer already limits how many frames are read before calls are accepted.
        .max_pending_accept_reset_streams(CONCURRENT_STREAMS_MAX as usize)
        // Remember reset streams, because data of a rejected request may still arrive. h2 counts
        // data on an unknown stream as an error, and closes the connection after 1,024 errors.
        .max_concurrent_reset_streams(CONCURRENT_STREAMS_MAX as usize)
        .reset_stream_duration(HEAD_TIMEOUT);
    builder
}

pub async fn serve(
    connection: &Connection,
    io: impl AsyncRead + AsyncWrite + Unpin,
    permit: &Permit,
) {
    let config = &connection.context.config;
    let mut pacer = Pacer::new(&connection.inflow, connection.context.service.limits());
    let builder = settings(config.max_concurrent_streams);
    let handshake = timeout(HEAD_TIMEOUT, builder.handshake::<_, Bytes>(io)).await;
    let Ok(Ok(mut http)) = handshake else {
        return;
    };
    let mut silent = pin!(ping_timed_out(http.ping_pong(), config.pings));
    let mut exchanges = FuturesUnordered::new();
    let mut closing = pin!(permit.closing().cancelled());
    let mut is_closing = false;
    let is_evicted = poll_fn(|task| {
        pacer.begin_step(backlog(connection), task);
        loop {
            if !is_closing && closing.as_mut().poll(task).is_ready() {
                is_closing = true;
                if !permit.is_evicted() {
                    http.graceful_shutdown();
                }
            }
            let mut moved = false;
            loop {
                match http.poll_accept(task) {
                    Poll::Ready(Some(Ok((request, respond)))) => {
                        permit.note_request();
                        pacer.note_request();
                        // Exempt calls from tokio's coop budget, which is left for socket I/O.
                        exchanges.push(unconstrained(exchange(connection, request, respond)));
                        moved = true;
                    }
                    Poll::Ready(Some(Err(error))) if is_flood(&error) => {
                        connection.context.metrics.server.flooding_connections.inc();
                        return Poll::Ready(false);
                    }
                    Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(false),
                    Poll::Pending => break,
                }
            }
            while let Poll::Ready(Some(())) = exchanges.poll_next_unpin(task) {
                moved = true;
            }
            // Poll the connection again, so that it sends the output of its calls.
            if connection.windows.needs_flush() || moved {
                continue;
            }
            let backlog = backlog(connection);
            pacer.end_step(backlog, task);
            if silent.as_mut().poll(task).is_ready() {
                return Poll::Ready(false);
            }
            let is_waiting = exchanges.len() > backlog.bodies || backlog.is_sending;
            permit.set_waiting(is_waiting);
            if is_closing && permit.is_evicted() && !is_waiting {
                return Poll::Ready(true);
            }
            return Poll::Pending;
        }
    })
    .await;
    if is_evicted {
        // After this GOAWAY, a conforming client retries its incomplete requests elsewhere.
        http.abrupt_shutdown(Reason::NO_ERROR);
        let _ = timeout(GOAWAY_TIMEOUT, poll_fn(|task| http.poll_closed(task))).await;
    }
}

fn backlog(connection: &Connection) -> Backlog {
    let client = &connection.client;
    Backlog {
        headroom: client.headroom(),
        is_sending: client.unsent.is_held(),
        may_renew_leases: client.shares.streams.is_held(),
        is_receiving: client.received.is_held(),
        waiting_bytes: client.shares.held_back.held(),
        connections: client.shares.party.account().connections(),
        calls: client.shares.calls(),
        bodies: connection.unfinished.load(Ordering::Relaxed),
    }
}

fn is_flood(error: &h2::Error) -> bool {
    error.is_library() && error.reason() == Some(Reason::ENHANCE_YOUR_CALM)
}

/// Sends keepalive pings, and returns when the client fails to acknowledge one in time.
async fn ping_timed_out(pings: Option<PingPong>, times: Option<(Duration, Duration)>) {
    let Some((mut pings, (interval, patience))) = pings.zip(times) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(interval).await;
        let pong = timeout(patience, pings.ping(Ping::opaque())).await;
        if !matches!(pong, Ok(Ok(_))) {
            return;
        }
    }
}
