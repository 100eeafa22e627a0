//! Tests the full server over loopback, in front of a one-member cluster.

mod cold;
mod compaction;
mod fairness;
mod grpc;
mod headers;
mod http;
mod limits;
mod moves;
mod pieces;
mod resources;
mod serving;
mod settings;
mod tls;

use super::{Config, Running, serve};
use crate::config::{HotSettings, NodeConfig};
use crate::service::{self, Service};
use crate::settings::Settings;
use quorate_base::env::Clock;
use quorate_base::env::real::SystemClock;
use quorate_base::env::sim::Tape;
use quorate_member::metrics::Metrics;
use quorate_member::testing::solo::{REQUEST_BYTES_MAX, Solo};
use quorate_member::tls::Ports;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The file descriptor limit that the tests assume.
const DESCRIPTORS: u64 = 1024;

/// Creates the service of a member, with an optional settings file.
fn service(
    solo: &Solo,
    file: Option<PathBuf>,
    change: impl FnOnce(&mut service::Config),
) -> Arc<Service> {
    service_with_clock(solo, file, Arc::new(SystemClock::new()), change)
}

fn service_with_clock(
    solo: &Solo,
    file: Option<PathBuf>,
    clock: Arc<dyn Clock>,
    change: impl FnOnce(&mut service::Config),
) -> Arc<Service> {
    let mut config = service::Config::of(
        &NodeConfig::managed("solo", "unused"),
        quorate_member::Limits::default(),
    );
    config.limits.threads = 2;
    change(&mut config);
    let handle = solo.handle.clone();
    let metrics = Arc::new(Metrics::default());
    let settings = Settings::open(HotSettings::default(), file, &metrics.server).unwrap();
    Service::new(
        config,
        handle,
        clock,
        Box::new(Tape::new(1)),
        metrics,
        Arc::new(settings),
    )
}

/// A running server and its one-member cluster. It stops on drop.
struct Served {
    solo: Solo,
    running: Running,
    shutdown: CancellationToken,
}

impl Served {
    fn start(solo: Solo) -> Self {
        Self::with_settings(solo, None)
    }

    fn with_settings(solo: Solo, file: Option<PathBuf>) -> Self {
        let service = service(&solo, file, |_| {});
        Self::with_service(solo, service, |_| {})
    }

    fn with_service(solo: Solo, service: Arc<Service>, change: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config {
            max_request_bytes: REQUEST_BYTES_MAX,
            ..Config::of(&NodeConfig::managed("solo", "unused"), DESCRIPTORS)
        };
        change(&mut config);
        let shutdown = CancellationToken::new();
        let running = serve(config, service, Ports::default(), &shutdown).unwrap();
        Self {
            solo,
            running,
            shutdown,
        }
    }

    fn joined() -> Self {
        Self::start(Solo::joined())
    }

    fn unjoined() -> Self {
        Self::start(Solo::unjoined())
    }

    fn address(&self) -> SocketAddr {
        self.running.client_addrs[0]
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

#[test]
fn bind_error_for_a_port_in_use_names_the_address() {
    let served = Served::joined();
    let shutdown = CancellationToken::new();
    let node = NodeConfig::managed("second", "unused");
    let config = Config {
        listen_client: vec![served.address()],
        ..Config::of(&node, DESCRIPTORS)
    };
    let service = service(&served.solo, None, |_| {});
    let error = serve(config, service, Ports::default(), &shutdown).err();
    let text = error.expect("the port is taken").to_string();
    assert!(text.contains(&served.address().to_string()), "{text}");
    assert!(text.contains("Choose a free address"), "{text}");
}

#[tokio::test]
async fn a_stopped_server_ends_all_its_threads() {
    let mut served = Served::joined();
    // An open, idle connection does not delay the shutdown.
    let _idle = tokio::net::TcpStream::connect(served.address())
        .await
        .unwrap();
    let client = http::get(&served, "/version").await;
    assert_eq!(client.status, 200);
    served.shutdown.cancel();
    let address = served.address();
    served.running.stopped().await;
    assert!(tokio::net::TcpStream::connect(address).await.is_err());
}
