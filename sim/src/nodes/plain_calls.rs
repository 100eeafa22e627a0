//! Sends membership changes as etcd's plain calls, and checks their results.
//!
//! These calls have no compare-and-set, so a client must be able to trust the response. A call that
//! succeeds is in effect, and a call that is rejected is not. Each result is compared with the next
//! linearizable member list.

use super::admin::Change;
use super::clients::failure;
use super::history::Answer;
use super::machine::Machine;
use super::world::{Stage, World};
use crate::violation::{Violation, ensure};
use quorate_member::MembershipView;
use quorate_node::client::Terms;
use quorate_node::sim::{Status, errors};

/// The results of one administrator's calls.
#[derive(Default)]
pub struct PlainCalls {
    /// The changes with an unknown outcome. Each can still take effect at any time.
    open: Vec<Change>,
    /// The last call, until a member list has been compared with its result.
    unchecked: Option<Completed>,
}

struct Completed {
    change: Change,
    result: Result<MembershipView, Status>,
    /// If a member was asked to remove itself, its term before the call.
    own_removal_term: Option<u64>,
}

/// Sends one call. Returns `None` if there is no response.
pub fn send(through: &Machine, change: Change) -> Option<Result<MembershipView, Status>> {
    through.note(&format!("receives the plain call {change:x?}"));
    let result = through.ask(move |client| async move {
        let call = client.call(Terms::default());
        match change {
            Change::Add(_, url) => call.member_add(vec![url], true).await.map(|(_, view)| view),
            Change::Promote(id) => call.member_promote(id).await,
            Change::Remove(id) => call.member_remove(id).await,
        }
    })?;
    through.note(&format!("responds with {:?}", result.as_ref().map(drop)));
    Some(result)
}

impl PlainCalls {
    /// Sends one call, and keeps its result for [`PlainCalls::check`].
    pub fn send(&mut self, through: &Machine, change: Change) {
        let Some(status) = through.status() else {
            return;
        };
        let is_own_removal = change == Change::Remove(status.member_id);
        match send(through, change.clone()) {
            Some(result) => {
                self.unchecked = Some(Completed {
                    change,
                    result,
                    own_removal_term: is_own_removal.then_some(status.term),
                });
            }
            None => self.note_open(change),
        }
    }

    /// Records a change whose outcome is unknown.
    pub fn note_open(&mut self, change: Change) {
        self.open.push(change);
    }

    /// Returns whether a removal of this member can still take effect.
    pub fn may_remove(&self, id: u64) -> bool {
        self.open.contains(&Change::Remove(id))
    }

    pub fn has_unchecked(&self) -> bool {
        self.unchecked.is_some()
    }

    /// Compares the last call's result with a linearizable member list that was read after it.
    pub fn check(&mut self, world: &World, view: &MembershipView) {
        let Some(call) = self.unchecked.take() else {
            return;
        };
        // In the quiet stage, a drill may have changed the membership since the call.
        if world.stage() != Stage::Quiet
            && let Err(Violation { property, what }) = self.judge(&call, view)
        {
            world.observer.ensure(false, property, || what);
        }
        if call.result.is_err_and(|error| !is_rejection(&error)) {
            self.note_open(call.change);
        }
    }

    fn judge(&self, call: &Completed, view: &MembershipView) -> Result<(), Violation> {
        let change = &call.change;
        let is_true = match &call.result {
            Ok(response) => {
                // A removal starts by demoting the member.
                let may_be_undone = matches!(change, Change::Promote(id) if self.may_remove(*id));
                may_be_undone || is_in_effect(change, response) && is_in_effect(change, view)
            }
            Err(error) => {
                // A member that is removed loses its leader, but must still report the removal.
                let hides_removal =
                    *error == errors::LEADER_CHANGED && call.own_removal_term == Some(view.term);
                let is_own_effect = is_in_effect(change, view)
                    && !self.open.iter().any(|open| has_same_effect(open, change));
                !(is_own_effect && (is_rejection(error) || hides_removal))
            }
        };
        ensure(is_true, "change-true", || {
            let result = call.result.as_ref().map(|response| &response.members);
            format!(
                "{change:x?} returned {result:x?}, but the members in term {} are {:x?}",
                view.term, view.members
            )
        })
    }
}

fn is_rejection(error: &Status) -> bool {
    *error == errors::UNHEALTHY || matches!(failure(error), Answer::Refused(_))
}

/// Returns whether a member list shows a change. The cluster chooses the ID in a plain addition, so
/// that member is found by its URL.
pub fn is_in_effect(change: &Change, view: &MembershipView) -> bool {
    let mut members = view.members.iter();
    match change {
        Change::Add(_, url) => members.any(|member| member.peer_urls.contains(url)),
        Change::Promote(id) => members.any(|member| member.id == *id && !member.learner),
        Change::Remove(id) => members.all(|member| member.id != *id),
    }
}

fn has_same_effect(one: &Change, other: &Change) -> bool {
    match (one, other) {
        (Change::Add(_, url), Change::Add(_, other_url)) => url == other_url,
        _ => one == other,
    }
}
