//! Lets a follower resend exactly the forwarded proposals that its leader has not received.
//!
//! Each forwarded proposal carries a new *ticket*, a number that only grows. If proposals stay
//! unanswered, the follower asks the leader to check their tickets. The leader rejects those that
//! it has not accepted, and from then on ignores them if they still arrive. A rejected ticket is
//! redeemed once, and its proposal gets a new one. So at most one copy of a proposal is accepted.

use crate::peer::Ticket;
use quorate_raft::{MemberId, Term};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

/// The most runs of consecutive tickets that a leader remembers for one follower.
const RUNS_MAX: usize = 256;
/// The most tickets that one check rejects. The next check covers the rest.
const LOST_MAX: usize = 4096;

/// The tickets that a follower has issued in one term.
pub struct Tickets {
    term: Term,
    /// The ticket of the first element of `counters`.
    first: Ticket,
    /// The request counter for each ticket, or `None` once the ticket is redeemed.
    counters: VecDeque<Option<u64>>,
    /// When the last check was due.
    checked_ms: u64,
    /// The first ticket that was issued after that.
    first_since_check: Ticket,
}

impl Tickets {
    /// Creates a set whose tickets start after `first`.
    pub const fn new(first: u64) -> Self {
        Self {
            term: Term(0),
            first: Ticket(first + 1),
            counters: VecDeque::new(),
            checked_ms: 0,
            first_since_check: Ticket(0),
        }
    }

    fn next(&self) -> Ticket {
        Ticket(self.first.0 + self.counters.len() as u64)
    }

    /// Returns a new ticket for the proposal with this counter.
    pub fn issue(&mut self, counter: u64, term: Term) -> Ticket {
        let ticket = self.next();

        // The tickets of an earlier term can no longer be redeemed. Any of their proposals that are
        // still pending when an entry of a later term is applied are sent again.
        if term != self.term {
            self.term = term;
            self.first = ticket;
            self.counters.clear();
        }

        self.counters.push_back(Some(counter));
        ticket
    }

    /// Returns the counters of rejected tickets. Each ticket is redeemed at most once.
    pub fn redeem(&mut self, tickets: impl IntoIterator<Item = Ticket>) -> Vec<u64> {
        let redeem = |ticket: Ticket| {
            let at = usize::try_from(ticket.0.checked_sub(self.first.0)?).ok()?;
            self.counters.get_mut(at)?.take()
        };
        tickets.into_iter().filter_map(redeem).collect()
    }

    /// Forgets the oldest tickets whose proposals are no longer pending.
    pub fn prune(&mut self, is_pending: impl Fn(u64) -> bool) {
        let is_done = |counter: &mut Option<u64>| !counter.is_some_and(&is_pending);
        while self.counters.pop_front_if(is_done).is_some() {
            self.first.0 += 1;
        }
    }

    /// Returns the tickets of `term` to check, which have been open for at least `wait_ms`.
    pub fn overdue(
        &mut self,
        term: Term,
        wait_ms: u64,
        now_ms: u64,
    ) -> Option<RangeInclusive<Ticket>> {
        if now_ms < self.checked_ms + wait_ms {
            return None;
        }

        // Only the tickets that were issued before the previous check are old enough.
        let end = self.first_since_check;
        self.checked_ms = now_ms;
        self.first_since_check = self.next();
        (term == self.term && self.first < end).then(|| self.first..=Ticket(end.0 - 1))
    }
}

/// The tickets that this member has accepted from each follower, in the term that it led last.
#[derive(Default)]
pub struct AcceptedInTerm {
    term: Term,
    by_follower: BTreeMap<MemberId, Accepted>,
}

impl AcceptedInTerm {
    /// Returns the tickets that were accepted from a follower in `term`, and forgets other terms.
    pub fn of(&mut self, follower: MemberId, term: Term) -> &mut Accepted {
        if std::mem::replace(&mut self.term, term) != term {
            self.by_follower.clear();
        }
        self.by_follower.entry(follower).or_default()
    }
}

/// The tickets that a leader has accepted from one follower, in one term.
#[derive(Default)]
pub struct Accepted {
    runs: VecDeque<RangeInclusive<Ticket>>,
    /// The tickets up to this one count as accepted, because their runs were forgotten.
    forgotten: Ticket,
    /// The tickets up to this one were checked, and are no longer accepted.
    checked: Ticket,
}

impl Accepted {
    /// Records a ticket. Returns false if it may have been rejected as lost.
    pub fn accept(&mut self, ticket: Ticket) -> bool {
        if ticket <= self.checked {
            return false;
        }

        match self.runs.back_mut() {
            Some(run) if run.end().0 == ticket.0 - 1 => *run = *run.start()..=ticket,
            Some(_) | None => self.runs.push_back(ticket..=ticket),
        }

        // A forgotten ticket counts as accepted, because rejecting it could execute its proposal
        // twice.
        if self.runs.len() > RUNS_MAX
            && let Some(oldest) = self.runs.pop_front()
        {
            self.forgotten = self.forgotten.max(*oldest.end());
        }

        true
    }

    /// Returns the tickets from `first` to `last` that were never accepted, and never will be.
    pub fn check(&mut self, first: Ticket, last: Ticket) -> Vec<Ticket> {
        self.checked = self.checked.max(last);

        let mut lost = Vec::new();
        let mut next = first.max(Ticket(self.forgotten.0.saturating_add(1)));
        while next <= last && next.0 < u64::MAX && lost.len() < LOST_MAX {
            match self.runs.iter().find(|run| run.contains(&next)) {
                Some(run) => next = *run.end(),
                None => lost.push(next),
            }
            next = Ticket(next.0.saturating_add(1));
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
        assert!(
            [1, 2, 5, 4]
                .iter()
                .all(|ticket| accepted.accept(Ticket(*ticket)))
        );
        assert_eq!(accepted.check(Ticket(2), Ticket(7)), [3, 6, 7].map(Ticket));
        assert!(!accepted.accept(Ticket(3)) && !accepted.accept(Ticket(7)));
        assert!(accepted.accept(Ticket(8)));
        assert_eq!(
            accepted.check(Ticket(2), Ticket(8)),
            [3, 6, 7].map(Ticket),
            "the response may be lost"
        );
    }

    #[test]
    fn forgotten_ticket_is_never_rejected_as_lost() {
        let mut accepted = Accepted::default();
        let even = (1..=2 * RUNS_MAX as u64).map(|number| Ticket(2 * number));
        even.for_each(|ticket| assert!(accepted.accept(ticket)));
        let lost = accepted.check(Ticket(0), Ticket(u64::MAX));
        assert_eq!(lost.len(), LOST_MAX);
        let is_right = |ticket: &Ticket| ticket.0 % 2 == 1 || ticket.0 > 4 * RUNS_MAX as u64;
        assert!(lost.iter().all(is_right));
    }

    #[test]
    fn late_rejection_does_not_affect_a_proposal_that_was_resent() {
        let mut tickets = Tickets::new(100);
        let first = tickets.issue(7, Term(1));
        assert_eq!(tickets.redeem([first]), [7]);
        let second = tickets.issue(7, Term(1));
        assert_eq!(tickets.redeem([first, Ticket(0), Ticket(u64::MAX)]), [0; 0]);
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
        assert_eq!(
            tickets.overdue(Term(1), 250, 1250),
            Some(Ticket(2)..=Ticket(3))
        );
        assert_eq!(tickets.overdue(Term(2), 250, 1500), None);
        tickets.prune(|_| false);
        assert_eq!(tickets.overdue(Term(1), 250, 1750), None);
    }
}
