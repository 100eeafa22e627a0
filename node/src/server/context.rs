//! The state that all connections share: the service, the metrics and the protocol limits.

use crate::config::{NodeConfig, Tracing};
use crate::server::conn::connection_limit::connections_max;
use crate::server::grpc::methods::Methods;
use crate::server::grpc::spans::Spans;
use crate::server::http::origin::Hosts;
use crate::service::{Call, Clients, Service, Serving, Status, errors};
use crate::settings::Settings;
use futures_util::FutureExt;
use quorate_api::limits::REQUEST_OVERHEAD_BYTES;
use quorate_member::metrics::Metrics;
use quorate_member::tls;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The maximum number of concurrent streams per HTTP/2 connection. It caps the configured limit.
pub const CONCURRENT_STREAMS_MAX: u32 = 8192;

#[derive(Clone, Debug)]
pub struct Config {
    pub listen_client: Vec<SocketAddr>,
    pub listen_plaintext: Vec<SocketAddr>,
    pub listen_unix: Vec<PathBuf>,
    pub listen_http: Vec<SocketAddr>,
    pub listen_admin: Option<SocketAddr>,
    pub listen_metrics: Vec<SocketAddr>,
    pub listen_metrics_tls: Vec<SocketAddr>,
    pub reuses_ports: bool,
    /// The interval and the timeout of keepalive pings, or `None` if they are disabled.
    pub pings: Option<(Duration, Duration)>,
    pub tracing: Option<Tracing>,
    pub name: String,
    pub max_request_bytes: usize,
    pub max_concurrent_streams: u32,
    pub connections_max: usize,
    pub hosts: Hosts,
    pub gateway: bool,
    pub extensive_metrics: bool,
    /// Whether a member that is starting, behind or cut off makes its clients use another one.
    pub redirects_clients: bool,
}

impl Config {
    /// Extracts the server's settings from a node's configuration. `descriptors` is the process's
    /// file descriptor limit.
    pub fn of(node: &NodeConfig, descriptors: u64) -> Self {
        Self {
            listen_client: node.listen_client.clone(),
            listen_plaintext: node.listen_plaintext.clone(),
            listen_unix: node.listen_unix.clone(),
            listen_http: node.listen_http.clone(),
            listen_admin: node.listen_admin,
            listen_metrics: node.listen_metrics.clone(),
            listen_metrics_tls: node.listen_metrics_tls.clone(),
            reuses_ports: node.reuses_ports,
            pings: (node.ping_interval_ms > 0).then_some((
                Duration::from_millis(node.ping_interval_ms),
                Duration::from_millis(node.ping_timeout_ms),
            )),
            tracing: node.tracing.clone(),
            name: node.name.clone(),
            max_request_bytes: node.max_request_bytes,
            max_concurrent_streams: node.max_concurrent_streams,
            connections_max: connections_max(descriptors),
            gateway: node.gateway,
            extensive_metrics: node.extensive_metrics,
            redirects_clients: true,
            hosts: Hosts::new(&node.advertise_client_urls, &node.host_whitelist)
                .open_to(&node.cors),
        }
    }
}

pub struct Context {
    pub config: Config,
    pub service: Arc<Service>,
    pub metrics: Arc<Metrics>,
    pub methods: Methods,
    pub tls: tls::Ports,
    pub settings: Arc<Settings>,
    pub spans: Option<Spans>,
    pub shutdown: CancellationToken,
}

impl Context {
    pub fn new(
        config: Config,
        service: Arc<Service>,
        tls: tls::Ports,
        shutdown: CancellationToken,
    ) -> Self {
        let metrics = Arc::clone(service.metrics());
        Self {
            methods: Methods::new(&metrics.server, config.extensive_metrics),
            spans: config.tracing.clone().map(Spans::new),
            config,
            metrics,
            tls,
            settings: Arc::clone(service.settings()),
            shutdown,
            service,
        }
    }

    /// Returns what the clients of this port should do, given the member's state and its advice.
    pub const fn clients(&self, (serving, clients): (Serving, Clients)) -> Clients {
        match serving {
            Serving::Starting | Serving::Behind | Serving::CutOff
                if !self.config.redirects_clients =>
            {
                Clients::Stay
            }
            _ => clients,
        }
    }

    /// Admits a stream that has no end of its own. The future yields the error that ends it.
    pub async fn open_stream(
        &self,
        call: Call<'_>,
    ) -> Result<impl Future<Output = Status> + Send + use<>, Status> {
        call.await_start().await?;
        let ended = call.open_stream(self.config.redirects_clients)?;
        let stopped = self.stopped();

        Ok(async move {
            tokio::select! {
                biased;
                why = stopped => why,
                why = ended => why,
            }
        })
    }

    /// Waits until the server stops. Returns the error for streams that need no other member.
    pub fn stopped(&self) -> impl Future<Output = Status> + Send + use<> {
        let shutdown = self.shutdown.clone();
        shutdown.cancelled_owned().map(|()| errors::STOPPED)
    }

    pub fn receive_bytes_max(&self) -> usize {
        self.config.max_request_bytes + REQUEST_OVERHEAD_BYTES
    }
}
