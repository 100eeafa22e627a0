//! Recovery from a lost quorum, by hand: data of an epoch that has ended stays out (*fenced*), and
//! one member may be told to begin the next epoch alone.
//!
//! A node is told by `--epoch` which life of the cluster it is to take part in. A directory of an
//! earlier one does not open its log: no vote, no campaign, no reads, and no peer hears of it.
//! `Recover` makes such a directory the only member of the new epoch. All that its log holds stays,
//! committed or not: the log gets one more entry, a membership of this member alone, which is in
//! force as soon as it stands there. The identity comes first and says so (`recovering`), so that a
//! crash in between is completed by the next start and never leaves a log that can elect itself in
//! an epoch in which others still vote. Everybody else of the old membership counts as removed when
//! that entry is applied.
//! Must not know: who decides that a quorum is lost.

use crate::driver::history::HISTORY_DIR;
use crate::lifecycle::directory::newest_voters;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::WAL_DIR;
use crate::lifecycle::{Idle, Lifecycle};
use crate::types::{AdminError, Recover, RequestError};
use quorate_kv as kv;
use quorate_storage::{Identity, Verdict, Wal, WalOptions};
use std::sync::Arc;

impl Lifecycle {
    /// Stays out, until `Recover` or `Join` gives the directory a part in the new epoch.
    pub(super) fn stay_fenced(&mut self, identity: Identity) -> Result<Idle, LifecycleError> {
        let (epoch, told) = (identity.epoch, self.config.epoch);
        tracing::warn!(
            member = %identity.member_id,
            epoch,
            told,
            "the data of this member is of an epoch that has ended: it neither votes, campaigns nor \
             serves. It waits for Recover, if it is the one to survive, or to be replaced"
        );
        self.wait(&RequestError::Fenced { epoch, told })
    }

    /// etcd's `--force-new-cluster`: begins the next epoch without waiting for `Recover`.
    pub(super) fn force_new_cluster(&mut self) -> Result<(), LifecycleError> {
        let refused = |why| LifecycleError::Failed(format!("--force-new-cluster: {why}"));
        let Some(identity) = self.dir.identity().filter(|it| !it.removed && !it.stale) else {
            return Err(refused(
                "this directory holds no member that could go on; check --data-dir".to_owned(),
            ));
        };
        let (cluster_uuid, epoch) = (
            identity.cluster_uuid,
            self.config.epoch.max(identity.epoch + 1),
        );
        self.config.epoch = epoch;
        self.check_recovery(Recover {
            cluster_uuid,
            epoch,
        })
        .map_err(|error| refused(error.to_string()))?;
        Ok(self.dir.begin_recovery(epoch)?)
    }

    /// Whether this directory can begin the epoch alone; its log is open afterwards. Nothing else
    /// is changed.
    pub(super) fn check_recovery(&mut self, recover: Recover) -> Result<(), AdminError> {
        let invalid =
            |text: String| Err(AdminError::Invalid(format!("{text}. Nothing was changed")));
        let Some(identity) = self.dir.identity() else {
            return Err(RequestError::Unjoined.into());
        };
        if recover.cluster_uuid != identity.cluster_uuid {
            return Err(AdminError::AlreadyJoined {
                member_id: identity.member_id.0,
                cluster: uuid::Uuid::from_bytes(identity.cluster_uuid).to_string(),
            });
        }
        let told = self.config.epoch;
        if recover.epoch != told {
            return invalid(format!(
                "epoch {} cannot begin on a node that was started with --epoch={told}: start it with \
                 --epoch={}",
                recover.epoch, recover.epoch
            ));
        }
        if let Err(text) = self.open_to_recover(&identity) {
            return invalid(text);
        }
        let opened = self.opened.as_ref();
        let voters = opened.and_then(|(_, recovered)| newest_voters(&*self.env.disk, recovered));
        if !voters.is_some_and(|voters| voters.contains(&identity.member_id)) {
            return invalid(format!(
                "member {} does not vote by its own data: recover from a member that does",
                identity.member_id
            ));
        }
        Ok(())
    }

    /// Opens the log of a directory that is whole; what is damaged would have to be sent again by
    /// others, and there are none in a new epoch.
    fn open_to_recover(&mut self, identity: &Identity) -> Result<(), String> {
        const REMEDY: &str = "recover from another member, or restore a backup";
        if self.opened.is_some() {
            return Ok(());
        }
        let mut options = WalOptions::new(identity.directory_id, identity.incarnation);
        options.was_member = true;
        let disk = Arc::clone(&self.env.disk);
        let examined =
            Wal::examine(disk, WAL_DIR, options).map_err(|error| format!("{error}: {REMEDY}"))?;
        if examined.recovered().verdict == Verdict::Corrupt {
            let damage = examined.damage().join("; ");
            return Err(format!("its log is damaged ({damage}): {REMEDY}"));
        }
        let begins_late = examined.recovered().base.is_some();
        let state = kv::Store::peek_members(&*self.env.disk, HISTORY_DIR);
        if begins_late && !matches!(state, Ok(Some(_))) {
            return Err(format!(
                "its history is damaged, and its log does not reach back to the beginning: {REMEDY}"
            ));
        }
        let opened = examined
            .recover()
            .map_err(|error| format!("{error}: {REMEDY}"))?;
        self.opened = Some(opened);
        Ok(())
    }
}
