//! The stages of a switch, and every transition between them.
//!
//! ```text
//! Seeded -> Mirroring <-> Checking -> Holding -> Active <-> Draining -> Leaving -> Returned
//!               ^                        |          ^                      |
//!               +------- Aborting <------+          +----------------------+
//! ```

use super::SwitchError;
use crate::membership::Members;
use crate::types::{LeaseId, Revision};
use quorate_base::codec::{Codec, DecodeError, Reader, codec};
use std::collections::{BTreeMap, BTreeSet};

/// The format of the stored record.
const FORMAT: u8 = 1;

/// How far a switch has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// etcd's snapshot is imported, and no cluster runs on it yet.
    #[default]
    Seeded,
    /// etcd serves the clients, and the leader copies its changes.
    Mirroring,
    /// Like `Mirroring`, while the members check the preconditions of an attempt.
    Checking,
    /// The clients wait. Once every member has reported that, the leader fences etcd.
    Holding,
    /// The attempt can no longer succeed, so its fence may be lifted.
    Aborting,
    /// This cluster serves the clients.
    Active,
    /// On the way back, the members close their client connections.
    Draining,
    /// The clients wait, and the data no longer changes.
    Leaving,
    /// A new etcd serves the clients.
    Returned,
}

impl Stage {
    /// Returns whether clients may read and change this store.
    pub const fn is_open(self) -> bool {
        matches!(self, Self::Active | Self::Draining)
    }

    /// Returns whether this store is a copy that follows etcd.
    pub const fn mirrors(self) -> bool {
        matches!(
            self,
            Self::Mirroring | Self::Checking | Self::Holding | Self::Aborting
        )
    }

    /// Returns whether the next stage needs a report from every member.
    pub const fn collects_reports(self) -> bool {
        matches!(self, Self::Checking | Self::Holding | Self::Draining)
    }
}

/// The settings of one attempt to take over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Identifies the request, so that repeating it makes no second attempt.
    pub request: String,
    /// The longest time for which the clients wait, in ms.
    pub deadline_ms: u64,
    /// Whether the attempt continues although clients are connected to etcd directly.
    pub ignores_direct_clients: bool,
    /// The alarm IDs of this cluster and epoch count from here.
    pub fence_base: u64,
}

/// What the leader has read from the fenced etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Takeover {
    /// The final revision.
    pub revision: Revision,
    /// Whether auth is enabled, and the auth revision.
    pub auth: (bool, u64),
    /// The granted TTL of every lease, in seconds.
    pub leases: BTreeMap<LeaseId, u64>,
}

/// A change of the [`Switch`] record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Starts the next attempt to take over.
    Check(Plan),
    /// Records that this member has done its part of this stage.
    Report(u64, Stage),
    /// Makes the clients wait.
    Hold,
    /// Takes over from etcd. This is the point of no return.
    Activate(Takeover),
    /// Ends the attempt in either direction, for this reason.
    Abort(String),
    /// Sends the clients to etcd again, after the fence was lifted.
    Resume,
    /// Records that both stores were equal at this revision.
    Verified(Revision),
    /// Stops mirroring permanently, for this reason.
    Stop(String),
    /// Records the writes that etcd has accepted after the takeover.
    Diverged(String),
    /// Forgets the old etcd.
    Done,
    /// Starts an attempt to return to etcd, in this epoch.
    Drain(u64),
    /// Stops all changes.
    Leave,
    /// Sends the clients to the etcd with this cluster ID and these URLs.
    Return(u64, Vec<String>),
}

/// The replicated record of a switch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Switch {
    /// The current stage.
    pub stage: Stage,
    /// etcd's cluster ID.
    pub source: u64,
    /// The number of attempts so far, in both directions.
    pub attempt: u64,
    /// The settings of the last attempt to take over.
    pub plan: Plan,
    /// The members that have reported in the current stage.
    pub reported: BTreeSet<u64>,
    /// Why the last attempt was aborted.
    pub failure: Option<String>,
    /// How the two stores differ. Nothing clears it.
    pub divergence: Option<String>,
    /// The revision at which both stores were last known to be equal, or 0.
    pub verified: Revision,
    /// Whether the old etcd is forgotten.
    pub is_done: bool,
    /// The client URLs of the new etcd, in `Returned`.
    pub targets: Vec<String>,
    /// The epoch in which the last attempt to return began.
    pub drain_epoch: u64,
}

codec! {
    enum Stage {
        0 = Seeded,
        1 = Mirroring,
        2 = Checking,
        3 = Holding,
        4 = Aborting,
        5 = Active,
        6 = Draining,
        7 = Leaving,
        8 = Returned,
    }

    enum Step {
        0 = Check(plan),
        1 = Report(member, stage),
        2 = Hold,
        3 = Activate(takeover),
        4 = Abort(reason),
        5 = Resume,
        6 = Verified(revision),
        7 = Stop(reason),
        8 = Diverged(description),
        9 = Done,
        10 = Drain(epoch),
        11 = Leave,
        12 = Return(source, targets),
    }

    struct Plan { request, deadline_ms, ignores_direct_clients, fence_base }
    struct Takeover { revision, auth, leases }
    struct Switch {
        stage, source, attempt, plan, reported, failure, divergence, verified, is_done, targets,
        drain_epoch,
    }
}

impl Switch {
    /// Returns the record after `step`, or an error if the step is not valid now.
    pub(crate) fn after(&self, step: &Step, members: &Members) -> Result<Self, SwitchError> {
        let enter = |stage| Self {
            stage,
            reported: BTreeSet::new(),
            ..self.clone()
        };
        let begin = |stage| Self {
            attempt: self.attempt + 1,
            failure: None,
            ..enter(stage)
        };
        let advance = |stage| self.check_reports(members).map(|()| enter(stage));
        let abort = |stage, reason: &String| Self {
            failure: Some(reason.clone()),
            ..enter(stage)
        };
        let mut next = self.clone();
        match (self.stage, step) {
            (Stage::Mirroring, Step::Check(plan)) => {
                next = begin(Stage::Checking);
                next.plan = plan.clone();
            }
            (stage, Step::Report(member, reported)) if stage == *reported => {
                next.reported.insert(*member);
            }
            (Stage::Checking, Step::Hold) => next = advance(Stage::Holding)?,
            (Stage::Holding, Step::Activate(takeover)) if self.divergence.is_none() => {
                next = advance(Stage::Active)?;
                next.verified = takeover.revision;
            }
            (Stage::Checking, Step::Abort(why)) => next = abort(Stage::Mirroring, why),
            (Stage::Holding, Step::Abort(why)) => next = abort(Stage::Aborting, why),
            (Stage::Aborting, Step::Resume) => next = enter(Stage::Mirroring),
            (stage, Step::Verified(revision)) if stage.mirrors() => next.verified = *revision,
            (stage, Step::Stop(why)) if stage.mirrors() => {
                next.divergence.get_or_insert_with(|| why.clone());
            }
            (Stage::Active, Step::Diverged(how)) => next.divergence = Some(how.clone()),
            (Stage::Active, Step::Done) => next.is_done = true,
            (Stage::Active, Step::Drain(epoch)) => {
                next = begin(Stage::Draining);
                next.drain_epoch = *epoch;
            }
            (Stage::Draining, Step::Leave) => next = advance(Stage::Leaving)?,
            (Stage::Draining | Stage::Leaving, Step::Abort(why)) => {
                next = abort(Stage::Active, why)
            }
            (Stage::Leaving, Step::Return(source, targets)) => {
                next = enter(Stage::Returned);
                next.source = *source;
                next.targets.clone_from(targets);
            }
            _ => return Err(SwitchError::Outdated),
        }
        Ok(next)
    }

    /// Fails unless every member has reported. A quorum is not enough, because any other member,
    /// even a learner, could still connect its clients to the store that is about to be outdated.
    pub fn check_reports(&self, members: &Members) -> Result<(), SwitchError> {
        let missing = members
            .members
            .keys()
            .find(|id| !self.reported.contains(id));
        missing.map_or(Ok(()), |id| Err(SwitchError::Unreported(*id)))
    }

    /// Returns the member ID in the alarm with which the current attempt fences etcd.
    pub const fn fence(&self) -> u64 {
        self.plan.fence_base.wrapping_add(self.attempt)
    }

    /// Returns whether any attempt so far has had this alarm ID.
    pub fn owns_fence(&self, id: u64) -> bool {
        (1..=self.attempt).contains(&id.wrapping_sub(self.plan.fence_base))
    }

    /// Returns whether the attempt with this alarm ID can never succeed. That stays true, so even
    /// an outdated record proves it.
    pub fn may_lift(&self, id: u64) -> bool {
        let has_ended = matches!(self.stage, Stage::Mirroring | Stage::Aborting);
        self.stage.mirrors() && self.owns_fence(id) && (has_ended || id != self.fence())
    }

    /// Returns the record as it is stored.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        self.write(&mut out);
        out
    }

    /// Reads a stored record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(bytes, bytes.len());
        from.format("switch format", FORMAT)?;
        from.read_all()
    }
}
