//! The program that a simulated machine runs. It assembles a node as the real binary does.

use super::{Machine, Node, PEER_PORT};
use crate::nodes::backups::Store;
use crate::nodes::disk;
use crate::nodes::switch::source::Source;
use crate::nodes::threads::Process;
use crate::nodes::world::sleep_ms;
use quorate_backup::upload::{Archiver, Setup};
use quorate_base::env::sim::Tape;
use quorate_base::env::threads::wait;
use quorate_base::env::{Clock, Environment};
use quorate_member::metrics::Metrics;
use quorate_member::transport::{Dialer, PeerPort};
use quorate_member::{Handle, LifecycleError, Limits, Running};
use quorate_node::NodeConfig;
use quorate_node::sim::{Backups, Config, Service, Settings};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const DRAIN_MS_MAX: u64 = 300;

#[derive(Clone)]
pub struct Program {
    pub config: NodeConfig,
    pub settings_file: Option<String>,
    /// The backup destination, or `None` if backup is disabled.
    pub store: Option<Store>,
    /// The cluster from which the node takes over, if it has a live switch.
    pub source: Option<Source>,
}

impl Machine {
    /// Runs a node until it stops or fails.
    pub(super) fn main(
        self: &Arc<Self>,
        program: &Program,
        process: Process,
        seed: u64,
    ) -> Result<(), LifecycleError> {
        let config = &program.config;
        let metrics = Arc::new(Metrics::default());
        let clock: Arc<dyn Clock> = self.clock.clone();
        let disk = disk::attach(Arc::clone(self), process);
        let environment = Environment {
            disk: disk.clone(),
            clock: Arc::clone(&clock),
            rng: Box::new(Tape::new(seed)),
        };
        let peers = self.peer_port();
        let limits = limits(seed);
        let mut running = Running::start(config, limits, environment, peers, Arc::clone(&metrics))?;
        let settings = Settings::open(config.hot.clone(), None, &metrics.server);
        let settings = Arc::new(settings.expect("without a file nothing can be wrong"));
        if let Some(text) = &program.settings_file {
            settings
                .take_file(text.as_bytes())
                .map_err(LifecycleError::Failed)?;
        }
        let archiver = self.start_backup(program, running.handle(), &metrics, seed);
        let rules = quorate_node::sim::switch::Rules::of(&program.config);
        let switcher = program
            .source
            .clone()
            .map(|source| source.switcher(running.handle(), rules, clock.clone(), disk, seed));
        let sigterm = Arc::new(Notify::new());
        self.state.lock().node = Some(Node {
            service: Service::new(
                // Small limits make watchers lag and get progress notifications within a run.
                Config {
                    whole_bytes_max: 256 << (seed / 32 % 16),
                    watch_crowd: 1 + (seed / 8 % 4) as usize,
                    watch_progress_ms: 300,
                    bcrypt_cost: 4,
                    backups: Backups {
                        archiver: archiver.clone(),
                        restorer: None,
                    },
                    switcher,
                    ..Config::of(config, limits)
                },
                running.handle(),
                clock,
                Box::new(Tape::new(!seed)),
                metrics,
                settings,
            ),
            handle: running.handle(),
            sigterm: Arc::clone(&sigterm),
        });
        if let Some(node) = self.node().filter(|_| program.source.is_some()) {
            self.threads
                .spawn_in(process, move || wait(node.service.run_switch()));
        }
        wait(async {
            tokio::select! {
                biased;
                ended = running.ended() => return ended,
                () = sigterm.notified() => running.handle().leave(),
            }
            // The server takes this long to send its clients away.
            sleep_ms(seed % DRAIN_MS_MAX);
            running.stop().await;
            if let Some(archiver) = archiver {
                archiver.close().await;
            }
            Ok(())
        })
    }

    fn peer_port(&self) -> PeerPort {
        let network = self.network.at(self.address);
        let listener = network.listen(SocketAddr::new(self.address, PEER_PORT));
        PeerPort {
            plaintext: Vec::new(),
            listeners: vec![listener.expect("the last process has ended")],
            dialer: Dialer {
                allows_plaintext: false,
                network,
                tls: None,
                capabilities: self.binary.lock().capabilities(&self.old_version.lock()),
                round_trip_max: Duration::ZERO,
            },
        }
    }

    fn start_backup(
        &self,
        program: &Program,
        handle: Handle,
        metrics: &Arc<Metrics>,
        seed: u64,
    ) -> Option<Arc<Archiver>> {
        let Store { archive, tuning } = program.store.clone()?;
        let archiver = Archiver::start(Setup {
            settings: program.config.backup.clone()?,
            tuning,
            opener: Arc::new(move || Ok(archive.clone())),
            quota: Box::new(|| None),
            handle,
            clock: self.clock.clone(),
            rng: Box::new(Tape::new(seed.rotate_left(1))),
            metrics: Arc::clone(metrics),
        });
        Some(Arc::new(
            archiver.expect("a simulated thread always starts"),
        ))
    }
}

/// Returns memory limits that a simulation can exhaust, and a disk timeout that stalls can exceed.
fn limits(seed: u64) -> Limits {
    Limits {
        watching_bytes: 16 << 10 << (seed % 8),
        log_bytes: 256 << 10 << (seed / 512 % 9),
        catchup_bytes: 4 << 10 << (seed / 16_384 % 8),
        disk_timeout_ms: [5000, Limits::DISK_TIMEOUT_MS][(seed / 8192 % 2) as usize],
        ..Limits::default()
    }
}
