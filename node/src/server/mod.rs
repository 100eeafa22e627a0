//! The network server. It decodes requests, calls `service`, and encodes the responses. No other
//! module knows HTTP.
//!
//! ```text
//! client port  --> conn --+--> grpc   etcd's services, health, reflection --+
//!                         +--> http   gateway, key routes, probes, console -+
//! admin port   --> conn -----> grpc   quorate.admin.v1 ---------------------+--> service
//! monitor port --> conn -----> http   health and metrics (optional port) ---+
//! ```
//!
//! `conn` accepts connections and receives requests. `grpc` and `http` turn them into calls.
//!
//! Client connections are distributed over threads, each with a separate runtime. A connection
//! stays on its thread, so a request crosses threads only on its way to the member and back.
//!
//! Must not know: what a request means. That belongs in `service`.
//!
//! Caveat: connections are assigned round-robin, so a thread with a few busy connections can become
//! the bottleneck. Distributing streams instead would cost a thread handoff per request.

mod conn;
mod context;
mod counting;
pub(crate) mod grpc;
mod http;
mod percent;
mod pieces;
#[cfg(test)]
mod tests;

use crate::client_host::Host;
use crate::service::{Open, Service};
use conn::connection::{self, Connection, Surface};
use conn::connection_limit::{ConnectionLimit, Permit};
pub use conn::listeners::ServeError;
use conn::listeners::{ClientPort, Listeners};
use conn::route::Route;
use conn::secure::{self, Accepted};
use conn::socket::ClientSocket;
use conn::{admin_port, monitor_port, pass};
pub use context::{Config, Context};
#[cfg(feature = "sim")]
pub use grpc::admin::admin_server;
use quorate_member::tls::{self, Port};
use socket2::{SockRef, TcpKeepalive};
use std::net::SocketAddr;
use std::os::unix::net as unix;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The capacity of each thread's queue of accepted connections.
const HANDOVER_MAX: usize = 256;

/// How long requests in progress get to finish when the server or a connection is stopping.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);

/// How long to wait when the process has no file descriptor left for a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The idle time after which the kernel sends TCP keepalive probes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// The TCP user timeout. A client that accepts no data for this long is disconnected.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(120);

/// The output that may wait in the kernel, besides what is on its way. The rest stays in this
/// process, where the budgets count it.
const UNSENT_BYTES_MAX: u32 = 32 << 10;

pub struct Running {
    /// The bound client addresses, with port 0 replaced by the assigned port.
    pub client_addrs: Vec<SocketAddr>,
    pub admin_addr: Option<SocketAddr>,
    pub metrics_addrs: Vec<SocketAddr>,
    stopped: Vec<oneshot::Receiver<()>>,
}

impl Running {
    /// Waits until every thread has stopped. Canceling the token given to [`serve`] starts the
    /// shutdown: no more connections are accepted, and pending responses get a few seconds.
    pub async fn stopped(&mut self) {
        for stopped in &mut self.stopped {
            // The sender is dropped when its thread ends; nothing is ever sent.
            let _ = stopped.await;
        }
    }
}

/// Starts the threads that serve until `shutdown` is canceled. A port that has settings in `tls`
/// requires TLS, unless plaintext is explicitly allowed.
pub fn serve(
    config: Config,
    service: Arc<Service>,
    tls: tls::Ports,
    shutdown: &CancellationToken,
) -> Result<Running, ServeError> {
    let listeners = Listeners::open(&config)?;
    let mut running = Running {
        client_addrs: listeners.client_addrs.clone(),
        admin_addr: listeners.admin.as_ref().map(|(_, address)| *address),
        metrics_addrs: listeners.monitors.iter().map(|(it, _)| it.1).collect(),
        stopped: Vec::new(),
    };
    let threads = service.limits().threads;
    // A connection that passes through to etcd has two file descriptors.
    let descriptors = 1 + usize::from(service.switcher().is_some());
    let connections_max = config.connections_max / descriptors;
    let evictions = service.metrics().server.evicted_connections.clone();
    let permits = ConnectionLimit::new(connections_max, evictions, shutdown.clone());
    let context = Arc::new(Context::new(config, service, tls, shutdown.clone()));
    let mut workers = Vec::with_capacity(threads);
    let mut first = Some(listeners);
    // Thread 0 is spawned last, because it accepts connections and needs the queues of all threads.
    for number in (0..threads).rev() {
        let runtime = runtime().map_err(ServeError::Thread)?;
        let (hand_over, connections) = mpsc::channel(HANDOVER_MAX);
        workers.push(hand_over);
        let listeners = if number == 0 { first.take() } else { None };
        let acceptor = listeners.map(|listeners| Acceptor {
            listeners,
            workers: std::mem::take(&mut workers),
            permits: Arc::clone(&permits),
        });
        let worker = Worker {
            context: Arc::clone(&context),
            connections,
            acceptor,
            shutdown: shutdown.clone(),
        };
        let (ended, ending) = oneshot::channel();
        running.stopped.push(ending);
        thread::Builder::new()
            .name(format!("server-{number}"))
            .spawn(move || {
                let _ended: oneshot::Sender<()> = ended;
                runtime.block_on(worker.run());
                // Do not wait for a name lookup that is still running.
                runtime.shutdown_background();
            })
            .map_err(ServeError::Thread)?;
    }
    Ok(running)
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

struct Acceptor {
    listeners: Listeners,
    workers: Vec<mpsc::Sender<Arrival>>,
    permits: Arc<ConnectionLimit>,
}

/// A socket that is not registered with a runtime yet, so that it can move to any thread.
type Unregistered = Either<std::net::TcpStream, unix::UnixStream>;
type Arrival = (Unregistered, Grant);

/// A connection's permit, and the settings of the port that accepted it.
struct Grant {
    permit: Permit,
    surface: Surface,
    needs_tls: bool,
}

struct Worker {
    context: Arc<Context>,
    connections: mpsc::Receiver<Arrival>,
    acceptor: Option<Acceptor>,
    shutdown: CancellationToken,
}

impl Worker {
    async fn run(mut self) {
        let tasks = TaskTracker::new();
        // This task is dropped with the runtime, after the last request.
        let service = Arc::clone(&self.context.service);
        tokio::spawn(async move { service.run_turns().await });
        if let Some(acceptor) = self.acceptor.take() {
            let context = Arc::clone(&self.context);
            let stop = self.shutdown.clone();
            tasks.spawn(async move { context.settings.watch(&stop).await });
            let context = Arc::clone(&self.context);
            let stop = self.shutdown.clone();
            tasks.spawn(async move {
                stop.run_until_cancelled(grpc::spans::export(context.spans.as_ref()))
                    .await
            });
            let service = Arc::clone(&self.context.service);
            let stop = self.shutdown.clone();
            tasks.spawn(async move { stop.run_until_cancelled(service.record_samples()).await });
            tokio::spawn(shed(
                Arc::clone(&self.context),
                Arc::clone(&acceptor.permits),
            ));
            for listener in acceptor.listeners.clients {
                let context = Arc::clone(&self.context);
                let permits = Arc::clone(&acceptor.permits);
                let workers = acceptor.workers.clone();
                let stop = self.shutdown.clone();
                tasks.spawn(accept(context, listener, permits, workers, stop));
            }
            for ((listener, _), has_tls) in acceptor.listeners.monitors {
                let context = Arc::clone(&self.context);
                tasks.spawn(monitor_port::serve(
                    context,
                    listener,
                    has_tls,
                    tasks.clone(),
                ));
            }
            if let Some((listener, _)) = acceptor.listeners.admin {
                tasks.spawn(admin_port::serve(
                    Arc::clone(&self.context),
                    listener,
                    self.shutdown.clone(),
                ));
            }
        }
        loop {
            let arrival = tokio::select! {
                arrival = self.connections.recv() => arrival,
                () = self.shutdown.cancelled() => None,
            };
            // `None` means that the server is stopping, or that all acceptors have exited.
            let Some((stream, grant)) = arrival else {
                break;
            };
            let stream = match stream {
                Either::Left(tcp) => TcpStream::from_std(tcp).map(Either::Left),
                Either::Right(unix) => UnixStream::from_std(unix).map(Either::Right),
            };
            // A connection that cannot be registered with the runtime is dropped.
            if let Ok(stream) = stream {
                spawn_client(&tasks, Arc::clone(&self.context), stream, grant);
            }
        }
        self.shutdown.cancelled().await;
        tasks.close();
        // Tasks that are still running after the timeout are dropped with the runtime.
        let drained = async {
            tasks.wait().await;
            self.context.service.contenders_have_left().await;
        };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, drained).await;
    }
}

/// Closes connections whenever the process is about to exceed its memory limit.
async fn shed(context: Arc<Context>, permits: Arc<ConnectionLimit>) {
    loop {
        permits.shed(context.service.connections_must_shrink().await);
    }
}

async fn accept(
    context: Arc<Context>,
    port: ClientPort,
    permits: Arc<ConnectionLimit>,
    workers: Vec<mpsc::Sender<Arrival>>,
    shutdown: CancellationToken,
) {
    let ClientPort {
        listener,
        surface,
        needs_tls,
    } = port;
    let (listener, _file) = match listener {
        Either::Left(tcp) => (TcpListener::from_std(tcp).map(Either::Left), None),
        Either::Right((unix, file)) => {
            (UnixListener::from_std(unix).map(Either::Right), Some(file))
        }
    };
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "failed to serve the client port"),
    };
    let mut turns = workers.iter().cycle();
    loop {
        let accepted = tokio::select! {
            accepted = accept_one(&context, &listener) => accepted,
            () = shutdown.cancelled() => return,
        };
        let stream = match accepted {
            Ok(stream) => stream,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let address = match &stream {
            Either::Left(tcp) => tcp.peer_addr().ok().map(|address| address.ip()),
            Either::Right(_) => None,
        };
        let fitting = context.service.connections_max();
        let Some(permit) = permits.take(address, fitting).await else {
            context.metrics.server.refused_connections.inc();
            continue;
        };
        let Some(worker) = turns.next() else { return };
        // While the worker's queue is full, new connections stay in the kernel's listen backlog.
        if worker
            .send((
                stream,
                Grant {
                    permit,
                    surface,
                    needs_tls,
                },
            ))
            .await
            .is_err()
        {
            return;
        }
    }
}

async fn accept_one(
    context: &Context,
    listener: &Either<TcpListener, UnixListener>,
) -> io::Result<Unregistered> {
    Ok(match listener {
        Either::Left(tcp) => {
            let (stream, from) = tcp.accept().await?;
            context.service.count_connection(Some(Host::new(from.ip())));
            Either::Left(prepared(stream)?)
        }
        Either::Right(unix) => {
            let (stream, _) = unix.accept().await?;
            context.service.count_connection(None);
            Either::Right(stream.into_std()?)
        }
    })
}

/// Sets the socket options, so that a client that vanishes or stops reading is disconnected.
fn prepared(stream: TcpStream) -> io::Result<std::net::TcpStream> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE))?;
    quorate_base::env::real::set_user_timeout(&socket, TCP_USER_TIMEOUT)?;
    quorate_base::env::real::limit_unsent(&socket, UNSENT_BYTES_MAX)?;
    stream.into_std()
}

fn spawn_client(tasks: &TaskTracker, context: Arc<Context>, stream: ClientSocket, grant: Grant) {
    match (context.service.switcher(), context.tls.client.clone()) {
        (None, None) => tasks.spawn(serve_client(context, Either::Left(stream), grant)),
        (None, Some(tls)) => tasks.spawn(serve_secure(context, tls, stream, grant)),
        (Some(switcher), tls) => {
            let port = Arc::clone(&switcher.port);
            let closing = grant.permit.closing().clone();
            tasks.spawn(pass::route(port, stream, closing, |stream| async move {
                match tls {
                    None => serve_client(context, Either::Left(stream), grant).await,
                    Some(tls) => serve_secure(context, tls, stream, grant).await,
                }
            }))
        }
    };
}

async fn serve_client(context: Arc<Context>, stream: Accepted<ClientSocket>, grant: Grant) {
    let is_secure = matches!(stream, Either::Right(_));
    let caller = secure::caller(&stream);
    let route = Route::new(secure::tcp(&stream).and_then(|tcp| tcp.local_addr().ok()));
    let connection = Connection::new(context, caller, route, is_secure, grant.surface);
    connection::serve(connection, stream, grant.permit).await;
}

async fn serve_secure(context: Arc<Context>, port: Arc<Port>, stream: ClientSocket, grant: Grant) {
    let plaintext = context.settings.client_plaintext();
    let allowed = || !grant.needs_tls || *plaintext.borrow();
    let stream = tokio::select! {
        stream = secure::handshake(&port, &context.service, stream, allowed) => stream,
        () = grant.permit.closing().cancelled() => None,
    };
    match stream {
        Some(stream @ Either::Left(_)) if grant.needs_tls => {
            serve_plaintext(context, stream, grant, plaintext).await;
        }
        Some(stream) => serve_client(context, stream, grant).await,
        None => {}
    }
}

/// Serves a plaintext client on a TLS port for as long as `client-plaintext` is on. When it is
/// turned off, requests in progress get a few seconds to finish.
async fn serve_plaintext(
    context: Arc<Context>,
    stream: Accepted<ClientSocket>,
    grant: Grant,
    mut allowed: watch::Receiver<bool>,
) {
    let _open = Open::new(context.metrics.server.plaintext_connections.clone());
    let closing = grant.permit.closing().clone();
    let forbidden = async {
        // An error means that the settings were dropped, so the server is stopping anyway.
        let _ = allowed.wait_for(|allowed| !allowed).await;
        closing.cancel();
        tokio::time::sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        () = serve_client(context, stream, grant) => {}
        () = forbidden => {}
    }
}
