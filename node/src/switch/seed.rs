//! Creates the cluster of a switch from a snapshot of etcd.
//!
//! The node stays unjoined until the import is durable, so after a crash it starts again.

use super::{Fault, INTERVAL, Switcher};
use quorate_backup::restore::Destination;
use quorate_base::env::threads::offload;
use quorate_kv::{Import, Raise};
use quorate_member::{Bootstrap, HISTORY_DIR, Handover, Origin, Phase, RequestError};
use std::time::Duration;

pub(super) const SEEDING: &str = "seeding";
/// The pause after a failure doubles up to this, because a snapshot is expensive for etcd.
const RETRY_MAX: Duration = Duration::from_secs(30);

impl Switcher {
    /// Makes this node the first member of a cluster that mirrors etcd, if it is unjoined. That
    /// happens in the background.
    pub fn request_seed(&self, bootstrap: Bootstrap) {
        self.local.lock().bootstrap = Some(bootstrap);
    }

    pub(crate) fn is_seeding(&self) -> bool {
        self.setup.handle.status().phase == Phase::Unjoined && self.local.lock().bootstrap.is_some()
    }

    pub(super) async fn seed(&self) {
        let mut pause = INTERVAL;
        for url in self.setup.urls.iter().cycle() {
            self.until(|| self.is_seeding()).await;
            let result = self.seed_from(url).await;
            self.note(SEEDING, result);
            self.sleep(pause).await;
            pause = RETRY_MAX.min(2 * pause);
        }
    }

    async fn seed_from(&self, url: &str) -> Result<(), Fault> {
        let source = self.etcd().head(url).await?.cluster;
        // This fails early for a version or a user with which the switch could not finish.
        self.etcd().auth_status(url).await?;
        if let Some(alarm) = self.etcd().alarms(url).await?.first() {
            return Err(Fault::Other(format!(
                "etcd has the alarm {}. If a switch has already finished, etcd is outdated: add \
                 this node to the new cluster instead. Otherwise, fix the cause and disarm it",
                alarm.kind.name()
            )));
        }
        tracing::info!(url, "importing a snapshot of etcd");
        let to = self.setup.seed.clone();
        to.prepare_one_point().map_err(Fault::other)?;
        self.etcd().snapshot(url, &to).await?;
        let marked = offload(move || {
            let mut import = Import::begin(to.disk, to.dir, to.options)?;
            import.seed_switch(source);
            import.flush()
        });
        marked
            .await
            .ok_or(RequestError::Stopped)?
            .map_err(Fault::other)?;

        let bootstrap = self
            .local
            .lock()
            .bootstrap
            .clone()
            .ok_or(RequestError::Stopped)?;
        let unchanged = Handover {
            raise: Raise::By(0),
            backup_record: String::new(),
        };
        let created = self
            .setup
            .handle
            .bootstrap_from(bootstrap, Origin::Restored(unchanged, None));
        created.await.map_err(Fault::other)?;
        let adopted = Destination {
            dir: HISTORY_DIR,
            ..self.setup.seed.clone()
        };
        adopted.forget_source().map_err(Fault::other)
    }
}
