//! Replicates the leader's entries to one peer: probing, pipelining, and falling back to a
//! snapshot.
//!
//! ```text
//!            accepted                     rejected
//!   Probe ─────────────▶ Replicate ─────────────────▶ Probe
//!     │                                                 ▲
//!     └──▶ Snapshot (needed entries are trimmed) ───────┘ (sent, or failed)
//! ```
//!
//! Entries that are only on disk take the same path, after the driver has read them.
//!
//! This module does not count quorums. It calls `Leader::advance` when a peer has more entries.

use crate::common::{Common, Need};
use crate::leader::Leader;
use crate::message::{AppendOutcome, Entry, Envelope, Message};
use crate::node::Turn;
use crate::output::{LoadWanted, Output, SnapshotWanted};
use crate::progress::{Flow, Progress};
use crate::types::{EntryId, LogIndex, MemberId};
use alloc::vec::Vec;

/// The number of queued messages to search for an append that can carry a newer commit index. It is
/// roughly the output of one step. A longer search would cost more than the message it saves.
const ANNOUNCE_LOOK_BACK: usize = 16;

impl Leader {
    pub fn replicate_to_all(&mut self, common: &Common, out: &mut Output) {
        for (id, peer) in &mut self.peers {
            replicate(common, *id, peer, out);
        }
    }

    /// Sends as many entries as the in-flight window allows. If it allows none, asks whether
    /// earlier appends arrived, because a lost append would otherwise stall replication forever
    /// (B13). That query is kept small, because the peer's response may merely be delayed by a slow
    /// disk.
    pub fn replicate_or_ask(&mut self, common: &Common, to: MemberId, out: &mut Output) {
        let Some(peer) = self.peers.get_mut(&to) else {
            return;
        };
        if replicate(common, to, peer, out) || peer.is_loading {
            return;
        }

        match peer.flow {
            // Probe with one entry. A peer with a full disk still acknowledges an empty append, and
            // would then be sent a full window of entries that it cannot store.
            Flow::Probe { .. } => {
                mark!("append: a probe is repeated");
                peer.repeats_probe(&common.config);
                send_next(common, to, peer, 1, out);
            }
            // The peer accepts an empty append after the window only if it has the whole window.
            Flow::Replicate if peer.awaits_answers() => {
                mark!(
                    "append: a full window is lost",
                    !peer.has_room(&common.config)
                );
                let index = peer.question(common.log.first_kept());
                if let Some(term) = common.log.kept_term_at(index) {
                    send_append(common, to, peer, EntryId { term, index }, Vec::new(), out);
                }
            }
            Flow::Replicate | Flow::Snapshot => {}
        }
    }

    /// Updates a peer's progress from its response to an append, commits what a quorum now has, and
    /// sends the peer what it needs next.
    pub fn append_response(
        &mut self,
        common: &mut Common,
        from: MemberId,
        outcome: AppendOutcome,
        out: &mut Output,
    ) -> Turn {
        let last = common.log.last().index;
        let round = self.round;
        let Some(peer) = self.peers.get_mut(&from) else {
            common.ignore(from, "append answer: not a member", out);
            return Turn::Stay;
        };

        match outcome {
            AppendOutcome::Matched { last: matched } => {
                if matched > last {
                    common.ignore(from, "append answer: beyond our log", out);
                    return Turn::Stay;
                }

                peer.answers();
                peer.repairing = false;
                let has_advanced = peer.matched_to(matched, common.log.first_kept());
                let turn = if has_advanced {
                    self.advance(common, out)
                } else {
                    Turn::Stay
                };

                // Send nothing more if the commit has completed our own removal.
                if turn == Turn::Stay {
                    self.replicate(common, from, out);
                    self.maybe_hand_over(common, from, out);
                }
                turn
            }
            AppendOutcome::Conflict { refused, hint } => {
                // A conflict still counts as contact, because the peer accepts us as leader (A14).
                peer.answers();
                peer.repairing = false;
                let possible_match = common.log.newest_kept_before(hint.index, hint.term);
                if peer.refused(refused, possible_match, common.log.first_kept()) {
                    self.replicate(common, from, out);
                }
                Turn::Stay
            }
            AppendOutcome::Repairing {
                hint,
                commit,
                needs_snapshot,
            } => {
                peer.answers();
                let first_kept = common.log.first_kept();
                // A hint at a trimmed entry cannot be checked, and means a snapshot is needed.
                let possible_match = if hint.index < first_kept {
                    hint.index
                } else {
                    common.log.newest_kept_before(hint.index, hint.term)
                };

                // `repairs_from` returns false while a suitable probe or snapshot is in flight.
                if !peer.repairs_from(possible_match.next(), first_kept, needs_snapshot) {
                    // A `Repairing` response names no heartbeat round, so assume the latest.
                    if peer.has_lost_append(round) {
                        self.replicate_or_ask(common, from, out);
                    }
                } else if needs_snapshot {
                    mark!("repair: needs a snapshot");
                    ask_for_snapshot(common, from, peer, commit, out);
                } else if possible_match < last {
                    self.replicate(common, from, out);
                } else if common.commit() > commit {
                    announce_commit(common, from, peer, out);
                }
                // If the peer has our entire log, replication resumes with the next new entry.
                Turn::Stay
            }
        }
    }

    /// Handles `Message::Received` from a peer with a slow disk, and sends it more entries. Its
    /// match index and liveness stay unchanged, so no commit, read or transfer relies on this.
    pub fn receipt(
        &mut self,
        common: &Common,
        from: MemberId,
        outcome: AppendOutcome,
        out: &mut Output,
    ) {
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| !peer.repairing) else {
            return;
        };

        match outcome {
            AppendOutcome::Matched { last } if last <= common.log.last().index => {
                peer.received(last);
            }
            AppendOutcome::Conflict { refused, hint } => {
                let possible_match = common.log.newest_kept_before(hint.index, hint.term);
                peer.refused(refused, possible_match, common.log.first_kept());
            }
            AppendOutcome::Matched { .. } | AppendOutcome::Repairing { .. } => {
                return common.ignore(from, "receipt: beyond our log", out);
            }
        }

        if peer.has_lost_append(self.round) {
            self.replicate_or_ask(common, from, out);
        } else {
            self.replicate(common, from, out);
        }
    }

    /// Handles the result of a snapshot transfer to a peer: its last index, or a failure.
    pub fn snapshot_sent(&mut self, common: &Common, to: MemberId, outcome: Result<LogIndex, ()>) {
        let Some(peer) = self.peers.get_mut(&to) else {
            return;
        };
        if peer.flow != Flow::Snapshot {
            return;
        }

        mark!("snapshot: the transfer failed", outcome.is_err());
        // Wait for an acknowledgment or a heartbeat response before probing. The peer may still be
        // installing the snapshot, or it may be down.
        // After a failure, ask whether it still needs one: a repair can extend its log without us.
        let assumed_match = outcome.unwrap_or(common.log.first_kept()).max(peer.matched);
        peer.probe(assumed_match.next(), true);
    }

    /// Sends the entries that the driver has read for a peer, if that peer still needs them next.
    pub fn loaded(&mut self, common: &Common, to: MemberId, entries: Vec<Entry>, out: &mut Output) {
        let Some(peer) = self.peers.get_mut(&to) else {
            return;
        };
        peer.is_loading = false;

        // Responses that arrived during the read may have moved `next`, or started a snapshot.
        let index = peer.next.previous();
        let are_next = entries.first().is_some_and(|it| it.id.index == peer.next);
        if let Some(term) = common.log.kept_term_at(index)
            && are_next
            && peer.flow != Flow::Snapshot
        {
            mark!("append: has entries from the disk");
            send_entries(common, to, peer, EntryId { term, index }, entries, out);
        }

        replicate(common, to, peer, out);
    }

    /// Pauses appends to a peer whose appends in flight may be lost, until it responds again.
    pub fn connection_lost(&mut self, to: MemberId) {
        if let Some(peer) = self.peers.get_mut(&to)
            && peer.flow == Flow::Replicate
            && peer.awaits_answers()
        {
            peer.probe(peer.next, true);
        }
    }

    fn replicate(&mut self, common: &Common, to: MemberId, out: &mut Output) {
        if let Some(peer) = self.peers.get_mut(&to) {
            replicate(common, to, peer, out);
        }
    }
}

/// Sends `to` what its window allows, and a newer commit index. Returns whether anything was sent,
/// or was requested from the driver: entries from the disk, or a snapshot.
fn replicate(common: &Common, to: MemberId, peer: &mut Progress, out: &mut Output) -> bool {
    let last = sendable(common, to);
    let mut sent = false;
    while peer.has_room(&common.config) {
        // A probe is sent even without entries, because its response shows where the logs match.
        let probing = matches!(peer.flow, Flow::Probe { .. });
        if peer.next > last && !probing {
            break;
        }
        send_next(common, to, peer, common.config.append_bytes_max, out);
        sent = true;
    }

    // A peer that was sent everything would otherwise wait for the next append or heartbeat.
    let has_new_commit = common.commit().min(peer.next.previous()) > peer.commit_sent;
    if peer.flow == Flow::Replicate && peer.next > last && has_new_commit {
        announce_commit(common, to, peer, out);
        sent = true;
    }
    sent
}

/// Sends the next entries. If they are not in memory, requests them from the disk, or a snapshot.
fn send_next(
    common: &Common,
    to: MemberId,
    peer: &mut Progress,
    bytes_max: usize,
    out: &mut Output,
) {
    let index = peer.next.previous();
    let Some(term) = common.log.kept_term_at(index) else {
        return ask_for_snapshot(common, to, peer, LogIndex(0), out);
    };
    if index < common.log.base().index {
        return ask_for_entries(common, to, peer, bytes_max, out);
    }

    let entries = common.log.slice(peer.next, sendable(common, to), bytes_max);
    send_entries(common, to, peer, EntryId { term, index }, entries, out);
}

/// Asks the driver to read the next entries for a peer from the disk.
fn ask_for_entries(
    common: &Common,
    to: MemberId,
    peer: &mut Progress,
    bytes_max: usize,
    out: &mut Output,
) {
    let index = peer.next;
    let term = common
        .log
        .kept_term_at(index)
        .expect("the entries between the first kept one and the base are kept");
    let first = EntryId { term, index };

    peer.is_loading = true;
    out.loads.push(LoadWanted {
        to,
        first,
        last: common.log.end_of_unloaded_term(first),
        bytes_max,
    });
}

/// Returns the last index that can be sent to `to`, which is the end of the log unless `to` is
/// losing its vote. The entry that removes its vote, and all later ones, are withheld until that
/// entry is committed. With the entry, it could neither campaign nor vote for a log that lacks it.
/// If we crashed, the other members might still need its vote to elect a leader (C6).
/// ```text
///   {1,2,3} -> {1,3}, learner 2      1: a x     2: a x     3: a
///   1 dies: 2 may not campaign, 3 needs the vote of 2 and its log is behind. No member can win.
/// ```
fn sendable(common: &Common, to: MemberId) -> LogIndex {
    let last = common.log.last().index;
    let change_index = common.log.membership_index();
    let is_committed = change_index <= common.commit();
    if is_committed || common.log.membership().is_voter(to) {
        return last;
    }

    let was_voter = common
        .log
        .membership_before()
        .is_some_and(|before| before.is_voter(to));
    mark!("change: withheld from the demoted", was_voter);
    if was_voter {
        change_index.previous()
    } else {
        last
    }
}

/// Sends `entries` after `prev`, and counts them as being in flight.
fn send_entries(
    common: &Common,
    to: MemberId,
    peer: &mut Progress,
    prev: EntryId,
    entries: Vec<Entry>,
    out: &mut Output,
) {
    let end = entries.last().map_or(prev.index, |entry| entry.id.index);
    peer.sent(end, entries.iter().map(Entry::payload_bytes).sum());
    send_append(common, to, peer, prev, entries, out);
}

/// Sends one append after `prev`.
fn send_append(
    common: &Common,
    to: MemberId,
    peer: &mut Progress,
    prev: EntryId,
    entries: Vec<Entry>,
    out: &mut Output,
) {
    let end = entries.last().map_or(prev.index, |entry| entry.id.index);
    assert!(
        entries
            .first()
            .is_none_or(|first| first.id.index == prev.index.next()),
        "an append after {prev} begins with {:?}",
        entries.first().map(|first| first.id),
    );

    // The append verifies the peer's log only up to `end`, so it must commit nothing later.
    let commit = common.commit().min(end);
    peer.commit_sent = peer.commit_sent.max(commit);
    peer.expect_response();

    common.send(
        to,
        Message::Append {
            prev,
            entries,
            commit,
        },
        Need::Nothing,
        out,
    );
}

/// Announces the commit index to a peer that needs no entries (B14), on an already queued append or
/// in a separate message. A peer under repair accepts a commit index only from an append.
fn announce_commit(common: &Common, to: MemberId, peer: &mut Progress, out: &mut Output) {
    // If the latest append to this peer is still in the output, raise its commit index instead of
    // sending another message.
    let recent = out.messages.iter_mut().rev().take(ANNOUNCE_LOOK_BACK);
    for Envelope {
        to: receiver,
        term,
        message,
        ..
    } in recent
    {
        if *receiver != to || *term != common.term() {
            continue;
        }
        if let Message::Append {
            prev,
            entries,
            commit,
        } = message
        {
            let end = entries.last().map_or(prev.index, |entry| entry.id.index);
            let new_commit = common.commit().min(end);
            if end.next() == peer.next && new_commit > *commit {
                *commit = new_commit;
                peer.commit_sent = peer.commit_sent.max(new_commit);
                return;
            }
            break;
        }
    }

    // Otherwise send a separate message. It names an entry with its term, so that the peer can
    // check that it has that entry.
    let last_sent = peer.next.previous();
    let index = if peer.repairing {
        last_sent
    } else {
        common.commit().min(last_sent)
    };
    let Some(term) = common.log.term_at(index) else {
        return;
    };

    let last = EntryId { term, index };
    if peer.repairing {
        send_append(common, to, peer, last, Vec::new(), out);
    } else {
        peer.commit_sent = peer.commit_sent.max(index);
        common.send(to, Message::Committed { last }, Need::Nothing, out);
    }
}

/// Requests a snapshot for a peer whose next entries are trimmed from our log (B8). The snapshot
/// must include the index `peer_commit`. This is not reached for a silent peer: its `next` lags
/// only when its in-flight window is full, and only a response reopens the window.
fn ask_for_snapshot(
    common: &Common,
    to: MemberId,
    peer: &mut Progress,
    peer_commit: LogIndex,
    out: &mut Output,
) {
    peer.await_snapshot();
    let term = common.term();
    let at_least = common.log.base().index.max(peer_commit);
    out.snapshots.push(SnapshotWanted { to, term, at_least });
}
