//! The state that all roles share: identity, term and vote, log, commit index, election timer, and
//! reads forwarded to the leader.
//!
//! The roles make the decisions. This file maintains the state, and queues each message according
//! to what must be durable before it is sent. [`Need`] defines these persist-before-send rules.

use crate::config::{Config, Restored};
use crate::error::StartError;
use crate::log::Log;
use crate::message::{Envelope, Message, Payload};
use crate::output::{Notice, Output, Persist, ReadFloor, ReadOutcome};
use crate::repair::Fetching;
use crate::timer::Timer;
use crate::types::{EntryId, HardState, LogIndex, MemberId, ReadId, Term};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Common {
    pub config: Config,
    /// Term and vote in memory; may be ahead of the disk.
    pub hard_state: HardState,
    durable_hard_state: HardState,
    /// Whether `hard_state` has changed since it was last passed to the driver for writing.
    hard_state_unsaved: bool,
    pub log: Log,
    commit: LogIndex,
    /// The last index that was passed to the driver for applying.
    applied: LogIndex,
    leader: Option<MemberId>,
    pub timer: Timer,
    /// Reads that were forwarded to the leader.
    forwarded: BTreeMap<ReadId, Forwarded>,
    /// The progress of a repair, during which lost entries or state are fetched again.
    pub repair: Option<Repairing>,
    pub fetching: Fetching,
    /// Whether to send `Message::Received` to the leader for entries that are not durable yet.
    pub sends_receipts: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Forwarded {
    /// The number of ticks since the request was last sent.
    waited_ticks: u32,
    /// Our commit index when the read began.
    commit: LogIndex,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Repairing {
    /// The latest estimate of the last entry at which our log matches the leader's.
    pub hint: EntryId,
    /// Whether the state machine is lost, so that a snapshot must arrive before any entries.
    pub state_is_lost: bool,
    /// The last entry of the log before the damage, if it is known.
    pub end: Option<EntryId>,
    /// Set once the log up to this index has every lost entry that can be committed.
    pub restored: Option<LogIndex>,
}

/// The local state that must be durable before a message can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// No disk write is needed. This is for pre-votes and `Message::Received`, which are not
    /// binding, and for a leader's messages, because its term is already durable.
    Nothing,
    /// The current term and vote. This is for vote requests and all other responses.
    HardState,
    /// The log up to this index, and the current term and vote.
    Log(LogIndex),
}

impl Common {
    /// Validates the configuration and the state from disk, and builds the state from them.
    pub fn new(config: Config, restored: Restored) -> Result<Self, StartError> {
        check_config(&config)?;
        check_restored(&restored)?;

        let Restored {
            hard_state,
            snapshot,
            entries,
            commit,
            applied,
            repair,
        } = restored;
        let log = Log::new(&snapshot, entries);
        // Clamp the stored commit index, which can be past the log's end or below `applied`.
        let commit = commit.min(log.last().index).max(applied);
        let timer = Timer::new(&config, hard_state.term);

        let mut fetching = Fetching::default();
        let repair = repair.map(|lost| {
            fetching.salvage.extend(lost.remnants);
            Repairing {
                hint: log.last(),
                state_is_lost: lost.state_is_lost,
                end: lost.end,
                restored: None,
            }
        });

        // No entries can be applied while the state machine is lost.
        let commit = match &repair {
            Some(repair) if repair.state_is_lost => applied,
            Some(_) | None => commit,
        };

        Ok(Self {
            config,
            hard_state,
            durable_hard_state: hard_state,
            hard_state_unsaved: false,
            log,
            commit,
            applied,
            leader: None,
            timer,
            forwarded: BTreeMap::new(),
            repair,
            fetching,
            sends_receipts: false,
        })
    }

    pub fn id(&self) -> MemberId {
        self.config.id
    }

    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    pub fn commit(&self) -> LogIndex {
        self.commit
    }

    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    pub fn leader(&self) -> Option<MemberId> {
        self.leader
    }

    /// Returns whether this member can campaign. It must be a voter in its own latest membership
    /// (A16, C3), and must not be under repair.
    pub fn may_campaign(&self) -> bool {
        self.repair.is_none() && self.log.membership().is_voter(self.id())
    }

    /// Moves to a higher term, with no vote cast in it yet.
    pub fn adopt_term(&mut self, term: Term) {
        assert!(
            term > self.term(),
            "term {term} does not follow {}",
            self.term()
        );
        self.set_hard_state(HardState { term, vote: None });
        self.timer.new_term(&self.config, term);
    }

    pub fn set_hard_state(&mut self, to: HardState) {
        let from = self.hard_state;
        assert!(
            to.term > from.term
                || (to.term == from.term && from.vote.is_none_or(|vote| to.vote == Some(vote))),
            "{from:?} must not become {to:?}: a term never shrinks and a vote is given once"
        );

        if to != from {
            self.hard_state = to;
            self.hard_state_unsaved = true;
        }
    }

    pub fn hard_state_is_durable(&self) -> bool {
        self.durable_hard_state == self.hard_state
    }

    /// Returns whether we have campaigned in this term, and that vote is not durable yet.
    pub fn awaits_own_vote(&self) -> bool {
        self.hard_state.vote == Some(self.id()) && !self.hard_state_is_durable()
    }

    pub fn durable_term(&self) -> Term {
        self.durable_hard_state.term
    }

    pub fn note_durable_hard_state(&mut self, durable: HardState) {
        assert!(
            durable.term >= self.durable_hard_state.term && durable.term <= self.term(),
            "{durable:?} became durable after {:?}, while memory has {:?}",
            self.durable_hard_state,
            self.hard_state
        );
        self.durable_hard_state = durable;
    }

    /// Records the current leader. If it changed, drops the reads forwarded to the previous one.
    pub fn set_leader(&mut self, leader: Option<MemberId>, out: &mut Output) {
        if self.leader == leader {
            return;
        }

        self.leader = leader;
        // The new leader may not support receipts, so the driver must enable them again.
        self.sends_receipts = false;
        self.drop_forwarded(out);
        out.notices.push(Notice::LeaderChanged {
            leader,
            term: self.term(),
        });
    }

    /// Raises the commit index. The newly committed entries are output at the end of the step.
    pub fn commit_to(&mut self, index: LogIndex) {
        let last = self.log.last().index;
        assert!(
            index <= last,
            "commit index {index} is beyond the end of the log, {last}"
        );
        self.commit = self.commit.max(index);
    }

    /// Sets the commit and applied indexes to `index`, the last index of an installed snapshot.
    pub fn restart_after(&mut self, index: LogIndex) {
        assert!(
            index > self.commit || (self.lacks_state() && index == self.commit),
            "snapshot {index} holds nothing beyond {}",
            self.commit
        );
        self.commit = index;
        self.applied = index;
    }

    pub fn lacks_state(&self) -> bool {
        self.repair.is_some_and(|repair| repair.state_is_lost)
    }

    /// Sends `message` in our term, once the state that `need` specifies is durable.
    pub fn send(&self, to: MemberId, message: Message, need: Need, out: &mut Output) {
        self.send_in(self.term(), to, message, need, out);
    }

    /// Sends `message` in `term`, which for a pre-vote is a term that has not started yet.
    pub fn send_in(
        &self,
        term: Term,
        to: MemberId,
        message: Message,
        need: Need,
        out: &mut Output,
    ) {
        assert!(to != self.id(), "member {to} talks to itself: {message:?}");

        // Find the write that the message must wait for. If it needs two, the later one is enough,
        // because a write counts only once all earlier ones are durable.
        let hard_state_write = if self.hard_state_is_durable() {
            None
        } else {
            self.log.hard_state_write(self.hard_state_unsaved)
        };
        let write = match need {
            Need::Nothing => None,
            Need::HardState => hard_state_write,
            Need::Log(index) => hard_state_write.max(self.log.write_covering(index)),
        };

        let envelope = Envelope {
            from: self.id(),
            to,
            term,
            message,
        };
        match write {
            None => out.messages.push(envelope),
            Some(id) => out.after_persist.push((id, envelope)),
        }
    }

    pub fn ignore(&self, from: MemberId, what: &'static str, out: &mut Output) {
        out.notices.push(Notice::MessageIgnored { from, what });
    }

    /// Completes a step: outputs the pending write and the entries to apply, and asserts the
    /// invariants that hold between steps.
    pub fn finish(&mut self, out: &mut Output) {
        let hard_state = self.hard_state_unsaved.then_some(self.hard_state);
        if let Some((id, entries)) = self.log.begin_write(hard_state) {
            out.persist.push(Persist {
                id,
                hard_state,
                entries,
            });
            self.hard_state_unsaved = false;
        }

        // Committed entries are durable on a quorum, so they do not wait for our own disk.
        if self.applied < self.commit {
            out.apply
                .extend(self.log.between(self.applied, self.commit).cloned());
            self.applied = self.commit;
        }

        self.assert_order();
    }

    /// Asserts `base <= applied <= commit <= last` and `base <= durable <= last`, and that no entry
    /// is from a later term than ours.
    fn assert_order(&self) {
        let base = self.log.base();
        let last = self.log.last();
        let durable = self.log.durable();

        assert!(
            base.index <= self.applied,
            "log begins at {base}, applied {}",
            self.applied
        );
        assert!(
            self.applied <= self.commit,
            "applied {} > commit {}",
            self.applied,
            self.commit
        );
        assert!(
            self.commit <= last.index,
            "commit {} > last {last}",
            self.commit
        );
        assert!(
            base.index <= durable,
            "log begins at {base}, durable {durable}"
        );
        assert!(durable <= last.index, "durable {durable} > last {last}");
        assert!(
            last.term <= self.term(),
            "entry {last} is newer than term {}",
            self.term()
        );
    }
}

impl Common {
    pub fn forwarded_count(&self) -> usize {
        self.forwarded.len()
    }

    /// Returns our commit index from when a forwarded read began, unless that read has ended.
    pub fn commit_before(&self, read: ReadId) -> Option<LogIndex> {
        self.forwarded.get(&read).map(|forwarded| forwarded.commit)
    }

    /// Asks the leader for a read index. A repeated request keeps the commit index of the first.
    pub fn forward_read(&mut self, read: ReadId, leader: MemberId, out: &mut Output) {
        let forwarded = Forwarded {
            waited_ticks: 0,
            commit: self.commit_before(read).unwrap_or(self.commit),
        };
        self.forwarded.insert(read, forwarded);

        // A plain request confirms the leader, so it must wait until our term is durable. The
        // unsynced one confirms nothing, and can be sent immediately.
        if self.sends_receipts && !self.hard_state_is_durable() {
            self.send(
                leader,
                Message::UnsyncedReadIndex { read },
                Need::Nothing,
                out,
            );
        } else {
            self.send(leader, Message::ReadIndex { read }, Need::HardState, out);
        }
    }

    /// Completes a forwarded read with the leader's read index, or drops it if `floor` is `None`.
    pub fn end_forwarded(&mut self, read: ReadId, floor: Option<LogIndex>, out: &mut Output) {
        if self.forwarded.remove(&read).is_some() {
            let outcome = floor.map_or(ReadOutcome::Dropped, ReadOutcome::Floor);
            out.reads.push(ReadFloor { read, outcome });
        }
    }

    /// Drops all forwarded reads, because the member they were sent to is no longer our leader
    /// (E3).
    pub fn drop_forwarded(&mut self, out: &mut Output) {
        while let Some((read, _)) = self.forwarded.pop_first() {
            mark!("read: its leader is gone");
            out.reads.push(ReadFloor {
                read,
                outcome: ReadOutcome::Dropped,
            });
        }
    }

    /// Repeats the forwarded reads that have waited for half an election timeout, because the
    /// request or the response may be lost. Every request is sent after its read has started, so a
    /// late response to any of them confirms the read.
    pub fn age_forwarded(&mut self, out: &mut Output) {
        let Some(leader) = self.leader else {
            return;
        };

        let mut overdue = Vec::new();
        for (read, forwarded) in &mut self.forwarded {
            forwarded.waited_ticks += 1;
            if 2 * forwarded.waited_ticks >= self.config.election_ticks {
                mark!("read: its answer is late");
                overdue.push(*read);
            }
        }

        for read in overdue {
            self.forward_read(read, leader, out);
        }
    }
}

fn check_config(config: &Config) -> Result<(), StartError> {
    let reject_if = |is_invalid: bool, what| {
        if is_invalid {
            Err(StartError::Config(what))
        } else {
            Ok(())
        }
    };

    reject_if(config.id == MemberId(0), "the member ID must not be 0")?;
    reject_if(config.heartbeat_ticks == 0, "heartbeat_ticks must not be 0")?;
    reject_if(
        config.election_ticks <= config.heartbeat_ticks,
        "election_ticks must be greater than heartbeat_ticks",
    )?;
    reject_if(
        config.election_ticks > u32::MAX / 4,
        "election_ticks is too large",
    )?;
    reject_if(
        config.inflight_appends_max == 0,
        "inflight_appends_max must not be 0",
    )?;
    reject_if(
        config.append_bytes_max == 0,
        "append_bytes_max must not be 0",
    )?;
    reject_if(
        config.pending_reads_max == 0,
        "pending_reads_max must not be 0",
    )
}

/// Checks that the snapshot, the log, the term and the applied index from disk fit together.
fn check_restored(restored: &Restored) -> Result<(), StartError> {
    let Restored {
        hard_state,
        snapshot,
        entries,
        commit: _,
        applied,
        repair,
    } = restored;

    if !snapshot.membership.is_consistent() || snapshot.membership_index > snapshot.last.index {
        return Err(StartError::Membership(snapshot.membership_index));
    }

    // The entries must continue the snapshot without a gap, and their terms must never decrease.
    let mut last = snapshot.last;
    for entry in entries {
        let index = entry.id.index;
        if last.index.0.checked_add(1) != Some(index.0) {
            return Err(StartError::NotContiguous {
                expected: last.index.next(),
                found: index,
            });
        }
        if entry.id.term < last.term {
            return Err(StartError::TermOrder {
                index,
                found: entry.id.term,
            });
        }
        if let Payload::Membership { membership, .. } = &entry.payload
            && (!membership.is_consistent() || membership.is_empty())
        {
            return Err(StartError::Membership(index));
        }
        last = entry.id;
    }

    // A term is durable before its entries are, so not even a lost entry can have a later term.
    let end = repair.as_ref().and_then(|repair| repair.end);
    let newest = last.max(end.unwrap_or_default());
    if newest.term > hard_state.term {
        return Err(StartError::TermOrder {
            index: newest.index,
            found: newest.term,
        });
    }

    // Applying resumes after `applied`, so that index must be within the log.
    if *applied > last.index {
        return Err(StartError::AppliedBeyondLog {
            applied: *applied,
            last: last.index,
        });
    }
    if *applied < snapshot.last.index {
        let base = snapshot.last.index;
        return Err(StartError::AppliedBeforeLog {
            applied: *applied,
            base,
        });
    }
    Ok(())
}
