//! The interface through which any thread sends requests to the member.
//!
//! A request is encoded on the caller's thread and queued in the inbox. Its result returns through
//! a oneshot channel. The handle does not depend on the member's role, or on disks or sockets.

use crate::cluster_clock::Reading;
use crate::core::input::{AdminCall, AdminReply, Input, Proposer};
use crate::driver::event::Event;
use crate::driver::inbox::{INBOX_REQUESTS_MAX, Refused, Urgency};
use crate::driver::shared::{Reporter, Shared};
use crate::driver::volume::Volume;
use crate::ids::added_member_id;
use crate::peer::{LeaseQuestion, MemberChange, MemberRequest, TimedReport};
use crate::reply::{Reply, Reservation};
use crate::serving::{Clients, Serving};
use crate::types::{
    AdminError, Bootstrap, CanStop, CatchUp, Join, MemberStatus, MembershipView, Origin, Recover,
    RequestError,
};
use quorate_api::revisions::{Predecessor, first_revision};
use quorate_kv::auth::Credentials;
use quorate_kv::{self as kv, Caller, Command, Inadmissible, RequestId};
use quorate_raft::{MemberId, Term};
use quorate_storage::revision_log::Hold;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{Notify, watch};

/// A handle for sending requests to this node's member. Cloning is cheap.
#[derive(Clone)]
pub struct Handle {
    pub(super) shared: Arc<Shared>,
}

impl Handle {
    /// Returns the known damage to this member's stored data.
    pub fn damage(&self) -> Option<Arc<crate::Damage>> {
        // The member publishes its report at its next tick.
        self.shared.damage.load_full().or_else(|| {
            let damage = self.shared.reader.load().as_ref()?.damage()?;
            let report = format!("{damage}. If no member has an intact copy, restore a backup");
            Some(Arc::new(crate::Damage {
                report,
                fails_probes: true,
                is_diverged: false,
            }))
        })
    }

    /// The value of [`Handle::ticks`] after the disk timeout has stopped the member.
    pub const DISK_HAS_HUNG: u64 = u64::MAX;

    /// Proposes a change on behalf of the node itself. See [`Handle::propose_as`].
    pub async fn propose(&self, op: kv::Op) -> Result<kv::Applied, RequestError> {
        self.propose_as(&Caller::NODE, None, op, None).await
    }

    /// Proposes a change to the state, and waits until this member has applied it. Any member
    /// accepts proposals, and a follower forwards them to the leader. The member keeps
    /// `reservation` for as long as it keeps the proposal.
    ///
    /// # Errors
    /// [`RequestError`]; its `outcome_unknown` tells whether the change may have happened.
    pub async fn propose_as(
        &self,
        caller: &Caller,
        credentials: Option<Credentials>,
        op: kv::Op,
        reservation: Option<Reservation>,
    ) -> Result<kv::Applied, RequestError> {
        let request = self.next_request();
        let command = Command {
            caller: caller.clone(),
            credentials,
            ..Command::new(request, op)
        }
        .encode();
        // Pass 0 as the sender, which is checked only for commands that clients cannot send.
        kv::admit(&command, 0, self.shared.request_bytes_max).map_err(|why| match why {
            Inadmissible::TooLarge { bytes, bytes_max } => {
                RequestError::TooLarge { bytes, bytes_max }
            }
            // The only other limits that a client can exceed are item count and nesting depth.
            _ => RequestError::TooManyOps,
        })?;
        self.submit(request.counter, command, Proposer::AnyLeader, reservation)
            .await
    }

    fn next_request(&self) -> RequestId {
        RequestId {
            member: self.shared.boot_nonce,
            counter: self.shared.next_request.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Proposes an encoded command without checking it.
    pub(super) async fn submit(
        &self,
        counter: u64,
        command: Arc<[u8]>,
        proposer: Proposer,
        reservation: Option<Reservation>,
    ) -> Result<kv::Applied, RequestError> {
        let (reply, answer) = Reply::channel();
        let input = Input::Propose {
            counter,
            command,
            proposer,
            reply: reply.holding(reservation),
        };
        self.request(input, Urgency::Now)?;
        answer.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Waits until this member has applied everything that was committed when the call was made
    /// (ReadIndex, batched). A read of [`Handle::reader`] afterwards is linearizable.
    pub async fn read_barrier(&self) -> Result<(), RequestError> {
        let (reply, answer) = Reply::channel();
        self.request(Input::Read { reply }, Urgency::Later)?;
        answer.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Asks the leader for a lease's remaining ms, after renewing it if `renews` is set. It works
    /// while this member lags. A renewal returns 0 if the lease is gone. Returns `None` if the
    /// leader does not know, or if the renewal must go through the log.
    pub async fn ask_lease(&self, id: kv::LeaseId, renews: bool) -> Option<u64> {
        let (reply, answer) = Reply::channel();
        let question = LeaseQuestion { id: id.0, renews };
        self.request(Input::Lease { question, reply }, Urgency::Later)
            .ok()?;
        answer.await.ok()?
    }

    /// Returns a `Notify` that fires after entries have been applied. It supports one waiter.
    pub fn applied(&self) -> &Notify {
        &self.shared.applied
    }

    /// Sets whether this member has watchers. If so, the leader reports every commit without delay.
    pub fn set_watched(&self, is_watched: bool) {
        self.shared.is_watched.store(is_watched, Ordering::Relaxed);
    }

    /// Runs the member's event loop for the requests of this thread's tasks, after all ready tasks
    /// have run. One iteration serves them all without waking another thread. It needs a
    /// single-threaded runtime, and never returns. Other threads' requests are not affected.
    pub async fn run_turns(&self) {
        Arc::clone(&self.shared.turns).run_between_tasks().await;
    }

    /// Returns a reader of the state machine, or `None` while this node has no complete state.
    /// It may be served to clients only if [`Handle::catch_up`] allows that.
    pub fn reader(&self) -> Option<Arc<kv::Reader>> {
        self.shared.reader.load_full()
    }

    /// Returns how far this member has caught up. It is cheaper than [`Handle::status`].
    pub fn catch_up(&self) -> CatchUp {
        self.shared.status.load().catch_up
    }

    /// Returns whether this member can serve clients. It is cheaper than [`Handle::status`].
    pub fn serving(&self) -> Serving {
        self.shared.status.load().serving
    }

    /// Returns a receiver of the serving state, and of what the clients should do.
    pub fn watch_serving(&self) -> watch::Receiver<(Serving, Clients)> {
        self.shared.serving.subscribe()
    }

    /// Begins a planned stop. The member transfers leadership, and serves while its clients leave.
    pub fn leave(&self) {
        let leave = Event::Input(Input::Leave);
        // An error means that the member has already exited.
        let _ = self.shared.turns.inbox.push_always(leave);
    }

    /// Returns a number that grows while the member's event loop runs, or 0 if there is no loop.
    pub fn ticks(&self) -> u64 {
        self.shared.ticks.load(Ordering::Relaxed)
    }

    /// Returns for how many milliseconds this member has had no leader, or `None` if it has one.
    /// The result is `u64::MAX` if it has had none since its start.
    pub fn leaderless_ms(&self) -> Option<u64> {
        let is_leaderless = self.shared.status.load().leader == 0;
        is_leaderless.then(
            || match self.shared.leader_lost_ms.load(Ordering::Relaxed) {
                0 => u64::MAX,
                lost_ms => self.shared.now_ms().saturating_sub(lost_ms),
            },
        )
    }

    /// Tells the member, and through it the peers, that the process has a new memory limit.
    pub fn resize_memory(&self, bytes: u64) {
        self.shared.resized_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns why this member must serve no client yet, if it must not.
    pub fn quarantine(&self) -> Option<crate::Quarantined> {
        self.shared.quarantine.reason()
    }

    /// Lets this member serve clients. It blocks until that is durable.
    pub fn end_quarantine(&self) -> std::io::Result<()> {
        self.shared.quarantine.end()
    }

    /// Returns the budgets for the present memory limit, if that has changed since the start.
    pub fn resized(&self) -> Option<crate::Limits> {
        self.shared.resized()
    }

    /// Returns the tracker of free space on the volume that holds the data directory.
    pub fn volume(&self) -> &Volume {
        &self.shared.volume
    }

    /// Returns whether no quorum has disk space, so that writes that add data must be rejected.
    pub fn lacks_space(&self) -> bool {
        self.shared.lacks_space()
    }

    /// Returns how long background work must sleep after a step that has processed `bytes`, so that
    /// it does not delay writes. All such work on this member shares one budget.
    pub fn rest_after(&self, took: std::time::Duration, bytes: u64) -> std::time::Duration {
        self.shared.rest_after(took, bytes)
    }

    /// Returns the guard that keeps unarchived records from deletion, if continuous backup is on.
    pub fn backup_hold(&self) -> Option<&Arc<Hold>> {
        self.shared.backup_hold.as_ref()
    }

    /// Replaces the backup record in the replicated state, if this member leads in `term`. First
    /// read the term, then pass a read barrier, and then read the old record. No other leader can
    /// have changed it in the meantime.
    pub async fn set_backup_record(&self, term: u64, record: String) -> Result<(), RequestError> {
        let request = self.next_request();
        let command = Command::new(request, kv::Op::BackupRecord(record)).encode();
        let proposer = Proposer::ThisLeader(Term(term));
        let applied = self.submit(request.counter, command, proposer, None);
        applied.await.map(drop)
    }

    /// Sets the function whose result this member sends to its peers with each ping.
    pub fn set_health_reporter(&self, reporter: Reporter) {
        self.shared.health_reports.lock().own = Some(reporter);
    }

    /// Returns the last health report from a peer, with its age in ms.
    pub fn last_health_report(&self, peer: u64) -> Option<(u64, Arc<[u8]>)> {
        let reports = self.shared.health_reports.lock();
        let TimedReport { at_ms, report } = reports.heard.get(&MemberId(peer))?;
        Some((self.shared.now_ms() - at_ms, Arc::clone(report)))
    }

    /// Sets the function whose result this member sends to its followers while it leads.
    pub fn set_backup_reporter(&self, reporter: Reporter) {
        self.shared.backup_reports.lock().own = Some(reporter);
    }

    /// Returns the last backup report from a leader, as its sender, its age in ms and its bytes.
    pub fn last_backup_report(&self) -> Option<(u64, u64, Arc<[u8]>)> {
        let (from, last) = self.shared.backup_reports.lock().heard.clone()?;
        Some((from.0, self.shared.now_ms() - last.at_ms, last.report))
    }

    /// Returns the replicated backup record, also after the member has stopped. Returns `None`
    /// while the state is not open for another reason.
    pub fn backup_record(&self) -> Option<String> {
        let current = self.reader().map(|reader| reader.backup_record());
        current.or_else(|| self.shared.backup_reports.lock().last_record.clone())
    }

    /// Sets the backup settings that this member sends to its leader.
    pub fn set_backup_settings(&self, settings: Arc<[u8]>) {
        self.shared.backup_reports.lock().own_settings = Some(settings);
    }

    /// Returns the backup settings that peers have sent within `age_ms`, by member ID.
    pub fn peer_backup_settings(&self, age_ms: u64) -> Vec<(u64, Arc<[u8]>)> {
        let since_ms = self.shared.now_ms().saturating_sub(age_ms);
        let settings = &mut self.shared.backup_reports.lock().settings;
        settings.retain(|_, last| last.at_ms >= since_ms);
        Vec::from_iter(
            settings
                .iter()
                .map(|(id, last)| (id.0, Arc::clone(&last.report))),
        )
    }

    /// Asks the leader, which may be this member, to check the backup archive.
    pub fn request_backup_check(&self) {
        self.shared.backup_reports.lock().is_wanted = true;
    }

    /// Returns whether a check was requested since the last call. Only the leader may call it.
    pub fn take_backup_request(&self) -> bool {
        std::mem::take(&mut self.shared.backup_reports.lock().is_wanted)
    }

    /// Returns the wall clock time that this member trusts, with unconfirmed clock jumps ignored.
    pub fn time(&self) -> Reading {
        self.shared.read_time()
    }

    /// Returns a revision above any that a lost cluster can have reached since it was at `known`.
    pub fn revision_after_loss(&self, known: kv::Revision) -> kv::Revision {
        let first = first_revision(Predecessor::Lost(known.0), self.time().unix_ms);
        kv::Revision(first.min(kv::REVISION_MAX))
    }

    /// Returns the member's latest published status.
    pub fn status(&self) -> Arc<MemberStatus> {
        self.shared.status.load_full()
    }

    /// Makes this node the only member of a new cluster. Repeating the same call succeeds.
    pub async fn bootstrap(&self, bootstrap: Bootstrap) -> Result<(), AdminError> {
        self.bootstrap_from(bootstrap, Origin::Empty).await
    }

    /// Like [`Handle::bootstrap`], but the cluster can start with restored data.
    pub async fn bootstrap_from(
        &self,
        bootstrap: Bootstrap,
        origin: Origin,
    ) -> Result<(), AdminError> {
        self.admin(|reply| AdminCall::Bootstrap {
            bootstrap,
            origin,
            reply,
        })
        .await
    }

    /// Makes this node a member that was added. Repeating the same call succeeds.
    ///
    /// # Errors
    /// [`AdminError::AlreadyJoined`] when the directory belongs to another member or cluster.
    pub async fn join(&self, join: Join) -> Result<(), AdminError> {
        self.admin(|reply| AdminCall::Join { join, reply }).await
    }

    /// Makes this node the only member of its cluster in the epoch that it was started with. Its
    /// data directory must be from an earlier epoch. Entries in its log are kept, and entries that
    /// only other members had are lost. The change is durable on return, and the call is
    /// idempotent.
    pub async fn recover(&self, recover: Recover) -> Result<(), AdminError> {
        self.admin(|reply| AdminCall::Recover { recover, reply })
            .await
    }

    /// Changes the membership on behalf of `caller`, and returns the resulting membership. A voter
    /// is demoted before it is removed.
    ///
    /// # Errors
    /// [`AdminError`], which has a variant for each of etcd's rejections and for compare-and-set.
    pub async fn change_members(
        &self,
        caller: &Caller,
        change: MemberChange,
    ) -> Result<MembershipView, AdminError> {
        let caller = caller.clone();
        let request = MemberRequest { caller, change };
        self.admin(|reply| AdminCall::Change { request, reply })
            .await
    }

    /// Returns the ID for a new member, derived from its URLs and the current time as in etcd.
    pub fn new_member_id(&self, peer_urls: &[String]) -> u64 {
        added_member_id(peer_urls, self.shared.clock.unix_ms())
    }

    /// Transfers leadership to `to`, or to the best voter. Returns the ID of the new leader.
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<u64, AdminError> {
        let to = to.map(MemberId);
        let leader = self
            .admin(|reply| AdminCall::TransferLeader { to, reply })
            .await?;
        Ok(leader.0)
    }

    /// Raises the feature level to the highest that all members support, without waiting for the
    /// rollback window. Returns when this member has applied the new level.
    pub async fn raise_feature_level(&self) -> Result<(), AdminError> {
        self.admin(|reply| AdminCall::RaiseFeatureLevel { reply })
            .await
    }

    /// Whether a member may stop without costing the quorum.
    pub async fn can_stop(&self, id: u64) -> Result<CanStop, AdminError> {
        let id = MemberId(id);
        self.admin(|reply| AdminCall::CanStop { id, reply }).await
    }

    /// Returns the membership. If `linearizable`, it includes every change completed before the
    /// call.
    pub async fn membership(&self, linearizable: bool) -> Result<MembershipView, AdminError> {
        if linearizable {
            self.read_barrier().await?;
        }
        self.admin(|reply| AdminCall::Membership { reply }).await
    }

    async fn admin<T>(
        &self,
        call: impl FnOnce(AdminReply<T>) -> AdminCall,
    ) -> Result<T, AdminError> {
        let (reply, answer) = Reply::channel();
        self.request(Input::Admin(call(reply)), Urgency::Now)?;
        answer
            .await
            .unwrap_or(Err(AdminError::Request(RequestError::Stopped)))
    }

    fn request(&self, input: Input, urgency: Urgency) -> Result<(), RequestError> {
        let turns = &self.shared.turns;
        let event = Event::Input(input);
        let taken = turns.request(event, INBOX_REQUESTS_MAX, urgency);
        taken.map_err(|refused| match refused {
            Refused::Full => {
                self.shared.inbox_refused.inc();
                RequestError::TooManyRequests
            }
            Refused::Closed => RequestError::Stopped,
        })
    }
}
