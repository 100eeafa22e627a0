//! A node's lifecycle, from an empty data directory to a member that runs, stops or is removed.
//!
//! One thread owns the member through all phases. It picks the phase from the identity in the data
//! directory:
//!
//! ```text
//!             Bootstrap, Join or flags
//!  Unjoined ──────────────────────────▶ Joined ──▶ Removed  (no longer a member)
//!                                        ▲  │
//!                       Recover or Join  │  └────▶ Stale    (an outdated directory)
//!  Fenced ───────────────────────────────┘
//!  (an earlier epoch)
//! ```
//!
//! A node never decides on its own to form a cluster. An empty directory waits for `Bootstrap` or
//! `Join`, or follows the static member list in its flags. Removal is permanent for a member ID:
//! the node can only `Join` again as a new member.
//!
//! This module does not depend on HTTP or gRPC.

pub mod directory;
mod diverged;
mod epoch;
pub mod error;
pub mod genesis;
pub mod inspect;
mod join;
pub mod plan;
mod recover;
pub mod restore;
mod roster;
pub mod running;
mod start;
#[cfg(test)]
pub mod tests;

use crate::config::{InitialState, NodeConfig, Start};
use crate::core::input::{AdminCall, AdminReply, Input};
use crate::driver::Ended;
use crate::driver::disk::LogInUse;
use crate::driver::event::Event;
use crate::driver::shared::Shared;
use crate::lifecycle::epoch::is_fenced;
use crate::lifecycle::error::LifecycleError;
use crate::lifecycle::genesis::NewMember;
use crate::metrics::Metrics;
use crate::peer;
use crate::serving::Serving;
use crate::transport::{Dialer, Transport};
use crate::types::{
    AdminError, Bootstrap, MemberStatus, MembershipView, Origin, Phase, RequestError, Role,
    Versions,
};
use quorate_base::env::Environment;
use quorate_base::env::locks::Mutex;
use quorate_raft::mark;
use quorate_storage::{DataDir, Identity, PeersSeen, Recovered, Wal};
use std::sync::Arc;
use std::time::Duration;

/// How long a node without a cluster sleeps before it checks its inbox again.
const IDLE_WAIT: Duration = Duration::from_secs(1);

/// Returns the status of a node whose member does not run.
pub fn idle_status(dir: &DataDir, config: &NodeConfig, seen: &PeersSeen) -> MemberStatus {
    let identity = dir.identity();
    let phase = match identity {
        None => Phase::Unjoined,
        Some(identity) if identity.removed => Phase::Removed,
        Some(identity) if identity.stale => Phase::Stale,
        Some(identity) if is_fenced(&identity, config.epoch) => Phase::Fenced,
        Some(_) => Phase::Joined,
    };
    let has_peers = match (phase, &config.start) {
        (Phase::Joined, _) => Some(seen.known().knows_others()),
        (
            Phase::Unjoined,
            Start::Static {
                initial_cluster, ..
            },
        ) => Some(initial_cluster.iter().any(|it| it.name != config.name)),
        _ => None,
    };
    MemberStatus {
        phase,
        serving: match has_peers {
            Some(true) => Serving::Starting,
            // No other member could serve the clients of a sole member.
            Some(false) => Serving::NoQuorum,
            None => Serving::Out,
        },
        catch_up: crate::CatchUp::Pending,
        cluster_id: identity.map_or(0, |identity| identity.cluster_id),
        cluster_uuid: identity.map(|identity| identity.cluster_uuid),
        member_id: identity.map_or(0, |identity| identity.member_id.0),
        directory_id: dir.directory_id(),
        incarnation: dir.incarnation(),
        epoch: identity.map_or(0, |identity| identity.epoch),
        term: 0,
        leader: 0,
        role: Role::Follower,
        is_standby: false,
        commit: 0,
        applied: 0,
        durable: 0,
        last: 0,
        last_term: 0,
        membership_index: 0,
        membership_settled: false,
        members: Arc::from([]),
        peers: Vec::new(),
        resources: crate::Resources::default(),
        versions: Versions {
            feature_level: identity.map(|it| it.feature_level).unwrap_or_default(),
            ..Versions::default()
        },
    }
}

/// The state that the member's thread keeps through all phases.
pub struct Lifecycle {
    pub config: NodeConfig,
    pub limits: crate::Limits,
    pub env: Environment,
    pub dir: DataDir,
    pub transport: Arc<Transport>,
    pub dialer: Dialer,
    pub shared: Arc<Shared>,
    pub metrics: Arc<Metrics>,
    /// The peer incarnations that this directory has seen, and its seeds.
    pub seen: Arc<Mutex<PeersSeen>>,
    /// The log, if this start has already opened it to create or recover a member.
    pub opened: Option<(Wal, Recovered)>,
    /// Whether the disk thread of the member that ran last still holds the log.
    pub log_in_use: LogInUse,
    /// Whether this process has bootstrapped its cluster, alone or with others.
    pub has_created_cluster: bool,
}

/// How a phase without a running member has ended.
pub enum Idle {
    Stopped,
    /// The directory belongs to a member now.
    Initialized,
}

impl Lifecycle {
    pub fn run(&mut self) -> Result<(), LifecycleError> {
        if self.config.force_new_cluster {
            self.force_new_cluster()?;
        }
        loop {
            let damage = diverged::damage(self.dir.identity(), &*self.env.disk);
            (self.metrics.storage.history_damaged).set(damage.is_some().into());
            self.shared.damage.store(damage);
            let status = idle_status(&self.dir, &self.config, &self.seen.lock());
            self.shared.publish(status);

            let idle = match self.dir.identity() {
                None => match self.config.start.clone() {
                    Start::Managed => self.wait(&RequestError::Unjoined)?,
                    Start::Static {
                        initial_cluster,
                        state,
                        token,
                    } => match state {
                        // The directory has had a member before, so it must not bootstrap again.
                        InitialState::New if self.dir.has_displaced()? => {
                            self.wait(&RequestError::Unjoined)?
                        }
                        InitialState::New => {
                            let name = &self.config.name;
                            let urls = &self.config.advertise_peer_urls;
                            let new =
                                genesis::from_static_list(name, urls, &initial_cluster, &token)?;
                            self.create_member(&new, Origin::Empty)?;
                            Idle::Initialized
                        }
                        InitialState::Existing => {
                            let urls = initial_cluster.into_iter().map(|member| member.peer_url);
                            self.find_cluster(&urls.collect::<Vec<_>>())?
                        }
                    },
                },
                Some(identity) if identity.removed => self.wait(&RequestError::Removed)?,
                Some(identity) if identity.stale => self.stay_out(identity)?,
                Some(identity) if is_fenced(&identity, self.config.epoch) => {
                    self.stay_fenced(identity)?
                }
                Some(identity) => match self.run_member(identity)? {
                    Ended::Stopped => return Ok(()),
                    Ended::Removed => {
                        tracing::warn!(
                            "this member was removed from its cluster and no longer participates"
                        );
                        self.dir.mark_removed()?;
                        continue;
                    }
                    Ended::Stale => {
                        mark!("life: stays out for good");
                        self.dir.mark_stale()?;
                        continue;
                    }
                    Ended::Diverged => {
                        mark!("life: stops with another history");
                        diverged::mark(&*self.env.disk).map_err(LifecycleError::Diverged)?;
                        self.dir.mark_stale()?;
                        continue;
                    }
                    Ended::Swapped(error) => return Err(error.into()),
                    Ended::Failed(reason) => return Err(LifecycleError::Failed(reason)),
                },
            };
            match idle {
                Idle::Stopped => return Ok(()),
                Idle::Initialized => {}
            }
        }
    }

    /// Stops the transport, and rejects all queued and future requests.
    pub fn end(&mut self) {
        self.shared.reader.store(None);
        self.transport.stop();
        self.shared.publish(MemberStatus {
            phase: Phase::Stopping,
            serving: Serving::Out,
            ..MemberStatus::clone(&self.shared.status.load())
        });
        for event in self.shared.turns.inbox.close() {
            refuse(event, &RequestError::Stopped);
        }
    }

    fn create_member(&mut self, new: &NewMember, origin: Origin) -> Result<(), LifecycleError> {
        let quarantined = match origin {
            Origin::Restored(_, Some(reason)) => self.shared.quarantine.begin(reason),
            Origin::Restored(_, None) | Origin::Empty => self.shared.quarantine.end(),
        };
        quarantined.map_err(LifecycleError::Quarantine)?;
        let mut seen = self.seen.lock();
        let disk = &self.env.disk;
        let dir = &mut self.dir;
        let opened = match origin {
            Origin::Empty => genesis::create_member(disk, dir, &mut seen, new)?,
            Origin::Restored(how, _) => restore::adopt_restored(disk, dir, &mut seen, new, &how)?,
        };
        // Publish the new member ID before unlocking `seen`, so that peers are recorded under that
        // ID. Requests wait until the member runs.
        let status = idle_status(&self.dir, &self.config, &seen);
        self.shared.publish(status);
        drop(seen);
        self.opened = Some(opened);
        self.has_created_cluster = new.first_entry.is_some();
        tracing::info!(
            member = %format_args!("{:x}", new.member_id),
            cluster = %format_args!("{:x}", new.cluster.id),
            new_cluster = new.first_entry.is_some(),
            "data directory initialized"
        );
        Ok(())
    }

    /// Answers admin calls until one of them gives this node an identity.
    pub fn wait(&mut self, refusal: &RequestError) -> Result<Idle, LifecycleError> {
        let mut batch = Vec::new();
        loop {
            // Check before draining the inbox. If the old disk thread has exited, this batch then
            // has all its sync completions, and the next member cannot mistake them for its own.
            let is_log_closed = self.log_in_use.has_ended();
            self.shared
                .turns
                .inbox
                .wait_and_drain(&mut batch, IDLE_WAIT);
            for event in batch.drain(..) {
                match event {
                    Event::Stop { done } => {
                        done.send(());
                        return Ok(Idle::Stopped);
                    }
                    Event::Failed(reason) => return Err(LifecycleError::Failed(reason)),
                    Event::Input(Input::Admin(AdminCall::Bootstrap {
                        bootstrap,
                        origin,
                        reply,
                    })) if self.dir.identity().is_none() => {
                        let result = self.bootstrap(&bootstrap, origin);
                        if self.answer_attempt(result, reply)? {
                            return Ok(Idle::Initialized);
                        }
                    }
                    Event::Input(Input::Admin(AdminCall::Join { join, reply }))
                        if self.dir.identity().is_none() || join.displaces.is_some() =>
                    {
                        let result = self.join(&join, is_log_closed);
                        if self.answer_attempt(result, reply)? {
                            return Ok(Idle::Initialized);
                        }
                    }
                    Event::Input(Input::Admin(AdminCall::Recover { recover, reply }))
                        if matches!(refusal, RequestError::Fenced { .. }) =>
                    {
                        if let Err(refused) = self.check_recovery(recover) {
                            reply.send(Err(refused));
                            continue;
                        }
                        mark!("life: begins an epoch");
                        self.begin_recovery(recover)?;
                        reply.send(Ok(()));
                        return Ok(Idle::Initialized);
                    }
                    Event::Input(Input::Admin(AdminCall::Membership { reply })) => {
                        reply.send(Ok(self.empty_view()));
                    }
                    other => refuse(other, refusal),
                }
            }
        }
    }

    fn bootstrap(&mut self, bootstrap: &Bootstrap, origin: Origin) -> Result<(), AdminError> {
        let urls = match bootstrap.peer_urls.as_slice() {
            [] => &self.config.advertise_peer_urls,
            urls => urls,
        };
        let uuid = bootstrap.cluster_uuid;
        let epoch = self.config.epoch;
        let new = genesis::bootstrap(uuid, epoch, bootstrap.member_id, urls);
        self.become_member(&new, origin)
    }

    /// Answers a `Bootstrap` or `Join`, and returns whether this node is a member now.
    ///
    /// # Errors
    /// The identity on disk may name the member although the attempt failed. Another attempt would
    /// clear that member's log, so the node ends instead.
    fn answer_attempt(
        &self,
        result: Result<(), AdminError>,
        reply: AdminReply<()>,
    ) -> Result<bool, LifecycleError> {
        if let Err(error) = &result
            && self.dir.is_in_doubt()
        {
            reply.send(Err(RequestError::Stopped.into()));
            return Err(LifecycleError::Failed(error.to_string()));
        }
        let is_member = result.is_ok();
        reply.send(result);
        Ok(is_member)
    }

    /// Keeps a stale directory out of the cluster (W7, C12). It may have lost votes or
    /// acknowledgments, so it never contacts a peer again. The process stays up to report that.
    fn stay_out(&mut self, identity: Identity) -> Result<Idle, LifecycleError> {
        if let Some(damage) = self.shared.damage.load_full() {
            tracing::error!(member = %identity.member_id, "{}", damage.report);
            return self.wait(&RequestError::Diverged);
        }

        tracing::error!(
            member = %identity.member_id,
            start = identity.incarnation,
            "this data directory is stale and can never rejoin the cluster. The other members have \
             seen a later start of it, or a different directory for this member, so it is an older \
             copy or a new directory under an existing ID. Remove this member from the cluster and \
             add a new one. Start the new member with an empty data directory and \
             --initial-cluster-state=existing"
        );
        self.wait(&RequestError::Stale)
    }

    fn empty_view(&self) -> MembershipView {
        let members = Arc::from([]);
        MembershipView {
            index: 0,
            settled: false,
            term: 0,
            leader: 0,
            commit: 0,
            members,
            peers: Vec::new(),
        }
    }

    pub fn become_member(&mut self, new: &NewMember, origin: Origin) -> Result<(), AdminError> {
        if new.member_id == 0 || new.cluster.uuid == [0; 16] {
            let text = "the member ID and the cluster UUID must not be zero; choose random values";
            return Err(AdminError::Invalid(text.to_owned()));
        }
        let urls = &self.config.advertise_peer_urls;
        if let Some(bad) = urls.iter().find(|url| peer::url::parse(url).is_err()) {
            return Err(AdminError::InvalidPeerUrls { url: bad.clone() });
        }
        self.create_member(new, origin)
            .map_err(|error| AdminError::Invalid(error.to_string()))
    }
}

/// Rejects a request that cannot be served in this phase.
fn refuse(event: Event, error: &RequestError) {
    match event {
        Event::Input(Input::Propose { reply, .. }) => reply.send(Err(error.clone())),
        Event::Input(Input::Read { reply }) => reply.send(Err(error.clone())),
        Event::Input(Input::Admin(call)) => call.refuse(&AdminError::Request(error.clone())),
        Event::Stop { done } => done.send(()),
        Event::Input(
            Input::Lease { .. }
            | Input::Messages { .. }
            | Input::ForwardRefused { .. }
            | Input::Leave
            | Input::PeerDown { .. }
            | Input::PeerRefused { .. },
        )
        | Event::Messages { .. }
        | Event::PeerConnected { .. }
        | Event::Persisted(_)
        | Event::Loaded(..)
        | Event::SnapshotSent { .. }
        | Event::SnapshotReceived(_)
        | Event::StateOpened(_)
        | Event::Failed(_) => {}
    }
}
