//! Lets a follower resend exactly the forwarded proposals that its leader has not received.
//!
//! Each forwarded proposal carries a new *ticket*, a number that only grows. If proposals stay
//! unanswered, the follower asks the leader to check their tickets. The leader rejects those that
//! it has not accepted, and from then on ignores them if they still arrive. A rejected ticket is
//! redeemed once, and its proposal gets a new one. So at most one copy of a proposal is accepted.

use quorate_raft::Term;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

/// The most runs of consecutive tickets that a leader remembers for one follower.
const RUNS_MAX: usize = 256;
/// The most tickets that one check rejects. The next check covers the rest.
const LOST_MAX: usize = 4096;

/// The tickets that a follower has issued in one term.
pub struct Tickets {
    term: Term,
    /// The ticket of the first element of `counters`.
    first: u64,
    /// The request counter for each ticket, or `None` once the ticket is redeemed.
    counters: VecDeque<Option<u64>>,
    /// When the last check was due, and the first ticket that was issued after that.
    checked: (u64, u64),
}

impl Tickets {
    /// Creates a set whose tickets start after `first`.
    pub const fn new(first: u64) -> Self {
        Self {
            term: Term(0),
            first: first + 1,
            counters: VecDeque::new(),
            checked: (0, 0),
        }
    }

    fn next(&self) -> u64 {
        self.first + self.counters.len() as u64
    }

    /// Returns a new ticket for the proposal with this counter.
    pub fn issue(&mut self, counter: u64, term: Term) -> u64 {
        let ticket = self.next();
        if term != self.term {
            self.term = term;
            self.first = ticket;
            self.counters.clear();
        }
        self.counters.push_back(Some(counter));
        ticket
    }

    /// Returns the counters of rejected tickets. Each ticket is redeemed at most once.
    pub fn redeem(&mut self, tickets: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let redeem = |ticket: u64| {
            let at = usize::try_from(ticket.checked_sub(self.first)?).ok()?;
            self.counters.get_mut(at)?.take()
        };
        tickets.into_iter().filter_map(redeem).collect()
    }

    /// Forgets the oldest tickets whose proposals are no longer pending.
    pub fn prune(&mut self, is_pending: impl Fn(u64) -> bool) {
        let is_done = |counter: &mut Option<u64>| !counter.is_some_and(&is_pending);
        while self.counters.pop_front_if(is_done).is_some() {
            self.first += 1;
        }
    }

    /// Returns the tickets of `term` to check, which have been open for at least `wait_ms`.
    pub fn overdue(&mut self, term: Term, wait_ms: u64, now_ms: u64) -> Option<(u64, u64)> {
        let (checked_ms, end) = self.checked;
        if now_ms < checked_ms + wait_ms {
            return None;
        }
        self.checked = (now_ms, self.next());
        (term == self.term && self.first < end).then(|| (self.first, end - 1))
    }
}

/// The tickets that a leader has accepted from one follower, in one term.
#[derive(Default)]
pub struct Accepted {
    runs: VecDeque<RangeInclusive<u64>>,
    /// The tickets up to this one count as accepted, because their runs were forgotten.
    forgotten: u64,
    /// The tickets up to this one were checked, and are no longer accepted.
    checked: u64,
}

impl Accepted {
    /// Records a ticket. Returns false if it may have been rejected as lost.
    pub fn accept(&mut self, ticket: u64) -> bool {
        if ticket <= self.checked {
            return false;
        }
        match self.runs.back_mut() {
            Some(run) if *run.end() == ticket - 1 => *run = *run.start()..=ticket,
            Some(_) | None => self.runs.push_back(ticket..=ticket),
        }
        if self.runs.len() > RUNS_MAX
            && let Some(oldest) = self.runs.pop_front()
        {
            self.forgotten = self.forgotten.max(*oldest.end());
        }
        true
    }

    /// Returns the tickets from `first` to `last` that were never accepted, and never will be.
    pub fn check(&mut self, first: u64, last: u64) -> Vec<u64> {
        self.checked = self.checked.max(last);
        let mut lost = Vec::new();
        let mut next = first.max(self.forgotten.saturating_add(1));
        while next <= last && next < u64::MAX && lost.len() < LOST_MAX {
            match self.runs.iter().find(|run| run.contains(&next)) {
                Some(run) => next = *run.end(),
                None => lost.push(next),
            }
            next = next.saturating_add(1);
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_that_was_rejected_as_lost_is_never_accepted() {
        let mut accepted = Accepted::default();
        assert!([1, 2, 5, 4].iter().all(|ticket| accepted.accept(*ticket)));
        assert_eq!(accepted.check(2, 7), [3, 6, 7]);
        assert!(!accepted.accept(3) && !accepted.accept(7));
        assert!(accepted.accept(8));
        assert_eq!(accepted.check(2, 8), [3, 6, 7], "the response may be lost");
    }

    #[test]
    fn forgotten_ticket_is_never_rejected_as_lost() {
        let mut accepted = Accepted::default();
        let even = (1..=2 * RUNS_MAX as u64).map(|number| 2 * number);
        even.for_each(|ticket| assert!(accepted.accept(ticket)));
        let lost = accepted.check(0, u64::MAX);
        assert_eq!(lost.len(), LOST_MAX);
        let is_right = |ticket: &u64| ticket % 2 == 1 || *ticket > 4 * RUNS_MAX as u64;
        assert!(lost.iter().all(is_right));
    }

    #[test]
    fn late_rejection_does_not_affect_a_proposal_that_was_resent() {
        let mut tickets = Tickets::new(100);
        let first = tickets.issue(7, Term(1));
        assert_eq!(tickets.redeem([first]), [7]);
        let second = tickets.issue(7, Term(1));
        assert_eq!(tickets.redeem([first, 0, u64::MAX]), [0; 0]);
        let third = tickets.issue(7, Term(2));
        assert_eq!(tickets.redeem([second]), [0; 0]);
        assert_eq!(tickets.redeem([third]), [7]);
    }

    #[test]
    fn only_tickets_that_stay_open_for_a_whole_interval_are_checked() {
        let mut tickets = Tickets::new(0);
        for counter in [10, 11, 12] {
            tickets.issue(counter, Term(1));
        }
        assert_eq!(tickets.overdue(Term(1), 250, 1000), None);
        tickets.issue(13, Term(1));
        tickets.prune(|counter| counter != 10);
        assert_eq!(tickets.overdue(Term(1), 250, 1249), None);
        assert_eq!(tickets.overdue(Term(1), 250, 1250), Some((2, 3)));
        assert_eq!(tickets.overdue(Term(2), 250, 1500), None);
        tickets.prune(|_| false);
        assert_eq!(tickets.overdue(Term(1), 250, 1750), None);
    }
}
