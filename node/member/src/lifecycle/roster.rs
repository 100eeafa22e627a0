//! What the logs of a data directory say about the members of its cluster, even if they are
//! damaged.

use quorate_kv as kv;
use quorate_raft::{Entry, LogIndex, MemberId, Membership, Payload};
use quorate_storage::Recovered;
use std::collections::BTreeSet;

/// The latest readable membership, and the members that have left before it.
pub struct Roster {
    pub latest: Option<Membership>,
    pub former: BTreeSet<MemberId>,
}

impl Roster {
    /// Reads both logs. The revision log is ahead after an interrupted snapshot installation.
    pub fn of(log: &Recovered, state: Option<&kv::Examined>) -> Self {
        let state = state.filter(|state| !state.members.members.is_empty());
        let base = log.base.iter();
        let base = base.map(|base| (base.membership_index, base.membership.clone()));
        let logged = log.entries.iter().chain(&log.salvaged).filter_map(of_entry);
        let applied = state.map(|state| {
            let index = state.found.mark.membership_index;
            (index, membership_of(&state.members))
        });
        let all = Vec::from_iter(base.chain(logged).chain(applied));

        let latest = all.iter().max_by_key(|(index, _)| *index);
        let latest = latest.map(|(_, membership)| membership.clone());

        let removed = state.iter().flat_map(|state| &state.members.removed);
        let mut former = BTreeSet::from_iter(removed.copied().map(MemberId));
        former.extend(all.iter().flat_map(|(_, membership)| membership.members()));
        former.retain(|id| latest.as_ref().is_none_or(|latest| !latest.contains(*id)));
        Self { latest, former }
    }

    pub fn is_voter(&self, id: MemberId) -> bool {
        self.latest.as_ref().is_some_and(|it| it.is_voter(id))
    }
}

fn of_entry(entry: &Entry) -> Option<(LogIndex, Membership)> {
    match &entry.payload {
        Payload::Membership { membership, .. } => {
            Some((entry.id.index, Membership::clone(membership)))
        }
        Payload::Empty | Payload::Command(_) => None,
    }
}

/// Returns the Raft membership of a state. Members change one voter at a time, so it is never
/// joint.
pub fn membership_of(members: &kv::Members) -> Membership {
    let ids = |learner: bool| {
        let all = members.members.values();
        let chosen = all.filter(move |member| member.learner == learner);
        chosen.map(|member| MemberId(member.id))
    };

    Membership {
        learners: ids(true).collect(),
        ..Membership::of_voters(ids(false))
    }
}
