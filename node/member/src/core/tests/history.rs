//! Tests when a snapshot is requested, sent and accepted to replace a damaged revision log.

use super::fixture::{TestCore, entry, put};
use crate::core::RepairProgress;
use crate::core::input::Input;
use crate::peer::PeerMessage;
use quorate_base::env::real::RealDisk;
use quorate_kv::{Command, Op, Put, RequestId, Store};
use quorate_raft::{AppendOutcome, LogIndex, MemberId, Message, Repair, Term};
use quorate_storage::revision_log::Options;
use std::sync::Arc;

const VALUE: [u8; 100] = [7; 100];

/// Makes a follower acknowledge the leader's entire log.
fn acknowledge(lone: &mut TestCore, by: MemberId) {
    let last = lone.core.raft.last().index;
    let outcome = AppendOutcome::Matched { last };
    let term = lone.core.raft.term().0;
    lone.hear_raft(by, term, Message::AppendResponse { outcome });
}

/// Returns how many snapshots are sent after the first peer has asked for one.
fn asked(lone: &mut TestCore) -> usize {
    let at_least = LogIndex(0);
    lone.core.input(Input::Messages {
        from: lone.peers[0],
        messages: vec![PeerMessage::HistoryWanted { at_least }],
    });
    std::mem::take(&mut lone.core.effects.histories).len()
}

/// Makes the first peer commit a command, as the leader of term 1.
fn commit(lone: &mut TestCore, command: &Arc<[u8]>) {
    let prev = lone.core.raft.last();
    let commit = prev.index.next();
    let entries = vec![entry(1, commit.0, command)];
    let append = Message::Append {
        prev,
        entries,
        commit,
    };
    lone.hear_raft(lone.peers[0], 1, append);
}

/// Returns a member that has lost the end of its WAL, and whose next entry needs a damaged value.
fn blocked_during_repair() -> TestCore {
    let mut lone = TestCore::restored(3, 1 << 20, |_, restored| {
        restored.repair = Some(Repair::default());
    });
    commit(&mut lone, &put(1, 1, &VALUE));
    lone.flush();
    // Reopen the state, so that the value is only on disk.
    let before = lone.core.applied();
    drop(lone.core.begin_exchange());
    let disk = Arc::new(RealDisk::new(lone.root.path()));
    let (store, _) = Store::open(disk, "history", Options::default()).unwrap();
    assert!(lone.core.exchange_store(store, before).unwrap());

    let path = lone.root.path().join("history/00000001.rev");
    let mut bytes = std::fs::read(&path).unwrap();
    let offset = bytes.windows(VALUE.len()).position(|found| found == VALUE);
    bytes[offset.unwrap()] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let keep = Op::Put(Put {
        key: "key-1".into(),
        ignore_value: true,
        ..Put::default()
    });
    let keep = Command::new(RequestId::default(), keep);
    commit(&mut lone, &keep.encode());
    assert!(lone.core.waits_for_value() && lone.core.is_repairing());
    lone
}

/// Reports the driver's progress, and returns whether the member asks for a snapshot.
fn asks(lone: &mut TestCore, progress: &RepairProgress) -> bool {
    lone.core.maybe_heal(progress.clone());
    lone.turn();
    let mut sent = lone.take_sent().into_iter();
    sent.any(|(_, message)| matches!(message, PeerMessage::HistoryWanted { .. }))
}

fn lacks_value() -> RepairProgress {
    RepairProgress {
        needs_snapshot: true,
        ..RepairProgress::default()
    }
}

#[test]
fn member_under_repair_gets_a_snapshot_for_a_missing_value() {
    let mut lone = blocked_during_repair();
    assert!(!asks(&mut lone, &RepairProgress::default()));
    assert!(asks(&mut lone, &lacks_value()));
    let last = lone.core.applied();
    let mut meta = lone.core.snapshot_meta(last.index).unwrap();
    meta.last = last;
    let judged = lone.core.judge_snapshot(lone.peers[0], Term(1), &meta);
    assert_eq!(judged, Ok(()));
}

#[test]
fn snapshot_is_requested_if_a_repair_and_a_rebuild_wait_for_each_other() {
    let mut lone = blocked_during_repair();
    let progress = RepairProgress {
        can_rebuild: true,
        ..RepairProgress::default()
    };
    assert!(asks(&mut lone, &progress));
    assert!(!lone.core.prepare_rebuild());
}

#[test]
fn time_without_a_leader_does_not_delay_the_request_for_a_snapshot() {
    let mut lone = blocked_during_repair();
    while lone.core.raft.leader().is_some() {
        lone.tick();
    }
    for _ in 0..1000 {
        lone.tick();
        assert!(!asks(&mut lone, &lacks_value()));
    }
    let commit = lone.core.raft.commit();
    lone.hear_raft(lone.peers[0], 2, Message::Heartbeat { commit, round: 1 });
    assert!(asks(&mut lone, &lacks_value()));
}

#[test]
fn member_under_repair_is_sent_a_snapshot_even_if_the_quorum_needs_it() {
    let mut lone = TestCore::elected();
    assert_eq!(asked(&mut lone), 0);
    let outcome = AppendOutcome::Repairing {
        hint: lone.core.applied(),
        commit: lone.core.raft.commit(),
        needs_snapshot: false,
    };
    lone.hear_raft(lone.peers[0], 2, Message::AppendResponse { outcome });
    assert_eq!(asked(&mut lone), 1);
}

#[test]
fn repair_snapshot_is_sent_only_if_quorum_holds_without_the_recipient() {
    assert_eq!(
        asked(&mut TestCore::of(3, 1 << 20)),
        0,
        "a follower sends nothing"
    );
    let mut lone = TestCore::elected();
    let damaged = lone.peers[0];
    let other = lone.peers[1];
    for peer in [damaged, other] {
        acknowledge(&mut lone, peer);
    }
    assert_eq!(asked(&mut lone), 1);
    // The other follower stops responding, so a quorum needs the damaged member.
    for _ in 0..100 {
        lone.tick();
        acknowledge(&mut lone, damaged);
    }
    assert!(lone.core.leads());
    assert_eq!(asked(&mut lone), 0);
    acknowledge(&mut lone, other);
    assert_eq!(asked(&mut lone), 1);
}
