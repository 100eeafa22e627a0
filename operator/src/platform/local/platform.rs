//! The [`Platform`] implementation for child processes.
//!
//! `observe` reads and `apply` performs exactly one step. Neither makes decisions. `Local::keep`
//! starts and stops processes to match the slot count before each pass.
//!
//! Must not know: the purpose of a step, how a process is managed (`life.rs`), or how a member is
//! called (`platform/members.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;

use crate::certificates::Encryption;
use crate::crd::{KvCluster, KvClusterStatus};
use crate::desired::Sizes;
use crate::ids::{Slot, SlotUid};
use crate::manifest;
use crate::observed::{
    AuthView, InstanceView, LifeState, MembershipView, NodeView, ObjectView, Observed, Pending,
    RestoreSource, Seen, SlotsView, Verification, VolumeView,
};
use crate::plan::Step;
use crate::platform::auth::declaration;
use crate::platform::calls::who_can_say;
use crate::platform::io::{entropy, now};
use crate::platform::members::{Answer, IDENTITY_TIMEOUT, leader_slot};
use crate::platform::restore::{self, Source};
use crate::reconcile::{Observation, Platform};
use crate::record::{Record, Usage};
use crate::settings;
use crate::validate::SettingsCheck;

use super::cluster::Local;
use super::life::Life;
use super::ports::SLOTS_MAX;
use super::state::State;
use super::volume::Volume;
use super::{Error, files};

/// A new process that does not respond counts as starting for this long, and then as running.
const STARTING_MS: i64 = 10_000;

impl Local {
    fn life_view(
        &self,
        slot: Slot,
        life: &Life,
        node: Option<&Seen<NodeView>>,
        revision: &str,
    ) -> InstanceView {
        let answered = matches!(node, Some(Seen::Known(_)));
        let young = now() < life.started_at.plus(STARTING_MS);
        let state = match life.death() {
            Some(death) => LifeState::Dead(death),
            None if life.stopping_since.is_some() => LifeState::Stopping,
            None if !answered && young => LifeState::Starting,
            None => LifeState::Running,
        };
        InstanceView {
            uid: life.uid.clone(),
            began: Some(life.started_at),
            ready: node.and_then(Seen::known).is_some_and(|node| node.ready),
            state,
            volume: Some(life.volume.clone()),
            endpoint: Some(self.ports.client(slot).to_string()),
            outdated: life.runs() && life.revision != revision,
            ..waiting_for_volume(slot, self.node_name(slot), life.epoch)
        }
    }

    fn lives(&self, nodes: &BTreeMap<Slot, Seen<NodeView>>) -> BTreeMap<Slot, InstanceView> {
        let mut lives = BTreeMap::new();
        let epoch = self.epoch_due();
        let revision = self.revision();
        for (slot, keeper) in &self.keepers {
            if let Some(life) = keeper.life() {
                let view = self.life_view(*slot, life, nodes.get(slot), &revision);
                lives.insert(*slot, view);
            } else if self.state.slots.is_some_and(|count| slot.0 < count) {
                // A process that should run but was not started is waiting for its volume, or for
                // the check or the adoption of a copy.
                let name = self.node_name(*slot);
                let mut view = waiting_for_volume(*slot, name, epoch);
                if !self.has_passed || self.state.status.copies.is_some() {
                    view.state = LifeState::Pending(Pending::Other);
                }
                lives.insert(*slot, view);
            }
        }
        lives
    }

    pub(super) fn volumes(&self) -> Result<BTreeMap<Slot, VolumeView>, Error> {
        let mut volumes = BTreeMap::new();
        for slot in (0..SLOTS_MAX).map(Slot) {
            if let Some(view) = Volume::of(&self.slot_dir(slot)).view()? {
                volumes.insert(slot, view);
            }
        }
        Ok(volumes)
    }

    /// Queries the identity of each running node. A response with another PID counts as no
    /// response.
    async fn nodes(&mut self) -> BTreeMap<Slot, Seen<NodeView>> {
        let keepers = self.keepers.iter();
        let running =
            keepers.filter_map(|(slot, keeper)| Some((*slot, keeper.running()?.process.pid)));
        let running: BTreeMap<Slot, u32> = running.collect();
        let slots: Vec<Slot> = running.keys().copied().collect();
        let answers = self.admin.identities(&slots).await;
        let ready = self.ready(&answers).await;
        let ours = |(slot, answer): (Slot, Seen<Answer>)| {
            let node = match answer {
                Seen::Known(Answer { node, pid, .. }) if running.get(&slot) == Some(&pid) => {
                    Seen::Known(NodeView {
                        ready: ready.contains(&slot),
                        ..node
                    })
                }
                Seen::Known(Answer { pid, .. }) => Seen::Unknown(format!(
                    "port {} is in use by process {pid}, which does not belong to this cluster",
                    self.ports.admin(slot).port()
                )),
                Seen::Unknown(why) => Seen::Unknown(why),
            };
            (slot, node)
        };
        answers.into_iter().map(ours).collect()
    }

    /// Returns the joined nodes that pass their readiness check. The checks run concurrently.
    async fn ready(&self, answers: &BTreeMap<Slot, Seen<Answer>>) -> BTreeSet<Slot> {
        let mut asked = tokio::task::JoinSet::new();
        for (slot, answer) in answers {
            let joined = answer
                .known()
                .is_some_and(|answer| answer.node.state.is_joined());
            if joined {
                let slot = *slot;
                let address = self.ports.client(slot);
                asked.spawn(async move { (slot, serves(address).await) });
            }
        }
        let answers = asked.join_all().await;
        answers
            .into_iter()
            .filter_map(|(slot, ready)| ready.then_some(slot))
            .collect()
    }

    async fn membership(
        &mut self,
        record: &Record,
        nodes: &BTreeMap<Slot, Seen<NodeView>>,
    ) -> Seen<MembershipView> {
        let members = match who_can_say(record, nodes, self.leader) {
            Ok(members) => members,
            Err(why) => return Seen::Unknown(why.to_owned()),
        };
        let seen = self.admin.membership(&members).await;
        if let Some(view) = seen.known() {
            self.leader = leader_slot(view);
        }
        seen
    }

    async fn auth(&mut self, cluster: &KvCluster, membership: &Seen<MembershipView>) -> AuthView {
        let Some(spec) = &cluster.spec.auth else {
            return AuthView::Undeclared;
        };
        let secrets = manifest::secrets(&self.state.manifest, cluster, spec.secret_names());
        let declaration = secrets.and_then(|secrets| declaration(spec, &secrets));
        let declaration = declaration.map_err(with_secret_hint);
        self.admin.compare_auth(membership, declaration).await
    }

    fn restore(&mut self, cluster: &KvCluster, record: &Record) -> RestoreSource {
        let Some(spec) = restore::wanted(cluster, record) else {
            return RestoreSource::Unused;
        };
        let secrets = manifest::secrets(&self.state.manifest, cluster, spec.access.secret_names());
        let source = secrets.and_then(|secrets| Source::new(spec, &secrets, &self.state.uid.0));
        self.admin.prepare_restore(source.map_err(with_secret_hint))
    }

    /// Applies a step to the operator's persistent record, and saves that.
    fn record(&mut self, step: &Step) -> Result<(), Error> {
        let mut status = self.state.status.clone();
        let record = step.recorded(&status.record());
        let record = record.ok_or_else(|| {
            Error::Refused(format!(
                "step {} does not write to the state file",
                step.name()
            ))
        })?;
        status.set_record(&record);
        self.save(State {
            status,
            ..self.state.clone()
        })
    }

    fn set_slots(&mut self, count: u32, was: Option<u32>) -> Result<(), Error> {
        if self.state.slots == Some(count) {
            return Ok(());
        }
        if self.state.slots != was {
            return Err(Error::Conflict(format!(
                "the number of members changed to {:?}, but {was:?} was expected",
                self.state.slots
            )));
        }
        if count > SLOTS_MAX {
            return Err(Error::Refused(format!(
                "{count} members exceed the limit of {SLOTS_MAX}"
            )));
        }
        self.save(State {
            slots: Some(count),
            ..self.state.clone()
        })
    }

    fn restart(&mut self, slot: Slot, uid: &SlotUid) -> Result<(), Error> {
        let keeper = self.keeper(slot)?;
        match keeper.life() {
            Some(life) if life.uid == *uid && !life.runs() => self.start(slot, now()),
            // The process was already restarted, or the state has changed since the step was
            // planned.
            _ => Ok(()),
        }
    }
}

impl Platform for Local {
    type Error = Error;
    type Live = ();

    fn settings(&self) -> SettingsCheck {
        self.settings
    }

    async fn read(&self) -> Result<Option<KvCluster>, Error> {
        let mut cluster = self.cluster.clone();
        cluster.metadata.uid = Some(self.state.uid.0.clone());
        cluster.metadata.generation = Some(self.state.generation);
        cluster.status = Some(self.state.status.clone());
        Ok(Some(cluster))
    }

    async fn observe(&mut self, cluster: KvCluster) -> Result<Observation<()>, Error> {
        let record = self.state.status.record();
        let nodes = self.nodes().await;
        let membership = self.membership(&record, &nodes).await;
        let auth = self.auth(&cluster, &membership).await;
        let restore = self.restore(&cluster, &record);
        let volumes = match self.volumes() {
            Ok(volumes) => Seen::Known(volumes),
            Err(error) => Seen::Unknown(error.to_string()),
        };
        let slots = SlotsView {
            count: self.state.slots,
            refused: None,
            left: false,
            lives: self.lives(&nodes),
            revision: Some(self.revision()),
            volume_bytes: None,
            other_class: false,
            can_roll_back: false,
            is_rolled_back: false,
        };
        let object = ObjectView {
            uid: self.state.uid.clone(),
            namespace: None,
            name: self.state.name.clone(),
            generation: self.state.generation,
            deleting: false,
            orphans: false,
            finalizer: None,
            keyspaces: Seen::Known(Vec::new()),
            is_replaced: false,
            requests_stay: true,
            unreadable: self.unreadable.clone(),
        };
        let quota = Sizes::of(&cluster.spec).quota(Usage::of(&nodes, &record), []);
        let settings = settings::file(&cluster.spec, quota.bytes);
        let objects_due = (!self.has_settings(&settings)).then(|| "the settings file".to_owned());
        let observed = Observed {
            object,
            record,
            slots: Seen::Known(slots),
            volumes,
            nodes,
            membership,
            objects_due: Seen::Known(Vec::from_iter(objects_due)),
            settings: settings::file_digest(&cluster.spec, quota.bytes),
            quota,
            encryption: Encryption::NotOffered,
            auth,
            strays: Seen::Known(Vec::new()),
            switch: None,
            restore,
            verification: Seen::Known(Verification::Off),
            budget_due: false,
            now: now(),
            entropy: entropy(),
        };
        Ok(Observation {
            cluster,
            observed,
            live: (),
        })
    }

    fn is_retryable(error: &Error) -> bool {
        matches!(error, Error::NotYet(_))
    }

    async fn apply(&mut self, seen: &mut Observation<()>, step: &Step) -> Result<(), Error> {
        match step {
            // A manifest file has no finalizer, certificates or labels.
            Step::SetFinalizer { .. }
            | Step::DropFinalizer
            | Step::Certify { .. }
            | Step::RevokeStrays { .. }
            | Step::LabelSlot { .. }
            | Step::SelectSlot { .. } => Ok(()),
            // The settings file is the only supporting object.
            Step::EnsureObject { .. } => self.write_settings(seen.observed.quota.bytes),
            // The operator never edits the user's manifest.
            Step::DropRequest { .. } => Ok(()),
            Step::Latch(_)
            | Step::WriteIntent(_)
            | Step::ClearIntent { .. }
            | Step::WriteRecovery(_)
            | Step::ClearRecovery { .. }
            | Step::WriteCopies(_)
            | Step::NoteRequest { .. } => self.record(step),
            Step::EnsureVolume { stamp, adopt } => {
                let dir = self.slot_dir(stamp.slot);
                files::create_dir(&dir)?;
                match adopt {
                    Some(uid) => Volume::of(&dir).adopt(uid, stamp),
                    None => Volume::of(&dir).ensure(stamp),
                }
            }
            Step::DeleteVolume { slot, uid } => {
                Volume::of(&self.slot_dir(*slot)).mark_deleting(uid)
            }
            Step::ReleaseVolume { slot, uid } => Volume::of(&self.slot_dir(*slot)).release(uid),
            // A directory has no size, there is no StatefulSet, and a process always stops.
            Step::ResizeVolume { .. }
            | Step::OrphanSlots
            | Step::RollBack
            | Step::AbandonSlot { .. } => Err(Error::Refused(format!(
                "step {} does not apply to a local cluster",
                step.name()
            ))),
            Step::SetSlots { count, was } => self.set_slots(*count, *was),
            Step::DeleteSlots => self.save(State {
                slots: None,
                ..self.state.clone()
            }),
            Step::StopSlot { slot, uid, asking } => {
                self.admin.ask_to_stop(&seen.observed, *asking).await?;
                self.keeper(*slot)?.stop(uid, now())
            }
            Step::RestartSlot { slot, uid } => self.restart(*slot, uid),
            Step::Restore { .. }
            | Step::Bootstrap { .. }
            | Step::Recover { .. }
            | Step::AdmitClients { .. }
            | Step::TrustAuthorities { .. }
            | Step::FinishSwitch(_)
            | Step::ForgetEtcd
            | Step::MemberAdd { .. }
            | Step::Join { .. }
            | Step::Promote { .. }
            | Step::TransferLeader { .. }
            | Step::MemberRemove { .. }
            | Step::DeclareAuth { .. } => {
                let cluster = self.state.name.clone();
                let name = |slot| format!("{cluster}-{slot}");
                Ok(self.admin.call(&seen.observed, step, name).await?)
            }
        }
    }

    async fn publish(
        &mut self,
        _seen: &Observation<()>,
        status: &KvClusterStatus,
    ) -> Result<(), Error> {
        self.has_passed = true;
        let mut status = status.clone();
        // Keep the stored operator records, because `status` was built from an earlier observation
        // and must not undo what a step of this pass has written.
        status.set_record(&self.state.status.record());
        if status == self.state.status {
            return Ok(());
        }
        self.save(State {
            status,
            ..self.state.clone()
        })
    }
}

fn with_secret_hint(why: String) -> String {
    why + " For a local cluster, add the Secret to the manifest as another YAML document."
}

/// Returns the view of a member that has no process yet. `epoch` is the one it will start with.
fn waiting_for_volume(slot: Slot, label: String, epoch: u64) -> InstanceView {
    InstanceView {
        epoch: Some(epoch),
        began: None,
        ready_since: None,
        outdated: false,
        labelled: true,
        trouble: None,
        host: None,
        zone: None,
        is_overdue: false,
        orphan: false,
        uid: SlotUid(format!("none-{slot}")),
        state: LifeState::Pending(Pending::VolumeMissing),
        ready: false,
        volume: None,
        label,
        endpoint: None,
        role_label: None,
        has_labels: false,
        withdrawn: None,
        memory_limit_bytes: None,
    }
}

/// Returns whether the node passes its readiness check, a plain HTTP request to the client port.
async fn serves(address: SocketAddr) -> bool {
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let Ok(url) = format!("http://{address}/readyz").parse() else {
        return false;
    };
    let response = timeout(IDENTITY_TIMEOUT, client.get(url)).await;
    matches!(response, Ok(Ok(response)) if response.status().is_success())
}
