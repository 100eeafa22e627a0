//! Manual recovery from quorum loss: data from an earlier epoch is *fenced*, and one member can
//! start the next epoch alone.
//!
//! `--epoch` tells a node which epoch of the cluster to participate in. A node with a data
//! directory from an earlier epoch only reports where its log ends. It does not vote, campaign,
//! serve reads or contact peers.
//!
//! `Recover` makes such a node the only member of the new epoch. It keeps every entry in its log,
//! committed or not. It appends a membership with itself as the only voter, which takes effect
//! immediately. When that entry is applied, all other members of the old membership count as
//! removed.
//!
//! The identity is written first, with the `recovering` flag. The next start therefore completes a
//! recovery that a crash interrupted. A crash never leaves a log that can elect itself in an epoch
//! in which other members still vote.
//!
//! This module does not decide whether quorum is lost.

use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::plan::Missing;
use crate::lifecycle::{Idle, Lifecycle, diverged};
use crate::types::{AdminError, MemberStatus, Recover, RequestError};
use quorate_raft::EntryId;
use quorate_storage::{Identity, Recovered};

const REMEDY: &str = "recover from another member, or run `quorate snapshot restore` with a backup or this \
    directory as its source";
const UNCHANGED: &str = ". Nothing was changed";

impl Lifecycle {
    /// Waits until `Recover` or `Join` admits the fenced directory to the new epoch.
    pub(super) fn stay_fenced(&mut self, identity: Identity) -> Result<Idle, LifecycleError> {
        let epoch = identity.epoch;
        let told = self.config.epoch;
        tracing::warn!(
            member = %identity.member_id,
            epoch,
            told,
            "this member is fenced because its data is from an earlier epoch: it does not vote, \
             campaign or serve requests. Send it Recover to recover the cluster from its data, or \
             replace it"
        );
        if let Some(last) = self.end_of_voters_log(&identity) {
            self.shared.publish(MemberStatus {
                last: last.index.0,
                last_term: last.term.0,
                ..MemberStatus::clone(&self.shared.status.load())
            });
        }
        self.wait(&RequestError::Fenced { epoch, told })
    }

    /// Returns the last entry if this member could start an epoch. It changes nothing.
    fn end_of_voters_log(&self, identity: &Identity) -> Option<EntryId> {
        let directory = self.directory(*identity);
        let log = directory.examine_log(directory.log_options()).ok()?;
        self.end_to_recover(identity, log.recovered()).ok()
    }

    /// Begins the irreversible quorum recovery, which startup completes.
    pub(super) fn begin_recovery(&mut self, recover: Recover) -> Result<(), LifecycleError> {
        if let Some(reason) = recover.quarantine {
            let quarantined = self.shared.quarantine.begin(reason);
            quarantined.map_err(LifecycleError::Quarantine)?;
        }
        Ok(self.dir.begin_recovery(recover.epoch)?)
    }

    /// etcd's `--force-new-cluster`: begins the next epoch without waiting for `Recover`.
    pub(super) fn force_new_cluster(&mut self) -> Result<(), LifecycleError> {
        let refused = |why| LifecycleError::Failed(format!("--force-new-cluster: {why}"));
        if let Some(damage) = diverged::damage(self.dir.identity(), &*self.env.disk) {
            return Err(refused(damage.report.clone()));
        }

        let Some(identity) = self
            .dir
            .identity()
            .filter(|identity| !identity.removed && !identity.stale)
        else {
            return Err(refused(
                "the data directory is empty, or its member is removed or stale; check --data-dir"
                    .to_owned(),
            ));
        };
        let cluster_uuid = identity.cluster_uuid;
        let epoch = self.config.epoch.max(identity.epoch + 1);
        self.config.epoch = epoch;
        let recover = Recover {
            cluster_uuid,
            epoch,
            quarantine: None,
        };
        let checked = self.check_recovery(recover);
        checked.map_err(|error| refused(error.to_string()))?;
        self.begin_recovery(recover)
    }

    /// Checks that this directory can start the epoch alone. It leaves the log open, and changes
    /// nothing but the torn ends of the logs.
    pub(super) fn check_recovery(&mut self, recover: Recover) -> Result<(), AdminError> {
        let invalid = |text: String| {
            let text = text.trim_end_matches(UNCHANGED);
            Err(AdminError::Invalid(format!("{text}{UNCHANGED}")))
        };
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
                "cannot start epoch {} on a node that was started with --epoch={told}: restart it \
                 with --epoch={}",
                recover.epoch, recover.epoch
            ));
        }
        self.open_to_recover(&identity).or_else(invalid)
    }

    /// Opens the log if the directory can start an epoch.
    fn open_to_recover(&mut self, identity: &Identity) -> Result<(), String> {
        if let Some((_, log)) = &self.opened {
            return self.end_to_recover(identity, log).map(drop);
        }

        let failed = |error: LifecycleError| match error.is_refusal() {
            true => error.to_string(),
            false => format!("{error}: {REMEDY}"),
        };
        let directory = self.directory(*identity);
        let log = self.take_log(&directory).map_err(failed)?;
        self.end_to_recover(identity, log.recovered())?;

        self.opened = Some(log.open().map_err(failed)?);
        Ok(())
    }

    /// Returns the directory's last entry, or the reason why it cannot start an epoch. A new epoch
    /// has no other members that could resend damaged data.
    fn end_to_recover(&self, identity: &Identity, log: &Recovered) -> Result<EntryId, String> {
        let directory = self.directory(*identity);
        let plan = directory.plan(&directory.disk, self.history_options(&directory), log);
        let plan = plan.map_err(|error| format!("{error}: {REMEDY}"))?;

        match &plan.entries {
            Err(Missing::Entries(damage)) => Err(format!(
                "its write-ahead log is damaged ({damage}): {REMEDY}"
            )),
            Err(Missing::State(_)) => Err(format!(
                "its revision log is damaged, and its write-ahead log no longer has the entries to \
                 rebuild it: {REMEDY}"
            )),
            Ok(_) if !plan.roster.is_voter(identity.member_id) => Err(format!(
                "member {} is not a voter according to its own data: recover from a voter",
                identity.member_id
            )),
            Ok(entries) => Ok(entries.last().map_or(plan.applied, |entry| entry.id)),
        }
    }
}
