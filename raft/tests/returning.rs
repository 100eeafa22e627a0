//! Tests how much a leader sends to a member that returns after an absence.
//!
//! It must send roughly what the member lacks, however many heartbeats the member responds to
//! before its disk completes a write.

use crate::cluster::Cluster;
use crate::damage::Loss;
use quorate_raft::{Config, Envelope, LogIndex, MemberId, Membership, Message, SnapshotMeta};

const LEADER: MemberId = MemberId(1);
const AWAY: MemberId = MemberId(3);
/// The commands that the absent member misses. A hundred of them fit into one append.
const LACKING: [&str; 200] = ["a command of twenty."; 200];

struct Run {
    cluster: Cluster,
    /// The total payload bytes of all appends sent to the returning member.
    sent_bytes: usize,
}

impl Run {
    fn new() -> Self {
        let base = SnapshotMeta {
            membership: Membership::of_voters((1..=3).map(MemberId)),
            ..SnapshotMeta::default()
        };
        let mut cluster = Cluster::default();
        for id in (1..=3).map(MemberId) {
            let config = Config {
                id,
                election_ticks: 10,
                heartbeat_ticks: 2,
                seed: 1,
                append_bytes_max: 2_000,
                inflight_appends_max: 64,
                inflight_bytes_max: 100_000,
                uncommitted_bytes_max: 100_000,
                pending_reads_max: 100,
                promote_lag_max: 0,
            };
            cluster.add(config, base.clone());
        }
        cluster.campaign(LEADER);
        cluster.settle();
        let sent_bytes = 0;
        Self {
            cluster,
            sent_bytes,
        }
    }

    /// Runs all pending work that needs no ticks. Messages to the returning member stay queued
    /// unless `there` is set.
    fn settle(&mut self, there: bool) {
        loop {
            for id in self.cluster.up() {
                while !self.cluster.member(id).disk_held && self.cluster.unreported(id) > 0 {
                    self.cluster.complete(id, 0);
                }
            }
            let mut waiting = self.cluster.network.iter();
            let Some(next) = waiting.position(|envelope| there || envelope.to != AWAY) else {
                return;
            };
            self.deliver(next);
        }
    }

    fn deliver(&mut self, position: usize) {
        let envelope = self.cluster.network.remove(position).unwrap();
        if let (AWAY, Message::Append { entries, .. }) = (envelope.to, &envelope.message) {
            let bytes = entries.iter().map(quorate_raft::Entry::payload_bytes);
            self.sent_bytes += bytes.sum::<usize>();
        }
        self.cluster.deliver(envelope);
    }

    /// Runs `reads` sequential reads on the leader. Each one causes a heartbeat round.
    fn read(&mut self, reads: usize, there: bool) {
        for _ in 0..reads {
            self.cluster.read(LEADER).unwrap();
            self.settle(there);
        }
    }

    /// Lets the member catch up, and checks how much it was sent. Its disk stalls at first, while
    /// reads and ticks continue.
    fn catch_up(&mut self) {
        self.cluster.member_mut(AWAY).disk_held = true;
        for _ in 0..5 {
            self.cluster.tick(LEADER);
            self.read(150, true);
        }
        self.cluster.member_mut(AWAY).disk_held = false;
        for _ in 0..4 {
            self.cluster.tick(LEADER);
            self.settle(true);
        }
        let status = |id| self.cluster.node(id).status();
        assert_eq!(status(AWAY).last, status(LEADER).last, "it has caught up");
        let lacking = LACKING.concat().len();
        assert!(
            self.sent_bytes <= 2 * lacking,
            "{} bytes were sent to a member that lacked {lacking}",
            self.sent_bytes
        );
    }
}

#[test]
fn returning_member_receives_at_most_twice_the_missing_bytes() {
    let mut run = Run::new();
    run.cluster.cut.insert((LEADER, AWAY));
    run.cluster.propose(LEADER, &LACKING).unwrap();
    run.settle(true);
    run.cluster.cut.clear();
    run.sent_bytes = 0;
    // These heartbeats stay queued in the network until the member returns.
    run.cluster.tick(LEADER);
    run.read(150, false);
    run.catch_up();
}

#[test]
fn repairing_member_receives_at_most_twice_the_missing_bytes() {
    let mut run = Run::new();
    run.cluster.propose(LEADER, &LACKING).unwrap();
    run.settle(true);
    run.cluster.crash(AWAY, 0);
    run.cluster.start_damaged(AWAY, Loss::From(LogIndex(2)));
    run.sent_bytes = 0;
    run.read(150, false);
    run.catch_up();
}

/// A suspended member receives the appends in its socket buffer, but later appends are lost. It
/// acknowledges the buffered ones as its disk syncs them, while it rejects those after the gap.
#[test]
fn late_acks_between_rejections_do_not_resend_in_flight_entries() {
    const BUFFERED: usize = 8;
    let mut run = Run::new();
    run.cluster.member_mut(AWAY).disk_held = true;
    let write_singly = |run: &mut Run, there| {
        for _ in 0..BUFFERED {
            run.cluster.propose(LEADER, &["x"]).unwrap();
            run.settle(there);
        }
    };
    write_singly(&mut run, true);
    run.cluster.cut.insert((LEADER, AWAY));
    run.cluster.propose(LEADER, &LACKING).unwrap();
    run.settle(true);
    run.cluster.cut.clear();
    run.sent_bytes = 0;
    write_singly(&mut run, false);
    for _ in 0..BUFFERED {
        let is_append = |envelope: &Envelope| matches!(envelope.message, Message::Append { .. });
        while let Some(envelope) = run.cluster.network.front() {
            let is_refused = is_append(envelope);
            run.deliver(0);
            if is_refused {
                break;
            }
        }
        run.cluster.complete(AWAY, 0);
        run.settle(false);
    }
    run.catch_up();
}

/// After the connection is lost, the member still acknowledges the appends that it had received.
#[test]
fn entries_proposed_after_a_lost_connection_are_sent_only_once() {
    let mut run = Run::new();
    run.cluster.member_mut(AWAY).disk_held = true;
    run.cluster.propose(LEADER, &["x"]).unwrap();
    run.settle(true);
    run.cluster.cut.insert((LEADER, AWAY));
    run.cluster.propose(LEADER, &["x"]).unwrap();
    run.settle(true);
    run.cluster.connection_lost(LEADER, AWAY);
    run.cluster.cut.clear();
    run.sent_bytes = 0;
    run.cluster.propose(LEADER, &LACKING).unwrap();
    run.cluster.member_mut(AWAY).disk_held = false;
    run.settle(true);
    run.catch_up();
    let probe_bytes = run.sent_bytes - LACKING.concat().len();
    assert!(probe_bytes <= 2 * LACKING[0].len(), "{probe_bytes}");
}
