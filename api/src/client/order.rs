//! Decides which member a request tries next, and which error it reports if none serves it.

use super::{Error, Kind};
use std::collections::VecDeque;

/// The reason to start another attempt.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Occasion {
    /// No attempt is running.
    Idle,
    /// An attempt has failed, and others are still running.
    Failure,
    /// The latest attempt has received nothing for a while.
    Silence,
    /// Most of the timeout has passed.
    Late,
}

/// One attempt of a request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Turn {
    /// The index of the member.
    pub member: usize,
    /// Whether to pass over the member if it does not serve, because another one still might.
    pub is_selective: bool,
}

/// The members on which a request is not running.
pub(super) struct Order {
    untried: VecDeque<usize>,
    /// The members that reported that they do not serve. They are the last resort.
    passed_over: VecDeque<usize>,
    /// The members that are tried again while an attempt on another one hangs.
    failed: VecDeque<usize>,
    /// The latest error of each member, in the order in which they first failed.
    errors: Vec<(usize, Error)>,
}

impl Order {
    pub fn new(first: usize, count: usize) -> Self {
        Self {
            untried: (0..count).map(|step| (first + step) % count).collect(),
            passed_over: VecDeque::new(),
            failed: VecDeque::new(),
            errors: Vec::new(),
        }
    }

    pub fn next(&mut self, occasion: Occasion) -> Option<Turn> {
        let turn = |member: usize, is_selective: bool| Turn {
            member,
            is_selective,
        };
        if let Some(member) = self.untried.pop_front() {
            let is_last = self.untried.is_empty() && self.passed_over.is_empty();
            return Some(turn(member, occasion != Occasion::Idle || !is_last));
        }
        match occasion {
            Occasion::Failure => None,
            Occasion::Idle => Some(turn(self.passed_over.pop_front()?, false)),
            Occasion::Silence | Occasion::Late => {
                self.passed_over.append(&mut self.failed);
                Some(turn(
                    self.passed_over.pop_front()?,
                    occasion == Occasion::Silence,
                ))
            }
        }
    }

    /// Notes that a member does not serve.
    pub fn pass_over(&mut self, member: usize, error: Error) {
        self.passed_over.push_back(member);
        if self.errors.iter().all(|(known, _)| *known != member) {
            self.errors.push((member, error));
        }
    }

    /// Notes an error after which another member may serve the request.
    pub fn fail(&mut self, turn: Turn, error: Error, retries: bool) {
        let member = turn.member;
        match error.kind() {
            Kind::NoLeader if turn.is_selective => self.passed_over.push_back(member),
            Kind::Learner => {}
            _ if retries => self.failed.push_back(member),
            _ => {}
        }
        match self.errors.iter_mut().find(|(known, _)| *known == member) {
            Some((_, earlier)) => *earlier = error,
            None => self.errors.push((member, error)),
        }
    }

    /// Returns the error that says the most: a rejection of a named kind, any other rejection,
    /// or the list of unreachable members. A learner's rejection comes last.
    pub fn into_error(self) -> Error {
        let mut tried = Vec::new();
        let mut rejections = Vec::new();
        for (_, error) in self.errors {
            match error {
                Error::Unreachable { tried: more } => tried.extend(more),
                rejection => rejections.push(rejection),
            }
        }
        rejections.retain(|error| error.kind() != Kind::Learner || tried.is_empty());
        let rank = |error: &Error| match error.kind() {
            Kind::Learner => 0,
            kind if kind.name().is_none() => 1,
            Kind::NoLeader => 2,
            _ => 3,
        };
        let best = rejections.into_iter().max_by_key(rank);
        best.unwrap_or(Error::Unreachable { tried })
    }
}

#[cfg(test)]
mod tests {
    use super::Occasion::{Failure, Idle, Late, Silence};
    use super::*;

    fn next(order: &mut Order, occasion: Occasion) -> Option<(usize, bool)> {
        order.next(occasion).map(|it| (it.member, it.is_selective))
    }

    #[test]
    fn only_member_is_used_whether_or_not_it_serves() {
        let mut order = Order::new(7, 1);
        assert_eq!(next(&mut order, Idle), Some((0, false)));
        assert_eq!(next(&mut order, Silence), None);
    }

    #[test]
    fn member_that_does_not_serve_is_used_after_all_others() {
        let mut order = Order::new(1, 3);
        for member in [1, 2, 0] {
            assert_eq!(next(&mut order, Idle), Some((member, true)));
            order.pass_over(member, Error::NoEndpoint);
        }
        for member in [1, 2, 0] {
            assert_eq!(next(&mut order, Idle), Some((member, false)));
        }
        assert_eq!(next(&mut order, Idle), None);
    }

    /// The error that is returned decides whether the request is retried.
    #[test]
    fn unnamed_kind_does_not_hide_a_missing_leader() {
        let mut order = Order::new(0, 2);
        for (member, message) in [(0, "etcdserver: no leader"), (1, "etcdserver: not leader")] {
            let error = Error::Refused {
                endpoint: String::new(),
                status: Box::new(tonic::Status::unavailable(message)),
            };
            order.errors.push((member, error));
        }
        assert_eq!(order.into_error().kind(), Kind::NoLeader);
    }

    #[test]
    fn hanging_member_does_not_keep_the_others_from_being_tried_again() {
        let mut order = Order::new(0, 3);
        assert_eq!(next(&mut order, Idle), Some((0, true)));
        let second = order.next(Silence).unwrap();
        order.fail(second, Error::NoEndpoint, true);
        assert_eq!(next(&mut order, Failure), Some((2, true)));
        order.pass_over(2, Error::NoEndpoint);
        assert_eq!(next(&mut order, Failure), None, "this would be a busy loop");
        assert_eq!(next(&mut order, Silence), Some((2, true)));
        assert_eq!(next(&mut order, Late), Some((1, false)));
    }
}
