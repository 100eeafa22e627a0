//! Starts a node's continuous backup, and prepares it to restore one.

use crate::RunError;
use crate::config::NodeConfig;
use crate::settings::Settings;
use quorate_backup::restore::{Destination, Restorer};
use quorate_backup::store::Location;
use quorate_backup::upload::{Archiver, Setup, Tuning};
use quorate_base::env::real::SystemRng;
use quorate_base::env::{Clock, Disk, Rng as _};
use quorate_member::metrics::Metrics;
use quorate_member::{Handle, RESTORE_DIR};
use std::sync::Arc;

/// The parts of a node that read and write backups.
#[derive(Clone, Debug, Default)]
pub struct Backups {
    /// Set if continuous backup is enabled.
    pub archiver: Option<Arc<Archiver>>,
    /// Set if the node has an admin service, through which it can be told to restore.
    pub restorer: Option<Arc<Restorer>>,
}

impl Backups {
    pub(crate) fn start(
        config: &NodeConfig,
        handle: &Handle,
        disk: Arc<dyn Disk>,
        clock: &Arc<dyn Clock>,
        metrics: &Arc<Metrics>,
        settings: &Arc<Settings>,
    ) -> Result<Self, RunError> {
        let mut rng = SystemRng::open().map_err(RunError::Random)?;
        let restorer = config.listen_admin.map(|_| {
            let to = Destination::new(disk, RESTORE_DIR, rng.next_u64());
            let clock = Arc::clone(clock);
            let metrics = Arc::clone(metrics);
            Restorer::new(to, crate::snapshot::import, clock, metrics)
        });
        let archiver = config.backup.clone().map(|backup| {
            let settings = Arc::clone(settings);
            let setup = Setup {
                opener: Location::of(&backup).map_err(RunError::Backup)?.opener(),
                settings: backup,
                tuning: Tuning::default(),
                quota: Box::new(move || settings.quota_backend_bytes()),
                handle: handle.clone(),
                clock: Arc::clone(clock),
                rng: Box::new(rng),
                metrics: Arc::clone(metrics),
            };
            Archiver::start(setup)
                .map(Arc::new)
                .map_err(RunError::Thread)
        });
        Ok(Self {
            archiver: archiver.transpose()?,
            restorer,
        })
    }

    /// Stops the backup and restore threads without waiting for requests to the bucket.
    pub(crate) fn abort(&self) {
        self.archiver.iter().for_each(|it| it.abort());
        self.restorer.iter().for_each(|it| it.abort());
    }
}
