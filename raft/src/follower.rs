//! The follower role: appends the leader's entries, and requests read indexes from the leader.
//!
//! Every response that counts for a quorum waits for the disk (thesis §10.2.1). An acknowledgment
//! waits until its entries are durable, and any response waits until its term is durable.
//! `Message::Received` does not wait, so that a follower with a stalled disk keeps applying
//! entries. This module does not know how the leader uses the responses.

use crate::common::{Common, Need, Repairing};
use crate::message::{AppendOutcome, Entry, Envelope, Message, SnapshotMeta};
use crate::node::Turn;
use crate::output::{Notice, Output, RoleChange};
use crate::types::{EntryId, LogIndex, MemberId, Term};
use alloc::vec::Vec;

/// Handles a message of the current term, or a vote request, as a follower.
pub(crate) fn step(common: &mut Common, envelope: Envelope, out: &mut Output) -> Turn {
    let Envelope {
        from,
        to: _,
        term,
        message,
    } = envelope;

    match message {
        Message::PreVote { last } => {
            // Our leader has lost its office, and may not receive our grant. Without a rival, a
            // leader whose incoming traffic keeps stalling would be reelected every time (A27).
            if common.leader() == Some(from) && term > common.term() {
                common.timer.skip_to_jitter(&common.config);
            }
            common.answer_pre_vote(from, term, last, out);
        }
        Message::Vote { last, transfer: _ } => common.answer_vote(from, last, out),
        // Ignore late responses to a campaign that we have already abandoned.
        Message::PreVoteResponse { granted: _ } | Message::VoteResponse { granted: _ } => {}
        Message::Append {
            prev,
            entries,
            commit,
        } => {
            append(common, from, prev, entries, commit, out);
        }
        Message::Committed { last } => committed(common, last),
        Message::Heartbeat { commit, round } => heartbeat(common, from, commit, round, out),
        // The driver has checked the count with `Node::proves_loss`.
        Message::Counted { last: _ } => {}
        // We led this term until we lost the quorum, so these responses no longer count.
        Message::AppendResponse { .. }
        | Message::Received { .. }
        | Message::HeartbeatResponse { .. } => {}
        Message::ReadIndex { read } | Message::UnsyncedReadIndex { read } => {
            let answer = Message::ReadIndexResponse { read, floor: None };
            common.send(from, answer, Need::HardState, out);
        }
        Message::ReadIndexResponse { read, floor } => common.end_forwarded(read, floor, out),
        Message::TimeoutNow => return timeout_now(common, from, out),
        // `Node::step` handles these in every role.
        Message::Fetch { .. } | Message::Fetched { .. } | Message::Offer { .. } => {}
    }

    Turn::Stay
}

/// Appends `entries` after `prev`, or rejects them with a hint of where the logs may match.
fn append(
    common: &mut Common,
    from: MemberId,
    prev: EntryId,
    entries: Vec<Entry>,
    commit: LogIndex,
    out: &mut Output,
) {
    if !is_well_formed(prev, &entries, common.term()) {
        common.ignore(from, "append: entries out of order", out);
        return;
    }

    // Our state machine is lost, so ask for a snapshot, and store no entries until it is installed.
    if let Some(repair) = common.repair.filter(|repair| repair.state_is_lost) {
        mark!("repair: entries before the state");
        return answer_repairing(common, from, repair, Need::HardState, out);
    }

    // Every leader has all committed entries, so a mismatch among them means data loss.
    if let Some(ours) = common.log.term_at(prev.index)
        && prev.index <= common.commit()
    {
        assert!(
            ours == prev.term,
            "entry {} is committed here with term {ours}, and the leader of term {} has it with \
             term {}: one of the two has lost its data",
            prev.index,
            common.term(),
            prev.term,
        );
    }

    // Committed entries always match, even those that were trimmed from our log (B5).
    if prev.index > common.commit() && !common.log.contains(prev) {
        mark!("append: refused");
        // The hint skips entries that cannot match: those from `prev` on, or with a higher term.
        let limit = prev.index.previous().min(common.log.last().index);
        let hint = common.log.newest_before(limit, prev.term);
        let outcome = AppendOutcome::Conflict {
            refused: prev.index,
            hint,
        };
        answer(common, from, outcome, Need::HardState, out);
        return;
    }

    let end = entries.last().map_or(prev.index, |entry| entry.id.index);
    mark!("append: older than the commit index", end < common.commit());
    store(common, entries, out);

    // Below our commit index every leader's log equals ours (thesis §3.6.3).
    let last = end.max(common.commit());
    common.commit_to(commit.min(last));
    let outcome = AppendOutcome::Matched { last };
    answer(common, from, outcome, Need::Log(last), out);
}

/// Responds to an append. Under repair, the result is sent as `Repairing`, so that the leader
/// counts neither our entries toward a commit nor our response as contact with a voter.
fn answer(
    common: &mut Common,
    from: MemberId,
    outcome: AppendOutcome,
    need: Need,
    out: &mut Output,
) {
    let Some(mut repair) = common.repair else {
        // The response may have to wait for the disk. A receipt lets the leader continue before
        // that.
        let is_conflict = matches!(outcome, AppendOutcome::Conflict { .. });
        let is_unsynced = !common.hard_state_is_durable()
            || matches!(need, Need::Log(last) if last > common.log.durable());
        if common.sends_receipts && is_unsynced {
            common.send(from, Message::Received { outcome }, Need::Nothing, out);
            // Skip the later `AppendResponse` to a conflict, which would restart replication again.
            if is_conflict {
                return;
            }
        }
        return common.send(from, Message::AppendResponse { outcome }, need, out);
    };

    // Remember where the logs may match, because responses to heartbeats repeat that hint.
    match outcome {
        AppendOutcome::Matched { last: index } => {
            let term = common.log.term_at(index);
            repair.hint = term.map_or(common.log.base(), |term| EntryId { term, index });
            // A log that is as up to date as the lost one has all of its committed entries.
            if repair.end.is_some_and(|end| repair.hint >= end) {
                repair.restored.get_or_insert(index);
            }
        }
        AppendOutcome::Conflict { refused: _, hint } => repair.hint = hint,
        AppendOutcome::Repairing { .. } => {}
    }
    common.repair = Some(repair);

    answer_repairing(common, from, repair, need, out);
}

/// If the disk is lagging, sends `Message::Received` to tell the leader how far our in-memory log
/// is known to match the leader's log.
pub(crate) fn send_receipt(common: &Common, out: &mut Output) {
    let end = common.log.last();
    let is_unsynced = !common.hard_state_is_durable() || end.index > common.log.durable();
    if let Some(leader) = common.leader()
        && common.sends_receipts
        && is_unsynced
    {
        // Only this leader creates entries of this term, so such an entry proves that the logs
        // match up to it. Otherwise only the committed entries are certain.
        let is_current_term = end.term == common.term();
        let last = if is_current_term {
            end.index
        } else {
            common.commit()
        };
        let outcome = AppendOutcome::Matched { last };
        common.send(leader, Message::Received { outcome }, Need::Nothing, out);
    }
}

/// Reports the progress of our repair, in response to an append, a heartbeat or a snapshot.
fn answer_repairing(
    common: &Common,
    from: MemberId,
    repair: Repairing,
    need: Need,
    out: &mut Output,
) {
    if repair.end.is_some() {
        // Round 0 confirms no read, but keeps the leader from stepping down during the repair.
        let support = Message::HeartbeatResponse { round: 0 };
        common.send(from, support, Need::HardState, out);
    }

    let outcome = AppendOutcome::Repairing {
        hint: repair.hint,
        commit: common.commit(),
        needs_snapshot: repair.state_is_lost,
    };
    common.send(from, Message::AppendResponse { outcome }, need, out);
}

/// Appends the entries that we do not have yet. The log is truncated only at a conflicting entry,
/// so a late or duplicate append that ends before the end of our log removes nothing (B5).
pub(crate) fn store(common: &mut Common, entries: Vec<Entry>, out: &mut Output) {
    let old_membership_index = common.log.membership_index();
    let mut cut_from = None;
    for entry in entries {
        let EntryId { term, index } = entry.id;
        // Skip an entry that we have, or that is committed and no longer in memory.
        if index < common.log.base().index || common.log.term_at(index) == Some(term) {
            continue;
        }

        // We have a different entry at this index, so discard it and all later ones.
        if index <= common.log.last().index {
            assert!(
                index > common.commit(),
                "entry {index} is committed here with term {:?}, and the leader of term {} has it \
                 with term {term}: one of the two has lost its data",
                common.log.term_at(index),
                common.term(),
            );
            mark!("append: cuts the log");
            common.log.cut(index);
            cut_from = Some(index);
        }
        common.log.push(entry);
    }

    if let Some(from) = cut_from {
        out.notices.push(Notice::LogCut { from });
    }

    let rolled_back = cut_from.is_some_and(|from| old_membership_index >= from);
    let index = common.log.membership_index();
    if rolled_back || index != old_membership_index {
        mark!("change: rolled back", rolled_back);
        // A membership that was truncated and then replaced also counts as rolled back.
        out.notices
            .push(Notice::MembershipChanged { index, rolled_back });
    }
}

/// Returns whether a leader of `term` can have sent `entries` after `prev`. Indexes must be
/// consecutive, terms must not decrease or exceed `term`, and memberships must be usable.
pub(crate) fn is_well_formed(prev: EntryId, entries: &[Entry], term: Term) -> bool {
    let mut last = prev;
    let in_order = entries.iter().all(|entry| {
        let follows =
            last.index.0.checked_add(1) == Some(entry.id.index.0) && entry.id.term >= last.term;
        last = entry.id;
        follows && entry.brings_a_usable_membership()
    });
    // Only the position before the first entry has index 0 or term 0, and it has both.
    in_order && last.term <= term && (prev.index.0 == 0) == (prev.term.0 == 0)
}

/// Commits up to `last` if our log has that entry. If not, its append is either still in flight, or
/// was lost and will be resent after a heartbeat.
fn committed(common: &mut Common, last: EntryId) {
    // Under repair, the log may have older entries in place of the acknowledged ones. Only an
    // append can verify them.
    if common.repair.is_none() && common.log.contains(last) {
        common.commit_to(last.index);
    }
}

/// Learns the commit index from a heartbeat, and confirms the sender's leadership. A member under
/// repair only reports its progress.
fn heartbeat(common: &mut Common, from: MemberId, commit: LogIndex, round: u64, out: &mut Output) {
    if let Some(repair) = common.repair {
        // The heartbeat's commit index relies on acknowledgments of entries that we may have lost.
        // Our log may have older entries at those indexes, and only an append can verify them.
        return answer_repairing(common, from, repair, Need::HardState, out);
    }

    // A leader caps `commit` at what we acknowledged (B6). A disk that went back in time can have
    // an older entry at that index, so only an entry of this term is certainly the leader's.
    let commit_entry = EntryId {
        term: common.term(),
        index: commit,
    };
    committed(common, commit_entry);

    common.send(
        from,
        Message::HeartbeatResponse { round },
        Need::HardState,
        out,
    );
    // The heartbeat response may wait for the disk, but the leader must still notice lost appends.
    send_receipt(common, out);
}

/// Handles a leadership transfer by campaigning immediately, without a pre-vote. The `transfer`
/// flag tells the voters that their leader requested the election (A17).
fn timeout_now(common: &Common, from: MemberId, out: &mut Output) -> Turn {
    if common.leader() != Some(from) {
        mark!("transfer: from a former leader");
        common.ignore(from, "timeout-now: not from our leader", out);
        return Turn::Stay;
    }
    if !common.may_campaign() {
        common.ignore(from, "timeout-now: not a voter", out);
        return Turn::Stay;
    }

    Turn::Campaign { transfer: true }
}

/// Repeats overdue reads and fetches, and starts a pre-vote when the election timeout passes.
pub(crate) fn tick(common: &mut Common, out: &mut Output) -> Turn {
    common.age_forwarded(out);
    common.tick_repair(out);

    if !common.timer.tick() {
        return Turn::Stay;
    }
    if common.may_campaign() {
        return Turn::PreVote(RoleChange::ElectionTimeout);
    }

    // A member that cannot campaign still forgets a silent leader, and stops sending it requests.
    common.timer.restart();
    common.set_leader(None, out);
    Turn::Stay
}

pub(crate) fn is_snapshot_new(common: &Common, meta: &SnapshotMeta) -> bool {
    let index = meta.last.index;
    let commit = common.commit();
    index > commit || (common.lacks_state() && index == commit)
}

/// Acknowledges the log up to our commit index, so that the leader learns our progress without
/// waiting for the next append.
pub(crate) fn acknowledge_commit(common: &Common, leader: MemberId, out: &mut Output) {
    let last = common.commit();
    let outcome = AppendOutcome::Matched { last };
    let answer = Message::AppendResponse { outcome };
    common.send(leader, answer, Need::Log(last), out);
}

/// Resets the log and the applied index to a snapshot that is already durable here. Returns whether
/// the snapshot contained anything new.
pub(crate) fn install(
    common: &mut Common,
    from: MemberId,
    meta: &SnapshotMeta,
    out: &mut Output,
) -> bool {
    let is_new = is_snapshot_new(common, meta);
    if is_new {
        let old_membership_index = common.log.membership_index();
        let first_cut = common.log.base().index.next();
        if common.log.install(meta) {
            mark!("snapshot: discards a conflicting log");
            out.notices.push(Notice::LogCut { from: first_cut });
        }
        common.restart_after(meta.last.index);

        // A member under repair now has a state machine, and needs only the later entries.
        common.repair = common.repair.map(|repair| Repairing {
            hint: meta.last,
            state_is_lost: false,
            ..repair
        });

        out.notices
            .push(Notice::SnapshotInstalled { last: meta.last });
        let index = common.log.membership_index();
        if index != old_membership_index {
            mark!("snapshot: brings a membership");
            out.notices.push(Notice::MembershipChanged {
                index,
                rolled_back: index < old_membership_index,
            });
        }
    } else if let Some(ours) = common.log.term_at(meta.last.index) {
        // Both our entry and the snapshot's are committed, so a mismatch means data loss (D6).
        assert!(
            ours == meta.last.term,
            "the snapshot of member {from} ends at {}, but entry {} is committed here with term \
             {ours}: one of the two has lost its data",
            meta.last,
            meta.last.index,
        );
    }

    // Even if the snapshot had nothing new, the response tells the leader our progress (D2).
    let last = common.commit();
    let outcome = AppendOutcome::Matched { last };
    answer(common, from, outcome, Need::Log(last), out);
    is_new
}
