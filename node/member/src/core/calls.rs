//! Tracks pending membership calls: those that this node received, and those queued on it as
//! leader.
//!
//! This module only stores the calls. It does not execute them.

use crate::core::input::AdminReply;
use crate::peer::{MemberChange, MemberRequest};
use crate::types::MembershipView;
use quorate_raft::{LogIndex, MemberId, Term};
use std::collections::{BTreeMap, VecDeque};

pub enum LocalState {
    Unsent,
    Sent { leader: MemberId, term: Term },
    InEffect(LogIndex),
}

pub struct LocalCall {
    pub request: MemberRequest,
    pub reply: AdminReply<MembershipView>,
    pub since_ms: u64,
    pub state: LocalState,
    /// This member has lost a leader that had the call. That leader may have executed some or all
    /// of it, and may never respond.
    pub is_in_doubt: bool,
}

#[derive(Clone, Copy)]
pub enum Origin {
    Local(u64),
    Remote {
        from: MemberId,
        call: u64,
    },
    /// The leader made the call itself, to promote a learner that is meant to become a voter.
    Intent,
}

pub struct Requested {
    pub origin: Origin,
    pub request: MemberRequest,
    pub since_ms: u64,
}

pub struct Active {
    pub origin: Origin,
    pub request: MemberRequest,
    pub step: Step,
}

pub struct RunningTransfer {
    pub to: MemberId,
    pub reply: AdminReply<MemberId>,
    pub since_ms: u64,
}

/// A member that was asked to send its clients away before its removal.
#[derive(Clone, Copy)]
pub struct Draining {
    pub member: MemberId,
    pub since_ms: u64,
}

pub struct Calls {
    pub next: u64,
    pub local: BTreeMap<u64, LocalCall>,
    pub queue: VecDeque<Requested>,
    pub active: Option<Active>,
    pub transfer: Option<RunningTransfer>,
    pub draining: Option<Draining>,
}

impl Calls {
    /// Creates an empty set of calls, whose IDs start after `first`.
    pub const fn new(first: u64) -> Self {
        Self {
            next: first,
            local: BTreeMap::new(),
            queue: VecDeque::new(),
            active: None,
            transfer: None,
            draining: None,
        }
    }

    /// Ends the drain if its removal has completed or failed, so that the member serves again.
    pub fn end_needless_drain(&mut self) {
        let active = self.active.as_ref().map(|it| &it.request);
        let next = active.or(self.queue.front().map(|it| &it.request));
        let removed = match next.map(|request| &request.change) {
            Some(MemberChange::Remove { id, .. }) => Some(MemberId(*id)),
            _ => None,
        };
        self.draining
            .take_if(|draining| removed != Some(draining.member));
    }
}

pub enum Step {
    /// A voter that is being removed is first demoted to a learner (C6).
    Demote,
    Finish,
    Command(u64),
}
