//! Starts a member: builds the log, state machine, core and driver from its data directory.

use crate::core::{Core, CoreConfig, PROMOTE_LAG_MAX, TICKS_PER_HEARTBEAT};
use crate::driver::addresses::check_addresses;
use crate::driver::disk::DiskThread;
use crate::driver::history::{History, leftovers};
use crate::driver::timed::time_syncs;
use crate::driver::{Driver, Ended};
use crate::lifecycle::Lifecycle;
use crate::lifecycle::directory::{Directory, Log};
use crate::lifecycle::error::LifecycleError;
use crate::transport::Local;
use quorate_base::env::Disk;
use quorate_base::feature_level::FeatureLevel;
use quorate_raft::{Config, Node, Term};
use quorate_storage::revision_log::Options;
use quorate_storage::space::catchup_bytes_max;
use quorate_storage::{Identity, PeerAddresses};
use std::sync::Arc;
use std::sync::atomic::Ordering;

const APPEND_BYTES_MAX: usize = 1 << 20;
const INFLIGHT_APPENDS_MAX: usize = 256;
/// The maximum number of ReadIndex requests that are pending in Raft.
const CORE_READS_MAX: usize = 1024;

impl Lifecycle {
    pub(super) fn run_member(&mut self, identity: Identity) -> Result<Ended, LifecycleError> {
        let directory = self.directory(identity);
        let log = self.take_log(&directory)?;
        let history_disk = self.history_disk();
        let options = self.history_options(&directory);
        let (wal, mut store, restored) = directory.open(log, &history_disk, options)?;
        if identity.recovering {
            self.dir.end_recovery()?;
        }
        store.answer_only(self.shared.boot_nonce);
        store.support_up_to(self.dialer.capabilities.max_level)?;
        let level = identity.feature_level.max(store.feature_level());
        self.shared.feature_level.store(level.0, Ordering::Relaxed);
        let ours = &self.config.advertise_peer_urls;
        check_addresses(identity.member_id, ours, &store.reader().members())?;
        let last = restored.entries.last().map(|entry| entry.id.index);
        let log_found = last.unwrap_or(restored.snapshot.last.index);
        let cleanup_at = (!leftovers(&*history_disk)?.is_empty()).then_some(log_found);
        let lacks_state = restored.repair.as_ref().is_some_and(|it| it.state_is_lost);
        (self.shared.lacks_state).store(lacks_state, Ordering::Release);
        // Only data from etcd has a snapshot from before the first election, which starts term 2.
        // No older version has run on it.
        let is_imported = restored.snapshot.last.term == Term(1) && last.is_none();
        self.has_created_cluster |= is_imported && level == FeatureLevel::FIRST;
        let seed = self.env.rng.next_u64();
        let raft = Node::new(self.raft_config(&identity, seed), restored)
            .map_err(LifecycleError::Contradiction)?;
        let mut core = Core::new(self.core_config(&identity), raft, store);
        core.set_quarantined(self.shared.quarantine.reason().is_some());
        let local = self.local(&identity);
        self.transport.identify(Some(local.clone()));
        let shared = Arc::clone(&self.shared);
        let metrics = Arc::clone(&self.metrics);
        let clock = Arc::clone(&shared.clock);
        let disk = DiskThread::start(wal, Arc::clone(&shared.turns), clock, Arc::clone(&metrics))
            .map_err(LifecycleError::Thread)?;
        self.log_in_use = disk.log_in_use();
        let history = History {
            disk: history_disk,
            options,
            local,
            log_found,
            cleanup_at,
            level_writer: self.dir.feature_level_writer(),
            peers: Arc::clone(&self.seen),
        };
        let transport = Arc::clone(&self.transport);
        let mut driver = Driver::new(core, disk, transport, shared, metrics, history);
        let ended = match driver.serve_state() {
            Ok(()) => self.shared.turns.run(Box::new(driver)),
            Err(ended) => ended,
        };
        self.shared.close_state();
        Ok(ended)
    }

    pub(super) fn directory(&self, identity: Identity) -> Directory {
        Directory {
            disk: Arc::clone(&self.env.disk),
            identity,
            peers: self.seen.lock().known(),
        }
    }

    /// Returns the log that this start has already opened, or else examines it.
    pub(super) fn take_log(&mut self, directory: &Directory) -> Result<Log, LifecycleError> {
        match self.opened.take() {
            Some(opened) => Ok(Log::Open(Box::new(opened))),
            None => directory.examine_log(directory.log_options()),
        }
    }

    pub(super) fn history_options(&self, directory: &Directory) -> Options {
        Options {
            tail_bytes_max: self.limits.log_bytes as u64,
            segment_bytes: self.limits.segment_bytes,
            ..directory.history_options()
        }
    }

    /// Returns the disk for the revision log, wrapped so that its syncs are timed.
    fn history_disk(&self) -> Arc<dyn Disk> {
        let disk = Arc::clone(&self.env.disk);
        let clock = Arc::clone(&self.shared.clock);
        let times = self.metrics.storage.history_sync_seconds.clone();
        time_syncs(disk, clock, times)
    }

    fn raft_config(&self, identity: &Identity, seed: u64) -> Config {
        let ticks = TICKS_PER_HEARTBEAT;
        let election = self.config.election_ms * ticks / self.config.heartbeat_ms.max(1);
        Config {
            id: identity.member_id,
            election_ticks: u32::try_from(election).unwrap_or(u32::MAX / 4),
            heartbeat_ticks: u32::try_from(ticks).unwrap_or(1),
            seed,
            append_bytes_max: APPEND_BYTES_MAX,
            inflight_appends_max: INFLIGHT_APPENDS_MAX,
            inflight_bytes_max: self.limits.log_bytes / 4,
            uncommitted_bytes_max: self.limits.log_bytes,
            pending_reads_max: CORE_READS_MAX,
            promote_lag_max: PROMOTE_LAG_MAX,
        }
    }

    fn core_config(&self, identity: &Identity) -> CoreConfig {
        let entries = self.config.snapshot_catchup_entries;
        // The entries in memory are in the log on disk too, so both limits apply.
        let catchup_bytes = catchup_bytes_max(self.shared.volume.space().total_bytes);
        CoreConfig {
            boot_nonce: self.shared.boot_nonce,
            cluster_uuid: identity.cluster_uuid,
            cluster_id: identity.cluster_id,
            directory_id: identity.directory_id,
            incarnation: identity.incarnation,
            life: self.dir.life(),
            epoch: identity.epoch,
            name: self.config.name.clone(),
            client_urls: self.config.advertise_client_urls.clone(),
            election_ms: self.config.election_ms,
            tick_ms: (self.config.heartbeat_ms / TICKS_PER_HEARTBEAT).max(1),
            slow_apply_ms: self.config.slow_apply_ms,
            catchup_entries: usize::try_from(entries).unwrap_or(usize::MAX / 2),
            catchup_bytes_max: (catchup_bytes as usize).min(self.limits.catchup_bytes),
            limits: self.limits,
            max_learners: self.config.max_learners,
            strict_reconfig_check: self.config.strict_reconfig_check,
            comparison: self.config.comparison,
            capabilities: self.dialer.capabilities.clone(),
            recorded_level: identity.feature_level,
            is_new_cluster: self.has_created_cluster,
            rollback_window_ms: self.config.rollback_window_ms,
            serving: self.shared.status.load().serving,
        }
    }

    fn local(&self, identity: &Identity) -> Local {
        Local {
            cluster_uuid: identity.cluster_uuid,
            epoch: identity.epoch,
            member: identity.member_id,
            life: self.dir.life(),
            peer_urls: self.config.advertise_peer_urls.clone(),
            seeds: self.seen.lock().seeds().to_vec(),
            addresses: PeerAddresses::read(&*self.env.disk, identity.directory_id),
            election_ms: self.config.election_ms,
            dialer: self.dialer.clone(),
        }
    }
}
