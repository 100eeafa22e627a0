//! A membership: the voters, the learners, and the outgoing voters of a joint change (thesis §4.3).
//!
//! A membership takes effect when it is appended, and is rolled back if its entry is truncated.
//! This file defines which memberships can follow each other, and `change.rs` decides *when* one
//! can be proposed. It does not depend on addresses, names or the log.

use crate::error::InvalidChange;
use crate::types::MemberId;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

/// The voters and learners of a cluster. The thesis calls this a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// Members that vote and count for quorum (the incoming set while joint).
    pub voters: BTreeSet<MemberId>,
    /// The voters of the previous membership. It is non-empty if and only if the membership is
    /// joint.
    pub outgoing: BTreeSet<MemberId>,
    /// Members that receive entries but do not vote. Disjoint from both voter sets.
    pub learners: BTreeSet<MemberId>,
    /// Outgoing voters that become learners when the joint phase ends.
    pub learners_next: BTreeSet<MemberId>,
    /// The context for the entry that leaves this joint membership, or empty if it is not joint. It
    /// is stored here, and therefore in snapshots, because a later leader may append that entry.
    pub leave_context: Arc<[u8]>,
}

/// A requested change to one member. Several can be proposed as one atomic membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Add as a learner, or demote a voter to one.
    AddLearner(MemberId),
    /// Add as a voter, or promote a learner.
    AddVoter(MemberId),
    /// Removes a voter or a learner from the cluster.
    Remove(MemberId),
}

impl Change {
    /// Returns the ID of the member that this change affects.
    pub const fn member(&self) -> MemberId {
        match self {
            Self::AddLearner(id) | Self::AddVoter(id) | Self::Remove(id) => *id,
        }
    }
}

impl Membership {
    /// Creates a non-joint membership with the given voters and no learners.
    pub fn of_voters(voters: impl IntoIterator<Item = MemberId>) -> Self {
        Self {
            voters: voters.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns whether the membership is joint, so that a quorum needs both voter sets.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether there are no members, as on a joining member that has no membership yet.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty() && self.outgoing.is_empty() && self.learners.is_empty()
    }

    /// Whether `id` votes, in either set.
    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Returns whether `id` is an incoming voter, an outgoing voter or a learner.
    pub fn contains(&self, id: MemberId) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    /// All voters of both sets, in order, each once.
    pub fn all_voters(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.voters.union(&self.outgoing).copied()
    }

    /// All members, each once: voters of both sets, then learners.
    pub fn members(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.all_voters().chain(self.learners.iter().copied())
    }

    /// Returns whether the membership satisfies its invariants.
    ///
    /// No member has ID 0 or conflicting roles, a non-empty membership has incoming voters, and
    /// only a joint membership has `learners_next` or a `leave_context`.
    pub fn is_consistent(&self) -> bool {
        let has_valid_roles = self.learners.iter().all(|id| !self.is_voter(*id))
            && self.learners_next.is_disjoint(&self.voters)
            && self.learners_next.is_subset(&self.outgoing);
        let has_no_zero_id = !self.contains(MemberId(0));
        let has_voters = !self.voters.is_empty() || self.is_empty();
        let has_no_stray_context = self.is_joint() || self.leave_context.is_empty();
        has_valid_roles && has_no_zero_id && has_voters && has_no_stray_context
    }

    /// Returns the membership that results from applying all `changes`. It is joint if more than
    /// one voter differs, and then stores `context` for the entry that leaves it.
    pub fn changed(&self, changes: &[Change], context: &Arc<[u8]>) -> Result<Self, InvalidChange> {
        assert!(
            !self.is_joint(),
            "a change was begun on a joint membership: {self:?}"
        );

        let (voters, learners) = self.voters_and_learners_after(changes)?;

        // If at most one voter differs, every old majority overlaps every new one (thesis §4.1).
        let is_simple = self.voters.symmetric_difference(&voters).count() <= 1;
        let next = if is_simple {
            Self {
                voters,
                learners,
                ..Self::default()
            }
        } else {
            // A demoted voter still votes in the outgoing set, so it becomes a learner only later.
            let (learners_next, learners) = learners
                .into_iter()
                .partition(|id| self.voters.contains(id));
            Self {
                voters,
                outgoing: self.voters.clone(),
                learners,
                learners_next,
                leave_context: Arc::clone(context),
            }
        };

        assert!(
            next.is_consistent(),
            "{changes:?} made of {self:?} the impossible {next:?}"
        );
        Ok(next)
    }

    /// Returns the membership that follows this joint one. Voters that are only outgoing are
    /// removed or become learners.
    pub fn left(&self) -> Self {
        assert!(
            self.is_joint(),
            "only a joint membership can be left: {self:?}"
        );
        Self {
            voters: self.voters.clone(),
            learners: self.learners.union(&self.learners_next).copied().collect(),
            ..Self::default()
        }
    }

    /// Applies `changes` to the two sets. Each must change something, and name a different member.
    fn voters_and_learners_after(
        &self,
        changes: &[Change],
    ) -> Result<(BTreeSet<MemberId>, BTreeSet<MemberId>), InvalidChange> {
        let mut voters = self.voters.clone();
        let mut learners = self.learners.clone();
        let mut named = BTreeSet::new();
        for change in changes {
            let id = change.member();
            if id == MemberId(0) {
                return Err(InvalidChange::ZeroId);
            }
            if !named.insert(id) {
                return Err(InvalidChange::NamedTwice(id));
            }

            match change {
                Change::AddVoter(_) => {
                    if !voters.insert(id) {
                        return Err(InvalidChange::AlreadyVoter(id));
                    }
                    learners.remove(&id);
                }
                Change::AddLearner(_) => {
                    if !learners.insert(id) {
                        return Err(InvalidChange::AlreadyLearner(id));
                    }
                    voters.remove(&id);
                }
                Change::Remove(_) => {
                    if !voters.remove(&id) && !learners.remove(&id) {
                        return Err(InvalidChange::UnknownMember(id));
                    }
                }
            }
        }

        if named.is_empty() {
            return Err(InvalidChange::Nothing);
        }
        if voters.is_empty() {
            return Err(InvalidChange::NoVoters);
        }
        Ok((voters, learners))
    }
}
