//! Tests a follower whose disk has stalled: it keeps serving, and counts for no quorum.

use crate::cluster::{Cluster, Event};
use quorate_raft::{Config, MemberId, Membership, ReadOutcome, RoleKind, SnapshotMeta};

const LEADER: MemberId = MemberId(1);
const HEALTHY: MemberId = MemberId(2);
const STALLED: MemberId = MemberId(3);

/// Builds a cluster whose first leader has a stalled disk, and cannot sync its successor's term.
fn after_handover() -> Cluster {
    let base = SnapshotMeta {
        membership: Membership::of_voters([LEADER, HEALTHY, STALLED]),
        ..SnapshotMeta::default()
    };
    let mut cluster = Cluster::default();
    for id in [LEADER, HEALTHY, STALLED] {
        let config = Config {
            id,
            election_ticks: 10,
            heartbeat_ticks: 1,
            seed: 1,
            append_bytes_max: 100,
            inflight_appends_max: 2,
            inflight_bytes_max: 1000,
            uncommitted_bytes_max: 1000,
            pending_reads_max: 100,
            promote_lag_max: 0,
        };
        cluster.add(config, base.clone());
    }
    cluster.campaign(STALLED);
    cluster.settle();
    cluster.member_mut(STALLED).disk_held = true;
    cluster.transfer(STALLED, LEADER).unwrap();
    cluster.settle();
    cluster.set_receipts(STALLED, true);
    cluster.settle();
    cluster
}

fn write(cluster: &mut Cluster, count: usize) {
    for _ in 0..count {
        cluster.propose(LEADER, &["x"]).unwrap();
        cluster.settle();
    }
}

fn tick(cluster: &mut Cluster, count: usize) {
    for _ in 0..count {
        cluster.tick(LEADER);
        cluster.settle();
    }
}

fn is_read_confirmed(cluster: &mut Cluster) -> bool {
    let read = cluster.read(STALLED).unwrap();
    cluster.settle();
    cluster.events.iter().any(|event| {
        matches!(event, Event::Read(_, it) if it.read == read && it.outcome != ReadOutcome::Dropped)
    })
}

fn lag(cluster: &Cluster) -> u64 {
    cluster.node(LEADER).last().index.0 - cluster.node(STALLED).commit().0
}

#[test]
fn f16_follower_with_a_stalled_disk_applies_and_reads_with_early_acks() {
    let mut cluster = after_handover();
    write(&mut cluster, 50);
    assert_eq!(lag(&cluster), 0);
    assert!(is_read_confirmed(&mut cluster));
    cluster.set_receipts(STALLED, false);
    write(&mut cluster, 50);
    assert_eq!(lag(&cluster), 48, "only one window arrives");
    cluster.member_mut(STALLED).disk_held = false;
    tick(&mut cluster, 1);
    assert_eq!(lag(&cluster), 0);
}

#[test]
fn f16_lost_appends_are_resent_without_heartbeat_responses() {
    let mut cluster = after_handover();
    cluster.cut.insert((LEADER, STALLED));
    write(&mut cluster, 10);
    cluster.cut.clear();
    tick(&mut cluster, 3);
    assert_eq!(lag(&cluster), 0);
}

#[test]
fn f16_unsynced_acks_do_not_count_for_commits_reads_or_check_quorum() {
    let mut cluster = after_handover();
    cluster.cut.insert((LEADER, HEALTHY));
    let committed = cluster.node(LEADER).commit();
    write(&mut cluster, 10);
    assert_eq!(cluster.node(STALLED).last(), cluster.node(LEADER).last());
    assert_eq!(cluster.node(LEADER).commit(), committed);
    assert!(!is_read_confirmed(&mut cluster));
    tick(&mut cluster, 11);
    assert_ne!(cluster.node(LEADER).role(), RoleKind::Leader);
}

#[test]
fn f16_entries_that_a_stalled_follower_loses_in_a_crash_are_sent_again() {
    let mut cluster = after_handover();
    write(&mut cluster, 20);
    cluster.crash(STALLED, 0);
    cluster.member_mut(STALLED).disk_held = false;
    cluster.restart(STALLED);
    tick(&mut cluster, 3);
    assert_eq!(lag(&cluster), 0);
}
